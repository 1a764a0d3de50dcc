//! Compares the clock of a vnode with those of the other owners. The result says what to pull, and
//! whether the vnode has caught up or is filled.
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
use crate::partition::owners::{Filling, OwnersByRegion, PeerView};
use crate::partition::vnode::Vnode;
use common::time::Time;
use crdt::{Clock, Dot};
use ring::{NodeId, VnodeId};

impl Vnode {
    /// Sets the other owners of the partition. What is known of nodes that no longer are owners is
    /// forgotten.
    pub fn set_owners(&mut self, others: impl IntoIterator<Item = NodeId>) {
        let others: BTreeSet<NodeId> = others.into_iter().collect();
        let is_synced = self.state.owners.are_known() && self.awaited().is_none();
        let new = others
            .iter()
            .filter(|node| self.state.owners.peer(**node).is_none());
        for &node in new.filter(|_| is_synced) {
            self.state.counters.first_clocks.cover(node);
        }
        self.state.owners.set_peers(&others);
        self.full_sync.give_up_if_stuck(&self.state.owners);
    }

    /// Sets which nodes are in other regions, after the owners.
    pub(crate) fn set_regions(&mut self, distant: &BTreeSet<NodeId>, regions: OwnersByRegion) {
        self.state.owners.set_distant(distant);
        self.state.owners.catch_up_mut().set_regions(regions);
    }

    /// The other owners and what is known of them.
    pub fn peers(&self) -> impl Iterator<Item = (NodeId, &PeerView)> {
        self.state.owners.peers()
    }

    /// Returns what to tell a peer to compare clocks; `None` if it is not an owner.
    #[must_use]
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
    #[must_use]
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

