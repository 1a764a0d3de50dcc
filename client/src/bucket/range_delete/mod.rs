//! Deletes a range of keys, page by page. Nodes see only scans, listings and conditional batches,
//! so replicas, watches and backups treat each key as an ordinary delete.

mod job;
mod tally;

use std::fmt;
use std::future::IntoFuture;
use std::ops::{Bound, RangeBounds};
use std::time::Duration;

use super::Bucket;
use crate::error::Error;
use crate::key_target::OperationFuture;
use crate::operations::read_options;
use tally::Tally;
use wire::{Durability, Key, Scope};

/// The deletion of many keys, which runs when awaited. [`Bucket::delete_within`],
/// [`Bucket::delete_partition_keys`] and [`Within::delete_range`](crate::Within::delete_range)
/// return one.
///
/// ```no_run
/// # async fn run(points: starling::Bucket) -> Result<(), starling::Error> {
/// let report = points.delete_within("device-7").range(.."2026-11").await?;
/// println!("{} deleted, {} changed meanwhile", report.deleted, report.kept);
/// # Ok(())
/// # }
/// ```
///
/// The deletion reads a page of keys, and deletes each key [only if it is
/// unchanged](crate::Write::only_if_unchanged). A changed key stays whole, and is reported as
/// [kept](RangeDeleted::kept). A key that is too large to be read or checked in one request is
/// deleted without a condition, as by [`Bucket::delete`]. Keys that are created meanwhile may stay.
///
/// The deletion is not atomic. It succeeds only after the last page, once the deletes of earlier
/// attempts are durable too. After an error or a cancellation, repeat it: the repetition deletes
/// the rest, and also what was written since.
///
/// The deletion needs the rights to read and to write. Unless [`r`](Self::r) is set, it reads
/// enough replicas to see every write that was acknowledged at the default w. With several regions,
/// [`Scope::Each`] also finds the keys that have not arrived in this region.
///
/// Strong keys, grow-only sets and bounded counters are refused with
/// [`WrongKind`](crate::ErrorKind::WrongKind).
#[must_use = "nothing is deleted until this is awaited"]
pub struct RangeDelete {
    bucket: Bucket,
    partition_keys: PartitionKeys,
    ranges: Vec<SortRange>,
    prefixes: Vec<Vec<u8>>,
    r: Option<u8>,
    w: Option<u8>,
    scope: Scope,
    durability: Option<Durability>,
    timeout: Option<Duration>,
    tally: Tally,
}

/// The totals of a [`RangeDelete`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RangeDeleted {
    /// How many keys were found and are gone. A key that has expired meanwhile, or that another
    /// client has deleted, counts too.
    pub deleted: u64,
    /// How many keys have changed after they were read, and still exist.
    pub kept: u64,
    /// The first 1,000 of the kept keys.
    pub kept_keys: Vec<Key>,
    /// How many keys of the bucket were listed in search of a prefix of partition keys.
    pub listed: u64,
}

#[derive(Debug)]
pub(super) enum PartitionKeys {
    One(Vec<u8>),
    WithPrefix(Vec<u8>),
}

type SortRange = (Bound<Vec<u8>>, Bound<Vec<u8>>);

impl RangeDelete {
    pub(super) fn new(bucket: Bucket, partition_keys: PartitionKeys) -> Self {
        Self {
            scope: bucket.target("").scope,
            bucket,
            partition_keys,
            ranges: Vec::new(),
            prefixes: Vec::new(),
            r: None,
            w: None,
            durability: None,
            timeout: None,
            tally: Tally::default(),
        }
    }

    /// Deletes only the sort keys in this range. A key must meet all ranges and prefixes.
    pub fn range<B: AsRef<[u8]>>(mut self, range: impl RangeBounds<B>) -> Self {
        let owned = |bound: Bound<&B>| bound.map(|bytes| bytes.as_ref().to_vec());
        let range = (owned(range.start_bound()), owned(range.end_bound()));
        self.ranges.push(range);
        self
    }

    /// Deletes only the sort keys that start with these bytes. A key must meet all ranges and
    /// prefixes. An empty prefix is refused.
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.prefixes.push(prefix.as_ref().to_vec());
        self
    }

    read_options!(scope);

    /// Sets how many replicas must acknowledge each batch of deletes.
    pub fn w(mut self, w: u8) -> Self {
        self.w = Some(w);
        self
    }

    /// Sets how durable each batch must be at these replicas.
    pub fn durability(mut self, durability: Durability) -> Self {
        self.durability = Some(durability);
        self
    }

    /// Calls `report` with the totals whenever they grow. The deletion waits for each call.
    pub fn on_progress(mut self, report: impl FnMut(&RangeDeleted) + Send + 'static) -> Self {
        self.tally = Tally::reporting_to(Box::new(report));
        self
    }
}

impl IntoFuture for RangeDelete {
    type Output = Result<RangeDeleted, Error>;
    type IntoFuture = OperationFuture<RangeDeleted>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(job::run(self))
    }
}

impl fmt::Debug for RangeDelete {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RangeDelete")
            .field("bucket", &self.bucket.name())
            .field("partition_keys", &self.partition_keys)
            .field("ranges", &self.ranges)
            .field("prefixes", &self.prefixes)
            .finish_non_exhaustive()
    }
}
