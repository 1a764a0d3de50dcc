//! The ring: from a key to its owners.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::change::RingState;
use crate::count::ReplicaCount;
use crate::id::{BucketId, ClusterId, NodeId};
use crate::layout::{Layout, LayoutId};
use crate::mutants::{self, Mutant};
use crate::partition::{PartitionId, VnodeId};
use crate::preference::{PreferenceList, stand_ins};
use crate::region::Region;
use crate::token::Token;

/// The ring of one cluster. Nodes and clients route requests by it.
///
/// Reads follow one layout. While owners change, other layouts are live too
/// ([`change`](crate::change)), and writes go to the owners of all of them.
///
/// ```
/// use ring::{
///     BucketId, ClusterId, Layout, NodeId, NodeRole, NodeState, QBits, ReplicaCount, Ring,
///     RoleStamp, Roles, Zone,
/// };
///
/// let node = |id| {
///     let stamp = RoleStamp { counter: 1, author: NodeId(1) };
///     let zone = Zone::new(format!("rack-{id}"))?;
///     Ok((NodeId(id), NodeRole { stamp, state: NodeState::Normal, weight: 100, zone }))
/// };
/// let roles = (1..=4).map(node).collect::<Result<Roles, ring::InvalidZone>>()?;
/// let layout = Layout::first(roles, QBits::DEFAULT, ReplicaCount::DEFAULT)?;
/// let ring = Ring::new(ClusterId(0x5eed), layout);
///
/// let token = ring.token(BucketId::of_name("users"), b"ada");
/// let owners = ring.preference(ReplicaCount::DEFAULT, token);
/// assert_eq!(owners.len(), 3);
/// assert_eq!(ring.stand_ins(ReplicaCount::DEFAULT, token, 9).len(), 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ring {
    cluster: ClusterId,
    layout: Arc<Layout>,
    /// All live layouts, oldest first.
    live: Vec<Arc<Layout>>,
    removed: Arc<BTreeSet<NodeId>>,
    has_regions: bool,
}

impl Ring {
    /// Creates the ring of `cluster` with `layout`.
    pub fn new(cluster: ClusterId, layout: Layout) -> Self {
        let state = RingState::new(layout);
        Self::with_live(cluster, Arc::clone(state.newest()), &state)
    }

    /// Creates the ring for a node that reads by `layout`.
    pub(crate) fn with_live(cluster: ClusterId, layout: Arc<Layout>, state: &RingState) -> Self {
        let roles = state.roles().iter().map(|(node, _)| node);
        let regions: BTreeSet<&Region> = state.layouts().flat_map(|it| it.regions()).collect();
        Self {
            has_regions: regions.len() > 1,
            cluster,
            layout,
            live: state.layouts().cloned().collect(),
            removed: Arc::new(
                roles
                    .filter(|node| state.roles().is_removed(*node))
                    .collect(),
            ),
        }
    }

    /// Returns the cluster.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Returns the layout that reads follow.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Returns the id of the oldest live layout.
    pub fn oldest(&self) -> LayoutId {
        self.live.first().unwrap_or(&self.layout).id()
    }

    /// Returns the newest layout.
    pub fn newest(&self) -> &Layout {
        self.live.last().unwrap_or(&self.layout)
    }

    /// Returns all live layouts, oldest first.
    pub fn layouts(&self) -> impl Iterator<Item = &Layout> {
        self.live.iter().map(Arc::as_ref)
    }

    /// Returns whether the owners in the live layouts are in more than one region.
    pub fn has_regions(&self) -> bool {
        self.has_regions
    }

    /// Returns the region of a node that has a role.
    pub fn region_of(&self, node: NodeId) -> Option<&Region> {
        self.newest().region_of(node)
    }

    /// Returns the nodes with a role that are in another region than `node`.
    pub fn distant_from(&self, node: NodeId) -> BTreeSet<NodeId> {
        let home = self.region_of(node);
        let roles = self.newest().roles().iter().filter(|_| self.has_regions);
        let distant = roles.filter(|(_, role)| Some(role.zone.region()) != home);
        distant.map(|(node, _)| node).collect()
    }

    /// Returns the nodes that were removed for good.
    pub fn removed(&self) -> &Arc<BTreeSet<NodeId>> {
        &self.removed
    }

