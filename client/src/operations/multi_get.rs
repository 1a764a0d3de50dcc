//! Reads of many keys, several at a time.

use std::fmt;
use std::future::{IntoFuture, poll_fn};
use std::task::Poll;
use std::time::Duration;

use super::options::read_options;
use super::read::Query;
use crate::error::Error;
use crate::key_target::OperationFuture;
use wire::Key;

/// Reads of many keys. [`next`](MultiGet::next) returns each key's result on arrival. The iterator
/// of keys is consumed lazily, and so may be of any length.
///
/// ```no_run
/// # async fn run(users: starling::Bucket) -> Result<(), starling::Error> {
/// let mut reads = users.multi_get(["ada", "eve"]).r(2);
/// while let Some((key, read)) = reads.next().await {
///     println!("{key}: {} values", read?.siblings().len());
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is read until `next` is called"]
pub struct MultiGet<T> {
    keys: Box<dyn Iterator<Item = Key> + Send>,
    query: Box<dyn Fn(Key) -> Query<T> + Send + Sync>,
    in_flight: InFlight<Key, T>,
    concurrency: usize,
    r: Option<u8>,
    scope: Option<wire::Scope>,
    timeout: Option<Duration>,
}

impl<T: 'static> MultiGet<T> {
    pub(crate) fn new<K: Into<Key> + 'static, I: IntoIterator<Item = K>>(
        keys: I,
        query: impl Fn(Key) -> Query<T> + Send + Sync + 'static,
    ) -> Self
    where
        I::IntoIter: Send + 'static,
    {
        Self {
            keys: Box::new(keys.into_iter().map(Into::into)),
            query: Box::new(query),
            in_flight: InFlight::default(),
            concurrency: DEFAULT_CONCURRENCY,
            r: None,
            scope: None,
            timeout: None,
        }
    }

    read_options!(scope);

    /// Sets how many reads are in flight at a time, 1 to 256. The default is 32.
    pub fn concurrency(mut self, concurrency: usize) -> Self {
        self.concurrency = concurrency.clamp(1, MAX_CONCURRENCY);
        self
    }

    /// Returns the next key and its result, in the order in which the answers arrive. `None` after
    /// the last one. If the future is dropped before it is ready, no result is lost.
    pub async fn next(&mut self) -> Option<MultiGetItem<T>> {
        while self.in_flight.len() < self.concurrency
            && let Some(key) = self.keys.next()
        {
            let mut query = (self.query)(key.clone());
            if let Some(r) = self.r {
                query = query.r(r);
            }
            if let Some(scope) = self.scope {
                query = query.scope(scope);
            }
            if let Some(timeout) = self.timeout {
                query = query.timeout(timeout);
            }
            self.in_flight.push(key, query.into_future());
        }
        self.in_flight.next().await
    }
}

impl<T> fmt::Debug for MultiGet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MultiGet")
            .field("in_flight", &self.in_flight.len())
            .field("concurrency", &self.concurrency)
            .finish_non_exhaustive()
    }
}

/// A key and the result of reading it.
pub type MultiGetItem<T> = (Key, Result<T, Error>);

/// Operations in flight, each with an id.
pub(crate) struct InFlight<I, T> {
    operations: Vec<(I, OperationFuture<T>)>,
}

impl<I, T> Default for InFlight<I, T> {
    fn default() -> Self {
        Self {
            operations: Vec::new(),
        }
    }
}

impl<I, T> InFlight<I, T> {
    pub(crate) fn len(&self) -> usize {
        self.operations.len()
    }

    pub(crate) fn push(&mut self, id: I, operation: OperationFuture<T>) {
        self.operations.push((id, operation));
    }

    /// Returns the first operation that ends, or `None` if there is none. Each wake-up polls all of
    /// them, which is cheap because they are few.
    pub(crate) async fn next(&mut self) -> Option<(I, Result<T, Error>)> {
        let (index, result) = poll_fn(|context| {
            for (index, (_, operation)) in self.operations.iter_mut().enumerate() {
                if let Poll::Ready(result) = operation.as_mut().poll(context) {
                    return Poll::Ready(Some((index, result)));
                }
            }
            if self.operations.is_empty() {
                Poll::Ready(None)
            } else {
                Poll::Pending
            }
        })
        .await?;
        let (id, _) = self.operations.swap_remove(index);
        Some((id, result))
    }
}

/// How many operations are in flight at a time by default.
pub(crate) const DEFAULT_CONCURRENCY: usize = 32;
/// How many operations can be in flight at a time.
pub(crate) const MAX_CONCURRENCY: usize = 256;
