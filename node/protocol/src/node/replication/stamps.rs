//! Timestamps for this node's events, and the corrected wall time.

use std::collections::BTreeSet;

use crate::base::certainty::Certainty;
use crate::base::messages::Differences;
use crate::node::replication::wall_clock::WallClock;
use common::time::{Moment, Time};
use crdt::Hlc;
use crdt::hlc::HlcClock;
use ring::NodeId;

/// The time state that a node carries across a restart.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Past {
    /// The greatest stamp given or received.
    pub stamp: Hlc,
    /// A time that had certainly passed, in milliseconds since the Unix epoch.
    pub passed_ms: u64,
}

/// A hybrid logical clock that follows the wall clock of most nodes.
#[derive(Debug)]
pub(crate) struct Stamps {
    hlc: HlcClock,
    wall_clock: WallClock,
    max_drift_ms: u64,
    /// The number of peers' timestamps that were too far ahead.
    rejected: u64,
}

impl Stamps {
    pub(crate) fn new(past: Past, max_drift_ms: u64) -> Self {
        Self {
            hlc: HlcClock::new(past.stamp, max_drift_ms),
            wall_clock: WallClock::new(max_drift_ms, past.passed_ms),
            max_drift_ms,
            rejected: 0,
        }
    }

    /// Returns the local reading `now` with its wall time corrected.
    pub(crate) fn correct(&mut self, now: Moment) -> Moment {
        let now = self.wall_clock.correct(now);
        // A wrong wall clock may have pushed the hybrid logical clock ahead. Once peers confirm the
        // time, set it back: such timestamps reflect nothing but the wrong wall time.
        let farthest = now.wall_ms.saturating_add(self.max_drift_ms);
        let is_confirmed = self.wall_clock.are_most_heard() || self.agreed_ms().is_some();
        if is_confirmed && self.hlc.last().milliseconds() > farthest {
            self.hlc.set_back(Hlc::at(now.wall_ms));
        }
        now
    }

    /// Returns the stamp of an event that happens at this time.
    pub(crate) fn stamp(&mut self, wall_ms: u64) -> Hlc {
        self.hlc.stamp(wall_ms)
    }

    /// Observes the timestamps of received events, and returns a timestamp for events generated in
    /// response. A timestamp beyond the allowed drift is stored with its version, but does not
    /// advance the local clock.
    pub(crate) fn observe(&mut self, stamps: impl IntoIterator<Item = Hlc>, now: Moment) -> Hlc {
        for stamp in stamps {
            if let Err(_exceeded) = self.hlc.observe(now.wall_ms, stamp) {
                self.rejected += 1;
            }
        }
        self.stamp(now.wall_ms)
    }

    /// Records a peer's wall time from its reply to a comparison sent at `asked`.
    pub(crate) fn observe_wall_clock(&mut self, asked: Time, peer: NodeId, answer: &Differences) {
        let agreed_ms = answer
            .outlook
            .as_ref()
            .and_then(|outlook| outlook.agreed_ms);
        self.wall_clock
            .observe(asked, peer, answer.wall_ms, agreed_ms);
    }

    /// Records that a peer failed to report its wall time.
    pub(crate) fn handle_silence(&mut self, peer: NodeId) {
        self.wall_clock.handle_silence(peer);
    }

    /// Returns true if `peer`'s wall time is still needed to establish the agreed time.
    pub(crate) fn awaits(&self, peer: NodeId) -> bool {
        self.wall_clock.awaits(peer)
    }

    /// Returns how far the time can be relied on.
    pub(crate) fn certainty(&self) -> Certainty {
        self.wall_clock.certainty()
    }

    /// Returns the agreed time, if known.
    pub(crate) fn agreed_ms(&self) -> Option<u64> {
        self.wall_clock.agreed_ms()
    }

    /// Returns a peer whose wall clock contradicts the local clock, and by how many milliseconds
    /// the local clock is ahead.
    pub(crate) fn dispute(&self) -> Option<(NodeId, i64)> {
        self.wall_clock.dispute()
    }

    /// Returns the uncorrected local wall time, which is reported to peers.
    pub(crate) fn own_wall_ms(&self) -> u64 {
        self.wall_clock.own_ms()
    }

    /// Returns a time that has certainly passed, in milliseconds since the Unix epoch. Data that
    /// had expired by then may be removed permanently.
    pub(crate) fn passed_ms(&self) -> u64 {
        self.wall_clock.passed_ms()
    }

    /// Sets the peers whose wall clocks count, and forgets all other nodes.
    pub(crate) fn expect_peers(&mut self, peers: &BTreeSet<NodeId>) {
        self.wall_clock.expect_peers(peers);
    }

    /// Returns by how many milliseconds this node's wall clock is ahead of most nodes.
    pub(crate) fn wall_ahead_ms(&self) -> i64 {
        self.wall_clock.ahead_ms()
    }

    /// Returns how many stamps of peers were too far ahead.
    pub(crate) fn rejected(&self) -> u64 {
        self.rejected
    }

    /// Returns the state to persist for the next start.
    pub(crate) fn past(&self) -> Past {
        Past {
            stamp: self.hlc.last(),
            passed_ms: self.passed_ms(),
        }
    }
}
