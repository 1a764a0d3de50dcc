//! Compares the clock of a vnode with the clocks of the other owners. The result shows which events
//! to pull, and whether the vnode has caught up or is filled.
//!
//! ```text
//!   this vnode                             another owner
//!   Fingerprint(hash of the clock)  ---->  the same hash: the clocks are equal
//!                                   <----  otherwise: Difference(its whole clock)
//! ```

use std::collections::BTreeSet;
use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64;

use crate::base::messages::{Difference, Fingerprint, Pull, name_in};
use crate::base::storage::Stage;
use crate::mutants::mutant;
use crate::vnode::core::Vnode;
use crate::vnode::owners::{Filling, OwnersByRegion, PeerView};
use common::time::Time;
use crdt::{Clock, Dot};
use ring::{NodeId, VnodeId};

impl Vnode {
    /// Sets the other owners of the partition, and forgets the state of former owners.
    pub fn set_owners(&mut self, others: impl IntoIterator<Item = NodeId>) {
        let others: BTreeSet<NodeId> = others.into_iter().collect();
        let is_synced = self.state.owners.are_known() && self.awaited().is_none();
        let new = others
            .iter()
            .filter(|node| self.state.owners.peer(**node).is_none());
        // A fully synced vnode stays fully synced when an owner is added.
        for &node in new.filter(|_| is_synced) {
            self.state.counters.first_clocks.cover(node);
        }
        self.state.owners.set_peers(&others);
        self.full_sync.give_up_if_stuck(&self.state.owners);
    }

    /// Sets which owners are in other regions. Call after `set_owners`.
    pub(crate) fn set_regions(&mut self, distant: &BTreeSet<NodeId>, regions: OwnersByRegion) {
        self.state.owners.set_distant(distant);
        self.state.owners.catch_up_mut().set_regions(regions);
    }

    /// The other owners, each with its last known state.
    pub fn peers(&self) -> impl Iterator<Item = (NodeId, &PeerView)> {
        self.state.owners.peers()
    }

    /// Starts a clock comparison, and returns the fingerprint to send; `None` if `peer` is not an
    /// owner.
    pub fn fingerprint(&mut self, peer: NodeId) -> Option<Fingerprint> {
        let known_durable = hash(self.state.owners.begin_comparison(peer)?);
        self.state.counters.heard_as_first_owner.handle_asked(peer);
        if let Some(filling) = &mut self.filling {
            filling.handle_asked(peer);
        }
        Some(Fingerprint {
            vnode: self.state.id,
            incarnation: self.state.actor.nonce,
            clock: hash(&self.state.clock),
            known_durable,
            archive: name_in(self.state.clock.dots()),
        })
    }

    /// Returns how this vnode differs from the fingerprint of another owner; `None` if the clocks
    /// are equal. A vnode that is not fully synced or is catching up always differs.
    pub fn difference(&self, fingerprint: &Fingerprint) -> Option<Difference> {
        let whole = self.awaited().is_none();
        let is_equal = whole
            && !self.is_catching_up()
            && fingerprint.clock == hash(&self.state.clock)
            && fingerprint.known_durable == hash(self.durable_clock());
        let difference = (!is_equal).then(|| Difference {
            vnode: self.state.id,
            incarnation: self.state.actor.nonce,
            clock: self.state.clock.clone(),
            durable: self.durable_clock().clone(),
            whole,
            archive: None,
            is_catching_up: self.is_catching_up(),
        });
        difference.map(|difference| difference.shortened(fingerprint.archive))
    }

    /// The part of the clock that survives power loss. The other owners trim their logs by this
    /// clock.
    fn durable_clock(&self) -> &Clock {
        mutant!(TrimmedBeforeDurable => return &self.state.clock);
        let before_intent = self.state.durable_before_intent();
        before_intent.unwrap_or_else(|| self.state.owners.durable())
    }

    /// Handles the answer that the clock of a peer differs. An answer from an incarnation that has
    /// ended since is ignored.
    pub fn handle_difference(&mut self, now: Time, peer: NodeId, difference: Difference) {
        let Some(difference) = difference.expanded(&**self.archives()) else {
            return;
        };
        let incarnation = difference.incarnation;
        let clock = difference.clock.clone();
        let owners = &mut self.state.owners;
        if owners.handle_difference(now, peer, difference, &self.state.clock) {
            self.record_owner_clock(peer, incarnation, Some(&clock));
            self.full_sync
                .resume(peer, &self.state.owners, &self.state.clock);
        }
    }

    /// Handles the answer that the clock of a peer is equal.
    pub fn handle_equal(&mut self, peer: NodeId) {
        if let Some(incarnation) = self.state.owners.handle_equal(peer, &self.state.clock) {
            self.record_owner_clock(peer, incarnation, None);
            self.full_sync
                .resume(peer, &self.state.owners, &self.state.clock);
        }
    }

