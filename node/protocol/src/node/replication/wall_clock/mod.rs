//! The wall clock as most nodes see it.
//!
//! Stamps decide between concurrent assignments, when a version expires and for how long a record
//! is kept. A node whose wall clock is a day ahead would win every assignment for a day, and let
//! versions of others expire a day early. So each answer to a comparison of clocks, once a second,
//! says what the peer's wall clock says. If this node's clock is further from the median of all
//! nodes than drift allows, the node corrects it by that median. A node that has not been heard
//! counts as agreeing. Two nodes alone cannot tell which of them is wrong: each goes by its own
//! clock.
//!
//! ```text
//!   asked at 10.000 s of the steady clock; the peer says W; answered at 10.020 s, own wall clock V
//!     ahead by   V - 10 ms - W,   to within 10 ms
//! ```
//!
//! A wall clock that is set while the node runs jumps against its steady clock. All offsets to
//! peers shift by the same amount, so the correction holds even if no peer is reachable. (A machine
//! that was suspended looks the same until it hears its peers.) In the first second of a process,
//! and while less than half of the nodes are heard, the node has only its own clock.
//!
//! That is good enough to stamp a write. It is not good enough to remove something for good because
//! it has expired. For that [`WallClock::passed_ms`] tells a time that has certainly passed. While
//! most nodes do not agree on one, that is the slowest clock heard, if most nodes are heard, or
//! what had passed when the node stopped last, plus the time since its start.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::time::{Moment, Time};
use ring::NodeId;

/// How far this node's wall clock is from those of its peers.
#[derive(Debug)]
pub(super) struct WallClock {
    max_drift_ms: i64,
    peers: BTreeMap<NodeId, Offset>,
    /// All nodes, this one and those that were never heard among them.
    nodes: usize,
    /// A time that had certainly passed when the node stopped last.
    passed_before_ms: u64,
    /// When this process started; `None` before the first reading.
    started: Option<Time>,
    /// What this node's own clocks said last.
    last: Moment,
    /// By how many milliseconds the wall clock is ahead and is corrected.
    correction: i64,
}

/// By how much this node's wall clock is ahead of a peer's.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Offset {
    ahead_ms: i64,
    /// How much of that may be the time that the answer took.
    error_ms: i64,
}

impl WallClock {
    /// Clocks may differ by `max_drift_ms`; `passed_before_ms` has certainly passed.
    pub(super) fn new(max_drift_ms: u64, passed_before_ms: u64) -> Self {
        Self {
            max_drift_ms: signed(max_drift_ms),
            peers: BTreeMap::new(),
            nodes: 1,
            passed_before_ms,
            started: None,
            last: Moment::default(),
            correction: 0,
        }
    }

    /// Returns the time to use when this node's own clocks say `now`.
    pub(super) fn correct(&mut self, now: Moment) -> Moment {
        let passed = millis(now.time.since(self.last.time));
        let jump = signed(now.wall_ms) - signed(self.last.wall_ms) - passed;
        self.last = now;
        self.started.get_or_insert(now.time);
        if jump.abs() > SMALLEST_JUMP_MS {
            let peers = self.peers.values_mut();
            peers.for_each(|offset| offset.ahead_ms += jump);
            self.update_correction();
        }
        let wall_ms = now.wall_ms.saturating_add_signed(-self.correction);
        Moment { wall_ms, ..now }
    }

    /// Sets the nodes that can be heard beside this one. The clocks of others do not count any
    /// more.
    pub(super) fn expect_peers(&mut self, peers: &BTreeSet<NodeId>) {
        self.nodes = peers.len() + 1;
        let before = self.peers.len();
        self.peers.retain(|node, _| peers.contains(node));
        if self.peers.len() < before {
            self.update_correction();
        }
    }

    /// Records what a peer's wall clock says, in the answer to what it was asked at `asked`.
    pub(super) fn observe(&mut self, asked: Time, peer: NodeId, wall_ms: u64) {
        let half = millis(self.last.time.since(asked)) / 2;
        let offset = Offset {
            ahead_ms: signed(self.last.wall_ms) - half - signed(wall_ms),
            error_ms: half + 1,
        };
        self.peers.insert(peer, offset);
        self.update_correction();
    }

    /// Returns by how many milliseconds the wall clock is ahead of most nodes; 0 if it agrees with
    /// them as far as drift allows, or nobody can tell.
    pub(super) fn ahead_ms(&self) -> i64 {
        self.correction
    }

    /// Returns what this node's own wall clock said last, right or wrong.
    pub(super) fn own_ms(&self) -> u64 {
        self.last.wall_ms
    }

    /// Have enough nodes been heard to tell the time? A node that has heard nobody does not even
    /// know how many nodes there are.
    pub(super) fn are_most_heard(&self) -> bool {
        !self.peers.is_empty() && 2 * (self.peers.len() + 1) > self.nodes
    }

    /// Returns a time that has certainly passed, in milliseconds since the Unix epoch.
    pub(super) fn passed_ms(&self) -> u64 {
        let own = self.last.wall_ms;
        if self.is_confirmed() {
            return own.saturating_add_signed(-self.correction);
        }
        let started = self.started.unwrap_or_default();
        let since_start = millis(self.last.time.since(started)).unsigned_abs();
        let passed = self.passed_before_ms.saturating_add(since_start);
        let ahead = self.peers.values().map(|offset| offset.ahead_ms).max();
        let slowest = own.saturating_add_signed(-ahead.unwrap_or(0).max(0));
        let heard = if self.are_most_heard() { slowest } else { 0 };
        own.min(passed.max(heard))
    }

    /// Do the clocks of more than half of all nodes agree with the corrected clock?
    fn is_confirmed(&self) -> bool {
        let agrees = |offset: &&Offset| {
            let off = offset.ahead_ms.saturating_sub(self.correction).abs();
            off <= self.max_drift_ms.saturating_add(offset.error_ms)
        };
        let others = self.peers.values().filter(agrees).count();
        2 * (others + usize::from(self.correction == 0)) > self.nodes
    }

    fn update_correction(&mut self) {
        let unheard = self.nodes.saturating_sub(self.peers.len());
        let mut all = vec![Offset::default(); unheard.max(1)];
        all.extend(self.peers.values());
        all.sort_unstable();
        // Of two medians the one that is nearer to this node's clock.
        let low = all[(all.len() - 1) / 2];
        let high = all[all.len() / 2];
        let median = if low.ahead_ms.abs() < high.ahead_ms.abs() {
            low
        } else {
            high
        };
        let allowed = self.max_drift_ms.saturating_add(median.error_ms);
        let is_wrong = median.ahead_ms.abs() > allowed;
        self.correction = if is_wrong { median.ahead_ms } else { 0 };
    }
}

/// Limits a number that a peer may have made up to what a stamp can hold.
fn signed(milliseconds: u64) -> i64 {
    i64::try_from(milliseconds.min(1 << 48)).unwrap_or(0)
}

fn millis(time: Duration) -> i64 {
    signed(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

/// Two clocks that are read one after the other differ by less.
const SMALLEST_JUMP_MS: i64 = 50;

#[cfg(test)]
mod tests;
