//! Which owners a vnode has heard since a certain moment.

use std::collections::BTreeSet;

use crate::partition::owners::first_clocks::FirstClocks;
use crdt::Clock;
use ring::NodeId;

/// What a vnode has heard since a moment: when its filling began, or when it became the first
/// owner.
#[derive(Debug, Default)]
pub(crate) struct Filling {
    /// The owners that have been asked to compare clocks since then.
    asked: BTreeSet<NodeId>,
    clocks: FirstClocks,
}

impl Filling {
    /// Notes that an owner is asked to compare clocks.
    pub(crate) fn handle_asked(&mut self, owner: NodeId) {
        self.asked.insert(owner);
    }

    /// Returns the first of these owners that has not been heard since, or that had seen more than
    /// this vnode has.
    pub(crate) fn awaited(
        &self,
        owners: impl Iterator<Item = NodeId>,
        seen: &Clock,
    ) -> Option<NodeId> {
        self.clocks.awaited(owners, seen)
    }

    /// An owner has reported its clock; `None` if it equals the one here.
    pub(crate) fn hear(
        &mut self,
        owner: NodeId,
        incarnation: u64,
        clock: Option<&Clock>,
        seen: &Clock,
    ) {
        if self.asked.contains(&owner) {
            self.clocks.hear(owner, incarnation, clock, seen);
        }
    }

    /// Has an owner been asked to compare clocks since then?
    pub(crate) fn has_asked(&self, owner: NodeId) -> bool {
        self.asked.contains(&owner)
    }
}
