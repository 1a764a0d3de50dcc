//! Identifies the rows left behind by dropping or emptying a bucket.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use ring::BucketId;

/// The ids in the row keys of dropped generations. The generations of a bucket have consecutive
/// ids, so each bucket takes one entry: the id of its first generation, and how many are dropped.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DroppedBuckets(Arc<[(BucketId, u64)]>);

impl DroppedBuckets {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the rows with this id are dropped.
    pub fn contains(&self, id: BucketId) -> bool {
        let after = self.0.partition_point(|(first, _)| *first <= id);
        // The last bucket's ids may wrap around to 0.
        let before = after.checked_sub(1).and_then(|at| self.0.get(at));
        let before = before.or_else(|| self.0.last());
        before.is_some_and(|(first, count)| id.0.wrapping_sub(first.0) < *count)
    }

    /// Returns true if a row key, or a prefix of a row key, belongs to a dropped generation.
    pub fn has_key(&self, key: &[u8]) -> bool {
        !self.is_empty() && super::bucket_of(key).is_some_and(|id| self.contains(id))
    }

    /// Returns a hash of the set. The empty set hashes to 0.
    pub fn digest(&self) -> u64 {
        let hash = |(id, count): &(BucketId, u64)| xxh3_64_with_seed(&count.to_be_bytes(), id.0);
        self.0.iter().map(hash).fold(0, u64::wrapping_add)
    }
}

impl FromIterator<(BucketId, u64)> for DroppedBuckets {
    fn from_iter<I: IntoIterator<Item = (BucketId, u64)>>(ranges: I) -> Self {
        let mut ranges: Vec<_> = ranges.into_iter().filter(|(_, count)| *count > 0).collect();
        ranges.sort_unstable();
        Self(ranges.into())
    }
}

#[cfg(test)]
mod tests {
    use super::{BucketId, DroppedBuckets};

    #[test]
    fn the_generations_of_a_bucket_may_cross_the_greatest_id() {
        let ranges = [(u64::MAX, 3), (10, 2), (20, 0)].map(|(id, count)| (BucketId(id), count));
        let dropped = DroppedBuckets::from_iter(ranges);
        let ids = (0..30).chain([u64::MAX - 1, u64::MAX]);
        let found: Vec<u64> = ids.filter(|&id| dropped.contains(BucketId(id))).collect();
        assert_eq!(found, [0, 1, 10, 11, u64::MAX]);
    }
}
