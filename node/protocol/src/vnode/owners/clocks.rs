//! A read-only view of a vnode's clock and its peers' clocks, for the parts of the vnode.

use crate::mutants::mutant;
use crate::vnode::owners::Owners;
use crdt::dots::DotSet;
use crdt::{Actor, Clock, Dot};
use ring::NodeId;

/// The clocks of a vnode and of the other owners.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clocks<'a> {
    /// The actor under which the vnode makes events.
    pub actor: Actor,
    /// The vnode's own clock.
    pub seen: &'a Clock,
    /// The events in `seen` that have no entry in the event log.
    pub unlogged: &'a Clock,
    /// The last reported clocks of the other owners.
    pub owners: &'a Owners,
}

impl Clocks<'_> {
    pub(crate) fn is_logged(&self, dot: Dot) -> bool {
        self.seen.contains(dot) && !self.unlogged.contains(dot)
    }

    /// Returns true if this vnode or another owner is known to have the event.
    pub(crate) fn has_anyone_seen(&self, dot: Dot) -> bool {
        let mut peers = self.owners.peers();
        self.seen.contains(dot) || peers.any(|(_, peer)| peer.clock().contains(dot))
    }

    /// Returns the first missing event of each actor for which `dots` reaches above the clock's
    /// base.
    pub(crate) fn gaps_below(&self, dots: &DotSet) -> DotSet {
        let mut above = dots.clone();
        above.remove_bases(self.seen.dots());
        let gap = |actor| Dot::new(actor, self.seen.base(actor) + 1);
        above.actors().map(gap).collect()
    }

    /// Returns true if no gap below `dots` is worth waiting for, or there is no gap.
    ///
    /// A gap is lasting if no owner has its event and its actor has ended. The event was probably
    /// lost with a disk, though a stand-in or an old disk may still bring it.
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
