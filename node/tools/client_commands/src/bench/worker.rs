//! The workers of a benchmark, each with one operation in flight. They share the histograms, which
//! take half a megabyte each.
//!
//! Keys with a single value are divided among the workers, so that no two write the same key if
//! there are enough keys. Keys with elements are shared by all, because the benchmark measures many
//! writers on one key.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use futures_util::{StreamExt, TryStreamExt, stream};
use hdrhistogram::Histogram;

use super::BenchOptions;
use super::distribution::Distribution;
use super::documents::{JobQueue, QueueStep};
use super::latency_log::LatencyLog;
use super::operations::{OperationResult, OperationRunner};
use super::schedule::{Schedule, ScheduledOperation};
use super::values::Values;
use super::workload::{KeyElements, Workload};
use starling::{Bucket, Client, Context, Durability, Error, Live};
use views::clock::Stopwatch;

/// The settings and the state that all workers share.
#[derive(Debug)]
pub(super) struct Benchmark {
    pub(super) workload: Workload,
    /// The elements of each key.
    pub(super) elements: KeyElements,
    /// How many elements are requested at a time.
    pub(super) page_size: u32,
    pub(super) values: Values,
    /// Decides which keys and operations the workers draw.
    seed: u64,
    pub(super) r: Option<u8>,
    pub(super) w: Option<u8>,
    pub(super) durability: Option<Durability>,
    pub(super) bucket: String,
    pub(super) prefix: String,
    pub(super) keys: u64,
    pub(super) distribution: Distribution,
    reads: u8,
    pub(super) schedule: Schedule,
    stopped: AtomicBool,
    /// Operations finished, or elements preloaded, for the progress bar.
    pub(super) done: AtomicU64,
    /// Jobs that were appended to queues, or records whose inserts have begun.
    pub(super) appended: AtomicU64,
    /// Records whose inserts have ended.
    pub(super) inserted: AtomicU64,
    /// For `watch`: a copy of each key.
    pub(super) watched: BTreeMap<String, tokio::sync::Mutex<Live>>,
    jobs: JobQueue,
    tally: Mutex<OperationTally>,
}

/// Latencies and errors of the operations.
#[derive(Debug)]
pub(super) struct OperationTally {
    /// Latencies of reads, in microseconds.
    pub(super) reads: Histogram<u64>,
    /// Latencies of writes, in microseconds.
    pub(super) writes: Histogram<u64>,
    /// Error messages and their counts; at most [`MAX_MESSAGES`].
    pub(super) errors: BTreeMap<String, u64>,
    /// How many elements were read.
    pub(super) elements: u64,
    /// How many gets found no value.
    pub(super) not_found: u64,
    pub(super) log: Option<LatencyLog>,
}

/// The last context of each key of a worker.
pub(super) type KeyContexts = Vec<Option<Context>>;

/// One worker.
struct BenchWorker {
    benchmark: Arc<Benchmark>,
    client: Client,
    bucket: Bucket,
    /// The number of its first key. The others follow at intervals of `step`.
    first: u64,
    step: u64,
    key_count: u64,
    contexts: KeyContexts,
    random: fastrand::Rng,
}

impl Benchmark {
    pub(super) fn new(options: &BenchOptions, bucket: String) -> anyhow::Result<Self> {
        let workload = options.workload;
        let size = usize::try_from(options.value_size.as_u64()).unwrap_or(usize::MAX);
        Ok(Self {
            workload,
            elements: workload.elements(options.elements),
            page_size: options.page_size,
            values: Values::new(size, options.equal_values),
            seed: options.random_seed.unwrap_or_else(|| fastrand::u64(..)),
            r: options.r,
            w: options.w,
            durability: options.durability.map(Into::into),
            bucket,
            prefix: options
                .prefix
                .clone()
                .unwrap_or_else(|| random_prefix().to_owned()),
            keys: options.keys(),
            distribution: options
                .distribution
                .unwrap_or_else(|| workload.distribution()),
            reads: options.reads,
            schedule: Schedule::new(options.rate, options.stop_after()),
            stopped: AtomicBool::new(false),
            done: AtomicU64::new(0),
            appended: AtomicU64::new(0),
            inserted: AtomicU64::new(0),
            watched: BTreeMap::new(),
            jobs: JobQueue::new(),
            tally: Mutex::new(OperationTally::new()?),
        })
    }

