//! What the control machine asks its driver to do.

use std::sync::Arc;

use super::{LayoutJob, OwnState, Reports};
use crate::coordinator::{Coordinator, PeerHealth};
use crate::node::vnode_manager::Input;
use crate::service::api::{ClientApi, ServingState};
use crate::service::cluster::{ClusterReply, ClusterRequest, ClusterState};
use crate::service::sizes::BucketSizes;
use ring::gossip::GossipTransmit;
use ring::{MemberMap, MemberState, NodeId, Region, Ring};
use wire::Response;

/// What the driver of a [`Control`](super::Control) must do.
#[derive(Debug)]
pub enum Effect {
    /// Hand this to every shard.
    Update(Update),
    /// Hand this to the vnode manager.
    Submit(Input),
    /// Replace the stored state, and call `handle_written`. The driver may skip a state if a later
    /// one is waiting.
    Persist {
        /// Its number, which grows with each state.
        number: u64,
        /// What [`StoredState::decode`](super::StoredState::decode) reads.
        bytes: Vec<u8>,
    },
    /// Send a request to peers, and call `handle_reply` once for each of them.
    Call {
        /// The peers.
        peers: Vec<NodeId>,
        /// What to pass with the replies.
        call: Call,
        /// The request.
        request: ClusterRequest,
    },
    /// Ask peers for their reports. Call `handle_report` once for each of them, and at once with
    /// the report of this node.
    Survey {
        /// The peers.
        peers: Vec<NodeId>,
        /// What to pass with the reports.
        number: u64,
    },
    /// Send a gossip message, or drop it if there is no connection.
    Gossip(GossipTransmit),
    /// Answer the request of a peer.
    Reply {
        /// The ticket of the request.
        ticket: u64,
        /// The answer.
        reply: ClusterReply,
    },
    /// Answer the task of a client.
    Respond {
        /// The ticket of the task.
        ticket: u64,
        /// The answer.
        response: Response,
    },
    /// Answer the task of a client with measurements, which only the driver has.
    Describe {
        /// The ticket of the task.
        ticket: u64,
        /// What the client wants to know.
        subject: Subject,
    },
    /// Run this job, and pass the result to `handle_layout`. It takes milliseconds in a small
    /// cluster and seconds in a large one, so no request should wait for it.
    MakeLayout(LayoutJob),
    /// Show this in the readiness check or the metrics.
    Notice(Notice),
}

/// What every shard has to know to serve requests.
#[derive(Debug, Clone)]
pub enum Update {
    /// The members to keep connections to.
    Members(MemberMap),
    /// The agreed state.
    Cluster(Arc<ClusterState>),
    /// The ring to work by. When no shard has an operation in flight that began before it, call
    /// `handle_operations_current`.
    Ring {
        /// Its number, which grows with each ring.
        number: u64,
        /// The ring.
        ring: Box<Ring>,
        /// Whether this node may coordinate.
        coordinates: bool,
    },
    /// The health of a peer, as the members report it.
    Health(NodeId, PeerHealth),
    /// A process of a peer has said hello. Connections to an earlier one are useless.
    Hello {
        /// The peer.
        peer: NodeId,
        /// The peer's run id.
        instance: u64,
    },
    /// A process of a peer belongs to this forming. The vnode managers serve no other process.
    Admitted {
        /// The peer.
        peer: NodeId,
        /// The peer's run id.
        instance: u64,
    },
    /// Whether the connections to a peer lead to such a process. The vnode managers call no other
    /// peer.
    Confirmed(NodeId, bool),
    /// Why this node has not formed a cluster yet. `None` if it is not configured to form one.
    Obstacle(Option<String>),
    /// The estimated sizes of the buckets that have a limit.
    BucketSizes(BucketSizes),
    /// Whether this node accepts operations.
    Serving(ServingState),
    /// The node has the writes from before its start.
    StartedUp,
    /// The node stops: report when the requests in progress are finished.
    Stop,
}

impl Update {
    /// Applies the update to the machines of a shard. Its connections are left to the driver.
    pub fn apply(&self, coordinator: &mut Coordinator, api: &mut ClientApi) {
        if let Self::Cluster(_) | Self::Ring { .. } | Self::Serving(_) | Self::Stop = self {
            coordinator.interrupt_polls();
        }
        match self {
            Self::Cluster(state) => api.set_cluster(state),
            Self::Ring {
                ring, coordinates, ..
            } => {
                coordinator.set_ring(coordinates.then(|| Ring::clone(ring)));
                api.set_reads(ring.layout().id());
            }
            Self::Health(peer, health) => coordinator.handle_health(*peer, *health),
            Self::Serving(state) => api.set_state(*state),
            Self::Obstacle(obstacle) => api.set_obstacle(obstacle.clone()),
            Self::BucketSizes(sizes) => api.set_bucket_sizes(sizes.clone()),
            Self::StartedUp => coordinator.handle_started_up(),
            Self::Members(_)
            | Self::Hello { .. }
            | Self::Admitted { .. }
            | Self::Confirmed(..)
            | Self::Stop => {}
        }
    }
}

/// What a call to a peer is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Call {
    /// The exchange, which makes one call at a time to each peer, and its connection.
    Exchange(u64),
    /// A change of the agreed state, with the ticket of the client that waits for it.
    Change(u64),
    /// A comparison of the states before such a change, with the same ticket.
    Consult(u64),
    /// One phase of a ballot, with a number of its own.
    Ballot(u64),
}

/// What a client wants to have described.
#[derive(Debug)]
pub enum Subject {
    /// The cluster, with the reports that have arrived in time.
    Cluster(Reports),
    /// This node.
    Node,
    /// Each vnode of this node.
    Vnodes,
    /// The requests that the access rules do not allow.
    Refusals,
    /// The recent requests of clients.
    Traffic,
}

/// What operators can see of the machine. Nothing else depends on it.
#[derive(Debug)]
pub enum Notice {
    /// The state of this node has changed.
    OwnState(OwnState),
    /// The other members as this node sees them, once a second.
    Members {
        /// The members.
        members: Vec<MemberGauge>,
        /// How much this node distrusts its own observations, from 0 to 8.
        local_health: u32,
    },
    /// A member is considered down.
    MemberDown,
    /// This node was suspected, and has refuted it.
    Refuted,
    /// This process was paused.
    Paused,
}

/// What the metrics show of a member.
#[derive(Debug)]
pub struct MemberGauge {
    /// The member.
    pub id: NodeId,
    /// Its name.
    pub name: String,
    /// Its state as this node sees it.
    pub state: MemberState,
    /// How suspicious its silence is.
    pub phi: f64,
    /// It is not alive and owns nothing, so it is no longer shown.
    pub is_former: bool,
    /// Its region, if it owns data in another one than this node.
    pub other_region: Option<Region>,
}
