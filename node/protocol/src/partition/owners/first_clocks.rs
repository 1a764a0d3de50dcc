//! Whether a vnode is fully synced: whether it has everything that any other owner had seen when
//! the vnode first heard from it.
//!
//! ```text
//!   the vnode starts          it has heard from nobody
//!   it hears from B           it waits until it has all that B has seen so far
//!                             (if B restarts meanwhile, it starts over with B's new clock)
//!   it has heard from all,    it is fully synced until it restarts
//!   and has all of it
//! ```
//!
//! This is stricter than catching up (`catch_up`), which continues without an unreachable
//! owner. Bounded counters need it, because that owner may be the only one that knows what this
//! node spent, and so does a new owner of a partition (`filling`).

use std::collections::BTreeMap;

use crdt::Clock;
use ring::NodeId;

/// What the other owners had seen when this vnode first heard from them.
#[derive(Debug, Default)]
pub(crate) struct FirstClocks(BTreeMap<NodeId, First>);

#[derive(Debug)]
enum First {
    /// The owner had seen this under this incarnation, and some of it was missing here.
    Missing { incarnation: u64, clock: Clock },
    /// All of it is here.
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

    /// Notes an owner that cannot know anything that this vnode lacks: it is new, and this vnode
    /// was fully synced.
    pub(crate) fn cover(&mut self, owner: NodeId) {
        self.0.insert(owner, First::Covered);
    }

    /// Another owner has reported its clock; `None` if it equals the clock of this vnode.
    pub(crate) fn hear(
        &mut self,
        owner: NodeId,
        incarnation: u64,
        clock: Option<&Clock>,
        seen: &Clock,
    ) {
        let first = match (self.0.get(&owner), clock) {
            (Some(First::Covered), _) => return,
            (_, None) => First::Covered,
            // The first clock is enough. A later one would run away from the vnode that pulls it.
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
    fn a_vnode_waits_for_what_an_owner_had_seen_at_first_and_for_no_more() {
        let mut clocks = FirstClocks::default();
        assert_eq!(awaited(&clocks, 9), Some(OWNER), "it was not heard");
        clocks.hear(OWNER, 1, Some(&seen(2)), &seen(0));
        clocks.hear(OWNER, 1, Some(&seen(5)), &seen(1));
        assert_eq!(awaited(&clocks, 1), Some(OWNER));
        assert_eq!(awaited(&clocks, 2), None);
    }

    #[test]
    fn an_owner_that_restarts_is_heard_again_unless_all_of_it_was_here() {
        let mut clocks = FirstClocks::default();
        clocks.hear(OWNER, 1, Some(&seen(2)), &seen(0));
        clocks.hear(OWNER, 2, Some(&seen(5)), &seen(0));
        assert_eq!(awaited(&clocks, 2), Some(OWNER));
        clocks.hear(OWNER, 2, None, &seen(5));
        clocks.hear(OWNER, 3, Some(&seen(9)), &seen(5));
        assert_eq!(awaited(&clocks, 5), None);
    }
}
