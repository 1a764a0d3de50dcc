//! Intervals, timeouts and limits of the vnode manager's background work.

use std::time::Duration;

use crate::node::shards::Shard;
use crate::vnode::core::{Conditions, Limits};

/// Intervals, timeouts and limits of the vnode manager's background work.
#[derive(Debug, Clone)]
pub struct VnodeManagerConfig {
    /// The share of the node's vnodes to manage. By default all vnodes.
    pub shard: Shard,
    /// Limits of every vnode.
    pub limits: Limits,
    /// The conditions that apply to the vnodes until the first update.
    pub initial_conditions: Conditions,
    /// How many hints are kept.
    pub hints: HintConfig,
    /// The interval between clock comparisons with a peer, jittered by a quarter. Default 1 s.
    pub compare_every: Duration,
    /// The delay before a missing dot is pulled, which lets deltas in flight arrive first.
    /// Default 200 ms.
    pub pull_delay: Duration,
    /// The interval between background disk syncs. Peers trim only synced events. Default 1 s.
    pub sync_every: Duration,
    /// The timeout of a call to a peer. Default 5 s.
    pub call_timeout: Duration,
    /// How long a vnode that is catching up waits for an unreachable peer. Default 5 s.
    pub patience: Duration,
    /// How long a vnode that is catching up waits for a connected peer that does not reply. Such a
    /// peer may be busy, and hold the only copy of an event. Default 60 s.
    pub long_patience: Duration,
    /// A peer that lacks this many dots of a vnode counts as far behind, since deltas in flight
    /// cannot explain the gap. Default 256.
    pub far_behind: u64,
    /// Pulls in progress at a time. Default 8.
    pub pulls: usize,
    /// The number of stored entries that the scrub pass checks every half second, plus as many in a
    /// vnode that had a read error. With 0, only requests detect damage. Default 1,024.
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
    /// How far a peer's timestamp may be ahead of the wall clock and still advance the local hybrid
    /// logical clock, in milliseconds. Default 500.
    pub max_drift_ms: u64,
}

impl VnodeManagerConfig {
    /// Returns a copy with the row and event limits divided by `parts`, because all writes wait for
    /// each step of background work. Scrub steps run `per_round` times as often.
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

impl Default for VnodeManagerConfig {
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

/// Limits on storing and delivering hints.
#[derive(Debug, Clone)]
pub struct HintConfig {
    /// The maximum number of hinted events for all owners together; further hints are refused. With
    /// 0 this node never stands in. Default 100,000.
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
