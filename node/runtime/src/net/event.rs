//! The events that connection tasks report, and the queue to the loop that handles them.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc::UnboundedSender;

use crate::http::ClientSeries;
use protocol::access::Requester;
use protocol::messages::codec::MessageError;
use protocol::server::{Caller, NodeRequest};
use protocol::time::{Moment, Time};
use ring::{Address, NodeId};
use transport::{Connection, Incoming, ReplyTo};
use wire::KnockResult;
use wire::trace::TraceParent;

/// Something that has happened on a connection.
#[derive(Debug)]
pub enum NetEvent {
    /// A request of a client.
    Client {
        /// The client. The requests of one connection share it.
        client: Arc<ConnectedClient>,
        /// When the request arrived, which is before the loop handles it.
        arrived: Moment,
        /// The request.
        incoming: Incoming,
    },
    /// A request of another node.
    Peer {
        /// The node.
        from: NodeId,
        /// The peer's run id; `None` before the peer's hello.
        instance: Option<u64>,
        /// The address that it has connected from.
        address: SocketAddr,
        /// When the request arrived.
        arrived: Time,
        /// The request, or why it could not be decoded.
        request: Result<NodeRequest, MessageError>,
        /// The span that has caused the request, if the request is traced.
        parent: Option<Box<TraceParent>>,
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
    /// The end of a knock.
    Knocked {
        /// The peer.
        peer: NodeId,
        /// Whether it still runs.
        result: KnockResult,
    },
    /// A seed that has answered while this node reached no peer.
    SeedFound {
        /// The node.
        peer: NodeId,
        /// Its address.
        address: Address,
    },
}

/// The client at the other end of a connection.
#[derive(Debug)]
pub struct ConnectedClient {
    pub(crate) requester: Arc<Requester>,
    /// The address that it has connected from.
    pub(crate) address: SocketAddr,
    pub(crate) series: ClientSeries,
}

/// Delivers events to the queue of a loop, which may hold other events too.
#[derive(Clone)]
pub struct EventSink(Arc<dyn Fn(NetEvent) -> bool + Send + Sync>);

impl EventSink {
    /// Returns the sink that feeds a queue.
    pub fn new<E: From<NetEvent> + Send + 'static>(queue: UnboundedSender<E>) -> Self {
        Self(Arc::new(move |event| queue.send(event.into()).is_ok()))
    }

    /// Queues an event. Returns false, and drops the event, if the loop has ended.
    pub(super) fn send(&self, event: NetEvent) -> bool {
        (self.0)(event)
    }
}

impl fmt::Debug for EventSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EventSink").finish_non_exhaustive()
    }
}
