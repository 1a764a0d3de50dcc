//! How often and for how long a replica does its background work.

use std::time::Duration;

use crate::node::shards::Shard;
use crate::partition::vnode::{Conditions, Limits};

/// How often and for how long a replica does its background work.
#[derive(Debug, Clone)]
pub struct ReplicaConfig {
    /// The vnodes of the node that this replica has. By default all of them.
    pub shard: Shard,
    /// Limits of every vnode.
    pub limits: Limits,
    /// The conditions of the vnodes until the replica is told others.
    pub initial_conditions: Conditions,
    /// How many hints are kept.
    pub hints: HintConfig,
    /// The time between two comparisons of clocks with one peer, jittered by a quarter. Default 1
    /// s.
    pub compare_every: Duration,
    /// How long a dot must be missing before it is pulled: what is on its way arrives earlier.
    /// Default 200 ms.
    pub pull_delay: Duration,
    /// The time between two syncs to the disk of what was written without one. Peers trim only what
    /// is synced. Default 1 s.
    pub sync_every: Duration,
    /// How long a call to a peer may take before it counts as failed. Default 5 s.
    pub call_timeout: Duration,
    /// How long a peer must be unreachable before a vnode that is catching up continues without it.
    /// Default 5 s.
    pub patience: Duration,
    /// The same for a peer that is connected and answers nothing: it may be busy, and hold what no
    /// other node does. Default 60 s.
    pub long_patience: Duration,
    /// A peer that lacks this many dots of a vnode lacks more than what is on its way: it lags far
    /// behind. Default 256.
    pub far_behind: u64,
    /// Pulls in progress at a time. Default 8.
    pub pulls: usize,
    /// Stored entries that the scrub pass checks every half a second, and as many of a vnode of
    /// which something could not be read. With 0, damage is found only when a request reads it.
    /// Default 1,024.
    pub verify_rows: usize,
    /// The time between two ranges of rows that are compared with the other owners. Default 1 s.
    pub scrub_every: Duration,
    /// The least time for the comparison of a vnode, so that a small store costs next to nothing.
    /// Default 5 s.
    pub scrub_pause: Duration,
    /// The time between two ranges when an operator has asked for a comparison. Default 50 ms.
    pub scrub_hurry: Duration,
    /// Rows in one range, up to 32,768; with 0 nothing is compared. Default 1,024.
    pub scrub_rows: usize,
    /// How far a stamp of a peer may be ahead of the wall clock to be followed, in milliseconds.
    /// Default 500.
    pub max_drift_ms: u64,
}

impl ReplicaConfig {
    /// Returns the configuration for background work in this many parts. Each part reads fewer
    /// rows, because all writes wait for it, and `per_round` of them take the time of a whole.
    pub(super) fn in_parts(&self, parts: u32, per_round: u32) -> Self {
        let part = |rows: usize| rows.div_ceil(usize::try_from(parts).unwrap_or(usize::MAX));
        let limits = Limits {
            rows_at_once: part(self.limits.rows_at_once),
            rows_per_page: part(self.limits.rows_per_page),
            events_per_trim: part(self.limits.events_per_trim),
            ..self.limits.clone()
        };
        Self {
            limits,
            verify_rows: part(self.verify_rows),
            scrub_every: self.scrub_every / per_round,
            scrub_rows: part(self.scrub_rows),
            ..self.clone()
        }
    }
}

impl Default for ReplicaConfig {
    fn default() -> Self {
        Self {
            shard: Shard::ONLY,
            limits: Limits::default(),
            initial_conditions: Conditions::default(),
            hints: HintConfig::default(),
            compare_every: Duration::from_secs(1),
            pull_delay: Duration::from_millis(200),
            sync_every: Duration::from_secs(1),
            call_timeout: Duration::from_secs(5),
            patience: Duration::from_secs(5),
            long_patience: Duration::from_secs(60),
            far_behind: 256,
            pulls: 8,
            verify_rows: 1_024,
            scrub_every: Duration::from_secs(1),
            scrub_pause: Duration::from_secs(5),
            scrub_hurry: Duration::from_millis(50),
            scrub_rows: 1_024,
            max_drift_ms: 500,
        }
    }
}

/// How many hints are kept, and how fast they are delivered.
#[derive(Debug, Clone)]
pub struct HintConfig {
    /// Events that are kept at a time for all owners together; further ones are refused. With 0
    /// this node never stands in. Default 100,000.
    pub events: u64,
    /// Bytes that are kept, exceeded by one request at most. Default 256 MiB.
    pub bytes: u64,
    /// While the oldest hint is older than this, in milliseconds, no more are taken: its owner may
    /// never come back. Hints are not dropped for their age. Default 24 hours.
    pub age_ms: u64,
    /// Deliveries in flight at a time. Default 2.
    pub deliveries: usize,
    /// Bytes of rows in one delivery, exceeded by one row at most. Default 512 KiB.
    pub delivery_bytes: usize,
}

impl Default for HintConfig {
    fn default() -> Self {
        Self {
            events: 100_000,
            bytes: 256 << 20,
            age_ms: 24 * 3_600 * 1_000,
            deliveries: 2,
            delivery_bytes: 512 << 10,
        }
    }
}
