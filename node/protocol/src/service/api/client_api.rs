//! The client API of a node: what it knows of the cluster, and whether it serves.

use std::sync::Arc;

use rustc_hash::FxHashMap;
use serde_bytes::ByteBuf;

use super::failure;
use super::token::{SealedDots, TokenKey};
use crate::base::archives::Archives;
use crate::base::certainty::Certainty;
use crate::base::messages::ExpandsArchives;
use crate::coordinator;
use crate::service::access::{AccessRules, Policy};
use crate::service::cluster::{Alarm, BucketRecord, Buckets, ClusterState};
use crate::service::sizes::BucketSizes;
use crate::vnode::core::Limits;
use crdt::dots::DotSet;
use ring::{
    Layout, LayoutId, MemberMap, MemberState, NodeId, Region, ReplicaCount, Ring, RingState, Roles,
    VnodeId,
};
use wire::{AllRegions, Bucket, Durability, Failure, MemberAddress, Topology};

/// Checks the requests of clients to one node, and makes the responses.
#[derive(Debug)]
pub struct ClientApi {
    pub(super) node: NodeId,
    state: ServingState,
    /// The layout that this node reads by, while there are several.
    reads: Option<LayoutId>,
    cluster: Option<ClusterView>,
    /// Why the node has not formed a cluster yet, if it is configured to form one.
    obstacle: Option<String>,
    /// The archives of this node's vnodes, which tokens name.
    archives: FxHashMap<VnodeId, Arc<Archives>>,
    /// The limits of this node's vnodes.
    pub(super) limits: Limits,
    pub(super) bucket_sizes: BucketSizes,
    pub(super) certainty: Certainty,
}

/// Whether a node accepts operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServingState {
    /// It recovers its vnodes.
    Starting,
    /// It accepts operations.
    Serving,
    /// It finishes the operations in flight and stops.
    Draining,
    /// It must not coordinate operations.
    Alarmed(Alarm),
    /// It has lost its disk during a change of the ring, and does not know by which layout to read.
    AwaitingLayout,
}

/// What a node knows of its cluster.
#[derive(Debug)]
pub(super) struct ClusterView {
    pub(super) ring: Ring,
    pub(super) tokens: TokenKey,
    pub(super) buckets: Buckets,
    pub(super) members: MemberMap,
    /// The roles that operators want. Those of the ring follow them step by step.
    roles: Roles,
    /// The region of this node.
    home: Region,
    pub(super) access: AccessRules,
}

impl ClientApi {
    /// Creates the API of a node that belongs to no cluster yet. It refuses everything.
    pub fn new(node: NodeId) -> Self {
        Self {
            node,
            state: ServingState::Starting,
            reads: None,
            cluster: None,
            obstacle: None,
            archives: FxHashMap::default(),
            limits: Limits::default(),
            bucket_sizes: BucketSizes::new(),
            certainty: Certainty::default(),
        }
    }

    /// Sets the limits of the node's vnodes. A new bucket may not ask for more siblings.
    #[must_use]
    pub fn with_limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// Takes over the state that the cluster has agreed on.
    pub fn set_cluster(&mut self, state: &ClusterState) {
        let reads = |ring: &RingState| self.reads.unwrap_or_else(|| ring.oldest().id());
        self.cluster = state.ring.as_ref().map(|ring| ClusterView {
            ring: ring.ring(state.cluster, reads(ring)),
            tokens: TokenKey::new(state.cluster, &state.secret),
            buckets: state.buckets.clone(),
            members: state.members.clone(),
            roles: ring.roles().clone(),
            home: region_of(ring.roles(), &state.members, self.node).clone(),
            access: state.access.clone(),
        });
    }

    /// Sets why the node has not formed a cluster yet. `None` if it is not configured to form one.
    pub fn set_obstacle(&mut self, obstacle: Option<String>) {
        self.obstacle = obstacle;
    }

