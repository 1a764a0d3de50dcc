//! What a vnode has seen and what it knows of the other owners. By this its parts decide.

use crate::owners::Owners;
use crdt::{Actor, Clock, Dot};

/// The clocks of a vnode and of the other owners.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clocks<'a> {
    /// The actor under which the vnode makes events.
    pub actor: Actor,
    /// What the vnode has seen.
    pub seen: &'a Clock,
    /// The part of it without entries in the event log.
    pub unlogged: &'a Clock,
    /// What is known of the clocks of all owners.
    pub owners: &'a Owners,
}

impl Clocks<'_> {
    /// Does the event log have an entry of this event?
    pub(crate) fn is_logged(&self, dot: Dot) -> bool {
        self.seen.contains(dot) && !self.unlogged.contains(dot)
    }

    /// Has any owner seen the event, as far as is known here?
    pub(crate) fn has_anyone_seen(&self, dot: Dot) -> bool {
        let mut peers = self.owners.peers();
        self.seen.contains(dot) || peers.any(|(_, peer)| peer.clock().contains(dot))
    }
}
