//! Where requests go: the client's copy of the ring, the members and the buckets. Nothing
//! here does I/O. Each change of the map creates a new copy.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use ring::{
    BucketId, ClusterId, FormingId, Layout, LayoutId, NodeId, NodeRole, PartitionId,
    PreferenceList, Region, ReplicaCount, Ring,
};
use wire::{AllRegions, Bucket as BucketProperties, Key, MemberAddress, Topology, WriteRequest};

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeInfo {
    /// The node's id.
    pub node: NodeId,
    /// The node's name.
    pub name: String,
    /// The node's QUIC addresses as `host:port`, in order of preference.
    pub addresses: Vec<String>,
}

/// An immutable snapshot of the cluster's nodes, ring and buckets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterMap {
    /// The ring of the region that this client uses.
    ring: Ring,
    /// `None` while no member has a region.
    all_regions: Option<Ring>,
    /// The region that was named, or else that of the first seed that answered.
    home: Region,
    /// `None` until the client has connected.
    forming: Option<FormingId>,
    nodes: BTreeMap<NodeId, NodeInfo>,
    buckets: BTreeMap<String, BucketProperties>,
}

impl ClusterMap {
    /// Reads a node's answer.
    pub(crate) fn from_topology(topology: Topology) -> Result<Self, BadTopology> {
        let Some(&cluster) = topology.cluster.as_array::<16>() else {
            return Err(BadTopology {
                reason: "the cluster id is not 16 bytes".to_owned(),
            });
        };
        let ring_of = |bytes: &[u8]| {
            let layout = rmp_serde::from_slice::<Layout>(bytes).map_err(BadTopology::of)?;
            Ok::<_, BadTopology>(Ring::new(ClusterId(u128::from_be_bytes(cluster)), layout))
        };
        let (all_regions, home, distant) = match topology.regions {
            Some(AllRegions {
                home,
                layout,
                members,
            }) => (
                Some(ring_of(&layout)?),
                Region::new(home).map_err(BadTopology::of)?,
                members,
            ),
            None => (None, Region::default(), Vec::new()),
        };
        let nodes = topology
            .members
            .into_iter()
            .chain(distant)
            .map(NodeInfo::from);
        let buckets = topology.buckets.into_iter();
        Ok(Self {
            ring: ring_of(&topology.layout)?,
            all_regions,
            home,
            forming: None,
            nodes: nodes.map(|node| (node.node, node)).collect(),
            buckets: buckets
                .map(|bucket| (bucket.name.clone(), bucket))
                .collect(),
        })
    }

    /// Returns the map of a client that has not connected yet. The map has no nodes and no buckets,
    /// but a layout needs one role.
    pub(crate) fn placeholder() -> Result<Self, ring::LayoutError> {
        let role = NodeRole::first(NodeId(0), 1, ring::Zone::default());
        let layout = Layout::first(
            [(NodeId(0), role)].into_iter().collect(),
            ring::QBits::DEMO,
            ReplicaCount::DEFAULT,
        )?;
        Ok(Self {
            ring: Ring::new(ClusterId(0), layout),
            all_regions: None,
            home: Region::default(),
            forming: None,
            nodes: BTreeMap::new(),
            buckets: BTreeMap::new(),
        })
    }

