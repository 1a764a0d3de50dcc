//! The operations of YCSB's core workloads (Cooper and others, 2010).
//!
//! A record is a map of [`FIELDS`] registers. A read returns all, and an update assigns one.
//! For E, a partition key has [`PARTITION`] records in a row, and a scan ends with it.

use std::sync::atomic::Ordering::Relaxed;

use super::operations::{ELEMENT, OperationResult, OperationRunner, field};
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
                let record = self.bucket.map(benchmark.record(number));
                let register = record.register(field(self.random.u64(..FIELDS)));
                self.send(register.set(benchmark.values.draw())).await
            }
        }
    }

    pub(super) async fn write_record(&self, number: u64) -> Result<OperationResult, Error> {
        let record = self.bucket.map(self.benchmark.record(number));
        let write = record.update(|map| {
            for name in (0..FIELDS).map(field) {
                map.register(name).set(self.benchmark.values.draw());
            }
        });
        self.send(write).await
    }

    async fn read_record(&self, number: u64) -> Result<OperationResult, Error> {
        let read = self.with_r(self.bucket.map(self.benchmark.record(number)).read());
        Ok(OperationResult {
            // Inserts finish out of order, so one of the newest may be missing for a moment.
            is_not_found: read.await?.value().is_empty() && number < self.benchmark.keys,
            ..OperationResult::default()
        })
    }

    async fn scan_records(&mut self, number: u64) -> Result<OperationResult, Error> {
        let first = self.benchmark.record(number);
        let length = self.random.u32(1..=100);
        let scan = self
            .bucket
            .scan_maps(&first.partition)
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

const FIELDS: u64 = 10;
const PARTITION: u64 = 10_000;