    /// Sets the layout that this node reads by. It counts from the next
    /// [`ClientApi::set_cluster`] on.
    pub fn set_reads(&mut self, layout: LayoutId) {
        self.reads = Some(layout);
    }

    /// Takes over the archives of a vnode, from
    /// [`Output::Archives`](crate::node::vnode_manager::Output).
    pub fn set_archives(&mut self, vnode: VnodeId, archives: Arc<Archives>) {
        self.archives.insert(vnode, archives);
    }

    /// Returns all dots of a token of a vnode; `None` if this node lacks its archive.
    pub(super) fn expand(&self, vnode: VnodeId, dots: &SealedDots) -> Option<DotSet> {
        match dots.archive {
            Some(name) => self.archives.get(&vnode)?.expand(name, dots.rest.clone()),
            None => Some(dots.rest.clone()),
        }
    }

    /// Sets how far the time can be relied on that the next requests are accepted with.
    pub fn set_certainty(&mut self, certainty: Certainty) {
        self.certainty = certainty;
    }

    /// Sets whether the node accepts operations.
    pub fn set_state(&mut self, state: ServingState) {
        self.state = state;
    }

    /// Returns the name of a member, or the number of an unknown node.
    pub fn name_of(&self, node: NodeId) -> String {
        let cluster = self.cluster.as_ref();
        cluster.map_or_else(|| node.to_string(), |cluster| cluster.name_of(node))
    }

    /// Returns whether a bucket exists.
    pub fn has_bucket(&self, name: &str) -> bool {
        let cluster = self.cluster.as_ref();
        cluster.is_some_and(|cluster| cluster.buckets.of_name(name).is_some())
    }

    /// Returns what decides about requests. `None` before the node belongs to a cluster.
    pub fn policy(&self) -> Option<Policy<'_>> {
        self.cluster.as_ref().map(|cluster| Policy {
            rules: &cluster.access,
            roles: &cluster.roles,
        })
    }

    /// Returns what clients route by.
    pub(crate) fn topology(&self) -> Result<Topology, Failure> {
        let cluster = self.cluster()?;
        let layout = cluster.ring.layout();
        let encode = |layout: &Layout| {
            let bytes = rmp_serde::to_vec(layout).map_err(|error| failure::of_layout(&error))?;
            Ok::<_, Failure>(ByteBuf::from(bytes))
        };
        let plain = layout.for_clients_in(&cluster.home);
        let plain = plain.map_err(|error| failure::of_layout(&error))?;
        let member = |member: &ring::Member| MemberAddress {
            node: member.id.0,
            name: member.name.as_str().to_owned(),
            addresses: member.addresses.iter().map(ToString::to_string).collect(),
        };
        let describe = |record| describe_bucket(record, layout);
        let present = cluster.members.iter();
        let present = present.filter(|member| member.state != MemberState::Removed);
        let serving = layout.serving_region(&cluster.home);
        let (near, far): (Vec<_>, Vec<_>) =
            present.partition(|member| cluster.region_of(member.id) == serving);
        let regions = if cluster.has_named_regions() {
            Some(AllRegions {
                home: cluster.home.to_string(),
                layout: encode(layout)?,
                members: far.into_iter().map(member).collect(),
            })
        } else {
            None
        };
        Ok(Topology {
            regions,
            cluster: ByteBuf::from(cluster.ring.cluster().0.to_be_bytes().to_vec()),
            layout: encode(&plain)?,
            members: near.into_iter().map(member).collect(),
            buckets: cluster.buckets.iter().map(describe).collect(),
        })
    }

    /// Returns what the node knows of its cluster, whether it accepts operations or not.
    pub(super) fn cluster(&self) -> Result<&ClusterView, Failure> {
        self.cluster.as_ref().ok_or_else(|| self.without_cluster())
    }

    /// Returns the answer to every request while the node belongs to no cluster.
    pub(super) fn without_cluster(&self) -> Failure {
        let mut failure = failure::not_initialised();
        if let Some(obstacle) = &self.obstacle {
            failure.message =
                format!("the cluster has not formed yet, so nothing was done: {obstacle}");
        }
        failure
    }

    /// Works like [`Self::serving`], but accepts a drained node, whose replicas still count for r.
    pub(super) fn serving_replicas(&self) -> Result<&ClusterView, Failure> {
        if self.state == ServingState::Draining {
            self.cluster()
        } else {
            self.serving()
        }
    }

    /// Returns what the node knows of its cluster, if it accepts operations.
    pub(super) fn serving(&self) -> Result<&ClusterView, Failure> {
        match self.state {
            // A node without a cluster has nothing to recover: that it has no cluster says more.
            ServingState::Starting => Err(self
                .cluster()
                .map_or_else(|failure| failure, |_| failure::starting())),
            ServingState::Serving => self.cluster(),
            ServingState::Draining => Err(failure::shutting_down()),
            ServingState::Alarmed(alarm) => Err(failure::alarmed(alarm)),
            ServingState::AwaitingLayout => Err(failure::awaiting_layout()),
        }
    }
}