    pub(crate) fn is_placeholder(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Returns this map as that of a forming.
    pub(crate) fn of_forming(self, forming: FormingId) -> Self {
        Self {
            forming: Some(forming),
            ..self
        }
    }

    /// Returns this map for a client in another region.
    pub(crate) fn in_region(self, home: Region) -> Self {
        let ring = self.ring_in(&home);
        Self { ring, home, ..self }
    }

    /// Combines two maps: the newer ring, the members with the addresses of `other`, and the
    /// buckets of both. No bucket is removed, because a node may not know all of them yet. Nothing
    /// is taken from a map of another forming.
    pub(crate) fn joined(&self, other: Self) -> Self {
        if self.is_foreign(other.forming) {
            return self.clone();
        }
        let is_newer = other.all_regions().layout().id() >= self.all_regions().layout().id();
        let newest = if is_newer { &other } else { self };
        // Any node may have answered, and has described its own region.
        let ring = newest.ring_in(&self.home);
        let all_regions = newest.all_regions.clone();
        let mut nodes = self.nodes.clone();
        let mut buckets = self.buckets.clone();
        // A node may not know every member yet, so an owner stays even if `other` lacks it.
        let roles = all_regions.as_ref().unwrap_or(&ring).layout().roles();
        nodes.retain(|node, _| roles.role(*node).is_some_and(NodeRole::may_own));
        nodes.extend(other.nodes);
        buckets.extend(other.buckets);
        Self {
            ring,
            all_regions,
            home: self.home.clone(),
            forming: self.forming.or(other.forming),
            nodes,
            buckets,
        }
    }

    /// Returns this map with one more bucket.
    pub(crate) fn with_bucket(&self, bucket: BucketProperties) -> Self {
        let mut map = self.clone();
        map.buckets.insert(bucket.name.clone(), bucket);
        map
    }

    /// Returns this map without a bucket.
    pub(crate) fn without_bucket(&self, name: &str) -> Self {
        let mut map = self.clone();
        map.buckets.remove(name);
        map
    }

    /// The id of the cluster.
    pub fn cluster(&self) -> ClusterId {
        self.ring.cluster()
    }

    /// The id of the cluster's forming. A cluster that forms again, after its nodes have lost their
    /// disks, keeps its [id](Self::cluster) and gets another forming. `None` until the client has
    /// connected.
    pub fn forming(&self) -> Option<FormingId> {
        self.forming
    }

    /// Returns whether a forming is known to be another one than this map's.
    pub(crate) fn is_foreign(&self, forming: Option<FormingId>) -> bool {
        self.forming
            .zip(forming)
            .is_some_and(|(own, other)| own != other)
    }

    /// The client's region.
    pub(crate) fn home(&self) -> &Region {
        &self.home
    }

    /// The region to which the client's requests go.
    pub(crate) fn serving_region(&self) -> &Region {
        self.all_regions().layout().serving_region(&self.home)
    }

    /// The regions in which nodes have or had a role, and the client's own.
    pub(crate) fn known_regions(&self) -> BTreeSet<&Region> {
        let roles = self.all_regions().layout().roles().iter();
        let regions = roles.map(|(_, role)| role.zone.region());
        regions.chain([&self.home]).collect()
    }

    /// Returns whether a node had a share of the data, and has handed all of it over.
    pub(crate) fn has_left(&self, node: NodeId) -> bool {
        let layout = self.all_regions().layout();
        let counts = self.buckets.keys().map(|bucket| self.n(bucket));
        let counts: BTreeSet<ReplicaCount> = counts.chain([layout.n()]).collect();
        // A node whose first role gives it no share has never had one.
        let role = layout.roles().role(node);
        role.is_some_and(|role| !role.may_own() && role.stamp.counter > 1)
            && layout
                .vnodes_of(node, &Vec::from_iter(counts))
                .next()
                .is_none()
    }

    /// Returns the name of a node, or its id if it is unknown.
    pub(crate) fn name_of(&self, node: NodeId) -> String {
        self.node(node)
            .map_or_else(|| node.to_string(), |info| info.name.clone())
    }

    /// The id of the layout that the client routes by.
    pub fn layout(&self) -> LayoutId {
        self.ring.layout().id()
    }

    /// Returns the name of a node, unless another one has it too, as a replacement may.
    pub(crate) fn unique_name_of(&self, node: NodeId) -> Option<String> {
        let name = &self.node(node)?.name;
        let namesakes = self.nodes().filter(|info| info.name == *name);
        (namesakes.count() == 1).then(|| name.clone())
    }

    /// The ring that the client routes by. It has the owners of one region.
    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// The ring with the owners of all regions.
    pub fn all_regions(&self) -> &Ring {
        self.all_regions.as_ref().unwrap_or(&self.ring)
    }

    /// The owners of a bucket's keys in one partition of the ring, in all regions.
    pub(crate) fn owners_in_all_regions(&self, bucket: &str, partition: u32) -> Vec<NodeId> {
        self.all_regions()
            .all_owners(self.n(bucket), PartitionId(partition))
    }

    /// The nodes, ordered by id.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeInfo> {
        self.nodes.values()
    }

    /// Returns the node with this id.
    pub fn node(&self, node: NodeId) -> Option<&NodeInfo> {
        self.nodes.get(&node)
    }