    /// Returns whether a node was removed for good.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.removed.contains(&node)
    }

    /// Returns the owners of a partition in every live layout, oldest first. Empty if the ring has
    /// no such partition.
    pub fn live_owners(
        &self,
        n: ReplicaCount,
        partition: PartitionId,
    ) -> impl Iterator<Item = (LayoutId, PreferenceList)> {
        let live = self.live.iter();
        live.filter_map(move |layout| Some((layout.id(), layout.owners(n, partition)?)))
    }

    /// Returns the nodes that own a partition in any live layout, without removed ones. Those that
    /// reads ask come first, in order.
    pub fn all_owners(&self, n: ReplicaCount, partition: PartitionId) -> Vec<NodeId> {
        let read = self.owners(n, partition).into_iter();
        let live = self.live_owners(n, partition).map(|(_, list)| list);
        let newest = self.newest().owners(n, partition);
        let lists: Vec<PreferenceList> = if mutants::is_active(Mutant::NewestOwnersOnly) {
            newest.into_iter().collect()
        } else {
            read.chain(live).collect()
        };
        let mut all = Vec::new();
        for owner in lists.iter().flat_map(PreferenceList::iter) {
            if !all.contains(&owner) && !self.is_removed(owner) {
                all.push(owner);
            }
        }
        all
    }

    /// Returns [all owners](Ring::all_owners) of a partition in each region but that of `node`.
    pub fn distant_owners(&self, node: NodeId, vnode: VnodeId) -> Vec<Vec<NodeId>> {
        if !self.has_regions {
            return Vec::new();
        }
        let mut regions: BTreeMap<_, Vec<NodeId>> = BTreeMap::new();
        for owner in self.all_owners(vnode.n, vnode.partition) {
            regions
                .entry(self.region_of(owner))
                .or_default()
                .push(owner);
        }
        regions.remove(&self.region_of(node));
        regions.into_values().collect()
    }

    /// Returns whether the live layouts give a partition to different nodes.
    pub fn is_changing(&self, n: ReplicaCount, partition: PartitionId) -> bool {
        let mut lists = self.live_owners(n, partition).map(|(_, list)| list);
        let Some(first) = lists.next() else {
            return false;
        };
        lists.any(|list| list.len() != first.len() || list.iter().any(|node| !first.contains(node)))
    }

    /// Returns the token of the keys with this partition key.
    pub fn token(&self, bucket: BucketId, partition_key: &[u8]) -> Token {
        Token::of(self.cluster, bucket, partition_key)
    }

    /// Returns the partition that holds `token`.
    pub fn partition(&self, token: Token) -> PartitionId {
        self.layout.q_bits().partition(token)
    }

    /// Returns the owners of a key in a bucket with this n.
    pub fn preference(&self, n: ReplicaCount, token: Token) -> PreferenceList {
        self.layout.preference(n, token)
    }

    /// Returns the owners of a partition; `None` if the ring has no such partition.
    pub fn owners(&self, n: ReplicaCount, partition: PartitionId) -> Option<PreferenceList> {
        self.layout.owners(n, partition)
    }

    /// Returns the vnodes of one node in any live layout, for each n in `counts`.
    pub fn vnodes_of(&self, node: NodeId, counts: &[ReplicaCount]) -> BTreeSet<VnodeId> {
        let live = self.live.iter();
        live.flat_map(|layout| layout.vnodes_of(node, counts))
            .collect()
    }

    /// Returns up to `count` nodes that can keep hints for the owners of a key, in order. Nodes in
    /// zones without an owner come first. This scans the ring, so do not call it for every request.
    pub fn stand_ins(&self, n: ReplicaCount, token: Token, count: usize) -> Vec<NodeId> {
        self.stand_ins_in(None, n, token, count)
    }

    /// Works like [`Ring::stand_ins`], but can be limited to one region.
    pub fn stand_ins_in(
        &self,
        region: Option<&Region>,
        n: ReplicaCount,
        token: Token,
        count: usize,
    ) -> Vec<NodeId> {
        let partition = self.partition(token);
        let owners = self.all_owners(n, partition);
        let mut nodes = stand_ins(
            self.newest(),
            region,
            n,
            partition,
            count.saturating_add(owners.len()),
        );
        nodes.retain(|node| !owners.contains(node) && !self.is_removed(*node));
        nodes.truncate(count);
        nodes
    }
}
