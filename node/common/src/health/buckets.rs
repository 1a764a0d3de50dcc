//! Groups the buckets that share their fate, and says how much of them something affects.

use std::collections::BTreeMap;
use std::fmt;

use ring::ReplicaCount;
use wire::{Bucket, Kind};

/// Buckets that have the same owners and quorums.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketGroup {
    /// Their number of replicas.
    pub n: ReplicaCount,
    /// Whether stand-ins count for their writes by default.
    pub is_sloppy: bool,
    /// Whether they hold strong keys.
    pub is_strong: bool,
    /// Their default r. `None` for a majority of the owners.
    pub r: Option<u8>,
    /// Their default w. `None` for a majority of the owners.
    pub w: Option<u8>,
    /// Their names.
    pub names: Vec<String>,
}

/// A share of the partitions. Keys are spread evenly, so it is also a share of a bucket's keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fraction {
    /// The partitions that are meant.
    pub part: u32,
    /// All partitions.
    pub whole: u32,
}

impl BucketGroup {
    /// Groups buckets, by ascending n.
    pub fn all(buckets: &[Bucket]) -> Vec<Self> {
        let mut names: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for bucket in buckets {
            if let Ok(n) = ReplicaCount::new(bucket.n) {
                let is_sloppy = bucket.sloppy && bucket.kind != Kind::BoundedCounter;
                let group = names
                    .entry((n, is_sloppy, bucket.r, bucket.w, bucket.is_strong()))
                    .or_default();
                group.push(bucket.name.clone());
            }
        }
        let group = |((n, is_sloppy, r, w, is_strong), names): ((_, _, _, _, bool), _)| Self {
            n,
            is_sloppy,
            is_strong,
            r: (!is_strong).then_some(r),
            w: (!is_strong).then_some(w),
            names,
        };
        names.into_iter().map(group).collect()
    }

    /// Returns a group that has no bucket yet.
    pub fn empty(n: ReplicaCount) -> Self {
        Self {
            n,
            is_sloppy: false,
            is_strong: false,
            r: None,
            w: None,
            names: Vec::new(),
        }
    }
}

impl fmt::Display for BucketGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.names[..] {
            [] => f.write_str("a new bucket")?,
            [name] => write!(f, "bucket {name}")?,
            [first @ .., last] if first.len() <= MOST_NAMES => {
                write!(f, "buckets {} and {last}", first.join(", "))?;
            }
            names => {
                let (first, more) = names.split_at(MOST_NAMES);
                write!(f, "buckets {} and {} more", first.join(", "), more.len())?;
            }
        }
        write!(f, " (n = {})", self.n)
    }
}

impl Fraction {
    /// Returns the share, unless it is nothing.
    pub fn nonzero(part: u32, whole: u32) -> Option<Self> {
        (part > 0).then_some(Self { part, whole })
    }
}

impl fmt::Display for Fraction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let percent = 100.0 * f64::from(self.part) / f64::from(self.whole.max(1));
        // One partition of thousands must not look like none.
        let least = if self.part > 0 { 0.1 } else { 0.0 };
        write!(f, "{:.1} %", percent.max(least))
    }
}

/// How many buckets of a large group are named.
const MOST_NAMES: usize = 5;
