//! Messages between nodes about the state of the cluster.
//!
//! They become bytes by [`encode`](crate::base::messages::codec::encode) and
//! [`decode`](crate::base::messages::codec::decode), like all messages between nodes. A state
//! is sent as the bytes of
//! [`ClusterState::encode`](crate::service::cluster::ClusterState::encode).
//!
//! | request | reply |
//! |---|---|
//! | [`ClusterRequest::Hello`], first on every connection | `Welcome` |
//! | [`ClusterRequest::Exchange`] with a digest | `Same`, `State` or `Blank` |
//! | [`ClusterRequest::Exchange`] with a state | `Joined` |
//! | [`ClusterRequest::Init`] | `Initialised` |
//! | [`ClusterRequest::Prepare`], [`ClusterRequest::Accept`] | `Vote` |
//! | any | `Refused` |

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::service::cluster::ballots::{Ballot, Motion, Vote};
use crate::service::cluster::plan::InitPlan;
use ring::{ClusterId, FormingId, NodeId};

/// A request from one node to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterRequest {
    /// Introduces the sender.
    Hello(Hello),
    /// Compares the sender's state with the receiver's.
    Exchange {
        /// The sender's run id, as in its hello.
        instance: u64,
        /// Its state, or the digest of it.
        offer: Offer,
    },
    /// Initialises a cluster.
    Init(InitPlan),
    /// Asks for a promise to refuse lower ballots.
    Prepare {
        /// The ballot.
        ballot: Ballot,
        /// The sender's state, with all earlier decisions.
        state: ByteBuf,
    },
    /// Asks to accept a proposal.
    Accept(Box<Motion>),
}

/// Who the sender is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its id.
    pub node: NodeId,
    /// The run id, drawn at random at startup. Distinguishes two processes with the same node id.
    pub instance: u64,
}

/// The state of a node, or its digest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Offer {
    /// The digest of its state.
    Digest(u64),
    /// The state itself.
    State(ByteBuf),
}

/// The reply to a [`ClusterRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterReply {
    /// Answers a hello.
    Welcome {
        /// The answering node's run id.
        instance: u64,
        /// It belongs to a cluster already.
        initialised: bool,
    },
    /// The digests are equal.
    Same,
    /// The digests differ. This is the receiver's state.
    State(ByteBuf),
    /// The receiver has no state yet.
    Blank,
    /// The state was joined.
    Joined,
    /// The node belongs to the cluster.
    Initialised {
        /// It did before, and the plan changed nothing.
        already: bool,
    },
    /// The request was refused.
    Refused(ClusterRefusal),
    /// Answers a ballot.
    Vote {
        /// The vote.
        vote: Vote,
        /// The receiver's state, if the sender of a `Prepare` lacks some of it.
        state: Option<ByteBuf>,
    },
}

/// Why a request was refused. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ClusterRefusal {
    /// The receiver belongs to another cluster.
    #[error(
        "the node belongs to cluster {cluster}; nothing was changed: correct the addresses or the \
         certificates"
    )]
    OtherCluster {
        /// Its cluster.
        cluster: ClusterId,
    },
    /// The sender's certificate and its hello name different nodes.
    #[error(
        "the certificate belongs to node {certified}, but the hello names another; nothing was \
         changed: the data directory is not this node's"
    )]
    WrongNode {
        /// The node in its certificate.
        certified: NodeId,
    },
    /// Another live process has the sender's id.
    #[error(
        "two live processes have this node's id; both stop coordinating, nothing is lost: stop one \
         of them, and give a copied node a certificate and an empty data directory of its own"
    )]
    DuplicateNode,
    /// The plan does not name the receiver.
    #[error(
        "the plan does not name node {node}, which it was sent to; that node was not changed: \
         correct the ids in the plan"
    )]
    NotInPlan {
        /// The receiver.
        node: NodeId,
        /// The newest format that it supports, so that `init` can choose one.
        supports: u8,
    },
    /// The sender was removed from the cluster.
    #[error(
        "this node was permanently removed from the cluster, and gets nothing from it: give it a \
         new certificate and an empty data directory before it joins again"
    )]
    Removed {
        /// The ring that says so, as `MessagePack`. The sender gets nothing else of the state.
        ring: ByteBuf,
        /// The forming that the ring belongs to.
        forming: FormingId,
    },
    /// The plan or the state cannot be used.
    #[error("{reason}")]
    Unusable {
        /// Why.
        reason: String,
    },
}