    /// The buckets, ordered by name. One that another client has dropped stays until this client
    /// tries to use it.
    pub fn buckets(&self) -> impl Iterator<Item = &BucketProperties> {
        self.buckets.values()
    }

    /// Returns the bucket with this name. `None` also for a bucket that is newer than this
    /// snapshot.
    pub fn bucket(&self, name: &str) -> Option<&BucketProperties> {
        self.buckets.get(name)
    }

    /// The owners of a key, in the order of its preference list. For an unknown bucket, those of a
    /// bucket with the default n.
    pub fn owners(&self, bucket: &str, key: &Key) -> PreferenceList {
        self.owners_of(bucket, &key.partition)
    }

    /// Returns the position of a key on the ring: a hash of its bucket and its partition key.
    pub fn token(&self, bucket: &str, key: &Key) -> u64 {
        self.ring.token(BucketId::of_name(bucket), &key.partition).0
    }

    /// The owners of all keys with this partition key, like [`owners`](Self::owners).
    pub fn owners_of(&self, bucket: &str, partition_key: &[u8]) -> PreferenceList {
        let token = self.ring.token(BucketId::of_name(bucket), partition_key);
        self.ring.preference(self.n(bucket), token)
    }

    /// Returns the partition of the ring that holds all keys with this partition key.
    pub(crate) fn partition_of(&self, bucket: &str, partition_key: &[u8]) -> PartitionId {
        let token = self.ring.token(BucketId::of_name(bucket), partition_key);
        self.ring.layout().q_bits().partition(token)
    }

    /// The nodes that may stand in for the owners of these keys, the best one first.
    pub(crate) fn stand_ins_of(&self, bucket: &str, partition_key: &[u8]) -> Vec<NodeId> {
        let token = self.ring.token(BucketId::of_name(bucket), partition_key);
        self.ring.stand_ins(self.n(bucket), token, MOST_STAND_INS)
    }

    /// Returns whether stand-ins may accept a write.
    pub(crate) fn is_sloppy(&self, write: &WriteRequest) -> bool {
        let bucket = || self.bucket(&write.bucket).is_some_and(|b| b.sloppy);
        write.sloppy.unwrap_or_else(bucket)
    }

    /// The owners of a bucket's keys in one partition of the ring; `None` if the ring has no such
    /// partition.
    pub(crate) fn owners_of_partition(
        &self,
        bucket: &str,
        partition: u32,
    ) -> Option<PreferenceList> {
        self.ring.owners(self.n(bucket), PartitionId(partition))
    }

    /// The partition of the ring in which the keys with this partition key lie.
    #[doc(hidden)]
    pub fn ring_partition(&self, bucket: &str, partition_key: &[u8]) -> u32 {
        let token = self.ring.token(BucketId::of_name(bucket), partition_key);
        self.ring.layout().q_bits().partition(token).0
    }

    /// How many partitions the ring has.
    pub fn partitions(&self) -> u32 {
        self.ring.layout().q_bits().partition_count()
    }

    /// Returns the ring that the clients of a region route by.
    fn ring_in(&self, home: &Region) -> Ring {
        let own = self.all_regions.as_ref().and_then(|all| {
            let layout = all.layout().for_clients_in(home).ok()?;
            Some(Ring::new(all.cluster(), layout))
        });
        own.unwrap_or_else(|| self.ring.clone())
    }

    fn n(&self, bucket: &str) -> ReplicaCount {
        let bucket = self.buckets.get(bucket);
        let known = bucket.and_then(|bucket| ReplicaCount::new(bucket.n).ok());
        known.unwrap_or_else(|| self.ring.layout().n())
    }
}

/// A node's answer that is not a usable map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BadTopology {
    pub(crate) reason: String,
}

impl BadTopology {
    fn of(error: impl std::fmt::Display) -> Self {
        let reason = format!("the layout: {error}");
        Self { reason }
    }
}

/// The most stand-ins that a sloppy write is sent to.
const MOST_STAND_INS: usize = 3;

impl From<MemberAddress> for NodeInfo {
    fn from(member: MemberAddress) -> Self {
        let MemberAddress {
            node,
            name,
            addresses,
        } = member;
        Self {
            node: NodeId(node),
            name,
            addresses,
        }
    }
}
