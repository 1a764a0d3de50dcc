//! Preference lists: the ordered owners of a partition, and the nodes that stand in for them.

use std::fmt;

use crate::count::ReplicaCount;
use crate::id::NodeId;
use crate::layout::Layout;
use crate::partition::PartitionId;
use crate::region::{MAX_REGIONS, Region};
use crate::zone::Zone;

/// The ordered owners of a partition, stored without allocation: one to seven distinct nodes, or as
/// many of each region, one region after the other.
#[derive(Clone, Copy)]
pub struct PreferenceList {
    owners: [NodeId; MAX_OWNERS],
    len: u8,
}

impl PreferenceList {
    /// Creates a list of `owners`, which must not be empty. Repetitions are left out.
    pub(crate) fn new(owners: impl IntoIterator<Item = NodeId>) -> Self {
        let mut list = Self {
            owners: [NodeId(0); MAX_OWNERS],
            len: 0,
        };
        for owner in owners.into_iter().take(MAX_OWNERS) {
            // Two operators can have given one node roles in two regions.
            if !list.contains(owner) {
                list.owners[usize::from(list.len)] = owner;
                list.len += 1;
            }
        }
        list
    }

    /// Returns the owner that normally coordinates the requests of this partition.
    pub fn first(&self) -> NodeId {
        self.owners[0]
    }

    /// Returns the owners in order.
    pub fn as_slice(&self) -> &[NodeId] {
        &self.owners[..usize::from(self.len)]
    }

    /// Returns the owners in order.
    pub fn iter(&self) -> impl Iterator<Item = NodeId> {
        self.as_slice().iter().copied()
    }

    /// Returns the number of owners.
    #[expect(
        clippy::len_without_is_empty,
        reason = "a preference list is never empty"
    )]
    pub fn len(&self) -> usize {
        usize::from(self.len)
    }

    /// Returns whether `node` is an owner.
    pub fn contains(&self, node: NodeId) -> bool {
        self.as_slice().contains(&node)
    }

    /// Returns the index of `node` in the list; `None` if it is not an owner.
    pub fn position(&self, node: NodeId) -> Option<usize> {
        self.as_slice().iter().position(|owner| *owner == node)
    }
}

impl PartialEq for PreferenceList {
    fn eq(&self, other: &Self) -> bool {
        self.as_slice() == other.as_slice()
    }
}

impl Eq for PreferenceList {}

impl fmt::Debug for PreferenceList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(self.iter().map(|owner| format!("{owner}")))
            .finish()
    }
}

/// Returns up to `count` nodes that can keep hints for the owners of a partition. Nodes in zones
/// without an owner come first, then the nodes are in ring order after the partition. So
/// neighbouring partitions use different stand-ins, and nodes with more partitions are used more
/// often. With a region, only its nodes are used.
pub(crate) fn stand_ins(
    layout: &Layout,
    region: Option<&Region>,
    n: ReplicaCount,
    partition: PartitionId,
    count: usize,
) -> Vec<NodeId> {
    let Some(list) = layout.owners(n, partition) else {
        return Vec::new();
    };
    let zone = |node: NodeId| layout.role(node).map(|role| &role.zone);
    let zones: Vec<Option<&Zone>> = list.iter().map(zone).collect();
    let outside = |node: NodeId| !zones.contains(&zone(node));
    let is_eligible = |node: NodeId| {
        !list.contains(node) && region.is_none_or(|region| layout.region_of(node) == Some(region))
    };
    let mut expected = Vec::new();
    for (node, role) in layout.roles().iter() {
        if role.may_own() && is_eligible(node) {
            expected.push(outside(node));
        }
    }
    let far_expected = expected
        .iter()
        .filter(|outside| **outside)
        .count()
        .min(count);
    let near_expected = (expected.len() - far_expected).min(count - far_expected);
    let (mut far, mut near) = (Vec::new(), Vec::new());
    for node in owners_after(layout, n, partition).filter(|node| is_eligible(*node)) {
        let (group, enough) = if outside(node) {
            (&mut far, far_expected)
        } else {
            (&mut near, near_expected)
        };
        if group.len() < enough && !group.contains(&node) {
            group.push(node);
        }
        if far.len() == far_expected && near.len() == near_expected {
            break;
        }
    }
    far.append(&mut near);
    far
}

/// Returns the owners of all following partitions, once around the ring.
fn owners_after(
    layout: &Layout,
    n: ReplicaCount,
    from: PartitionId,
) -> impl Iterator<Item = NodeId> {
    let partitions = layout.q_bits().partition_count();
    (1..partitions)
        .map(move |step| PartitionId((from.0 + step) % partitions))
        .filter_map(move |partition| layout.owners(n, partition))
        .flat_map(|list| (0..list.len()).map(move |place| list.owners[place]))
}

const MAX_OWNERS: usize = 7 * MAX_REGIONS;