    /// Starts the watches that the workload needs.
    pub(super) async fn with_watches(mut self, client: &Client) -> Result<Self, Error> {
        let bucket = client.bucket(&self.bucket);
        let keys = (0..self.keys).take_while(|_| self.workload == Workload::Watch);
        let watches = stream::iter(keys.map(|number| self.key(number))).map(async |key| {
            let live = self
                .r
                .into_iter()
                .fold(bucket.live(&key), |live, r| live.r(r));
            Ok::<_, Error>((key, live.await?.into()))
        });
        let watched = watches.buffer_unordered(64).try_collect().await?;
        self.watched = watched;
        Ok(self)
    }

    /// Locks the tally of the operations so far.
    pub(super) fn tally(&self) -> MutexGuard<'_, OperationTally> {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tells the workers to stop after their current operation.
    pub(super) fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    /// Runs worker `number` of `workers`. Its contexts start with those of its preloaded keys.
    pub(super) async fn run_worker(
        self: Arc<Self>,
        client: Client,
        number: u64,
        workers: u64,
        contexts: &[Option<Context>],
    ) -> anyhow::Result<()> {
        let (first, step) = if self.workload.shares_keys() {
            (0, 1)
        } else {
            // With fewer keys than workers, several workers share a key.
            let step = workers.min(self.keys);
            (number % step, step)
        };
        let key_count = self.keys.saturating_sub(first).div_ceil(step);
        let mut own_contexts = KeyContexts::new();
        if !self.workload.shares_keys() {
            let index = |number| usize::try_from(number).context("too many keys");
            let own = contexts.iter().skip(index(first)?).step_by(index(step)?);
            own_contexts.extend(own.cloned());
            own_contexts.resize(index(key_count)?, None);
        }
        let random = fastrand::Rng::with_seed(self.seed.wrapping_add(number));
        let worker = BenchWorker {
            bucket: client.bucket(&self.bucket),
            client,
            benchmark: self,
            first,
            step,
            key_count,
            contexts: own_contexts,
            random,
        };
        worker.run().await;
        Ok(())
    }

    /// Returns the next operation, or `None` when the benchmark ends.
    fn next(&self) -> Option<ScheduledOperation> {
        self.schedule.next().filter(|_| !self.is_stopped())
    }

    fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Waits until an operation is due. Returns how long it was overdue before.
    async fn wait_for(&self, operation: ScheduledOperation) -> Duration {
        let mut left = self.schedule.time_until(operation);
        if left.is_zero() {
            return self.schedule.overdue(operation);
        }
        while !left.is_zero() && !self.is_stopped() {
            tokio::time::sleep(left.min(LONGEST_SLEEP)).await;
            left = self.schedule.time_until(operation);
        }
        Duration::ZERO
    }

    pub(super) fn key(&self, number: u64) -> String {
        format!("{}-{number:08}", self.prefix)
    }
}

