//! The operations of the workloads, run through the client library as an application would.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::worker::Benchmark;
use super::workload::{Workload, documents, ycsb};
use starling::{Bucket, Client, Context, Error, Key, Query, Scan, StrongBucket, Write};

/// Runs single operations of a benchmark.
pub(super) struct OperationRunner<'a> {
    pub(super) benchmark: &'a Benchmark,
    pub(super) client: &'a Client,
    pub(super) bucket: &'a Bucket,
    pub(super) random: &'a mut fastrand::Rng,
}

/// The result of an operation.
#[derive(Debug, Default)]
pub(super) struct OperationResult {
    /// The context for the next put of the key.
    pub(super) context: Option<Context>,
    /// How many elements were read, or written before the measurement.
    pub(super) elements: u64,
    /// A get has found no value.
    pub(super) is_not_found: bool,
    /// The jobs that a find has returned.
    pub(super) hits: Vec<Key>,
}

impl OperationRunner<'_> {
    /// Runs one read.
    pub(super) async fn read(&mut self, key: String) -> Result<OperationResult, Error> {
        match self.benchmark.workload {
            ycsb!() => self.run_ycsb(true).await,
            Workload::OrderCreate | Workload::OrderGet => self.read_order(key).await,
            documents!() => self.read_document(key).await,
            Workload::SetContains => self.contains(key).await,
            Workload::MapGet => self.read_field(key).await,
            Workload::Scan => self.scan_page(key).await,
            Workload::Queue => self.first_jobs(key).await.map(|jobs| jobs.result()),
            Workload::Members => self.members(key).await,
            Workload::Length => self.length(key).await,
            Workload::Estimate => self.estimate(key).await,
            Workload::StrongPut | Workload::StrongGet | Workload::Lock => Ok(OperationResult {
                is_not_found: self.strong().get(key).await?.is_none(),
                ..OperationResult::default()
            }),
            Workload::Put
            | Workload::Overwrite
            | Workload::Update
            | Workload::Get
            | Workload::Mixed
            | Workload::Counter
            | Workload::RateLimit
            | Workload::SetAdd
            | Workload::SetRemove
            | Workload::MapUpdate
            | Workload::MapIncrement
            | Workload::MapRemove
            | Workload::HllAdd
            | Workload::Watch
            | Workload::ListPush => {
                let read = self.with_r(self.bucket.get(key)).await?;
                Ok(OperationResult {
                    context: Some(read.context().clone()),
                    is_not_found: read.siblings().is_empty(),
                    ..OperationResult::default()
                })
            }
        }
    }

    /// Runs one write.
    pub(super) async fn write(
        &mut self,
        key: String,
        context: Option<&Context>,
    ) -> Result<OperationResult, Error> {
        match self.benchmark.workload {
            Workload::Counter => self.send(self.bucket.counter(key).add(1)).await,
            Workload::RateLimit => {
                let count = self.bucket.counter(key).add(1).return_value();
                self.send(count.ttl_if_none(Duration::from_secs(60))).await
            }
            Workload::SetAdd => {
                let element = element(self.new_number());
                self.send(self.bucket.set(key).add(element)).await
            }
            Workload::SetRemove => {
                let element = element(self.existing_number());
                self.send(self.bucket.set(key).remove(element)).await
            }
            Workload::MapUpdate => {
                let field = field(self.existing_number());
                let value = self.benchmark.values.draw();
                let write = self.bucket.map(key).register(field).set(value);
                self.send(write).await
            }
            Workload::MapIncrement => {
                let field = field(self.existing_number());
                let write = self.bucket.map(key).counter(field).add(1);
                self.send(write).await
            }
            Workload::MapRemove => {
                let field = field(self.existing_number());
                self.send(self.bucket.map(key).remove(field)).await
            }
            Workload::HllAdd => {
                let element = self.random.u64(..).to_be_bytes().to_vec();
                self.send(self.bucket.hll(key).add(element)).await
            }
            Workload::ListPush => {
                let list = self.bucket.list(key);
                list.push_back(self.benchmark.values.draw()).await?;
                Ok(OperationResult::default())
            }
            ycsb!() => self.run_ycsb(false).await,
            Workload::OrderCreate => self.create_order().await,
            Workload::OrderGet => self.replace_order(key).await,
            documents!() => self.update_document(key).await,
            Workload::Overwrite => {
                let value = self.benchmark.values.draw();
                self.send(self.bucket.put(key, value)).await
            }
            Workload::Update => self.update(key).await,
            Workload::Queue => self.work(key).await,
            Workload::Watch => self.put_watched(key, context).await,
            Workload::Put
            | Workload::Get
            | Workload::Mixed
            | Workload::SetContains
            | Workload::MapGet
            | Workload::Scan
            | Workload::Members
            | Workload::Length
            | Workload::Estimate => self.put(key, context).await,
            Workload::StrongPut | Workload::StrongGet | Workload::Lock => {
                self.write_strong(key).await
            }
        }
    }

    async fn put(&self, key: String, context: Option<&Context>) -> Result<OperationResult, Error> {
        let mut write = self.bucket.put(key, self.benchmark.values.draw());
        if let Some(context) = context {
            write = write.context(context);
        }
        let context = self.with_options(write).await?.context().clone();
        Ok(OperationResult {
            context: Some(context),
            ..OperationResult::default()
        })
    }

    async fn put_watched(
        &self,
        key: String,
        context: Option<&Context>,
    ) -> Result<OperationResult, Error> {
        let Some(live) = self.benchmark.watched.get(&key) else {
            return self.put(key, context).await;
        };
        let mut live = live.lock().await;
        Ok(tokio::try_join!(self.put(key, context), live.changed())?.0)
    }

    async fn write_strong(&self, key: String) -> Result<OperationResult, Error> {
        if self.benchmark.workload == Workload::Lock {
            self.strong().lease(key).await?.release().await?;
        } else {
            self.strong().put(key, self.benchmark.values.draw()).await?;
        }
        Ok(OperationResult::default())
    }

    fn strong(&self) -> StrongBucket {
        self.client.strong(&self.benchmark.bucket)
    }

    /// Writes the elements of a key from number `from` on, at most [`ELEMENTS_PER_WRITE`] of them.
    pub(super) async fn preload(
        &mut self,
        key: String,
        from: u64,
    ) -> Result<OperationResult, Error> {
        let to = self.benchmark.elements.count.min(from + ELEMENTS_PER_WRITE);
        let numbers = (from..to).map(|number| 2 * number);
        let values = &self.benchmark.values;
        match self.benchmark.workload {
            Workload::Scan | Workload::Queue => {
                let batch = self.bucket.batch(key, |keys| {
                    for number in numbers {
                        keys.key(element(number)).value().put(values.draw());
                    }
                });
                batch.await?;
            }
            Workload::MapUpdate | Workload::MapGet | Workload::MapRemove => {
                let write = self.bucket.map(key).update(|map| {
                    for number in numbers {
                        map.register(field(number)).set(values.draw());
                    }
                });
                write.await?;
            }
            Workload::MapIncrement => {
                let write = self.bucket.map(key).update(|map| {
                    for number in numbers {
                        map.counter(field(number)).add(1);
                    }
                });
                write.await?;
            }
            Workload::Put
            | Workload::Overwrite
            | Workload::Update
            | Workload::Get
            | Workload::Mixed
            | Workload::Counter
            | Workload::RateLimit
            | Workload::SetAdd
            | Workload::SetRemove
            | Workload::SetContains
            | Workload::HllAdd
            | Workload::ListPush
            | Workload::Members
            | Workload::Length
            | Workload::Estimate
            | Workload::StrongPut
            | Workload::StrongGet
            | Workload::Watch
            | Workload::OrderCreate
            | Workload::OrderGet
            | ycsb!()
            | documents!()
            | Workload::Lock => {
                self.bucket.set(key).add_all(numbers.map(element)).await?;
            }
        }
        Ok(OperationResult {
            elements: to.saturating_sub(from),
            ..OperationResult::default()
        })
    }

    async fn update(&self, key: String) -> Result<OperationResult, Error> {
        let value = self.benchmark.values.draw();
        let mut update = self.bucket.update(key, move |_| value.clone());
        if let Some(r) = self.benchmark.r {
            update = update.r(r);
        }
        if let Some(w) = self.benchmark.w {
            update = update.w(w);
        }
        if let Some(durability) = self.benchmark.durability {
            update = update.durability(durability);
        }
        update.await?;
        Ok(OperationResult::default())
    }

    async fn contains(&mut self, key: String) -> Result<OperationResult, Error> {
        let number = self.random.u64(..2 * self.benchmark.elements.count);
        let query = self.bucket.set(key).contains(element(number));
        self.with_r(query).await?;
        Ok(OperationResult::default())
    }

    async fn read_field(&mut self, key: String) -> Result<OperationResult, Error> {
        let field = field(self.existing_number());
        let query = self.bucket.map(key).register(field).read();
        self.with_r(query).await?;
        Ok(OperationResult::default())
    }

    async fn scan_page(&mut self, key: String) -> Result<OperationResult, Error> {
        let page_size = self.benchmark.page_size;
        let from = element(self.existing_number());
        let scan = self.bucket.scan(key).range(from..).page_size(page_size);
        let mut scan = self.scan_with_r(scan);
        let mut elements = 0;
        while elements < u64::from(page_size) && scan.try_next().await?.is_some() {
            elements += 1;
        }
        Ok(OperationResult {
            elements,
            ..OperationResult::default()
        })
    }

    /// Reads the first jobs of a queue.
    async fn first_jobs(&self, key: String) -> Result<Jobs, Error> {
        let page_size = self.benchmark.page_size;
        let scan = self.bucket.scan(key).page_size(page_size);
        let mut scan = self.scan_with_r(scan);
        let mut jobs = Vec::new();
        while jobs.len() < usize::try_from(page_size).unwrap_or(usize::MAX)
            && let Some(job) = scan.try_next().await?
        {
            jobs.push((job.key, job.read.context().clone()));
        }
        Ok(Jobs(jobs))
    }

    /// Deletes the first jobs of a queue and appends as many.
    async fn work(&mut self, key: String) -> Result<OperationResult, Error> {
        let jobs = self.first_jobs(key.clone()).await?;
        let count = u64::try_from(jobs.0.len()).unwrap_or(u64::MAX);
        let first = self.benchmark.appended.fetch_add(count, Ordering::Relaxed);
        // An earlier run with this prefix has left jobs with later numbers.
        let first = (self.benchmark.elements.count + first).max(jobs.next_number());
        let batch = self.bucket.batch(key, |keys| {
            for (job, context) in &jobs.0 {
                keys.key(&job.sort).context(context).delete();
            }
            for number in first..first + count {
                let value = self.benchmark.values.draw();
                keys.key(element(2 * number)).value().put(value);
            }
        });
        batch.await?;
        Ok(jobs.result())
    }

    async fn members(&mut self, key: String) -> Result<OperationResult, Error> {
        let scan = self.bucket.set(key).scan();
        let mut scan = self.scan_with_r(scan.page_size(self.benchmark.page_size));
        let mut elements = 0;
        while scan.try_next().await?.is_some() {
            elements += 1;
        }
        Ok(OperationResult {
            elements,
            ..OperationResult::default()
        })
    }

    async fn length(&mut self, key: String) -> Result<OperationResult, Error> {
        let mut length = self
            .bucket
            .set(key)
            .len()
            .page_size(self.benchmark.page_size);
        if let Some(r) = self.benchmark.r {
            length = length.r(r);
        }
        Ok(OperationResult {
            elements: length.await?,
            ..OperationResult::default()
        })
    }

    async fn estimate(&mut self, key: String) -> Result<OperationResult, Error> {
        let estimate = self.bucket.set(key).approximate_len();
        self.with_r(estimate).await?;
        Ok(OperationResult::default())
    }

    pub(super) async fn send<M: Send + 'static>(
        &self,
        write: Write<M>,
    ) -> Result<OperationResult, Error> {
        self.with_options(write).await?;
        Ok(OperationResult::default())
    }

    pub(super) fn with_r<T>(&self, query: Query<T>) -> Query<T> {
        match self.benchmark.r {
            Some(r) => query.r(r),
            None => query,
        }
    }

    pub(super) fn scan_with_r<T>(&self, scan: Scan<T>) -> Scan<T> {
        match self.benchmark.r {
            Some(r) => scan.r(r),
            None => scan,
        }
    }

    fn with_options<M>(&self, mut write: Write<M>) -> Write<M> {
        if let Some(w) = self.benchmark.w {
            write = write.w(w);
        }
        match self.benchmark.durability {
            Some(durability) => write.durability(durability),
            None => write,
        }
    }

    /// Draws the number of an element that was preloaded, if any was.
    fn existing_number(&mut self) -> u64 {
        2 * self.random.u64(..self.benchmark.elements.count.max(1))
    }

    /// Draws the number of an element that was not preloaded.
    fn new_number(&mut self) -> u64 {
        self.existing_number() + 1
    }
}

