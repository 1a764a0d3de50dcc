//! Counts the members that have a change of the agreed state on their disks.
//!
//! One node makes the change and pushes the new state to all members at once. A new bucket waits
//! for more than half of them, the node itself included: the client may use any other node next,
//! and the creating node may be lost at this moment. A change that is not acknowledged is not
//! undone. It spreads, and repeating it is harmless.

use std::collections::BTreeSet;

use crate::mutants::mutant;
use common::quorum::majority;
use common::time::Time;
use ring::{NodeId, ReplicaCount, RingState};

/// The members that have confirmed one change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holders {
    members: BTreeSet<NodeId>,
    holders: BTreeSet<NodeId>,
    asked: BTreeSet<NodeId>,
    deadline: Time,
}

impl Holders {
    /// Waits for the `asked` among `members`, until each has answered or failed, or until the
    /// deadline.
    pub fn new(
        members: BTreeSet<NodeId>,
        asked: impl IntoIterator<Item = NodeId>,
        deadline: Time,
    ) -> Self {
        let asked = asked.into_iter();
        let asked = asked.filter(|node| members.contains(node)).collect();
        Self {
            members,
            holders: BTreeSet::new(),
            asked,
            deadline,
        }
    }

    /// A member has answered that it holds the record, or could not be reached.
    pub fn handle_answer(&mut self, from: NodeId, holds: bool) {
        self.asked.remove(&from);
        if holds && self.members.contains(&from) {
            self.holders.insert(from);
        }
    }

    /// Whether a member holds the record.
    pub fn contains(&self, node: NodeId) -> bool {
        self.holders.contains(&node)
    }

    /// How many members hold the record.
    pub fn count(&self) -> usize {
        self.holders.len()
    }

    /// How many are required.
    pub fn required(&self) -> usize {
        self.members.len() / 2 + 1
    }

    /// Whether enough members hold it.
    pub fn is_reached(&self) -> bool {
        self.count() >= self.required()
    }

    /// Whether the result can no longer change, or the time is up.
    pub fn is_over(&self, now: Time) -> bool {
        let possible = self.count() + self.asked.len() >= self.required();
        self.is_reached() || !possible || now >= self.deadline
    }

    /// Whether every member that was asked has answered or failed, or the time is up.
    pub fn has_all_answers(&self, now: Time) -> bool {
        self.asked.is_empty() || now >= self.deadline
    }

    /// The members that have not confirmed it.
    pub fn missing(&self) -> impl Iterator<Item = NodeId> {
        self.members.difference(&self.holders).copied()
    }

    /// When waiting ends.
    pub fn deadline(&self) -> Time {
        self.deadline
    }
}

/// Returns the owners that are not informed, and are a majority of the owners of some partition in
/// some region and live layout. They could serve requests among themselves.
pub(crate) fn uninformed_majorities(
    ring: &RingState,
    n: ReplicaCount,
    is_informed: impl Fn(NodeId) -> bool,
) -> BTreeSet<NodeId> {
    let mut found = BTreeSet::new();
    mutant!(DeletionCountsNodes => return found);
    let mut uninformed = ring.participants();
    uninformed.retain(|&owner| !is_informed(owner));
    for layout in ring.layouts().filter(|_| !uninformed.is_empty()) {
        let partitions = layout.q_bits().partitions();
        for (_, owners) in partitions.flat_map(|partition| layout.owners_by_region(n, partition)) {
            let missing = || owners.iter().filter(|owner| uninformed.contains(owner));
            if missing().count() >= majority(owners.len()) {
                found.extend(missing());
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{BTreeSet, Holders, NodeId, Time};

    pub(crate) fn at(seconds: u64) -> Time {
        Time::at(Duration::from_secs(seconds))
    }

    fn members(count: u64) -> BTreeSet<NodeId> {
        (1..=count).map(NodeId).collect()
    }

    #[test]
    fn nodes_without_data_do_not_count() {
        let mut holders = Holders::new(members(3), [NodeId(2), NodeId(8)], at(9));
        holders.handle_answer(NodeId(8), true);
        holders.handle_answer(NodeId(9), true);
        assert_eq!((holders.count(), holders.required()), (0, 2));
    }

    #[test]
    fn a_bucket_is_acknowledged_when_a_majority_holds_it() {
        let mut holders = Holders::new(members(3), [NodeId(2), NodeId(3)], at(9));
        holders.handle_answer(NodeId(1), true);
        assert!(!holders.is_reached() && !holders.is_over(at(0)));
        holders.handle_answer(NodeId(2), false);
        assert!(!holders.is_over(at(0)), "the third may still");
        holders.handle_answer(NodeId(3), true);
        holders.handle_answer(NodeId(3), true);
        assert!(holders.is_reached() && holders.is_over(at(0)));
        assert_eq!((holders.count(), holders.required()), (2, 2));
        assert_eq!(Holders::new(members(1), [], at(9)).required(), 1);
        assert_eq!(Holders::new(members(4), [], at(9)).required(), 3);
    }

    #[test]
    fn nobody_is_waited_for_in_vain() {
        let mut holders = Holders::new(members(5), [NodeId(2)], at(9));
        holders.handle_answer(NodeId(1), true);
        assert!(holders.is_over(at(0)), "two of five are no majority");
        let mut holders = Holders::new(members(3), [NodeId(2)], at(9));
        holders.handle_answer(NodeId(1), true);
        assert!(!holders.is_over(at(8)) && holders.is_over(at(9)));
        assert!(!holders.is_reached());
    }
}
