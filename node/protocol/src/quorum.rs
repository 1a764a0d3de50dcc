//! The rule for quorums: `LiveOwners::count`. Reads, writes and the verdict on a cluster's health
//! all count with it, so that `starling status` says what clients experience.
//!
//! Usually there is one layout. While owners change there are several. A read asks the owners of
//! one of them, and it may be any. So a write needs its quorum in every one.

use std::collections::BTreeSet;
use std::sync::Arc;

use ring::{LayoutId, NodeId, PreferenceList, Ring, VnodeId};

/// A number of owners that an operation needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quorum {
    /// This many of the owners that reads ask.
    Read(u8),
    /// This many in every live layout, so that every later read finds what they hold.
    Write(u8),
}

/// The owners of one vnode.
#[derive(Debug, Clone)]
pub struct LiveOwners {
    /// The owners that reads ask, and their layout.
    read: (LayoutId, PreferenceList),
    /// The owners in the other live layouts. Empty while owners do not change.
    others: Vec<(LayoutId, PreferenceList)>,
    /// The layouts before this one are forgotten.
    oldest: LayoutId,
    removed: Arc<BTreeSet<NodeId>>,
}

impl LiveOwners {
    /// Returns the owners of a vnode; `None` if the ring has no such partition.
    #[must_use]
    pub fn of(ring: &Ring, vnode: VnodeId) -> Option<Self> {
        let layout = ring.layout().id();
        let lists = ring.live_owners(vnode.n, vnode.partition);
        Some(Self {
            read: (layout, ring.owners(vnode.n, vnode.partition)?),
            others: lists.filter(|(id, _)| *id != layout).collect(),
            oldest: ring.oldest(),
            removed: Arc::clone(ring.removed()),
        })
    }

    /// Returns the owners that reads ask, in order.
    #[must_use]
    pub fn read(&self) -> &PreferenceList {
        &self.read.1
    }

    /// Returns the owners in any live layout. Those that reads ask come first, in order.
    #[must_use]
    pub fn all(&self) -> Vec<NodeId> {
        let mut all: Vec<NodeId> = self.read().iter().collect();
        for owner in self.others.iter().flat_map(|(_, list)| list.iter()) {
            if !all.contains(&owner) {
                all.push(owner);
            }
        }
        all
    }

    /// Returns the default r and w.
    pub(crate) fn majority(&self) -> u8 {
        u8::try_from(majority(self.read().len())).unwrap_or(u8::MAX)
    }

    /// Returns whether a node was removed from the cluster.
    pub(crate) fn is_removed(&self, node: NodeId) -> bool {
        self.removed.contains(&node)
    }

    /// Returns whether several layouts are live.
    #[must_use]
    pub fn are_changing(&self) -> bool {
        !self.others.is_empty()
    }

    /// Forgets layouts that are older than this one.
    pub(crate) fn forget_before(&mut self, layout: LayoutId) {
        let lists = [&self.read].into_iter().chain(&self.others);
        if lists.into_iter().any(|(id, _)| *id >= layout) {
            self.oldest = self.oldest.max(layout);
        }
    }

    /// Returns how many owners count towards a quorum. It is reached when they are as many as it
    /// requires.
    ///
    /// For a write that is the number in the layout where the fewest count. If it requires a
    /// majority of the owners that reads ask, it requires a majority in each layout. The lists have
    /// different lengths if the bucket has more replicas than the cluster has nodes.
    pub(crate) fn count(&self, quorum: Quorum, counts: impl Fn(NodeId) -> bool) -> u8 {
        let (Quorum::Read(required) | Quorum::Write(required)) = quorum;
        let majority = |list: &PreferenceList| majority(list.len());
        let required = usize::from(required);
        let is_majority = required == majority(self.read());
        let in_list = |list: &PreferenceList| {
            let needed = if is_majority {
                majority(list)
            } else if list == self.read() {
                required
            } else {
                required.min(list.len())
            };
            let counted = list.iter().filter(|node| counts(*node)).count();
            (counted + required).saturating_sub(needed)
        };
        let lists = [&self.read].into_iter().chain(&self.others);
        let live = lists.filter(|(id, _)| *id >= self.oldest);
        let counted = match quorum {
            Quorum::Read(_) => in_list(self.read()),
            Quorum::Write(_) => live.map(|(_, list)| in_list(list)).min().unwrap_or(0),
        };
        u8::try_from(counted).unwrap_or(u8::MAX)
    }

