//! Which vnodes this node owns, and who else owns them.

use std::collections::{BTreeMap, BTreeSet};

use crate::node::batch::StrongScope;
use crate::node::shards::Shard;
use crate::vnode::core::Vnode;
use crate::vnode::owners::OwnersByRegion;
use ring::change::Phase;
use ring::{NodeId, QBits, Ring, VnodeId};

/// The ring as one node sees it.
#[derive(Debug)]
pub(crate) struct Topology {
    node: NodeId,
    shard: Shard,
    bits: QBits,
    /// `None` until the first ring arrives.
    ring: Option<Ring>,
    /// The nodes in other regions.
    distant: BTreeSet<NodeId>,
    phase: Phase,
    /// All nodes have filled their new vnodes in the present change of the ring.
    are_filled: bool,
    pub(crate) strong: StrongScope,
}

impl Topology {
    pub(crate) fn new(node: NodeId, shard: Shard) -> Self {
        Self {
            node,
            shard,
            bits: QBits::DEFAULT,
            ring: None,
            distant: BTreeSet::new(),
            phase: Phase::Idle,
            are_filled: false,
            strong: StrongScope::default(),
        }
    }

    pub(crate) fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the shard that this vnode manager serves.
    pub(crate) fn shard(&self) -> Shard {
        self.shard
    }

    /// Returns the number of token bits that select a partition.
    pub(crate) fn bits(&self) -> QBits {
        self.bits
    }

    pub(crate) fn ring(&self) -> Option<&Ring> {
        self.ring.as_ref()
    }

    /// Returns true if the vnode may hold strong keys.
    pub(crate) fn is_strong(&self, id: VnodeId) -> bool {
        self.strong.counts.contains(&id.n)
    }

    /// Returns true once the ring is known.
    pub(crate) fn is_known(&self) -> bool {
        self.ring.is_some()
    }

    /// Like [`Self::all_owners`], but without this node.
    pub(crate) fn other_owners(&self, id: VnodeId) -> Vec<NodeId> {
        let others = self.all_owners(id).into_iter();
        others.filter(|&node| node != self.node).collect()
    }

    /// Returns the owners of a vnode in all live layouts, except for removed nodes.
    pub(crate) fn all_owners(&self, id: VnodeId) -> Vec<NodeId> {
        let ring = self.ring.as_ref();
        ring.map_or_else(Vec::new, |ring| ring.all_owners(id.n, id.partition))
    }

    /// Returns the owners in this region that serve reads of a vnode, except for removed nodes.
    pub(crate) fn local_read_owners(&self, id: VnodeId) -> Vec<NodeId> {
        let Some(ring) = &self.ring else {
            return Vec::new();
        };
        let owners = ring.owners(id.n, id.partition);
        let owners = owners.iter().flat_map(|list| list.iter());
        owners
            .filter(|&node| !self.is_distant(node) && !ring.is_removed(node))
            .collect()
    }

    pub(crate) fn owners_by_region(&self, id: VnodeId) -> OwnersByRegion {
        let Some(ring) = &self.ring else {
            return OwnersByRegion::default();
        };
        let mut regions: BTreeMap<_, Vec<NodeId>> = BTreeMap::new();
        for owner in ring
            .owners(id.n, id.partition)
            .iter()
            .flat_map(|list| list.iter())
        {
            regions
                .entry(ring.region_of(owner))
                .or_default()
                .push(owner);
        }
        OwnersByRegion {
            excludes_this_node: !regions.values().flatten().any(|&owner| owner == self.node),
            local: regions
                .remove(&ring.region_of(self.node))
                .unwrap_or_default(),
            distant: regions.into_values().collect(),
        }
    }

    /// Returns the nodes in other regions.
    pub(crate) fn distant(&self) -> &BTreeSet<NodeId> {
        &self.distant
    }

    /// Returns true if `node` is in another region.
    pub(crate) fn is_distant(&self, node: NodeId) -> bool {
        self.distant.contains(&node)
    }

    /// Returns the owners of a vnode in each other region. None of the lists is empty.
    pub(crate) fn distant_owners(&self, id: VnodeId) -> Vec<Vec<NodeId>> {
        let ring = self.ring.as_ref();
        ring.map_or_else(Vec::new, |ring| ring.distant_owners(self.node, id))
    }

    /// Returns a vnode's first owner. `None` during a ring change, or if that owner was removed.
    pub(crate) fn stable_first_owner(&self, id: VnodeId) -> Option<NodeId> {
        let ring = self.ring.as_ref()?;
        let is_at_rest = ring.oldest() == ring.newest().id();
        let owners = ring.owners(id.n, id.partition).filter(|_| is_at_rest)?;
        Some(owners.first()).filter(|first| !ring.is_removed(*first))
    }

    /// Returns true if any live layout assigns the vnode to this node.
    pub(crate) fn is_owner(&self, id: VnodeId) -> bool {
        let live = self.ring.iter();
        let mut lists = live.flat_map(|ring| ring.live_owners(id.n, id.partition));
        lists.any(|(_, owners)| owners.contains(self.node))
    }

    /// Returns the other nodes that own a vnode in the newest layout.
    pub(crate) fn new_owners(&self, id: VnodeId) -> Vec<NodeId> {
        let Some(ring) = &self.ring else {
            return Vec::new();
        };
        let owners = ring.newest().owners(id.n, id.partition);
        let owners = owners.iter().flat_map(|list| list.iter());
        let others = owners.filter(|&node| node != self.node && !ring.is_removed(node));
        others.collect()
    }

