//! Bulk writes: many writes, several at a time, each with its own result.

use std::future::IntoFuture;
use std::pin::Pin;

use super::multi_get::{DEFAULT_CONCURRENCY, InFlight, MAX_CONCURRENCY};
use super::write::Write;
use crate::answers::Written;
use crate::error::Error;
use crate::key_target::OperationFuture;

/// Many writes to any keys and buckets. Await it to send them. This is *not* one atomic write: each
/// write has its own result, and some may fail while others succeed. Use a [`Batch`](super::Batch)
/// for changes that belong together.
#[must_use = "nothing is written until this is awaited"]
pub struct Bulk {
    writes: Vec<OperationFuture<Written>>,
    concurrency: usize,
}

/// The result of each write, in the order in which the writes were added.
#[derive(Debug)]
#[must_use = "some of the writes may have failed"]
pub struct BulkReport {
    results: Vec<Result<Written, Error>>,
}

impl Bulk {
    pub(crate) fn new() -> Self {
        Self {
            writes: Vec::new(),
            concurrency: DEFAULT_CONCURRENCY,
        }
    }

    /// Adds a write. Two writes of the same key may be applied in either order.
    pub fn write<M: Send + 'static>(mut self, write: Write<M>) -> Self {
        self.writes.push(write.into_future());
        self
    }

    /// Adds several writes.
    pub fn writes<M: Send + 'static>(mut self, writes: impl IntoIterator<Item = Write<M>>) -> Self {
        self.writes
            .extend(writes.into_iter().map(IntoFuture::into_future));
        self
    }

    /// Sets how many writes are in flight at a time, 1 to 256. The default is 32.
    pub fn concurrency(mut self, concurrency: usize) -> Self {
        self.concurrency = concurrency.clamp(1, MAX_CONCURRENCY);
        self
    }
}

impl BulkReport {
    /// The results, in the order of the writes.
    pub fn results(&self) -> &[Result<Written, Error>] {
        &self.results
    }

    /// Returns the results by value, in the order of the writes.
    pub fn into_results(self) -> Vec<Result<Written, Error>> {
        self.results
    }

    /// The writes that failed, each with its index from 0.
    pub fn failures(&self) -> impl Iterator<Item = (usize, &Error)> {
        let results = self.results.iter().enumerate();
        results.filter_map(|(index, result)| result.as_ref().err().map(|error| (index, error)))
    }

    /// Whether all writes succeeded.
    pub fn is_complete(&self) -> bool {
        self.results.iter().all(Result::is_ok)
    }
}

impl IntoFuture for Bulk {
    type Output = BulkReport;
    type IntoFuture = Pin<Box<dyn Future<Output = BulkReport> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let mut results: Vec<_> = self.writes.iter().map(|_| None).collect();
        let mut writes = self.writes.into_iter().enumerate();
        let mut in_flight = InFlight::default();
        Box::pin(async move {
            loop {
                while in_flight.len() < self.concurrency
                    && let Some((index, write)) = writes.next()
                {
                    in_flight.push(index, write);
                }
                let Some((index, result)) = in_flight.next().await else {
                    break;
                };
                if let Some(slot) = results.get_mut(index) {
                    *slot = Some(result);
                }
            }
            BulkReport {
                results: results.into_iter().flatten().collect(),
            }
        })
    }
}

impl std::fmt::Debug for Bulk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Bulk")
            .field("writes", &self.writes.len())
            .field("concurrency", &self.concurrency)
            .finish_non_exhaustive()
    }
}
