//! The operations of YCSB's core workloads (Cooper and others, 2010).
//!
//! A record is one register, so that concurrent updates leave one value, as in the stores that YCSB
//! compares. For E, a partition key has [`PARTITION`] records in a row, and a scan ends with it.

use std::sync::atomic::Ordering::Relaxed;

use super::operations::{ELEMENT, OperationResult, OperationRunner};
use super::worker::Benchmark;
use super::workload::Workload;
use starling::{Error, Key};

impl Benchmark {
    /// Returns the key of a record.
    fn record(&self, number: u64) -> Key {
        match self.workload {
            Workload::YcsbE => Key::new(
                self.key(number / PARTITION),
                format!("{ELEMENT}{number:010}"),
            ),
            _ => self.key(number).into(),
        }
    }
}

impl OperationRunner<'_> {
    pub(super) async fn run_ycsb(&mut self, is_read: bool) -> Result<OperationResult, Error> {
        let benchmark = self.benchmark;
        let records = benchmark.keys + benchmark.inserted.load(Relaxed);
        let number = benchmark.distribution.draw(records, self.random);
        match (benchmark.workload, is_read) {
            (Workload::YcsbE, true) => self.scan_records(number).await,
            (_, true) => self.read_record(number).await,
            (Workload::YcsbD | Workload::YcsbE, false) => {
                let number = benchmark.keys + benchmark.appended.fetch_add(1, Relaxed);
                let result = self.write_record(number).await?;
                benchmark.inserted.fetch_add(1, Relaxed);
                Ok(result)
            }
            (workload, false) => {
                if workload == Workload::YcsbF {
                    self.read_record(number).await?;
                }
                self.write_record(number).await
            }
        }
    }

    pub(super) async fn write_record(&self, number: u64) -> Result<OperationResult, Error> {
        let register = self.bucket.register(self.benchmark.record(number));
        self.send(register.set(self.benchmark.values.draw())).await
    }

    async fn read_record(&self, number: u64) -> Result<OperationResult, Error> {
        let read = self.with_r(self.bucket.register(self.benchmark.record(number)).read());
        Ok(OperationResult {
            // Inserts finish out of order, so one of the newest may be missing for a moment.
            is_not_found: read.await?.into_value().is_none() && number < self.benchmark.keys,
            ..OperationResult::default()
        })
    }

    async fn scan_records(&mut self, number: u64) -> Result<OperationResult, Error> {
        let first = self.benchmark.record(number);
        let length = self.random.u32(1..=100);
        let scan = self
            .bucket
            .scan_registers(&first.partition)
            .range(first.sort.to_vec()..);
        let mut scan = self.scan_with_r(scan.page_size(length));
        let mut elements = 0;
        while elements < length.into() && scan.try_next().await?.is_some() {
            elements += 1;
        }
        Ok(OperationResult {
            elements,
            ..OperationResult::default()
        })
    }
}

const PARTITION: u64 = 10_000;