    /// Handles the answer that a peer does not have this vnode. The peer may have lost data, so its
    /// durable clock is forgotten.
    pub fn handle_unknown(&mut self, peer: NodeId) {
        if let Some(view) = self.state.owners.peer_mut(peer) {
            view.forget_durable();
            view.lacks_vnode = true;
        }
    }

    /// Returns the owners that may have events which predate this vnode's start and are still
    /// missing here.
    pub(crate) fn owners_ahead(&self) -> impl Iterator<Item = NodeId> {
        let first_clocks = &self.state.counters.first_clocks;
        let in_use = self.peers().filter(|(_, view)| !view.lacks_vnode);
        in_use.filter_map(|(peer, _)| first_clocks.awaited([peer].into_iter(), &self.state.clock))
    }

    /// Stops waiting for a peer that has been unreachable for too long, so that catching up can end
    /// without that peer.
    pub fn handle_unreachable(&mut self, peer: NodeId) {
        self.state.owners.skip(peer);
        self.full_sync.resume_without(peer, &self.state.owners);
    }

    /// Takes a snapshot of the clock, to tell later which events are overdue at other owners. Call
    /// about once a second.
    pub fn record_clock(&mut self, now: Time) {
        self.state.owners.record_clock(now, &self.state.clock);
    }

    /// Returns whether this vnode has an event itself, and not only its effect on a row.
    pub(crate) fn is_logged(&self, dot: Dot) -> bool {
        self.state.clock.contains(dot) && !self.state.log.unlogged().contains(dot)
    }

    /// Returns, for each other owner, the number of logged events not known to be durable there.
    pub fn lacking(&self) -> impl Iterator<Item = (NodeId, u64)> {
        let logged = self.state.clock.missing_from(self.state.log.unlogged());
        self.state.owners.lacking(logged)
    }

    /// Records the fingerprint that a peer has sent. If the peer has restarted, its old durable
    /// clock stops counting until the new incarnation reports a clock. Returns true if the peer has
    /// restarted or no longer agrees, so that the caller should compare clocks at once.
    pub fn observe(&mut self, peer: NodeId, fingerprint: &Fingerprint) -> bool {
        let agreed = self.agrees_with(peer);
        mutant!(QuietVnodeNeverWoken => if agreed { return false });
        let has_restarted = self
            .state
            .owners
            .observe_incarnation(peer, fingerprint.incarnation);
        if let Some(view) = self.state.owners.peer_mut(peer).filter(|_| agreed) {
            view.has_news = fingerprint.clock != hash(&self.state.clock);
        }
        has_restarted || (agreed && !self.agrees_with(peer))
    }

    /// Returns true if, by local knowledge, another clock comparison with `peer` would reveal
    /// nothing new.
    pub(crate) fn agrees_with(&self, peer: NodeId) -> bool {
        let Some(view) = self.state.owners.peer(peer) else {
            return true;
        };
        let counters = &self.state.counters;
        let only = || std::iter::once(peer);
        let has_heard = |since: &Filling| since.awaited(only(), &self.state.clock).is_none();
        view.rests_at(&self.state.clock)
            && !self.is_catching_up()
            && !self.full_sync.is_under_way()
            && counters
                .first_clocks
                .awaited(only(), &self.state.clock)
                .is_none()
            && has_heard(&counters.heard_as_first_owner)
            && self.filling.as_ref().is_none_or(has_heard)
    }

    /// Passes an owner's reported clock to each tracker that waits for the owners: since startup,
    /// since the first owner changed, and since filling began. `clock` is `None` if equal to the
    /// local clock.
    fn record_owner_clock(&mut self, owner: NodeId, incarnation: u64, clock: Option<&Clock>) {
        let first_clocks = &mut self.state.counters.first_clocks;
        first_clocks.record_clock(owner, incarnation, clock, &self.state.clock);
        let heard = &mut self.state.counters.heard_as_first_owner;
        heard.record_clock(owner, incarnation, clock, &self.state.clock);
        if let Some(filling) = &mut self.filling {
            filling.record_clock(owner, incarnation, clock, &self.state.clock);
        }
    }

    /// Returns true if a full sync is under way, or a peer has reported events that are missing
    /// here.
    pub(crate) fn may_pull(&self) -> bool {
        self.full_sync.is_under_way() || self.state.owners.have_missing_events()
    }

