//! The state of a node as it sees itself, without asking others.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{ForeignNode, IndexBuild, Role, Status};

/// What a node knows without asking others. It answers at once, even if other nodes are down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The node's own numbers, and how it reaches the other members. Numbers that only the others
    /// know, such as their rows and disks, are 0.
    pub status: Status,
    /// Whether clients should use this node. `/readyz` reports the same.
    pub ready: bool,
    /// The node's problems, the worst first. `/readyz` reports the same.
    pub reasons: Vec<Reason>,
    /// The members that have been missing this node's events for many seconds.
    pub overdue: Vec<Overdue>,
    /// Its formats. `None` from older nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub formats: Option<Formats>,
    /// Its version, certificates and traffic. Every node with `formats` sends them, as it must:
    /// a field is known by its position, so only the last ones can be left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vitals: Option<Vitals>,
    /// Whether it enforces the access rules. Only a node with `formats` can.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub enforces_access: bool,
}

/// What a node tells about itself beside its health.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vitals {
    /// The version of its program.
    pub version: String,
    /// Each certificate that it depends on, and when that expires in seconds since the Unix epoch.
    pub certificates: Vec<(String, u64)>,
    /// The free bytes of its disk. `None` if its store is in memory.
    pub free_bytes: Option<u64>,
    /// How many reads and writes have failed since it started.
    pub failures: u64,
    /// How many reads and writes it has answered since then, by [latency](Self::bucket_of).
    pub latencies: Vec<u64>,
    /// The settings that all nodes should share, with their values.
    pub settings: Vec<(String, String)>,
    /// For each other region, the age in milliseconds of the oldest write here that a majority of
    /// its owners there is not known to have.
    #[serde(default)]
    pub region_lags_ms: Vec<(String, u64)>,
    /// The nodes of other formings that it has recently met.
    #[serde(default)]
    pub foreign_nodes: Vec<ForeignNode>,
    /// The buckets that have a limit on their size.
    #[serde(default)]
    pub limited_buckets: Vec<LimitedBucket>,
    /// A member whose wall clock differs so much that the node refuses times to live, and by how
    /// many milliseconds the node's clock is ahead of it.
    #[serde(default)]
    pub clock_dispute: Option<(String, i64)>,
    /// What its process uses. `None` from older nodes.
    #[serde(default)]
    pub process: Option<Box<ProcessUsage>>,
    /// The node itself and some of its clients, if their certificates are not from the newest
    /// authority that it trusts.
    #[serde(default)]
    pub with_old_authority: Vec<Role>,
    /// The progress of the vnodes that it is copying from other owners, if there are any.
    #[serde(default)]
    pub refill: Option<Box<Refill>>,
    /// Where its memory goes. `None` from older nodes.
    #[serde(default)]
    pub memory: Option<Box<MemoryUsage>>,
    /// The indexes that the node has not finished building.
    #[serde(default)]
    pub index_builds: Vec<IndexBuild>,
}

/// The large users of a node's memory, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryUsage {
    /// Cached rows, blocks, indexes and filters.
    pub cache_bytes: u64,
    /// New rows that are not in a table file yet.
    pub write_buffer_bytes: u64,
    /// Held or reserved by the reads and writes that the node coordinates.
    pub request_bytes: u64,
    /// The records of recent operations that are kept in memory.
    pub record_bytes: u64,
}

/// The progress of the vnodes that a node is copying from other owners.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refill {
    /// The vnodes that are not complete yet.
    pub vnodes: u64,
    /// The rows that have arrived since the refill began, or since the node started.
    pub rows: u64,
    /// The recent rate of rows.
    pub rows_per_second: u64,
    /// The [parts](Self::PARTS_PER_VNODE) that have yet to arrive.
    pub parts_left: u64,
    /// The recent rate of parts.
    pub parts_per_second: u64,
    /// For how long rows have been due, and none have arrived.
    pub stalled_seconds: u64,
    /// Whether all of these vnodes wait for `ring resume`.
    pub is_paused: bool,
}

impl Refill {
    /// Nobody knows how many rows a vnode has, so progress counts equal parts of its tokens.
    pub const PARTS_PER_VNODE: u64 = 1 << 32;
}

/// What the process of a node uses of its machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessUsage {
    /// Its CPU time since it started, in milliseconds.
    pub cpu_ms: u64,
    /// Its resident memory.
    pub memory_bytes: u64,
    /// How long it has been running, in milliseconds.
    pub uptime_ms: u64,
}

/// How much of its limit a bucket uses, as one node estimates it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitedBucket {
    /// Its name.
    pub name: String,
    /// Its bytes at each replica, before compression.
    pub size: u64,
    /// The limit.
    pub max_size: u64,
}

impl Vitals {
    /// The number of buckets of latencies.
    pub const BUCKETS: usize = 96;

    /// Returns the bucket of a latency. Each doubling has four.
    #[must_use]
    pub fn bucket_of(latency: Duration) -> usize {
        let micros = u32::try_from(latency.as_micros())
            .unwrap_or(u32::MAX)
            .max(4);
        let shift = micros.ilog2().saturating_sub(2);
        ((shift << 2 | (micros >> shift) & 3) as usize).min(Self::BUCKETS - 1)
    }

    /// Returns the latency at which a bucket ends.
    #[must_use]
    pub fn end_of(bucket: usize) -> Duration {
        let bucket = bucket.min(Self::BUCKETS - 1) as u64;
        Duration::from_micros((bucket & 3).saturating_add(5) << (bucket / 4))
    }
}

/// The format that a node uses, and the newest one that it could use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Formats {
    /// The format that the cluster has turned on, as far as the node knows.
    pub in_use: u8,
    /// The newest format that its version supports.
    pub supported: u8,
}

impl Formats {
    /// Those of a node that does not report any.
    pub const UNREPORTED: Self = Self {
        in_use: 2,
        supported: 2,
    };
}

/// A problem of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    /// A name for programs, such as `disk_full`. There may be new ones.
    pub code: String,
    /// What is wrong, and what still works.
    pub what: String,
    /// What to do about it.
    pub next: String,
    /// Whether the node refuses most or all writes for this reason.
    pub refuses_writes: bool,
}

/// A member that lags far behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overdue {
    /// The member's node id.
    pub node: u64,
    /// How many events the member lacks that the answering node has had for many seconds, in the
    /// vnodes that both own.
    pub events: u64,
}

#[cfg(test)]
mod tests {
    use super::{Duration, Vitals};

    #[test]
    fn each_bucket_of_latencies_ends_where_the_next_begins() {
        for bucket in 0..Vitals::BUCKETS - 1 {
            let end = Vitals::end_of(bucket);
            assert_eq!(Vitals::bucket_of(end - Duration::from_nanos(1)), bucket);
            assert_eq!(Vitals::bucket_of(end), bucket + 1);
        }
        assert_eq!(Vitals::bucket_of(Duration::MAX), Vitals::BUCKETS - 1);
    }
}
