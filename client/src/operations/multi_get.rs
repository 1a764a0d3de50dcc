//! Reads of many keys, which share requests.
//!
//! ```text
//!   keys ──> batches ──> answered ─────────────> results
//!                    └─> alone ──> in flight ──┘
//! ```

use std::collections::VecDeque;
use std::fmt;
use std::future::{IntoFuture, poll_fn, ready};
use std::task::Poll;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::stream::{BoxStream, unfold};

use super::options::read_options;
use super::read::Query;
use crate::error::Error;
use crate::key_target::OperationFuture;
use wire::Key;

/// Reads of many keys. [`next`](MultiGet::next) returns each key's result on arrival. The iterator
/// of keys is consumed lazily, and so may be of any length.
///
/// The keys of a node share a request. Large keys, keys whose replicas differ, and keys in a
/// [`Session`](crate::Session) take a request each.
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
    batches: FuturesUnordered<BoxFuture<'static, Vec<Query<T>>>>,
    answered: VecDeque<Query<T>>,
    alone: VecDeque<Query<T>>,
    in_flight: InFlight<Key, T>,
    /// The keys that were taken from `keys`, and whose results were not returned yet.
    open: usize,
    concurrency: Option<usize>,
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
            keys: Box::new(keys.into_iter().map(Into::into).fuse()),
            query: Box::new(query),
            batches: FuturesUnordered::new(),
            answered: VecDeque::new(),
            alone: VecDeque::new(),
            in_flight: InFlight::default(),
            open: 0,
            concurrency: None,
            r: None,
            scope: None,
            timeout: None,
        }
    }

    read_options!(scope);

    /// Sets how many keys are read at a time, 1 to 256. By default these are 512, of which at most
    /// 32 have a request of their own.
    pub fn concurrency(mut self, concurrency: usize) -> Self {
        self.concurrency = Some(concurrency.clamp(1, MAX_CONCURRENCY));
        self
    }

    /// Returns the next key and its result, in the order in which the answers arrive. `None` after
    /// the last one. If the future is dropped before it is ready, no result is lost.
    pub async fn next(&mut self) -> Option<MultiGetItem<T>> {
        loop {
            self.begin_reads();
            tokio::select! {
                biased;
                Some(batch) = self.batches.next() => {
                    for query in batch {
                        match query.is_answered() {
                            true => self.answered.push_back(query),
                            false => self.alone.push_back(query),
                        }
                    }
                    continue;
                }
                () = ready(()), if !self.answered.is_empty() => {}
                Some(item) = self.in_flight.next() => {
                    self.open -= 1;
                    return Some(item);
                }
                else => return None,
            }
            self.open -= 1;
            let query = self.answered.pop_front()?;
            return Some((query.key().clone(), query.await));
        }
    }

    fn begin_reads(&mut self) {
        let most_alone = self.concurrency.unwrap_or(DEFAULT_CONCURRENCY);
        while self.in_flight.len() < most_alone
            && let Some(query) = self.alone.pop_front()
        {
            self.in_flight
                .push(query.key().clone(), query.into_future());
        }
        // Keys are taken when half of the room is free, or each would have a request of its own.
        let most = self.concurrency.unwrap_or(DEFAULT_KEYS);
        if self.open > most / 2 {
            return;
        }
        let keys = Vec::from_iter(self.keys.by_ref().take(most - self.open));
        let mut batch = Vec::from_iter(keys.into_iter().map(|key| self.query_of(key)));
        if !batch.is_empty() {
            self.open += batch.len();
            self.batches.push(Box::pin(async move {
                Query::read_together(&mut batch).await;
                batch
            }));
        }
    }

    fn query_of(&self, key: Key) -> Query<T> {
        let mut query = (self.query)(key);
        if let Some(r) = self.r {
            query = query.r(r);
        }
        if let Some(scope) = self.scope {
            query = query.scope(scope);
        }
        if let Some(timeout) = self.timeout {
            query = query.timeout(timeout);
        }
        query
    }
}

impl<T: Send + 'static> MultiGet<T> {
    /// Returns the results as a [`Stream`](futures_util::Stream), in the order in which they
    /// arrive. The stream continues after a key that could not be read.
    pub fn stream(self) -> BoxStream<'static, MultiGetItem<T>> {
        Box::pin(unfold(self, async |mut reads| {
            reads.next().await.map(|read| (read, reads))
        }))
    }
}

impl<T> fmt::Debug for MultiGet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MultiGet")
            .field("in_flight", &self.open)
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

/// How many keys are read at a time by default.
const DEFAULT_KEYS: usize = 512;
/// How many operations are in flight at a time by default.
pub(crate) const DEFAULT_CONCURRENCY: usize = 32;
/// How many operations can be in flight at a time.
pub(crate) const MAX_CONCURRENCY: usize = 256;
