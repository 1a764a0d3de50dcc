//! Comparing the clock of a vnode with those of the other owners.
//!
//! ```text
//!   this vnode                             another owner
//!   Fingerprint(hash of the clock)  ---->  the same hash: the clocks are equal
//!                                   <----  otherwise: Difference(its whole clock)
//! ```

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64;

use crate::anti_entropy::lag::Lag;
use crate::anti_entropy::owners::PeerView;
use crate::messages::{Difference, Fingerprint};
use crate::mutants::mutant;
use crate::time::Time;
use crate::vnode::Vnode;
use crdt::Clock;
use ring::{NodeId, VnodeId};

impl Vnode {
    /// Sets the other owners of the partition. What is known of nodes that no longer are owners is
    /// forgotten.
    pub fn set_owners(&mut self, others: impl IntoIterator<Item = NodeId>) {
        let others: BTreeSet<NodeId> = others.into_iter().collect();
        let is_synced = self.owners.are_known() && self.awaited().is_none();
        let new = others
            .iter()
            .filter(|node| self.owners.peer(**node).is_none());
        for &node in new.filter(|_| is_synced) {
            self.counters.first_clocks.cover(node);
        }
        self.owners.set_peers(&others);
    }

    /// The other owners and what is known of them.
    pub fn peers(&self) -> impl Iterator<Item = (NodeId, &PeerView)> {
        self.owners.peers()
    }

    /// Returns what to tell a peer to compare clocks; `None` if it is not an owner.
    #[must_use]
    pub fn fingerprint(&mut self, peer: NodeId) -> Option<Fingerprint> {
        let known_durable = hash(self.owners.begin_comparison(peer)?);
        self.counters.heard_as_heir.handle_asked(peer);
        if let Some(filling) = &mut self.filling {
            filling.handle_asked(peer);
        }
        Some(Fingerprint {
            vnode: self.id,
            incarnation: self.actor.nonce,
            clock: hash(&self.clock),
            known_durable,
        })
    }

    /// Returns how this vnode differs from the fingerprint of another owner; `None` if the clocks
    /// are equal. A vnode that is not fully synced always differs.
    #[must_use]
    pub fn difference(&self, fingerprint: &Fingerprint) -> Option<Difference> {
        let whole = self.awaited().is_none();
        let is_equal = whole
            && fingerprint.clock == hash(&self.clock)
            && fingerprint.known_durable == hash(self.durable_clock());
        (!is_equal).then(|| Difference {
            vnode: self.id,
            incarnation: self.actor.nonce,
            clock: self.clock.clone(),
            durable: self.durable_clock().clone(),
            whole,
        })
    }

    /// The part of the clock that the other owners may trim by: it survives power loss.
    fn durable_clock(&self) -> &Clock {
        mutant!(TrimmedBeforeDurable => return &self.clock);
        self.owners.durable()
    }

    /// Handles the answer that the clock of a peer differs. An answer from an incarnation that has
    /// ended since is ignored.
    pub fn handle_difference(&mut self, now: Time, peer: NodeId, difference: Difference) {
        let (incarnation, clock) = (difference.incarnation, difference.clock.clone());
        let owners = &mut self.owners;
        if owners.handle_difference(now, peer, difference, &self.clock) {
            self.hear(peer, incarnation, Some(&clock));
            self.resume_sync(peer);
        }
    }

    /// Handles the answer that the clock of a peer is equal.
    pub fn handle_equal(&mut self, peer: NodeId) {
        if let Some(incarnation) = self.owners.handle_equal(peer, &self.clock) {
            self.hear(peer, incarnation, None);
            self.resume_sync(peer);
        }
    }

    /// Handles the answer that a peer does not have this vnode now. It may have lost what it held
    /// durably.
    pub fn handle_unknown(&mut self, peer: NodeId) {
        if let Some(view) = self.owners.peer_mut(peer) {
            view.forget_durable();
        }
    }

    /// Handles a peer that has been unreachable for so long that this vnode no longer waits for it
    /// to catch up.
    pub fn handle_unreachable(&mut self, peer: NodeId) {
        self.owners.stop_waiting_for(peer);
        self.resume_sync_without(peer);
    }

    /// Records the clock as it is now, so that later it is known which events are overdue at other
    /// owners. To be called about once a second.
    pub fn record_clock(&mut self, now: Time) {
        self.owners.record_clock(now, &self.clock);
    }

    /// Returns how far each other owner and this vnode are apart.
    pub(super) fn lags(&self, now: Time) -> impl Iterator<Item = (NodeId, Lag)> {
        self.owners.lags(now, &self.clock)
    }

    /// Returns for each other owner how many logged events it is not known to hold durably.
    pub fn lacking(&self) -> impl Iterator<Item = (NodeId, u64)> {
        let logged = self.clock.missing_from(self.log.unlogged());
        self.owners.lacking(logged)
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
    }
}

/// Returns the hash by which clocks are compared.
pub(crate) fn hash(clock: &Clock) -> u64 {
    xxh3_64(&clock.encode())
}
