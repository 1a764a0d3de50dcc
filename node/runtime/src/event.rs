//! The events for the event loops. Everything that happens outside of a loop arrives in its queue.
//!
//! The queue needs no limit, because its senders have limits: a connection reads no further while
//! 8,192 of its requests are unanswered, the calls of this node are limited, and the committer only
//! answers its inputs.

use std::sync::Arc;

use bytes::Bytes;

use super::node_message::NodeRequest;
use super::readers::FinishedRead;
use super::state_writer::WrittenState;
use protocol::api::{NodeTask, ServingState};
use protocol::cluster::ClusterState;
use protocol::coordinator::PeerHealth;
use protocol::messages::codec::MessageError;
use protocol::replica::Output;
use protocol::time::{Moment, Time};
use ring::{Address, MemberMap, NodeId, Ring};
use transport::{Connection, Incoming, Principal, ReplyTo};

/// An event.
#[derive(Debug)]
pub(crate) enum Event {
    /// A request of a client.
    Client {
        /// The identity in the client's certificate, if it has one.
        principal: Arc<Option<Principal>>,
        /// When the request arrived, which is before the loop handles it.
        arrived: Moment,
        /// The request.
        incoming: Incoming,
    },
    /// A request of another node.
    Peer {
        /// The node.
        from: NodeId,
        /// When the request arrived.
        arrived: Time,
        /// The request, or why it could not be decoded.
        request: Result<NodeRequest, MessageError>,
        /// The size of the frame.
        bytes: usize,
        /// Where the answer goes.
        reply: ReplyTo,
    },
    /// The reply to a call of this node.
    Reply {
        /// What made the call.
        caller: Caller,
        /// The peer.
        from: NodeId,
        /// The frame. `None` if there is no reply.
        frame: Option<Bytes>,
    },
    /// A new connection to a peer.
    Reachable {
        /// The peer.
        peer: NodeId,
        /// The connection for this node's calls.
        connection: Connection,
    },
    /// A peer without a connection.
    Unreachable {
        /// The peer.
        peer: NodeId,
        /// Why there is none.
        reason: String,
    },
    /// A seed that has answered while this node reached no peer.
    SeedFound {
        /// The node.
        peer: NodeId,
        /// Its address.
        address: Address,
    },
    /// The outputs of a written batch.
    Outputs {
        /// The number of the shard that has written it.
        shard: usize,
        /// The outputs.
        outputs: Vec<Output>,
    },
    /// A read that needed a file.
    Read(FinishedRead),
    /// A state of the cluster that was written to the disk.
    StateWritten(WrittenState),
    /// A request of a client that only the first shard can carry out.
    Task {
        /// What the client asks.
        task: NodeTask,
        /// When the request arrived.
        since: Time,
        /// Where the answer goes.
        reply: ReplyTo,
    },
    /// What the first shard tells the others.
    Update(Update),
    /// A shard beside the first one has finished its requests.
    Drained,
    /// The request to stop.
    Stop,
}

/// What the first shard tells the others, which take no part in gossip.
#[derive(Clone, Debug)]
pub(crate) enum Update {
    /// The agreed state and the members.
    Cluster(Arc<ClusterState>, MemberMap),
    /// The ring to work by.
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
    /// A process of a peer has said hello.
    Hello {
        /// The peer.
        peer: NodeId,
        /// The process.
        instance: u64,
    },
    /// Whether this node accepts operations.
    Serving(ServingState),
    /// The node stops: finish the requests in progress.
    Drain,
}

/// The part of the node that has called a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    /// The coordinator, with its number of the call.
    Coordinator(u64),
    /// The replica, with its tag of the call.
    Replica(u64),
    /// The exchange, which makes one call at a time to each peer.
    Exchange,
    /// A new bucket, with its number.
    Bucket(u64),
    /// A status request, with its number.
    Status(u64),
    /// A shard that has greeted a peer, and needs no reply.
    Greeting,
}