impl ClusterView {
    /// Returns the region of a member.
    pub(super) fn region_of(&self, node: NodeId) -> &Region {
        region_of(&self.roles, &self.members, node)
    }

    /// Returns whether a member is in another region than the default one.
    pub(super) fn has_named_regions(&self) -> bool {
        self.members
            .iter()
            .any(|member| !self.region_of(member.id).is_default())
    }

    /// Returns a majority of the owners that a key really has in this region. In a small one they
    /// are fewer than n.
    pub(super) fn majority(&self, n: ReplicaCount) -> u8 {
        majority(self.width(n))
    }

    /// Returns the fewest owners in this region that include one owner of every majority.
    pub(super) fn half(&self, n: ReplicaCount) -> u8 {
        majority(self.width(n).saturating_sub(1))
    }

    fn width(&self, n: ReplicaCount) -> usize {
        let layout = self.ring.layout();
        layout
            .width_in(&self.home, n)
            .unwrap_or_else(|| layout.width(n))
    }

    /// Returns the bucket of a request.
    pub(super) fn bucket(&self, name: &str) -> Result<&BucketRecord, Failure> {
        let record = self.buckets.find(name);
        record.map_err(|error| failure::of_bucket(&error))
    }

    /// Returns the name of a member, or the number of an unknown node.
    pub(super) fn name_of(&self, node: NodeId) -> String {
        let member = self.members.member(node);
        member.map_or_else(
            || node.to_string(),
            |member| member.name.as_str().to_owned(),
        )
    }
}

/// Returns a bucket as clients see it. By default r and w are a majority of the owners, so that
/// every read overlaps with every write.
pub(crate) fn describe_bucket(record: &BucketRecord, layout: &Layout) -> Bucket {
    let majority = majority(layout.width(record.n));
    let defaults = record.life.defaults;
    Bucket {
        name: record.name.clone(),
        kind: record.kind,
        n: record.n.into(),
        siblings: record.siblings,
        r: if record.is_strong() {
            0
        } else {
            defaults.r.unwrap_or(majority)
        },
        w: defaults.w.unwrap_or(majority),
        durability: if record.is_strong() {
            Durability::Synced
        } else {
            defaults.durability()
        },
        sloppy: record.sloppy,
    }
}

fn majority(owners: usize) -> u8 {
    // A region has at most 7.
    u8::try_from(coordinator::majority(owners)).unwrap_or(u8::MAX)
}

/// Returns the region of a node. The one in its configuration counts only until it has a role.
fn region_of<'a>(roles: &'a Roles, members: &'a MemberMap, node: NodeId) -> &'a Region {
    static DEFAULT: Region = Region::DEFAULT;
    let zone = roles.role(node).map(|role| &role.zone);
    let zone = zone.or_else(|| members.member(node).map(|member| &member.zone));
    zone.map_or(&DEFAULT, |zone| zone.region())
}
