//! Decides whether a vnode is *fully synced*: whether it covers the first clock that each other
//! owner has reported since the vnode started.
//!
//! ```text
//!   the vnode starts          no owner has replied
//!   B reports its clock       the vnode waits for all events in that clock
//!                             (if B restarts meanwhile, B's new clock counts instead)
//!   all clocks are covered    the vnode is fully synced until its next restart
//! ```
//!
//! This is stricter than catching up (`catch_up`), which may skip an unreachable owner. Bounded
//! counters need the stricter rule, because only that owner may know of this node's last spends. A
//! new owner of a partition uses the same rule (`filling`).

use std::collections::BTreeMap;

use crdt::Clock;
use ring::NodeId;

/// The first clock that each other owner has reported.
#[derive(Debug, Default)]
pub(crate) struct FirstClocks(BTreeMap<NodeId, First>);

#[derive(Debug)]
enum First {
    /// This incarnation of the owner reported events that were missing here.
    Missing { incarnation: u64, clock: Clock },
    /// All events of the owner's first clock are here.
    Covered,
}

impl FirstClocks {
    /// Returns the first of the other owners for which the vnode still waits. `None` if the vnode
    /// is fully synced.
    pub(crate) fn awaited(
        &self,
        mut owners: impl Iterator<Item = NodeId>,
        seen: &Clock,
    ) -> Option<NodeId> {
        owners.find(|owner| match self.0.get(owner) {
            Some(First::Covered) => false,
            Some(First::Missing { clock, .. }) => !seen.covers(clock),
            None => true,
        })
    }

    /// Exempts a new owner from the wait. This vnode was fully synced, so the newcomer cannot know
    /// more.
    pub(crate) fn cover(&mut self, owner: NodeId) {
        self.0.insert(owner, First::Covered);
    }

    /// Records an owner's clock, where `None` means equal to `seen`, this vnode's clock.
    pub(crate) fn record_clock(
        &mut self,
        owner: NodeId,
        incarnation: u64,
        clock: Option<&Clock>,
        seen: &Clock,
    ) {
        let first = match (self.0.get(&owner), clock) {
            (Some(First::Covered), _) => return,
            (_, None) => First::Covered,
            // Keep the first clock. Under load, the vnode might never catch up with the latest.
            (
                Some(First::Missing {
                    incarnation: before,
                    clock: first,
                }),
                Some(_),
            ) if *before == incarnation => {
                if !seen.covers(first) {
                    return;
                }
                First::Covered
            }
            (_, Some(clock)) if seen.covers(clock) => First::Covered,
            (_, Some(clock)) => First::Missing {
                incarnation,
                clock: clock.clone(),
            },
        };
        self.0.insert(owner, first);
    }
}

#[cfg(test)]
mod tests {
    use super::FirstClocks;
    use crdt::{Actor, Clock, Dot};
    use ring::NodeId;

    const OWNER: NodeId = NodeId(2);

    fn seen(upto: u64) -> Clock {
        let mut clock = Clock::default();
        (1..=upto).for_each(|at| clock.insert(Dot::new(Actor { node: 2, nonce: 1 }, at)));
        clock
    }

    fn awaited(clocks: &FirstClocks, upto: u64) -> Option<NodeId> {
        clocks.awaited([OWNER].into_iter(), &seen(upto))
    }

    #[test]
    fn a_vnode_waits_only_for_the_first_clock_of_an_owner() {
        let mut clocks = FirstClocks::default();
        assert_eq!(awaited(&clocks, 9), Some(OWNER), "it was not heard");
        clocks.record_clock(OWNER, 1, Some(&seen(2)), &seen(0));
        clocks.record_clock(OWNER, 1, Some(&seen(5)), &seen(1));
        assert_eq!(awaited(&clocks, 1), Some(OWNER));
        assert_eq!(awaited(&clocks, 2), None);
    }

    #[test]
    fn a_restart_replaces_the_first_clock_unless_already_covered() {
        let mut clocks = FirstClocks::default();
        clocks.record_clock(OWNER, 1, Some(&seen(2)), &seen(0));
        clocks.record_clock(OWNER, 2, Some(&seen(5)), &seen(0));
        assert_eq!(awaited(&clocks, 2), Some(OWNER));
        clocks.record_clock(OWNER, 2, None, &seen(5));
        clocks.record_clock(OWNER, 3, Some(&seen(9)), &seen(5));
        assert_eq!(awaited(&clocks, 5), None);
    }
}