    /// Returns a pull for the events of `peer` that have been missing here for `delay`. A vnode
    /// that is catching up skips the delay.
    pub fn due_pull(&mut self, now: Time, peer: NodeId, delay: Duration) -> Option<Pull> {
        let want = self
            .state
            .owners
            .due_from(peer, now, delay, &self.state.clock)?;
        Some(Pull {
            vnode: self.state.id,
            incarnation: self.state.actor.nonce,
            want,
            have: self.state.clock.clone(),
            need: None,
        })
    }

    /// Returns the time since which this vnode has lacked events that `peer` has.
    pub(crate) fn missing_since(&mut self, peer: NodeId) -> Option<Time> {
        self.state.owners.missing_since(peer, &self.state.clock)
    }

    /// Handles the end of a pull, answered or not. `more` means that the peer has more of the
    /// wanted events. Otherwise, events that are still missing wait for the next comparison.
    pub fn handle_pulled(&mut self, peer: NodeId, more: bool) {
        self.state
            .owners
            .handle_pulled(peer, more, &self.state.clock);
    }

    /// Returns true while the vnode may lack acknowledged writes, and so does not count towards
    /// `r`.
    pub fn is_catching_up(&self) -> bool {
        self.state.owners.catch_up().is_under_way()
    }

    /// Returns true while the vnode is catching up after losing its data.
    pub(crate) fn has_lost_data(&self) -> bool {
        self.state.owners.catch_up().has_lost_data()
    }

    /// Writes or deletes the marker that this vnode is catching up. True if the marker was written.
    ///
    /// Without the marker, a restart in the middle of catching up would forget that writes are
    /// missing. The marker is deleted in a batch after the last missing rows.
    pub(crate) fn update_catch_up_marker(&mut self, stage: &mut Stage<'_>) -> bool {
        self.state.store_loss_of_pledge(stage);
        self.state
            .owners
            .catch_up_mut()
            .update_marker(self.state.id, stage)
    }

    /// Stops reporting a possible loss. Housekeeping then deletes the marker.
    pub(crate) fn acknowledge_loss(&mut self) {
        self.state.owners.catch_up_mut().acknowledge_loss();
    }

    /// Lets a vnode count for reads at once, because its partition has never had a write.
    pub(crate) fn mark_unused(&mut self) {
        self.state.owners.catch_up_mut().end_as_unused();
        self.state.voter.found();
    }

    /// Lets a filled vnode count for reads at once. Returns true if the vnode was catching up.
    pub(crate) fn end_catch_up(&mut self) -> bool {
        self.state.owners.catch_up_mut().end()
    }

    /// Begins or ends the phase of a ring change in which this vnode copies the other owners' data.
    pub(crate) fn set_filling(&mut self, is_filling: bool) {
        self.filling = is_filling.then(Filling::default);
    }

    /// Returns true while filling still waits for some owner's clock or events.
    pub(crate) fn is_being_filled(&self) -> bool {
        self.fills_from().is_some()
    }

    /// Returns true if filling has completed in the current phase. The vnode then pulls like any
    /// other replica.
    pub(crate) fn is_filled(&self) -> bool {
        self.filling.is_some() && !self.is_being_filled()
    }

    /// Returns the first owner that filling still waits for; `None` if filling is complete or not
    /// under way.
    pub fn fills_from(&self) -> Option<NodeId> {
        mutant!(OldCopyCounts => return None);
        let filling = self.filling.as_ref()?;
        let owners = self.peers().map(|(node, _)| node);
        mutant!(FilledByOneOwner => {
            let clock = &self.state.clock;
            let mut awaited = owners.map(|owner| filling.awaited([owner].into_iter(), clock));
            let first = self.peers().next().map(|(owner, _)| owner);
            return first.filter(|_| awaited.all(|owner| owner.is_some()));
        });
        filling.awaited(owners, &self.state.clock)
    }

    /// Returns the clocks that the owners have reported since filling began.
    pub(crate) fn filling(&self) -> Option<&Filling> {
        self.filling.as_ref()
    }

    /// Returns true if the rows reflect exactly the events in the clock, and so can be compared
    /// with another owner's rows.
    pub(crate) fn may_be_compared(&self) -> bool {
        !self.is_catching_up() && !self.full_sync.is_under_way() && self.missing_causes().is_empty()
    }
}

/// Returns the fingerprint of an empty clock, which makes the other owner reply with its whole
/// clock. Used by vnodes in quarantine.
pub(crate) fn fingerprint_of_nothing(vnode: VnodeId, incarnation: u64) -> Fingerprint {
    let nothing = hash(&Clock::default());
    Fingerprint {
        vnode,
        incarnation,
        clock: nothing,
        known_durable: nothing,
        archive: None,
    }
}

/// Returns the hash by which clocks are compared.
pub(crate) fn hash(clock: &Clock) -> u64 {
    xxh3_64(&clock.encode())
}
