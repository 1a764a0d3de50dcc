//! The status that a node reports from local knowledge.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{ForeignNode, IndexBuild, IndexOmissions, Role, Status};

/// A node's local status. No peer is contacted, so the answer is immediate even during an outage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The node's own statistics and its connectivity to other members. Statistics that only a peer
    /// knows, such as the peer's rows and disk usage, are 0.
    pub status: Status,
    /// Whether clients should use this node. `/readyz` reports the same.
    pub ready: bool,
    /// The node's problems, the worst first. `/readyz` reports the same.
    pub reasons: Vec<Reason>,
    /// The members that have been missing this node's events for many seconds.
    pub overdue: Vec<Overdue>,
    /// The node's formats. `None` while it has no cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub formats: Option<Formats>,
    /// The node's version, certificates and traffic. Must be present whenever `formats` is: fields
    /// are encoded by position, so only trailing fields can be omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vitals: Option<Vitals>,
    /// Whether the node enforces the access rules. Always false without `formats`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub enforces_access: bool,
}

/// Operational details of a node, in addition to its health.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vitals {
    /// The version of the node's binary.
    pub version: String,
    /// Each certificate that the node depends on, with its expiry in seconds since the Unix epoch.
    pub certificates: Vec<(String, u64)>,
    /// Free disk space. `None` for an in-memory store.
    pub free_bytes: Option<u64>,
    /// The number of failed reads and writes since startup.
    pub failures: u64,
    /// A histogram of the reads and writes answered since startup, by [latency](Self::bucket_of).
    pub latencies: Vec<u64>,
    /// The settings that all nodes should share, with their values.
    pub settings: Vec<(String, String)>,
    /// For each other region, the age in milliseconds of the oldest write here that a majority of
    /// its owners there is not known to have.
    #[serde(default)]
    pub region_lags_ms: Vec<(String, u64)>,
    /// Recently seen nodes of other formings.
    #[serde(default)]
    pub foreign_nodes: Vec<ForeignNode>,
    /// The buckets that have a limit on their size.
    #[serde(default)]
    pub limited_buckets: Vec<LimitedBucket>,
    /// A member whose wall clock differs so much that this node refuses times to live, and this
    /// node's lead over that clock in milliseconds.
    #[serde(default)]
    pub clock_dispute: Option<(String, i64)>,
    /// The resource usage of the process.
    #[serde(default)]
    pub process: Option<Box<ProcessUsage>>,
    /// Holders of certificates that are not from the newest trusted authority: possibly the node
    /// itself, and some of its clients.
    #[serde(default)]
    pub with_old_authority: Vec<Role>,
    /// The progress of any vnodes being copied from other owners.
    #[serde(default)]
    pub refill: Option<Box<Refill>>,
    /// A breakdown of memory usage.
    #[serde(default)]
    pub memory: Option<Box<MemoryUsage>>,
    /// The indexes that the node has not finished building.
    #[serde(default)]
    pub index_builds: Vec<IndexBuild>,
    /// The indexes that skip values or lack defaults.
    #[serde(default)]
    pub index_omissions: Vec<IndexOmissions>,
    /// Whether the node trusts another authority besides the newest.
    #[serde(default)]
    pub trusts_old_authority: bool,
    /// The buckets with an unfinished restore, among those whose notes the node owns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restoring_buckets: Vec<String>,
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
    /// How long the node has been expecting rows without receiving any.
    pub stalled_seconds: u64,
    /// Whether all of these vnodes wait for `ring resume`.
    pub is_paused: bool,
}

impl Refill {
    /// A vnode's row count is unknown in advance, so progress is measured in this many equal parts
    /// of its token range.
    pub const PARTS_PER_VNODE: u64 = 1 << 32;
}

/// The resource usage of a node's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessUsage {
    /// CPU time since startup, in milliseconds.
    pub cpu_ms: u64,
    /// Resident memory.
    pub memory_bytes: u64,
    /// Time since startup, in milliseconds.
    pub uptime_ms: u64,
}

/// A node's estimate of a bucket's size, and the bucket's limit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitedBucket {
    /// The bucket's name.
    pub name: String,
    /// The bucket's size in bytes at each replica, before compression.
    pub size: u64,
    /// The limit.
    pub max_size: u64,
}

impl Vitals {
    /// The number of buckets in the latency histogram.
    pub const BUCKETS: usize = 96;

    /// Returns the histogram bucket for a latency. There are four buckets per power of two.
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

/// A node's active format and newest supported format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Formats {
    /// The format that the cluster has turned on, as far as the node knows.
    pub in_use: u8,
    /// The newest format that the node's binary supports.
    pub supported: u8,
}

/// A problem of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    /// A machine-readable name, such as `disk_full`. Later versions may add codes.
    pub code: String,
    /// What is wrong, and what still works.
    pub what: String,
    /// The recommended action.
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
