//! Corrects the local wall clock to the time that most nodes agree on.
//!
//! Timestamps decide between concurrent assignments, when a version expires, and how long a record
//! is kept. A node whose wall clock is a day ahead would win every assignment for a day, and expire
//! other nodes' versions a day early. So each reply to a clock comparison, once a second, includes
//! the peer's wall time. The first applicable rule gives a node the **agreed time**:
//!
//! 1. Most clocks are near their median: most of all nodes, or of the responding nodes. Two clocks
//!    that differ by more than drift allows count only if neither node has the agreed time.
//! 2. The node has had the agreed time before, and keeps it by its steady clock.
//! 3. A peer has the agreed time.
//! 4. Most clocks agree, not counting any that are behind a time which has certainly passed.
//!
//! A node corrects its clock if the distance from the agreed time exceeds the allowed drift.
//! Without the agreed time, a node neither evaluates nor sets times to live ([`Certainty`]).
//!
//! ```text
//!   asked at 10.000 s of the steady clock; the peer says W; answered at 10.020 s, own wall clock V
//!     ahead by   V - 10 ms - W,   to within 10 ms
//! ```
//!
//! A wall clock that is set while the node runs jumps against the steady clock. All offsets to
//! peers shift by the same amount, so the correction holds even if no peer is reachable. (Resuming
//! a suspended machine looks like such a jump until peers reply.)
//!
//! The corrected time is good enough to stamp a write, but not to remove expired data permanently.
//! Removal uses [`WallClock::passed_ms`], a time that has certainly passed. Without a majority that
//! agrees, that time is the later of two bounds: the slowest known clock, if most nodes have
//! replied; and the value at the last shutdown plus the uptime.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::base::certainty::Certainty;
use common::time::{Moment, Time};
use ring::NodeId;

/// The offsets between the local wall clock and the peers' wall clocks.
#[derive(Debug)]
pub(super) struct WallClock {
    max_drift_ms: i64,
    peers: BTreeMap<NodeId, Offset>,
    /// The number of failed comparisons with each peer that has never replied.
    failures: BTreeMap<NodeId, u32>,
    /// The number of nodes, including this node and peers that never replied. 0 until known.
    nodes: usize,
    /// A time that had certainly passed when the node stopped last.
    passed_before_ms: u64,
    /// When this process started; `None` before the first reading.
    started: Option<Time>,
    /// The latest uncorrected reading of the local clocks.
    last: Moment,
    /// The milliseconds to subtract from the local wall clock.
    correction: i64,
    /// The corrected clock has the agreed time.
    is_agreed: bool,
}

