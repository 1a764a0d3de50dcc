//! The wall clock as most nodes see it.
//!
//! Stamps decide between concurrent assignments, when a version expires and for how long a record
//! is kept. A node whose wall clock is a day ahead would win every assignment for a day, and let
//! versions of others expire a day early. So each answer to a comparison of clocks, once a second,
//! says what the peer's wall clock says. The first of these rules that applies gives a node the
//! **agreed time**:
//!
//! 1. Most clocks are near their median: most of all nodes, or of those that answer. Two clocks
//!    that differ by more than drift allows count only if neither node has the agreed time.
//! 2. The node has had the agreed time before, and keeps it by its steady clock.
//! 3. A peer has it.
//! 4. Most of those clocks agree that are not behind a time which has certainly passed.
//!
//! The node corrects its clock if that is further from the agreed time than drift allows. Without
//! the agreed time it neither judges nor sets times to live ([`Certainty`]).
//!
//! ```text
//!   asked at 10.000 s of the steady clock; the peer says W; answered at 10.020 s, own wall clock V
//!     ahead by   V - 10 ms - W,   to within 10 ms
//! ```
//!
//! A wall clock that is set while the node runs jumps against its steady clock. All offsets to
//! peers shift by the same amount, so the correction holds even if no peer is reachable. (A machine
//! that was suspended looks the same until it hears its peers.)
//!
//! That is good enough to stamp a write. It is not good enough to remove something for good because
//! it has expired. For that [`WallClock::passed_ms`] tells a time that has certainly passed. While
//! most nodes do not agree on one, that is the slowest clock heard, if most nodes are heard, or
//! what had passed when the node stopped last, plus the time since its start.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::base::certainty::Certainty;
use common::time::{Moment, Time};
use ring::NodeId;

/// How far this node's wall clock is from those of its peers.
#[derive(Debug)]
pub(super) struct WallClock {
    max_drift_ms: i64,
    peers: BTreeMap<NodeId, Offset>,
    /// How often each peer has not answered that was never heard.
    failures: BTreeMap<NodeId, u32>,
    /// All nodes, this one and those that were never heard among them. 0 until they are known.
    nodes: usize,
    /// A time that had certainly passed when the node stopped last.
    passed_before_ms: u64,
    /// When this process started; `None` before the first reading.
    started: Option<Time>,
    /// What this node's own clocks said last.
    last: Moment,
    /// By how many milliseconds the wall clock is ahead and is corrected.
    correction: i64,
    /// The corrected clock has the agreed time.
    is_agreed: bool,
}

/// By how much this node's wall clock is ahead of a peer's.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Offset {
    ahead_ms: i64,
    /// How much of that may be the time that the answer took.
    error_ms: i64,
    /// By how much the peer's clock is ahead of the agreed time, if it has that.
    correction: Option<i64>,
}

impl WallClock {
    /// Clocks may differ by `max_drift_ms`; `passed_before_ms` has certainly passed.
    pub(super) fn new(max_drift_ms: u64, passed_before_ms: u64) -> Self {
        Self {
            max_drift_ms: signed(max_drift_ms),
            peers: BTreeMap::new(),
            failures: BTreeMap::new(),
            nodes: 0,
            passed_before_ms,
            started: None,
            last: Moment::default(),
            correction: 0,
            is_agreed: false,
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
            self.correction += jump;
            self.update_correction();
        }
        let wall_ms = now.wall_ms.saturating_add_signed(-self.correction);
        Moment { wall_ms, ..now }
    }

    /// Sets the nodes that can be heard beside this one. The clocks of others do not count any
    /// more.
    pub(super) fn expect_peers(&mut self, peers: &BTreeSet<NodeId>) {
        self.nodes = peers.len() + 1;
        self.peers.retain(|node, _| peers.contains(node));
        self.failures.retain(|node, _| peers.contains(node));
        self.is_agreed &= !peers.is_empty();
        self.update_correction();
    }

    /// Records what a peer's wall clock says, in the answer to what it was asked at `asked`, and
    /// the agreed time if it has that.
    pub(super) fn observe(
        &mut self,
        asked: Time,
        peer: NodeId,
        wall_ms: u64,
        agreed_ms: Option<u64>,
    ) {
        let half = millis(self.last.time.since(asked)) / 2;
        let offset = Offset {
            ahead_ms: signed(self.last.wall_ms) - half - signed(wall_ms),
            error_ms: half + 1,
            correction: agreed_ms.map(|agreed_ms| signed(wall_ms) - signed(agreed_ms)),
        };
        self.peers.insert(peer, offset);
        self.failures.remove(&peer);
        self.update_correction();
    }

    /// Records that a peer has not answered.
    pub(super) fn handle_silence(&mut self, peer: NodeId) {
        if !self.peers.contains_key(&peer) {
            let failures = self.failures.entry(peer).or_default();
            *failures = failures.saturating_add(1);
            self.update_correction();
        }
    }

    /// Is the clock of a peer still wanted to find the agreed time?
    pub(super) fn awaits(&self, peer: NodeId) -> bool {
        !self.is_agreed && !self.peers.contains_key(&peer)
    }

    /// Returns how far the corrected clock can be relied on.
    pub(super) fn certainty(&self) -> Certainty {
        if self.is_agreed || self.nodes == 1 {
            Certainty::Agreed
        } else if self.peers.is_empty() && self.has_asked_all() {
            Certainty::Alone
        } else {
            Certainty::Unknown
        }
    }

