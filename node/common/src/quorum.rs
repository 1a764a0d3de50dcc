//! The rule for quorums: `LiveOwners::count`. Reads, writes and the verdict on a cluster's health
//! all count with it, so that `starling status` says what clients experience.
//!
//! Usually there is one layout. While owners change there are several. A read asks the owners of
//! one of them, and it may be any. So a write needs its quorum in every one.
//!
//! Each region has owners of its own, and a quorum is counted in each region of the request's
//! [`Scope`] by itself. Strong keys count the owners of all regions together.

use std::collections::BTreeSet;
use std::sync::Arc;

use ring::{Layout, LayoutId, NodeId, PreferenceList, Region, Ring, VnodeId, mutant};
use wire::Scope;

/// A number of owners that an operation needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quorum {
    /// This many of the owners that reads ask.
    Read(u8),
    /// This many in every live layout, so that every later read finds what they hold.
    Write(u8),
}

/// The owners of one vnode.
#[derive(Debug, Clone)]
pub struct LiveOwners {
    /// The owners that reads ask in the coordinator's region.
    read: Group,
    /// The other groups that need a quorum: in other live layouts, and in other regions.
    others: Vec<Group>,
    /// The groups in the regions that need none.
    ignored: Vec<Group>,
    /// The layouts before this one are forgotten.
    oldest: LayoutId,
    removed: Arc<BTreeSet<NodeId>>,
}

/// Owners among which a quorum is counted, and their layout.
type Group = (LayoutId, PreferenceList);

impl LiveOwners {
    /// Returns the owners of a vnode, with those of all regions in one group; `None` if the ring
    /// has no such partition.
    pub fn of(ring: &Ring, vnode: VnodeId) -> Option<Self> {
        let layout = ring.layout().id();
        let others = ring.layouts().filter(|other| other.id() != layout);
        let others = others.filter_map(|it| Some((it.id(), it.owners(vnode.n, vnode.partition)?)));
        Some(Self {
            read: (layout, ring.owners(vnode.n, vnode.partition)?),
            others: others.collect(),
            ignored: Vec::new(),
            oldest: ring.oldest(),
            removed: Arc::clone(ring.removed()),
        })
    }

    /// Returns the owners of a vnode for a request that `here` coordinates.
    pub fn in_scope(ring: &Ring, vnode: VnodeId, here: NodeId, scope: Scope) -> Option<Self> {
        mutant!(DistantAckCountsLocally => if scope.is_local() { return Self::of(ring, vnode) });
        if !ring.has_regions() {
            return Self::of(ring, vnode);
        }
        let home = ring.region_of(here);
        let (mut counted, mut ignored) = (Vec::new(), Vec::new());
        let others = ring.layouts().filter(|it| it.id() != ring.layout().id());
        for layout in [ring.layout()].into_iter().chain(others) {
            let mut lists: Vec<_> = layout.owners_by_region(vnode.n, vnode.partition).collect();
            lists.sort_by_key(|it| (!is_complete(layout, vnode, it), Some(it.0) != home));
            let needs_all = !scope.is_local() || lacks_region(layout, vnode, home);
            for (region, list) in lists {
                let is_counted = needs_all || Some(region) == home || counted.is_empty();
                let groups = if is_counted {
                    &mut counted
                } else {
                    &mut ignored
                };
                groups.push((layout.id(), list));
            }
        }
        let mut counted = counted.into_iter();
        Some(Self {
            read: counted.next()?,
            others: counted.collect(),
            ignored,
            oldest: ring.oldest(),
            removed: Arc::clone(ring.removed()),
        })
    }

    /// Returns the owners that reads ask in the coordinator's region, in order.
    pub fn read(&self) -> &PreferenceList {
        &self.read.1
    }

    /// Returns the owners in any live layout and region. Those that reads ask come first, in order.
    pub fn all(&self) -> Vec<NodeId> {
        let mut all: Vec<NodeId> = self.read().iter().collect();
        let groups = self.others.iter().chain(&self.ignored);
        for owner in groups.flat_map(|(_, list)| list.iter()) {
            if !all.contains(&owner) {
                all.push(owner);
            }
        }
        all
    }

    /// Returns the owners of all regions in the layout that reads follow.
    pub fn in_read_layout(&self) -> impl Iterator<Item = NodeId> {
        let groups = self.counted().chain(&self.ignored);
        let groups = groups.filter(|(id, _)| *id == self.read.0);
        groups.flat_map(|(_, list)| list.iter())
    }

    /// Returns the default r and w.
    pub fn majority(&self) -> u8 {
        u8::try_from(majority(self.read().len())).unwrap_or(u8::MAX)
    }

