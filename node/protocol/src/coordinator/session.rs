//! Sessions: an answer includes at least the events of the vnode that the session has seen.
//!
//! A read asks further owners until the clocks in the replies together cover the session's events,
//! which the joined rows then reflect. A write waits until the local vnode has pulled the events.
//! Missing events are usually in transit, so the owners are asked in rounds until the deadline.
//!
//! An event counts as lost if an owner created the event and all owners repeatedly reply without
//! it: a disk or a machine has failed. An event from a stand-in may still arrive. Owners in other
//! regions are asked last but never skipped, since an event may still be crossing the link.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::base::messages::RowsRead;
use crate::coordinator::OperationError;
use crate::coordinator::outbox::Outbox;
use crate::mutants::mutant;
use crate::node::batch::Held;
use common::quorum::LiveOwners;
use common::time::Time;
use crdt::dots::DotSet;
use ring::NodeId;

/// The events that a session has seen and that no owner is known to hold yet.
#[derive(Debug)]
pub(crate) struct MissingEvents {
    /// All events that the session has seen.
    seen: DotSet,
    /// The missing ones among them.
    dots: DotSet,
    owners: Vec<NodeId>,
    /// The owners in other regions, which get `crossing` as extra time to answer.
    distant: Vec<NodeId>,
    crossing: Duration,
    /// Nodes that created some of the events and have since been removed from the cluster. These
    /// nodes count as owners that have answered.
    removed: Vec<NodeId>,
    begun: Time,
    /// The owners that have answered in this round.
    answered: BTreeSet<NodeId>,
    rounds: u32,
    /// When the next round begins. `None` during a round.
    next_round_at: Option<Time>,
    is_lost: bool,
}

impl MissingEvents {
    /// Starts tracking the events in `seen`. Returns `None` if there are none.
    pub(crate) fn new(
        now: Time,
        seen: Option<&DotSet>,
        owners: &LiveOwners,
        out: &Outbox,
    ) -> Option<Self> {
        mutant!(SessionUnchecked => return None);
        let dots = seen.filter(|seen| !seen.is_empty())?.clone();
        let mut makers: Vec<NodeId> = dots.actors().map(|actor| NodeId(actor.node)).collect();
        makers.dedup();
        makers.retain(|node| owners.is_removed(*node));
        Some(Self {
            removed: makers,
            seen: dots.clone(),
            dots,
            owners: owners.in_read_layout().collect(),
            distant: owners
                .in_read_layout()
                .filter(|owner| out.distant.contains(owner))
                .collect(),
            crossing: out.crossing(),
            begun: now,
            answered: BTreeSet::new(),
            rounds: 0,
            next_round_at: None,
            is_lost: false,
        })
    }

    /// Returns whether the owners that answered hold all events together.
    pub(crate) fn is_empty(&self) -> bool {
        self.dots.is_empty()
    }

    /// Records that an owner has answered in this round.
    pub(crate) fn handle_answer(&mut self, owner: NodeId) {
        self.answered.insert(owner);
    }

    /// Judges by the clocks of the replies that the read would join now. An earlier reply does not
    /// count, because a late one from an older round may have replaced it.
    pub(crate) fn judge_by(&mut self, replies: &BTreeMap<NodeId, RowsRead>) {
        mutant!(SessionCountsReplacedReply => self.seen = self.dots.clone());
        self.dots = self.missing_in(replies);
    }

    /// Returns the events that the session has seen and that `replies` lack.
    pub(crate) fn missing_in(&self, replies: &BTreeMap<NodeId, RowsRead>) -> DotSet {
        let clocks = replies.values().map(|reply| reply.clock.dots());
        clocks.fold(self.seen.clone(), |dots, holds| dots.difference(holds))
    }

    /// Ends a round: no owner is left to ask. The next round begins after a pause.
    pub(crate) fn handle_round_end(&mut self, now: Time) {
        let have_all_answered = self.owners.iter().all(|node| self.has_answered(*node));
        let mut makers = self.dots.actors();
        let made_by_owners = makers.all(|actor| {
            let maker = NodeId(actor.node);
            self.owners.contains(&maker) || self.removed.contains(&maker)
        });
        // A silent owner or a stand-in might still hold the events, so neither may be involved.
        self.is_lost |= have_all_answered
            && made_by_owners
            && now.since(self.begun) >= LOST_AFTER
            && !self.is_empty();
        let pause = FIRST_PAUSE.saturating_mul(1 << self.rounds.min(10));
        self.rounds = self.rounds.saturating_add(1);
        self.next_round_at = Some(now.after(pause.min(LONGEST_PAUSE)));
    }

    /// Limits how long this round waits for the owners that have not answered.
    pub(crate) fn handle_waiting(&mut self, now: Time, owners: impl Iterator<Item = NodeId>) {
        let patience = self.patience_with(owners);
        self.next_round_at
            .get_or_insert_with(|| now.after(patience));
    }