    /// Returns the agreed time, if this node has it.
    pub(super) fn agreed_ms(&self) -> Option<u64> {
        let corrected = self.last.wall_ms.saturating_add_signed(-self.correction);
        self.is_agreed.then_some(corrected)
    }

    /// Returns a peer whose clock differs so that nothing decides which is right, and by how many
    /// milliseconds this node's clock is ahead of it.
    pub(super) fn dispute(&self) -> Option<(NodeId, i64)> {
        let all = self
            .peers
            .iter()
            .map(|(&peer, offset)| (peer, offset.ahead_ms));
        let farthest = all.max_by_key(|(_, ahead_ms)| ahead_ms.abs());
        farthest.filter(|_| !self.is_agreed && self.has_asked_all())
    }

    /// Has every peer answered, or had the time for it?
    fn has_asked_all(&self) -> bool {
        let silent = self.failures.values().filter(|&&count| count >= ATTEMPTS);
        self.peers.len() + silent.count() + 1 == self.nodes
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
        let passed = self.least_ms();
        let ahead = self.peers.values().map(|offset| offset.ahead_ms).max();
        let slowest = own.saturating_add_signed(-ahead.unwrap_or(0).max(0));
        let heard = if self.are_most_heard() { slowest } else { 0 };
        own.min(passed.max(heard))
    }

    /// Returns what had passed when the node stopped last, plus the time since its start.
    fn least_ms(&self) -> u64 {
        let started = self.started.unwrap_or_default();
        let since_start = millis(self.last.time.since(started)).unsigned_abs();
        self.passed_before_ms.saturating_add(since_start)
    }

    /// Do the clocks of more than half of all nodes agree with the corrected clock?
    fn is_confirmed(&self) -> bool {
        let agrees = |offset: &&Offset| {
            let off = offset.ahead_ms.saturating_sub(self.correction).abs();
            off <= self.max_drift_ms.saturating_add(offset.error_ms)
        };
        let others = self.peers.values().filter(agrees).count();
        self.nodes > 0 && 2 * (others + usize::from(self.correction == 0)) > self.nodes
    }

    fn update_correction(&mut self) {
        let mut all = vec![Offset::default()];
        all.extend(self.peers.values());
        let has_asked_all = self.has_asked_all();
        let (median, near) = median_of(&all);
        let voters = if has_asked_all { all.len() } else { self.nodes };
        // Of two clocks that differ, each would take itself for the median.
        let is_tie =
            |peer: &Offset| self.is_wrong(*peer) && (self.is_agreed || peer.correction.is_some());
        let is_tie = matches!(&all[..], [_, peer] if is_tie(peer));
        if near > 1 && 2 * near > voters && !is_tie {
            return self.agree_on(median);
        } else if self.is_agreed {
            // A clock that is slewed back makes no jump, so its correction has to be measured.
            if let [_, peer] = all[..]
                && self.correction != 0
                && peer.correction == Some(0)
            {
                self.correct_by(peer);
            }
            return;
        }
        self.correction = 0;
        let of_peer = all.iter().find_map(|offset| {
            let ahead_ms = offset.ahead_ms + offset.correction?;
            Some(Offset {
                ahead_ms,
                ..*offset
            })
        });
        let most_ahead_ms = signed(self.last.wall_ms) - signed(self.least_ms()) + NEAR_MS;
        let heard = all.len();
        all.retain(|offset| offset.ahead_ms <= most_ahead_ms);
        let (possible, near) = median_of(&all);
        if let Some(agreed) = of_peer {
            self.agree_on(agreed);
        } else if has_asked_all && heard > 1 && 2 * near > all.len() {
            self.agree_on(possible);
        } else if has_asked_all {
            self.correct_by(median);
        }
    }

    fn agree_on(&mut self, agreed: Offset) {
        self.is_agreed = true;
        self.correct_by(agreed);
    }

    fn correct_by(&mut self, offset: Offset) {
        self.correction = if self.is_wrong(offset) {
            offset.ahead_ms
        } else {
            0
        };
    }

    /// Is this node's clock further from another one than drift allows?
    fn is_wrong(&self, offset: Offset) -> bool {
        offset.ahead_ms.abs() > self.max_drift_ms.saturating_add(offset.error_ms)
    }
}

/// Returns the median of some clocks, and how many are near it. Of two medians it takes the one
/// that is nearer to this node's clock.
fn median_of(clocks: &[Offset]) -> (Offset, usize) {
    let mut sorted = clocks.to_vec();
    sorted.sort_unstable();
    let middle = [sorted.len().saturating_sub(1) / 2, sorted.len() / 2];
    let medians = middle.into_iter().filter_map(|at| sorted.get(at).copied());
    let median = medians
        .min_by_key(|offset| offset.ahead_ms.abs())
        .unwrap_or_default();
    let is_near = |offset: &&Offset| {
        (offset.ahead_ms - median.ahead_ms).abs() <= NEAR_MS + offset.error_ms + median.error_ms
    };
    (median, clocks.iter().filter(is_near).count())
}

/// Limits a number that a peer may have made up to what a stamp can hold.
fn signed(milliseconds: u64) -> i64 {
    i64::try_from(milliseconds.min(1 << 48)).unwrap_or(0)
}

fn millis(time: Duration) -> i64 {
    signed(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

/// Clocks that differ by less do not contradict each other.
const NEAR_MS: i64 = 5_000;

/// A peer that runs has answered one of so many comparisons.
const ATTEMPTS: u32 = 2;

/// Two clocks that are read one after the other differ by less.
const SMALLEST_JUMP_MS: i64 = 50;

#[cfg(test)]
mod tests;