    /// The part of the clock that the other owners may trim by: it survives power loss.
    fn durable_clock(&self) -> &Clock {
        mutant!(TrimmedBeforeDurable => return &self.state.clock);
        self.state.owners.durable()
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
            self.hear(peer, incarnation, Some(&clock));
            self.full_sync
                .resume(peer, &self.state.owners, &self.state.clock);
        }
    }

    /// Handles the answer that the clock of a peer is equal.
    pub fn handle_equal(&mut self, peer: NodeId) {
        if let Some(incarnation) = self.state.owners.handle_equal(peer, &self.state.clock) {
            self.hear(peer, incarnation, None);
            self.full_sync
                .resume(peer, &self.state.owners, &self.state.clock);
        }
    }

    /// Handles the answer that a peer does not have this vnode now. It may have lost what it held
    /// durably.
    pub fn handle_unknown(&mut self, peer: NodeId) {
        if let Some(view) = self.state.owners.peer_mut(peer) {
            view.forget_durable();
            view.lacks_vnode = true;
        }
    }

    /// Returns the owners that may have events from before this vnode started that it still lacks.
    pub(crate) fn owners_ahead(&self) -> impl Iterator<Item = NodeId> {
        let first_clocks = &self.state.counters.first_clocks;
        let in_use = self.peers().filter(|(_, view)| !view.lacks_vnode);
        in_use.filter_map(|(peer, _)| first_clocks.awaited([peer].into_iter(), &self.state.clock))
    }

    /// Handles a peer that has been unreachable for so long that this vnode no longer waits for it
    /// to catch up.
    pub fn handle_unreachable(&mut self, peer: NodeId) {
        self.state.owners.skip(peer);
        self.full_sync.resume_without(peer, &self.state.owners);
    }

    /// Records the clock as it is now, so that later it is known which events are overdue at other
    /// owners. To be called about once a second.
    pub fn record_clock(&mut self, now: Time) {
        self.state.owners.record_clock(now, &self.state.clock);
    }

    /// Returns whether this vnode has an event itself, and not only its effect on a row.
    pub(crate) fn is_logged(&self, dot: Dot) -> bool {
        self.state.clock.contains(dot) && !self.state.log.unlogged().contains(dot)
    }

    /// Returns for each other owner how many logged events it is not known to hold durably.
    pub fn lacking(&self) -> impl Iterator<Item = (NodeId, u64)> {
        let logged = self.state.clock.missing_from(self.state.log.unlogged());
        self.state.owners.lacking(logged)
    }

    /// Records the fingerprint of a peer that compares clocks. If the peer has restarted, what its
    /// earlier incarnation held durably does not count any more until the new one reports its
    /// clock. Returns whether that or a new clock is news, so that the peer should be asked at
    /// once.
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

    /// Would a comparison with a node tell nothing new, as far as is known here?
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

    /// Another owner has reported its clock; `None` if it equals the clock of this vnode.
    fn hear(&mut self, owner: NodeId, incarnation: u64, clock: Option<&Clock>) {
        let first_clocks = &mut self.state.counters.first_clocks;
        first_clocks.hear(owner, incarnation, clock, &self.state.clock);
        let heard = &mut self.state.counters.heard_as_first_owner;
        heard.hear(owner, incarnation, clock, &self.state.clock);
        if let Some(filling) = &mut self.filling {
            filling.hear(owner, incarnation, clock, &self.state.clock);
        }
    }

    /// May it lack what another owner has, as far as is known here?
    pub(crate) fn may_pull(&self) -> bool {
        self.full_sync.is_under_way() || self.state.owners.have_missing_events()
    }

    /// Returns the pull that is due from a peer: for the events that it has and that have been
    /// missing here for `delay`. A vnode that is catching up does not wait.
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

    /// Returns since when events are missing here that a peer has.
    pub(crate) fn missing_since(&mut self, peer: NodeId) -> Option<Time> {
        self.state.owners.missing_since(peer, &self.state.clock)
    }

    /// Handles the end of a pull from a peer, answered or not. `more` says that the peer has more
    /// of what was wanted. What it did not bring otherwise waits for the next comparison.
    pub fn handle_pulled(&mut self, peer: NodeId, more: bool) {
        self.state
            .owners
            .handle_pulled(peer, more, &self.state.clock);
    }

    /// Is the vnode catching up, so that it does not count towards `r`?
    #[must_use]
    pub fn is_catching_up(&self) -> bool {
        self.state.owners.catch_up().is_under_way()
    }

    /// Is the vnode catching up after the loss of its data?
    pub(crate) fn has_lost_data(&self) -> bool {
        self.state.owners.catch_up().has_lost_data()
    }

    /// Writes or deletes the marker that this vnode is catching up. True if the marker was written.
    ///
    /// Without the marker, a process that ended before its vnode had caught up would be followed by
    /// one that knows of no loss. The marker is deleted in a later batch than the one with the last
    /// missing rows.
    pub(crate) fn update_catch_up_marker(&mut self, stage: &mut Stage<'_>) -> bool {
        self.state
            .owners
            .catch_up_mut()
            .update_marker(self.state.id, stage)
    }

    /// Lets a vnode count for reads at once, because its partition has never had a write.
    pub(crate) fn mark_unused(&mut self) {
        self.state.owners.catch_up_mut().end_as_unused();
    }

    /// Lets a filled vnode count for reads at once. Returns whether it was catching up.
    pub(crate) fn end_catch_up(&mut self) -> bool {
        self.state.owners.catch_up_mut().end()
    }

    /// Begins or ends the filling of this vnode.
    pub(crate) fn set_filling(&mut self, is_filling: bool) {
        self.filling = is_filling.then(Filling::default);
    }

    /// Does this vnode still lack what it is filled with?
    pub(crate) fn is_being_filled(&self) -> bool {
        self.fills_from().is_some()
    }

    /// Was this vnode filled in the present phase? From then on it pulls like any other.
    pub(crate) fn is_filled(&self) -> bool {
        self.filling.is_some() && !self.is_being_filled()
    }

    /// Returns the first owner for which a vnode that is being filled waits; `None` if it is
    /// filled.
    #[must_use]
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

    /// Returns what the vnode has heard since its filling began.
    pub(crate) fn filling(&self) -> Option<&Filling> {
        self.filling.as_ref()
    }

    /// Do the rows say what the clock says, so that they can be compared with another owner's?
    pub(crate) fn may_be_compared(&self) -> bool {
        !self.is_catching_up() && !self.full_sync.is_under_way() && self.missing_causes().is_empty()
    }
}

/// Returns the fingerprint of a vnode that has seen nothing: the answer is the whole clock of the
/// owner. A vnode in quarantine asks this way.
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
