//! Tracks whether a vnode has caught up with the clocks that owners reported after a given moment.

use std::collections::BTreeSet;

use crate::vnode::owners::first_clocks::FirstClocks;
use crdt::Clock;
use ring::NodeId;

/// The clocks reported since the vnode began to fill, or since its node became the first owner.
#[derive(Debug, Default)]
pub(crate) struct Filling {
    /// The owners that have been asked to compare clocks since then.
    asked: BTreeSet<NodeId>,
    clocks: FirstClocks,
    /// The vnode has taken over the pledges that all other owners have reported since then.
    pub(crate) has_pledges: bool,
}

impl Filling {
    /// Notes that an owner is asked to compare clocks.
    pub(crate) fn handle_asked(&mut self, owner: NodeId) {
        self.asked.insert(owner);
    }

    /// Returns the first of `owners` that has not replied yet, or whose first reply has events
    /// outside `seen`.
    pub(crate) fn awaited(
        &self,
        owners: impl Iterator<Item = NodeId>,
        seen: &Clock,
    ) -> Option<NodeId> {
        self.clocks.awaited(owners, seen)
    }

    /// Records an owner's clock, where `None` means equal to `seen`. Ignored until the owner has
    /// been asked, since the reply would belong to an earlier request.
    pub(crate) fn record_clock(
        &mut self,
        owner: NodeId,
        incarnation: u64,
        clock: Option<&Clock>,
        seen: &Clock,
    ) {
        if self.asked.contains(&owner) {
            self.clocks.record_clock(owner, incarnation, clock, seen);
        }
    }

    pub(crate) fn has_asked(&self, owner: NodeId) -> bool {
        self.asked.contains(&owner)
    }
}
