//! The ballots that no client asks for.
//!
//! | when | the decision |
//! |---|---|
//! | this node owns data, and no decision has named its disk | makes it a voter |
//! | a voter no longer owns data, or is about to leave | ends its vote |
//! | a record is from before format 4 | keeps later ones of that kind from displacing it |
//! | this node has accepted a proposal whose decision does not arrive | finishes it |
//!
//! Several nodes see the same need, so each waits for its turn.

use std::time::Duration;

use super::{Control, Effect};
use crate::node::batch::Input;
use crate::service::cluster::ClusterState;
use common::time::Time;
use ring::{LayoutId, NodeId, RingState};

impl Control {
    /// Plans a ballot if one is needed and none is planned.
    pub(super) fn plan_upkeep(&mut self, now: Time) {
        let planned = self.ballots.upkeep_at;
        let turn = self.turn_for_upkeep();
        self.ballots.upkeep_at = turn.map(|turn| planned.unwrap_or_else(|| now.after(turn)));
    }

    /// Plans it for later, because another node is at work or an attempt has failed.
    pub(super) fn postpone_upkeep(&mut self, now: Time) {
        self.ballots.upkeep_at = None;
        self.plan_upkeep(now.after(RETRY_AFTER));
    }

    /// Handles that all nodes read by a layout. Returns whether the older ones may be forgotten.
    /// If that would leave a voter without data, the decision that ends its vote forgets them:
    /// operators switch off a node that has left.
    pub(super) fn may_forget_before(&mut self, now: Time, layout: LayoutId) -> bool {
        self.ballots.read_by_all = Some(layout);
        let needs_decision = self.awaits_first_decision() || self.has_voter_without_data();
        if needs_decision {
            self.plan_upkeep(now);
        }
        !needs_decision
    }

    /// Returns whether the owners are the voters because no decision has named any. They must not
    /// change until one has.
    pub(super) fn awaits_first_decision(&self) -> bool {
        let is_first = |state: &ClusterState| state.decisions.count() == 0;
        self.state().is_some_and(is_first) && !self.owners().is_empty()
    }

    /// Returns whether this node is a voter that still has the disk with which it became one. Then
    /// it has forgotten no bucket either.
    pub(super) fn has_kept_its_disk(&self) -> bool {
        let here = self.here.node;
        let disk = self.exchange.voter().disk();
        let state = self.state();
        state.is_some_and(|state| {
            // A state that names no disk accepts any. If that state was stored, it may come from a
            // copy of the disk that is older than the buckets.
            let is_certain = self.has_started_empty || state.decisions.disk_of(here).is_some();
            is_certain && state.electorate().remembers(here, disk)
        })
    }

    /// Tells the vnode manager if this node has mistaken its disk for its first. An empty node
    /// cannot tell a new cluster from a peer that has been cut off since the cluster was formed.
    pub(super) fn publish_disk_loss(&mut self) {
        let Some(state) = self.state() else {
            return;
        };
        let (here, disk) = (self.here.node, self.exchange.voter().disk());
        let is_named = state.decisions.disk_of(here).is_some();
        let is_trusted = state.electorate().remembers(here, disk);
        let was_trusted = std::mem::replace(&mut self.is_disk_trusted, is_trusted);
        if was_trusted && is_named && !is_trusted {
            self.emit(Effect::Submit(Input::DiskWasLost));
        }
    }

    /// Returns the ring whose owners should vote.
    pub(super) fn ring_of_voters(&self) -> Option<RingState> {
        let mut ring = self.agreed_ring()?.clone();
        if let Some(layout) = self.ballots.read_by_all {
            ring.forget_before(layout);
        }
        Some(ring)
    }

    /// Returns how long this node leaves a needed ballot to others. `None` if none is needed.
    fn turn_for_upkeep(&self) -> Option<Duration> {
        let state = self.state()?;
        let here = self.here.node;
        let owners = self.ring_of_voters()?.participants();
        let voter = self.exchange.voter();
        let is_named = |node: NodeId| {
            let disk = state.decisions.disk_of(node);
            disk.is_some_and(|disk| node != here || disk == voter.disk())
        };
        let is_needed = !is_named(here)
            || voter.awaits_decision()
            || state.buckets.has_undecided()
            || self.has_voter_without_data();
        if !is_needed || !owners.contains(&here) {
            return None;
        }
        // Only a node itself asks to be named, so those that need that go first.
        let place = |node: NodeId| (is_named(node), node);
        let earlier = owners
            .into_iter()
            .filter(|&owner| self.peers.is_connected(owner) && place(owner) < place(here));
        Some(earlier.take(MOST_TURNS).map(|_| TURN).sum())
    }

    fn has_voter_without_data(&self) -> bool {
        let Some((state, ring)) = self.state().zip(self.ring_of_voters()) else {
            return false;
        };
        let owners = ring.participants();
        !owners.is_empty() && state.decisions.has_voter_beside(&owners)
    }
}

/// How long each node before this one gets to begin a ballot.
const TURN: Duration = Duration::from_millis(200);
/// How many nodes it waits for at most.
const MOST_TURNS: usize = 10;
/// Several times `TURN`, so that another node's ballot can finish undisturbed. A much longer pause
/// would delay changes of the voters, and the ring changes that wait for them.
const RETRY_AFTER: Duration = Duration::from_secs(1);