    /// For `QuorumOfUnion`: counts the owners of all layouts together.
    #[cfg(feature = "mutants")]
    pub(crate) fn count_in_union(&self, counts: impl Fn(NodeId) -> bool) -> u8 {
        let counted = self.all().into_iter().filter(|node| counts(*node)).count();
        u8::try_from(counted).unwrap_or(u8::MAX)
    }
}

/// Returns the default r and w of a key with this many owners.
#[must_use]
pub fn majority(owners: usize) -> usize {
    owners / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::{LiveOwners, NodeId, Quorum, VnodeId};
    use ring::{
        ClusterId, Layout, NodeRole, PartitionId, QBits, ReplicaCount, RingState, Roles, Zone,
    };

    /// Returns the owners while they change between these two sets of nodes.
    fn changing(before: &[u64], after: &[u64]) -> LiveOwners {
        let all = before.iter().chain(after);
        let roles: Roles = all.map(|node| (NodeId(*node), role())).collect();
        let tables = |nodes: &[u64]| {
            let owners = |width: usize| nodes.iter().take(width).map(|node| NodeId(*node));
            let table = |width| vec![owners(width).collect(); 2];
            (1..=nodes.len()).map(table).collect()
        };
        let first = Layout::first(roles.clone(), QBits::new(1).unwrap(), ReplicaCount::DEFAULT);
        let first = first.unwrap().with_owners(&roles, tables(before)).unwrap();
        let mut state = RingState::new(first.clone());
        state.add(first.with_owners(&roles, tables(after)).unwrap());
        let vnode = VnodeId {
            n: ReplicaCount::DEFAULT,
            partition: PartitionId(0),
        };
        LiveOwners::of(&state.ring(ClusterId(1), first.id()), vnode).unwrap()
    }

    fn role() -> NodeRole {
        NodeRole::first(NodeId(1), 1, Zone::default())
    }

    fn fewest(owners: &LiveOwners, required: u8, acked: &[u64]) -> u8 {
        owners.count(Quorum::Write(required), |node| acked.contains(&node.0))
    }

    #[test]
    fn a_quorum_is_needed_in_every_live_layout() {
        let mut owners = changing(&[1, 2, 3], &[1, 2, 4]);
        assert_eq!(owners.all(), [1, 2, 3, 4].map(NodeId));
        assert_eq!(fewest(&owners, 2, &[1, 3]), 1, "the new owners have one");
        assert_eq!(fewest(&owners, 2, &[1, 4]), 1, "the old owners have one");
        assert_eq!(fewest(&owners, 2, &[1, 3, 4]), 2);
        assert_eq!(fewest(&owners, 2, &[1, 2]), 2);
        let newest = owners.others[0].0;
        owners.forget_before(newest);
        assert_eq!(fewest(&owners, 2, &[1, 4]), 2);
    }

    #[test]
    fn a_read_counts_only_the_owners_of_its_layout() {
        let owners = changing(&[1, 2, 3], &[1, 2, 4]);
        let count = |of: [u64; 2]| owners.count(Quorum::Read(2), |node| of.contains(&node.0));
        assert_eq!([count([1, 3]), count([1, 4])], [2, 1]);
    }

    #[test]
    fn a_majority_is_a_majority_of_each_list() {
        let owners = changing(&[1, 2], &[1, 2, 3]);
        assert_eq!(fewest(&owners, 2, &[1, 2]), 2);
        let owners = changing(&[1, 2, 3], &[1]);
        assert_eq!(
            fewest(&owners, 2, &[2, 3]),
            1,
            "the last owner has not got it"
        );
        assert_eq!(fewest(&owners, 2, &[1, 2]), 2);
    }
}