/// By how much this node's wall clock is ahead of a peer's.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Offset {
    ahead_ms: i64,
    /// The measurement's uncertainty: about half the round trip.
    error_ms: i64,
    /// How far the peer's clock is ahead of the agreed time; `None` if the peer lacks that time.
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

    /// Returns the local reading `now` with its wall time corrected, and compensates for any jump
    /// since the previous reading.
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

    /// Sets the peers whose wall clocks count, and forgets all other nodes.
    pub(super) fn expect_peers(&mut self, peers: &BTreeSet<NodeId>) {
        self.nodes = peers.len() + 1;
        self.peers.retain(|node, _| peers.contains(node));
        self.failures.retain(|node, _| peers.contains(node));
        self.is_agreed &= !peers.is_empty();
        self.update_correction();
    }

    /// Records a peer's wall time and agreed time, from its reply to a request sent at `asked`.
    pub(super) fn observe(
        &mut self,
        asked: Time,
        peer: NodeId,
        wall_ms: u64,
        agreed_ms: Option<u64>,
    ) {
        // Assume that the peer read its clock halfway through the round trip.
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

    /// Returns true if `peer`'s wall time is still needed to establish the agreed time.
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

    /// Returns the agreed time, if known.
    pub(super) fn agreed_ms(&self) -> Option<u64> {
        let corrected = self.last.wall_ms.saturating_add_signed(-self.correction);
        self.is_agreed.then_some(corrected)
    }

    /// If asking all peers has produced no agreed time, returns the peer whose clock differs most,
    /// and by how many milliseconds the local clock is ahead.
    pub(super) fn dispute(&self) -> Option<(NodeId, i64)> {
        let all = self
            .peers
            .iter()
            .map(|(&peer, offset)| (peer, offset.ahead_ms));
        let farthest = all.max_by_key(|(_, ahead_ms)| ahead_ms.abs());
        farthest.filter(|_| !self.is_agreed && self.has_asked_all())
    }

    /// Returns true if every peer has either replied or missed `ATTEMPTS` comparisons.
    fn has_asked_all(&self) -> bool {
        let silent = self.failures.values().filter(|&&count| count >= ATTEMPTS);
        self.peers.len() + silent.count() + 1 == self.nodes
    }

    /// Returns by how many milliseconds the wall clock is ahead of most nodes; 0 if the offset is
    /// unknown or within the allowed drift.
    pub(super) fn ahead_ms(&self) -> i64 {
        self.correction
    }

    /// Returns the latest uncorrected local wall time.
    pub(super) fn own_ms(&self) -> u64 {
        self.last.wall_ms
    }

    /// Returns true if the clocks of a majority are known. At least one peer must have replied,
    /// because until then even the number of nodes is uncertain.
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

    /// Returns a lower bound on the time: `passed_before_ms` plus the uptime.
    fn least_ms(&self) -> u64 {
        let started = self.started.unwrap_or_default();
        let since_start = millis(self.last.time.since(started)).unsigned_abs();
        self.passed_before_ms.saturating_add(since_start)
    }

    /// Returns true if the clocks of a majority of all nodes agree with the corrected clock.
    fn is_confirmed(&self) -> bool {
        let agrees = |offset: &&Offset| {
            let off = offset.ahead_ms.saturating_sub(self.correction).abs();
            off <= self.max_drift_ms.saturating_add(offset.error_ms)
        };
        let others = self.peers.values().filter(agrees).count();
        self.nodes > 0 && 2 * (others + usize::from(self.correction == 0)) > self.nodes
    }

    /// Applies the four rules in the module documentation.
    fn update_correction(&mut self) {
        // The zero offset stands for the local clock.
        let mut all = vec![Offset::default()];
        all.extend(self.peers.values());
        let has_asked_all = self.has_asked_all();
        let (median, near) = median_of(&all);
        let voters = if has_asked_all { all.len() } else { self.nodes };
        // With only two clocks that differ, each node would pick its own clock as the median.
        let is_tie =
            |peer: &Offset| self.is_wrong(*peer) && (self.is_agreed || peer.correction.is_some());
        let is_tie = matches!(&all[..], [_, peer] if is_tie(peer));
        if near > 1 && 2 * near > voters && !is_tie {
            // Rule 1: a majority is near the median.
            return self.agree_on(median);
        } else if self.is_agreed {
            // Rule 2: keep the agreed time. A clock that is slewed back makes no jump, so its
            // correction has to be measured against the peer.
            if let [_, peer] = all[..]
                && self.correction != 0
                && peer.correction == Some(0)
            {
                self.correct_by(peer);
            }
            return;
        }
        self.correction = 0;
        // Rule 3: derive the offset to the agreed time from a peer that knows that time.
        let of_peer = all.iter().find_map(|offset| {
            let ahead_ms = offset.ahead_ms + offset.correction?;
            Some(Offset {
                ahead_ms,
                ..*offset
            })
        });
        // Rule 4: discard the clocks that are provably slow, and look for a majority of the rest.
        let most_ahead_ms = signed(self.last.wall_ms) - signed(self.least_ms()) + NEAR_MS;
        let heard = all.len();
        all.retain(|offset| offset.ahead_ms <= most_ahead_ms);
        let (possible, near) = median_of(&all);
        if let Some(agreed) = of_peer {
            self.agree_on(agreed);
        } else if has_asked_all && heard > 1 && 2 * near > all.len() {
            self.agree_on(possible);
        } else if has_asked_all {
            // No rule applies. The median is the best guess, but does not count as agreed.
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

    /// Returns true if `offset` exceeds the allowed drift plus the measurement error.
    fn is_wrong(&self, offset: Offset) -> bool {
        offset.ahead_ms.abs() > self.max_drift_ms.saturating_add(offset.error_ms)
    }
}

/// Returns the median of `clocks`, and the number of clocks near the median. For an even count,
/// picks the middle value nearer to the local clock.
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

/// Clamps an untrusted time to the range of a timestamp, so that offsets cannot overflow.
fn signed(milliseconds: u64) -> i64 {
    i64::try_from(milliseconds.min(1 << 48)).unwrap_or(0)
}

fn millis(time: Duration) -> i64 {
    signed(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

/// Clocks that differ by less do not contradict each other.
const NEAR_MS: i64 = 5_000;

/// A running peer answers within this many comparisons.
const ATTEMPTS: u32 = 2;

/// Smaller jumps are noise from reading the wall clock and the steady clock at different instants.
const SMALLEST_JUMP_MS: i64 = 50;

#[cfg(test)]
mod tests;