    fn has_answered(&self, owner: NodeId) -> bool {
        mutant!(SessionLostAfterLocalOwners => if self.distant.contains(&owner) { return true });
        self.answered.contains(&owner)
    }

    fn patience_with(&self, mut owners: impl Iterator<Item = NodeId>) -> Duration {
        if owners.any(|owner| self.distant.contains(&owner)) {
            PEER_TIMEOUT + self.crossing
        } else {
            PEER_TIMEOUT
        }
    }

    /// Begins the next round and returns true, if the round is due.
    pub(crate) fn handle_timeout(&mut self, now: Time) -> bool {
        let begins = self.next_round_at.is_some_and(|at| at <= now);
        if begins {
            self.next_round_at = None;
            self.answered.clear();
        }
        begins
    }

    /// Returns when the next round begins.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.next_round_at
    }

    /// Returns the error if the missing events are lost or the deadline has passed.
    pub(crate) fn failed(&self, timed_out: bool) -> Option<OperationError> {
        if self.is_empty() {
            None
        } else if self.is_lost {
            Some(OperationError::SessionLost)
        } else {
            timed_out.then_some(OperationError::SessionBehind)
        }
    }
}

/// Delays a write until the local vnode holds the session's events.
#[derive(Debug)]
pub(crate) struct CatchUp {
    missing: MissingEvents,
    peers: Vec<NodeId>,
    /// The peers that have not been asked in this round.
    not_asked: VecDeque<NodeId>,
    pull: Option<PullFrom>,
}

/// The pull that the vnode is doing.
#[derive(Debug, Clone, Copy)]
struct PullFrom {
    /// `None` if there was no peer to pull from.
    peer: Option<NodeId>,
    /// When the next peer is asked too.
    until: Time,
}

impl CatchUp {
    /// Prepares to pull from the `reachable` owners, in order.
    pub(crate) fn new(missing: MissingEvents, here: NodeId, reachable: &[NodeId]) -> Self {
        let peers: Vec<NodeId> = reachable.iter().copied().filter(|n| *n != here).collect();
        Self {
            missing,
            not_asked: peers.iter().copied().collect(),
            peers,
            pull: None,
        }
    }

    /// Returns the events that the vnode must hold.
    pub(crate) fn missing(&self) -> &DotSet {
        &self.missing.dots
    }

    /// Returns true if the vnode holds all of the session's events.
    pub(crate) fn is_done(&self) -> bool {
        self.missing.is_empty()
    }

    /// Chooses the next peer to pull from.
    pub(crate) fn next_peer(&mut self, now: Time) -> Option<NodeId> {
        let peer = self.not_asked.pop_front();
        let until = now.after(self.missing.patience_with(peer.into_iter()));
        self.pull = Some(PullFrom { peer, until });
        peer
    }

    /// Handles the vnode's answer. Returns whether to pull from the next peer.
    pub(crate) fn handle_held(&mut self, now: Time, here: NodeId, held: Held) -> bool {
        if held.is_held {
            self.missing.dots = DotSet::default();
            return false;
        }
        self.missing.answered.insert(here);
        if let Some(peer) = held.from
            && held.has_answered
        {
            self.missing.answered.insert(peer);
        }
        // A late answer to an earlier pull must not end the current pull.
        if self.pull.is_none_or(|pull| pull.peer != held.from) {
            return false;
        }
        self.end_pull(now)
    }

    /// Handles the expiry of the timer from [`CatchUp::poll_timeout`]. Returns whether to pull from
    /// the next peer.
    pub(crate) fn handle_timeout(&mut self, now: Time) -> bool {
        if self.missing.handle_timeout(now) {
            self.not_asked = self.peers.iter().copied().collect();
            return true;
        }
        self.pull.is_some_and(|pull| pull.until <= now) && self.end_pull(now)
    }

    fn end_pull(&mut self, now: Time) -> bool {
        self.pull = None;
        if self.not_asked.is_empty() {
            self.missing.handle_round_end(now);
        }
        !self.not_asked.is_empty()
    }

    /// Returns when to call [`CatchUp::handle_timeout`].
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let until = self.pull.map(|pull| pull.until);
        until.or_else(|| self.missing.poll_timeout())
    }

    /// Returns the error if the missing events are lost or the deadline has passed.
    pub(crate) fn failed(&self, timed_out: bool) -> Option<OperationError> {
        self.missing.failed(timed_out)
    }
}

/// The initial pause between rounds over the owners. Doubles with each round.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
/// Leaves several rounds within `LOST_AFTER`. A longer pause would notice arriving events late; a
/// much shorter one would flood the owners while an event is missing.
const LONGEST_PAUSE: Duration = Duration::from_millis(200);
/// How long to wait for a peer before also asking the next peer.
const PEER_TIMEOUT: Duration = Duration::from_millis(50);
/// How long an operation searches for an event before the event can count as lost.
const LOST_AFTER: Duration = Duration::from_secs(1);