    /// Returns true if this node must fill the vnode in the current phase of a ring change. Any
    /// data that the node still has for the vnode may be stale.
    pub(crate) fn is_filling(&self, id: VnodeId) -> bool {
        let is_changing = |ring: &Ring| ring.is_changing(id.n, id.partition);
        matches!(self.phase, Phase::Fill(_))
            && self.is_new_owner(id)
            && self.ring.as_ref().is_some_and(is_changing)
    }

    /// Returns true if the vnode is fetching data that a ring change assigns to this node. Fetching
    /// starts as soon as the node knows the new layout, before the fill phase.
    pub(crate) fn is_receiving(&self, vnode: &Vnode) -> bool {
        let id = vnode.id();
        let is_given = |ring: &Ring| {
            let owners = ring.owners(id.n, id.partition);
            owners.is_some_and(|owners| !owners.contains(self.node)) && self.is_new_owner(id)
        };
        match vnode.filling() {
            Some(_) => vnode.is_being_filled(),
            None => vnode.is_catching_up() && self.ring.as_ref().is_some_and(is_given),
        }
    }

    /// Returns true if the vnode is under-replicated because an owner was removed.
    pub(crate) fn lacks_copy(&self, id: VnodeId) -> bool {
        self.ring.as_ref().is_some_and(|ring| {
            let mut lists = ring.live_owners(id.n, id.partition);
            lists.any(|(_, owners)| owners.iter().any(|owner| ring.is_removed(owner)))
        })
    }

    /// Returns true if the ring is changing and all nodes have filled their new vnodes. The old
    /// owners are then waiting for their data to be durable at the new owners.
    pub(crate) fn is_handing_over(&self) -> bool {
        let is_changing = |ring: &Ring| ring.oldest() != ring.newest().id();
        self.are_filled && self.ring.as_ref().is_some_and(is_changing)
    }

    /// Returns true if this node gives up the vnode in the current phase. False for a vnode that
    /// was given up in an earlier step and is still on disk.
    pub(crate) fn is_leaving(&self, id: VnodeId) -> bool {
        matches!(self.phase, Phase::Leave(_)) && !self.is_new_owner(id) && self.is_owner(id)
    }

    pub(crate) fn set_phase(&mut self, phase: Phase) {
        self.phase = phase;
        match phase {
            Phase::Fill(_) => self.are_filled = false,
            Phase::Leave(_) => self.are_filled = true,
            // Idle occurs both before and after the leave phase, so keep the flag.
            Phase::Idle => {}
        }
    }

    fn is_new_owner(&self, id: VnodeId) -> bool {
        let owners = |ring: &Ring| ring.newest().owners(id.n, id.partition);
        let owners = self.ring.as_ref().and_then(owners);
        owners.is_some_and(|owners| owners.contains(self.node))
    }

    pub(crate) fn set_ring(&mut self, ring: Ring) {
        self.bits = ring.layout().q_bits();
        self.distant = ring.distant_from(self.node);
        self.ring = Some(ring);
    }
}

#[cfg(test)]
mod tests {
    use super::{NodeId, Phase, QBits, Ring, Shard, Topology, VnodeId};
    use ring::{
        ClusterId, Layout, NodeRole, NodeState, PartitionId, ReplicaCount, RingState, Roles, Zone,
    };

    /// Returns the ring while node 4 joins, and perhaps replaces node 3.
    fn changing(is_third_removed: bool) -> Ring {
        let role = NodeRole::first(NodeId(1), 1, Zone::default());
        let roles = |nodes: u64| -> Roles {
            let nodes = 1..=nodes;
            nodes.map(|node| (NodeId(node), role.clone())).collect()
        };
        let first = Layout::first(roles(3), QBits::DEFAULT, ReplicaCount::DEFAULT).unwrap();
        let mut state = RingState::new(first.clone());
        let mut roles = roles(4);
        if is_third_removed {
            let state = NodeState::Removed;
            roles.insert(NodeId(3), &NodeRole { state, ..role });
        }
        assert!(state.add(first.next(&roles).unwrap()));
        state.ring(ClusterId(1), first.id())
    }

    #[test]
    fn copies_are_missing_where_an_owner_was_removed() {
        for is_removed in [false, true] {
            let mut topology = Topology::new(NodeId(4), Shard::ONLY);
            topology.set_ring(changing(is_removed));
            let id = VnodeId {
                n: ReplicaCount::DEFAULT,
                partition: PartitionId(0),
            };
            assert_eq!(topology.lacks_copy(id), is_removed);
        }
    }

    #[test]
    fn nobody_waits_for_the_disk_of_a_node_while_vnodes_are_filled() {
        let ring = changing(false);
        let newest = ring.newest().id();
        let mut topology = Topology::new(NodeId(1), Shard::ONLY);
        topology.set_ring(ring);
        for (phase, is_awaited) in [
            (Phase::Fill(newest), false),
            (Phase::Idle, false),
            (Phase::Leave(newest), true),
            (Phase::Idle, true),
        ] {
            topology.set_phase(phase);
            assert_eq!(topology.is_handing_over(), is_awaited, "{phase:?}");
        }
    }
}
