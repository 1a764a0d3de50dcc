//! Estimates the sizes of the buckets that have a limit.
//!
//! Rows lie in the order of their tokens, which are hashes, so any range of tokens is a random
//! sample of every bucket. A node walks through its vnodes, one bounded step a second, and scales
//! the bytes that it finds by the share of all tokens that it has passed. An estimate rests on as
//! few of the latest steps as have enough keys of its bucket, so it follows a growing one quickly.
//! Only rows that readers see count: what has expired or was deleted may wait for an absent owner.
//!
//! So a fast writer overshoots a limit by a few seconds of writes, or by up to `MAX_STEPS` seconds
//! if the bucket is a small part of the store. In a large store, a bucket with only a few huge keys
//! is underestimated.

mod shown;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;

use crate::base::bucket_index::BucketRows;
use crate::base::keys::{Bounds, bucket_of, data_range, token_of};
use crate::base::storage::{Budget, Source, SourceError, Table};
use crate::service::cluster::ClusterState;
use ring::{BucketId, QBits, ReplicaCount, Token, VnodeId};
use shown::{StoredRow, shown};

/// The bytes of buckets at each replica, by the ids in their row keys.
pub type BucketSizes = BTreeMap<BucketId, u64>;

/// The walks of a node. That of a small bucket follows its index, and so passes more tokens.
#[derive(Debug, Default)]
pub struct SizeGauge(BTreeMap<BucketId, Walk>);

/// What a node has to measure.
#[derive(Debug)]
pub struct SizeSurvey {
    bits: QBits,
    buckets: BTreeMap<ReplicaCount, BTreeSet<BucketId>>,
    vnodes: Vec<VnodeId>,
    now_ms: u64,
}

#[derive(Debug, Default)]
struct Walk {
    /// The next step begins at this row key, or at the first one of a vnode behind it.
    next: Vec<u8>,
    /// The latest one first.
    steps: VecDeque<Step>,
}

#[derive(Debug, Default)]
struct Step {
    tokens: u128,
    /// It has passed all vnodes.
    is_whole: bool,
    found: Found,
}

#[derive(Debug, Clone, Copy, Default)]
struct Found {
    bytes: u64,
    partition_keys: u64,
    /// The bytes of the largest partition key.
    largest: u64,
    /// The token of the last partition key, and its bytes.
    last: Option<(Token, u64)>,
}

impl SizeSurvey {
    /// Returns `None` if no bucket has a limit. `vnodes` are those that hold all their data.
    pub fn of(
        state: &ClusterState,
        vnodes: impl Iterator<Item = VnodeId>,
        now_ms: u64,
    ) -> Option<Self> {
        let mut buckets = BTreeMap::<_, BTreeSet<_>>::new();
        for bucket in state
            .buckets
            .iter()
            .filter(|bucket| bucket.life.defaults.max_size.is_some())
        {
            buckets
                .entry(bucket.n)
                .or_default()
                .insert(bucket.storage_id());
        }
        let bits = state.ring.as_ref()?.newest().q_bits();
        (!buckets.is_empty()).then(|| Self {
            bits,
            buckets,
            vnodes: vnodes.collect(),
            now_ms,
        })
    }
}

impl SizeGauge {
    /// Takes a step for each bucket, and returns the new estimates.
    pub fn measure(
        &mut self,
        survey: &SizeSurvey,
        source: &dyn Source,
    ) -> Result<BucketSizes, SourceError> {
        self.0
            .retain(|id, _| survey.buckets.values().any(|buckets| buckets.contains(id)));
        let mut sizes = BucketSizes::new();
        for (&n, buckets) in &survey.buckets {
            let vnodes = survey.vnodes.iter().filter(|vnode| vnode.n == n);
            let mut ranges =
                Vec::from_iter(vnodes.map(|&vnode| (data_range(vnode, survey.bits), vnode)));
            ranges.sort();
            let owned = ranges
                .iter()
                .map(|((from, to), _)| tokens_between(from, to))
                .sum();
            let parts = buckets.len().div_ceil(WHOLE_STEPS);
            for &bucket in buckets {
                let walk = self.0.entry(bucket).or_default();
                let budget = Budget::batch(ROWS_PER_STEP / parts).within(BYTES_PER_STEP / parts);
                walk.step(bucket, &ranges, budget, survey.now_ms, source)?;
                sizes.extend(walk.estimate(owned).map(|size| (bucket, size)));
            }
        }
        Ok(sizes)
    }
}