    /// Returns whether a node was removed from the cluster.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.removed.contains(&node)
    }

    /// Returns whether several layouts are live.
    pub fn are_changing(&self) -> bool {
        self.others.iter().any(|(id, _)| *id != self.read.0)
    }

    /// Returns whether reads need owners in other regions.
    #[inline]
    pub fn spans_regions(&self) -> bool {
        self.others.iter().any(|(id, _)| *id == self.read.0)
    }

    /// Forgets layouts that are older than this one.
    pub fn forget_before(&mut self, layout: LayoutId) {
        if self.counted().any(|(id, _)| *id >= layout) {
            self.oldest = self.oldest.max(layout);
        }
    }

    /// Returns how many owners count towards a quorum. It is reached when they are as many as it
    /// requires.
    ///
    /// That is the number in the group where the fewest count. If it requires a majority of the
    /// owners that reads ask, it requires a majority in each group. The groups have different sizes
    /// if the bucket has more replicas than a region has nodes.
    #[inline]
    pub fn count(&self, quorum: Quorum, counts: impl Fn(NodeId) -> bool) -> u8 {
        let (Quorum::Read(required) | Quorum::Write(required)) = quorum;
        let in_group = |(list, needed): (&PreferenceList, usize)| {
            let counted = list.iter().filter(|node| counts(*node)).count();
            (counted + usize::from(required)).saturating_sub(needed)
        };
        let counted = self.needs(quorum).map(in_group).min().unwrap_or(0);
        u8::try_from(counted).unwrap_or(u8::MAX)
    }

    /// Returns how many more owners a quorum needs in the groups of `owner`, at most.
    pub fn lacking_beside(
        &self,
        owner: NodeId,
        quorum: Quorum,
        counts: impl Fn(NodeId) -> bool,
    ) -> usize {
        let groups = self.needs(quorum).filter(|(list, _)| list.contains(owner));
        let lacking = groups.map(|(list, needed)| {
            needed.saturating_sub(list.iter().filter(|node| counts(*node)).count())
        });
        lacking.max().unwrap_or(0)
    }

    /// Returns an owner in the region that is furthest from a quorum which spans regions.
    pub fn lacking_region(
        &self,
        quorum: Quorum,
        counts: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let lacking = |(list, needed): &(&PreferenceList, usize)| {
            needed.saturating_sub(list.iter().filter(|node| counts(*node)).count())
        };
        let worst = self.needs(quorum).max_by_key(lacking);
        let worst = worst.filter(|group| self.spans_regions() && lacking(group) > 0);
        worst.map(|(list, _)| list.first())
    }

    /// Returns whether an owner can help to reach a quorum.
    #[inline]
    pub fn counts_towards(&self, owner: NodeId, quorum: Quorum) -> bool {
        self.needs(quorum).any(|(list, _)| list.contains(owner))
    }

    /// Returns the groups that a quorum concerns, and how many owners it needs of each.
    #[inline]
    fn needs(&self, quorum: Quorum) -> impl Iterator<Item = (&PreferenceList, usize)> {
        let (Quorum::Read(required) | Quorum::Write(required)) = quorum;
        let required = usize::from(required);
        let is_majority = required == majority(self.read().len());
        let groups = self.counted().filter(move |(id, _)| match quorum {
            Quorum::Read(_) => *id == self.read.0,
            Quorum::Write(_) => *id >= self.oldest,
        });
        groups.map(move |(_, list)| {
            let needed = if is_majority {
                majority(list.len())
            } else if list == self.read() {
                required
            } else {
                required.min(list.len())
            };
            (list, needed)
        })
    }

    #[inline]
    fn counted(&self) -> impl Iterator<Item = &Group> {
        std::iter::once(&self.read).chain(&self.others)
    }

    /// For `QuorumOfUnion`: counts the owners of all layouts together.
    #[cfg(feature = "mutants")]
    pub fn count_in_union(&self, counts: impl Fn(NodeId) -> bool) -> u8 {
        let counted = self.all().into_iter().filter(|node| counts(*node)).count();
        u8::try_from(counted).unwrap_or(u8::MAX)
    }
}

/// Returns whether a region has all its owners of a vnode. The first one alone is no local quorum.
fn is_complete(
    layout: &Layout,
    vnode: VnodeId,
    (region, list): &(&Region, PreferenceList),
) -> bool {
    layout.width_in(region, vnode.n) == Some(list.len())
}

/// Returns whether a region lacks owners of a vnode in a layout, because it joins or leaves. Reads
/// by that layout ask other regions, so those must have a write.
fn lacks_region(layout: &Layout, vnode: VnodeId, home: Option<&Region>) -> bool {
    mutant!(LocalSkipsLayoutWithoutRegion => return false);
    let mut regions = layout.owners_by_region(vnode.n, vnode.partition);
    regions.all(|it| Some(it.0) != home || !is_complete(layout, vnode, &it))
}

/// Returns the default r and w of a key with this many owners.
pub fn majority(owners: usize) -> usize {
    owners / 2 + 1
}

/// The most nodes that may be asked to stand in for the owners of one key.
pub const MOST_STAND_INS: usize = 8;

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
