//! What a vnode has seen and what it knows of the other owners. By this its parts decide.

use crate::mutants::mutant;
use crate::partition::owners::Owners;
use crdt::dots::DotSet;
use crdt::{Actor, Clock, Dot};
use ring::NodeId;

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

    /// Returns the events at which the bases stop short of these dots: for each actor with a dot
    /// above its base, the first event that is missing here.
    pub(crate) fn gaps_below(&self, dots: &DotSet) -> DotSet {
        let mut above = dots.clone();
        above.remove_bases(self.seen.dots());
        let gap = |actor| Dot::new(actor, self.seen.base(actor) + 1);
        above.actors().map(gap).collect()
    }

    /// Is it no use to wait until the bases explain these dots, or do they already? A gap lasts if
    /// no owner has its event, and its actor has ended. The event was probably lost with a disk,
    /// but a stand-in or an old disk may still bring it.
    pub(crate) fn do_gaps_last(&self, dots: &DotSet) -> bool {
        mutant!(GapsAwaitedForEver => return self.gaps_below(dots).is_empty());
        let lasts = |gap: Dot| !self.has_anyone_seen(gap) && !self.is_running(gap.actor);
        self.gaps_below(dots).iter().all(lasts)
    }

    fn is_running(&self, actor: Actor) -> bool {
        let peer = self.owners.peer(NodeId(actor.node));
        actor == self.actor || peer.is_some_and(|peer| peer.incarnation == actor.nonce)
    }
}