impl Walk {
    fn step(
        &mut self,
        bucket: BucketId,
        ranges: &[(Bounds, VnodeId)],
        mut budget: Budget,
        now_ms: u64,
        source: &dyn Source,
    ) -> Result<(), SourceError> {
        let mut step = Step {
            is_whole: true,
            ..Step::default()
        };

        let start = self.next.clone();
        let behind = ranges
            .iter()
            .map(|((from, to), vnode)| (from.max(&start), to, *vnode));
        let before = ranges
            .iter()
            .map(|((from, to), vnode)| (from, to.min(&start), *vnode));
        for (from, to, vnode) in behind.chain(before).filter(|(from, to, _)| from < to) {
            // A range that cannot be read must not stop the walk for good.
            self.next.clone_from(to);
            let mut rows = Vec::new();
            let of_bucket = BucketRows {
                source,
                vnode,
                bucket,
            };
            let last = of_bucket.pass(Table::Data, from, to, &mut budget, &mut |key, value| {
                if bucket_of(key) == Some(bucket) {
                    rows.push(StoredRow::new(key, value));
                }
                Ok(ControlFlow::Continue(()))
            })?;
            for row in shown(&rows, now_ms, source)? {
                step.found.add(row);
            }
            step.tokens += tokens_between(from, last.as_ref().unwrap_or(to));
            if let Some(last) = last {
                self.next = [&last[..], &[0]].concat();
                step.is_whole = false;
                break;
            }
        }
        if step.is_whole {
            self.next = start;
        }
        self.steps.push_front(step);
        self.steps.truncate(MAX_STEPS);
        Ok(())
    }

    /// `owned` is the number of tokens in this node's vnodes.
    fn estimate(&self, owned: u128) -> Option<u64> {
        let mut tokens = 0;
        let mut all = Found::default();
        let mut largest = 0;
        for step in &self.steps {
            let found = step.found;
            tokens += step.tokens;
            all.bytes += found.bytes;
            all.partition_keys += found.partition_keys;
            // A step may lie inside of one large key, which then has the largest part of several.
            largest += found.largest;
            if step.is_whole || tokens >= owned || all.partition_keys >= ENOUGH_KEYS {
                break;
            }
        }
        if tokens >= owned {
            return u64::try_from((u128::from(all.bytes) << 64).checked_div(tokens)?).ok();
        }
        // One large key says nothing about the others, and scaled up it would refuse writes that
        // fit. So it counts once. That errs on the side of taking writes.
        let scaled = (u128::from(all.bytes - largest) << 64)
            .checked_div(tokens)
            .unwrap_or(0);
        Some(
            u64::try_from(scaled)
                .unwrap_or(u64::MAX)
                .saturating_add(largest),
        )
    }
}

impl Found {
    fn add(&mut self, row: &StoredRow) {
        let bytes = row.bytes;
        let token = token_of(&row.key).unwrap_or(Token(0));
        let before = self
            .last
            .filter(|&(last, _)| last == token)
            .map(|(_, bytes)| bytes);
        let of_key = before.unwrap_or(0) + bytes;
        self.bytes += bytes;
        self.partition_keys += u64::from(before.is_none());
        self.largest = self.largest.max(of_key);
        self.last = Some((token, of_key));
    }
}

/// The end of the last partition has no token.
fn tokens_between(from: &[u8], to: &[u8]) -> u128 {
    let token = |key| token_of(key).map_or(1 << 64, |token| u128::from(token.0));
    token(to).saturating_sub(token(from))
}

const ROWS_PER_STEP: usize = 4_096;
const BYTES_PER_STEP: usize = 8 << 20;
/// A sample of so many keys of similar sizes is off by about 3 %.
const ENOUGH_KEYS: u64 = 1_000;
const MAX_STEPS: usize = 30;

/// More buckets than this share as many steps.
const WHOLE_STEPS: usize = 2;
