//! The connections of a node without its event loop, for programs that drive the state machines
//! themselves, such as a simulation with sockets in memory. It uses the code of the event loop to
//! dial, greet and accept peers and to encode messages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use super::clock::Clock;
use crate::http::Metrics;
use crate::net::{
    Caller, Closing, Dialler, EventSink, GossipMessage, NetEvent, NodeReply, NodeRequest, Peers,
    accept_all, connection_limits, gossip_inbox, send_reply,
};
use protocol::cluster::{ClusterReply, ClusterRequest, Hello};
use protocol::messages::{PeerReply, PeerRequest};
use ring::{Address, NodeId};
use transport::{Connector, Endpoint, Limits, ReplyTo};

/// The connections of one process of a node. They end when this is dropped.
#[derive(Debug)]
pub struct PeerTransport {
    here: Hello,
    peers: Peers,
    inbox: mpsc::UnboundedReceiver<NetEvent>,
    /// The requests of peers that are not answered yet.
    requests: BTreeMap<u64, ReplyTo>,
    next_call: u64,
    accepting: JoinHandle<()>,
    /// The node counts as running while this exists.
    _closing: watch::Sender<Closing>,
    /// Gossip is not read.
    _gossip: mpsc::Receiver<GossipMessage>,
}

/// An event from the connections to peers.
#[derive(Debug)]
pub enum TransportEvent {
    /// A request of a peer to this node's replica.
    Request {
        /// The peer.
        from: NodeId,
        /// The number for [`PeerTransport::reply`].
        call: u64,
        /// How long the peer waits.
        left: Duration,
        /// The request.
        request: PeerRequest,
        /// The size of the frame.
        bytes: usize,
    },
    /// The end of a call.
    Reply {
        /// The number of the call.
        call: u64,
        /// The reply and the size of its frame. `None` if there is no reply.
        reply: Option<(PeerReply, usize)>,
    },
    /// A peer has got a connection or lost it.
    Reachable {
        /// The peer.
        peer: NodeId,
        /// Whether the peer has a connection.
        is_up: bool,
    },
}

impl PeerTransport {
    /// Accepts peers at the endpoint, and keeps connections to those in `peers`, which must be of
    /// one forming. Must run inside of a tokio runtime.
    pub fn start(endpoint: Endpoint, here: Hello, peers: Vec<(NodeId, Address)>) -> Self {
        let endpoint = Arc::new(endpoint);
        let (sender, inbox) = mpsc::unbounded_channel();
        let sender = EventSink::new(sender);
        let (closing, closed) = watch::channel(Closing::No);
        let metrics = Arc::new(Metrics::new());
        let (gossip, messages) = gossip_inbox(Arc::clone(&metrics));
        let accepting = accept_all(
            endpoint.acceptor(),
            sender.clone(),
            gossip,
            metrics,
            Clock::start(),
            closed,
        );
        let mut connections = Peers::new(Dialler {
            connector: Arc::new(Connector::of_endpoint(endpoint)),
            inbox: sender,
            cluster: here.cluster,
            node: here.node,
        });
        for (peer, address) in peers {
            connections.handle_seed(peer, address);
        }
        Self {
            here,
            peers: connections,
            inbox,
            requests: BTreeMap::new(),
            next_call: 0,
            accepting: tokio::spawn(accepting),
            _closing: closing,
            _gossip: messages,
        }
    }

    /// Returns the limits of a node's connections.
    pub fn limits() -> Limits {
        connection_limits()
    }

    /// Sends a request to a peer. A [`TransportEvent::Reply`] with the number of the call follows.
    pub fn call(&self, to: NodeId, call: u64, left: Duration, request: PeerRequest) {
        let request = NodeRequest::Replica { left, request };
        self.peers.call(&request, [(to, Caller::Replica(call))]);
    }

    /// Sends the reply to a peer's request. An unknown number is ignored.
    pub fn reply(&mut self, call: u64, reply: PeerReply) {
        if let Some(to) = self.requests.remove(&call) {
            send_reply(to, &NodeReply::Replica(reply));
        }
    }

    /// Returns the next event.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<TransportEvent> {
        loop {
            match self.inbox.poll_recv(context) {
                Poll::Ready(Some(event)) => {
                    if let Some(event) = self.handle(event) {
                        return Poll::Ready(event);
                    }
                }
                Poll::Ready(None) | Poll::Pending => return Poll::Pending,
            }
        }
    }

    fn handle(&mut self, event: NetEvent) -> Option<TransportEvent> {
        match event {
            NetEvent::Peer {
                from,
                request: Ok(request),
                bytes,
                reply,
                ..
            } => self.handle_request(from, request, bytes, reply),
            NetEvent::Reply {
                caller: Caller::Replica(call),
                frame,
                ..
            } => {
                let reply = frame.and_then(|frame| {
                    let reply = NodeReply::decode(&frame).ok()?.into_replica()?;
                    Some((reply, frame.len()))
                });
                Some(TransportEvent::Reply { call, reply })
            }
            NetEvent::Reachable { peer, connection } => {
                self.peers.handle_reachable(peer, connection);
                // The hello must be the first message on a connection.
                let hello = NodeRequest::Cluster(ClusterRequest::Hello(self.here));
                self.peers.call(&hello, [(peer, Caller::Greeting)]);
                Some(TransportEvent::Reachable { peer, is_up: true })
            }
            NetEvent::Unreachable { peer, reason } => {
                let was_up = self.peers.handle_unreachable(peer, reason);
                was_up.then_some(TransportEvent::Reachable { peer, is_up: false })
            }
            NetEvent::Reply { .. }
            | NetEvent::Peer { .. }
            | NetEvent::Client { .. }
            | NetEvent::Knocked { .. }
            | NetEvent::SeedFound { .. } => None,
        }
    }

    fn handle_request(
        &mut self,
        from: NodeId,
        request: NodeRequest,
        bytes: usize,
        reply: ReplyTo,
    ) -> Option<TransportEvent> {
        match request {
            NodeRequest::Replica { left, request } => {
                self.next_call += 1;
                let call = self.next_call;
                self.requests.insert(call, reply);
                Some(TransportEvent::Request {
                    from,
                    call,
                    left,
                    request,
                    bytes,
                })
            }
            NodeRequest::Cluster(ClusterRequest::Hello(hello)) => {
                self.peers.handle_hello(from, hello.instance);
                let welcome = ClusterReply::Welcome {
                    instance: self.here.instance,
                    initialised: true,
                };
                send_reply(reply, &NodeReply::Cluster(welcome));
                None
            }
            NodeRequest::Cluster(_)
            | NodeRequest::Report
            | NodeRequest::Gossip(_)
            | NodeRequest::Introduce => None,
        }
    }
}

impl Drop for PeerTransport {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}