impl BenchWorker {
    async fn run(mut self) {
        while let Some(operation) = self.benchmark.next() {
            let step = match self.benchmark.workload {
                Workload::FindQueue => self.benchmark.jobs.next().await,
                _ => None,
            };
            let overdue = self.benchmark.wait_for(operation).await;
            let key = self.draw_key();
            let percentile = self.random.u8(..100);
            let is_read = step == Some(QueueStep::Find)
                || self
                    .benchmark
                    .workload
                    .is_read(percentile, self.benchmark.reads);
            let watch = Stopwatch::start();
            let result = self.run_until_end(key, is_read, step.as_ref()).await;
            let latency = overdue + watch.elapsed();
            let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
            if let Some(step) = &step {
                let hits = result.as_ref().map(|result| result.hits.as_slice());
                self.benchmark.jobs.advance(step, hits.unwrap_or_default());
            }
            if let Some(log) = &mut self.benchmark.tally().log {
                let names = self.benchmark.workload.names();
                let name = if is_read { names.read } else { names.write };
                log.record(name, operation.due, micros, result.is_ok());
            }
            match result {
                Ok(result) => {
                    self.benchmark.tally().record(is_read, micros, &result);
                    self.store_context(key, result.context);
                }
                Err(error) => {
                    self.benchmark.tally().record_error(error);
                    // Do not flood a cluster that refuses requests at once.
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
            self.benchmark.done.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the index of one of this worker's keys: the one beside a key drawn from all.
    fn draw_key(&mut self) -> u64 {
        let number = self
            .benchmark
            .distribution
            .draw(self.benchmark.keys, &mut self.random);
        (number / self.step).min(self.key_count - 1)
    }

    /// Runs an operation for as long as the schedule allows. Returns the message of its error.
    async fn run_until_end(
        &mut self,
        key: u64,
        is_read: bool,
        step: Option<&QueueStep>,
    ) -> Result<OperationResult, String> {
        let left = self.benchmark.schedule.time_left();
        let operation = self.run_operation(key, is_read, step);
        let result = match left {
            Some(left) => tokio::time::timeout(left, operation).await,
            None => Ok(operation.await),
        };
        match result {
            Ok(result) => result.map_err(|error| format!("{:?}: {error}", error.kind())),
            Err(_) => Err("Timeout: no answer before the benchmark ended".to_owned()),
        }
    }

    async fn run_operation(
        &mut self,
        key: u64,
        is_read: bool,
        step: Option<&QueueStep>,
    ) -> Result<OperationResult, Error> {
        let benchmark = Arc::clone(&self.benchmark);
        let number = self.first + key * self.step;
        let slot = usize::try_from(key).ok();
        let context = slot.and_then(|slot| self.contexts.get(slot)?.as_ref());
        let mut runner = OperationRunner {
            benchmark: &benchmark,
            client: &self.client,
            bucket: &self.bucket,
            random: &mut self.random,
        };
        if let Some(step) = step {
            runner.run_step(step).await
        } else if is_read {
            runner.read(benchmark.key(number)).await
        } else {
            runner.write(benchmark.key(number), context).await
        }
    }

    fn store_context(&mut self, key: u64, context: Option<Context>) {
        let slot = usize::try_from(key).ok();
        let slot = slot.and_then(|slot| self.contexts.get_mut(slot));
        if let (Some(slot), Some(context)) = (slot, context) {
            *slot = Some(context);
        }
    }
}

impl OperationTally {
    fn new() -> anyhow::Result<Self> {
        let histogram =
            || Histogram::new_with_bounds(1, MAX_LATENCY, 3).context("creating a histogram");
        Ok(Self {
            reads: histogram()?,
            writes: histogram()?,
            errors: BTreeMap::new(),
            elements: 0,
            not_found: 0,
            log: None,
        })
    }

    /// Records an operation that succeeded.
    fn record(&mut self, is_read: bool, micros: u64, result: &OperationResult) {
        let latencies = if is_read {
            &mut self.reads
        } else {
            &mut self.writes
        };
        latencies.saturating_record(micros);
        self.elements += result.elements;
        self.not_found += u64::from(result.is_not_found);
    }

    /// Returns how many operations succeeded.
    pub(super) fn operations(&self) -> u64 {
        self.reads.len() + self.writes.len()
    }

    fn record_error(&mut self, message: String) {
        let is_known = self.errors.contains_key(&message);
        let message = if is_known || self.errors.len() < MAX_MESSAGES {
            message
        } else {
            "other errors".to_owned()
        };
        *self.errors.entry(message).or_default() += 1;
    }
}

/// Returns a prefix for keys, which is the same for preloading and measuring, and differs between
/// runs.
fn random_prefix() -> &'static str {
    static PREFIX: std::sync::OnceLock<String> = std::sync::OnceLock::new();
    PREFIX.get_or_init(|| format!("{:08x}", fastrand::u32(..)))
}

/// In microseconds. Longer latencies count as one minute.
const MAX_LATENCY: u64 = 60_000_000;
const MAX_MESSAGES: usize = 20;
/// A worker that waits for its next operation checks this often whether the benchmark was stopped.
const LONGEST_SLEEP: Duration = Duration::from_millis(100);