/// Jobs of a queue, each with the context with which it is deleted.
struct Jobs(Vec<(Key, Context)>);

impl Jobs {
    /// Returns the number of the job that would follow these.
    fn next_number(&self) -> u64 {
        let number = |(job, _): &(Key, Context)| {
            let digits = job.sort_text()?.strip_prefix(ELEMENT)?;
            digits.parse::<u64>().ok()
        };
        let last = self.0.iter().filter_map(number).max();
        last.map_or(0, |last| last / 2 + 1)
    }

    fn result(&self) -> OperationResult {
        OperationResult {
            elements: u64::try_from(self.0.len()).unwrap_or(u64::MAX),
            ..OperationResult::default()
        }
    }
}

/// Names an element. Names sort like their numbers. Preloaded elements have even numbers, so new
/// ones fall between them.
fn element(number: u64) -> String {
    format!("{ELEMENT}{number:010}")
}

pub(super) fn field(number: u64) -> String {
    format!("{FIELD}{number:010}")
}

/// What the names of elements and sort keys start with.
pub(super) const ELEMENT: &str = "element-";
/// What the names of fields start with.
pub(super) const FIELD: &str = "field-";
/// How many elements of a key one write preloads.
pub(super) const ELEMENTS_PER_WRITE: u64 = 500;
