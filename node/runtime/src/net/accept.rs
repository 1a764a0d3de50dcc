//! Accepts the connections of clients and peers, and turns their messages into events.
//!
//! A task for each connection waits until it ends. When the node stops, it accepts no new
//! connections and delivers what is queued for the existing ones.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;

use super::event::{ConnectedClient, EventSink, NetEvent};
use super::gossip_inbox::{GossipMessage, GossipSender};
use crate::clock::Clock;
use crate::http::Metrics;
use protocol::access::Requester;
use protocol::cluster::ClusterRequest;
use protocol::server::NodeRequest;
use ring::NodeId;
use transport::{Acceptor, Alpn, CloseCode, Connection, Incoming, Principal};
use wire::trace::Envelope;

/// The stage of a node's shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Closing {
    /// The node is not stopping.
    No,
    /// The node accepts no new connections.
    Newcomers,
    /// Each connection ends when its queued messages are delivered.
    All,
}

/// Accepts connections until the node stops. Returns when all of them have ended.
pub async fn accept_all(
    acceptor: Acceptor,
    inbox: EventSink,
    gossip: GossipSender,
    metrics: Arc<Metrics>,
    clock: Clock,
    mut closing: watch::Receiver<Closing>,
) {
    let mut connections = JoinSet::new();
    let held = closing.clone();
    loop {
        tokio::select! {
            biased;
            _ = closing.wait_for(|closing| *closing > Closing::No) => break,
            Some(_) = connections.join_next() => {}
            connection = acceptor.accept() => {
                let Some(connection) = connection else { break };
                match (connection.alpn(), connection.peer().and_then(|peer| peer.node())) {
                    (Alpn::Client, _) => serve_client(&connection, &inbox, &metrics, &clock),
                    (Alpn::Peer, Some(node)) => {
                        serve_peer(&connection, node, &inbox, &gossip, &clock);
                    }
                    (Alpn::Peer, None) => connection.close(CloseCode::NOT_A_NODE, "not a node"),
                }
                connections.spawn(hold(connection, Arc::clone(&metrics), held.clone()));
            }
        }
    }
    while connections.join_next().await.is_some() {}
}

/// Keeps a connection until it ends, or until the node has stopped.
async fn hold(
    connection: Connection,
    metrics: Arc<Metrics>,
    mut closing: watch::Receiver<Closing>,
) {
    let is_client = connection.alpn() == Alpn::Client;
    if is_client {
        metrics.client_connections.inc();
    }
    let must_end = tokio::select! {
        biased;
        _ = connection.closed() => false,
        // An error means that the node has ended without a shutdown.
        _ = closing.wait_for(|closing| *closing == Closing::All) => true,
    };
    if must_end {
        connection.shut_down(LAST_MESSAGES).await;
    }
    if is_client {
        metrics.client_connections.dec();
    }
}

fn serve_client(connection: &Connection, inbox: &EventSink, metrics: &Arc<Metrics>, clock: &Clock) {
    let certified = |peer: &Principal| Requester {
        role: peer.role.clone(),
        key: connection.peer_key(),
    };
    let requester = connection
        .peer()
        .map_or_else(Requester::anonymous, certified);
    let client = Arc::new(ConnectedClient {
        series: metrics.client(&requester.role),
        requester: Arc::new(requester),
        address: connection.peer_address(),
    });
    let inbox = inbox.clone();
    let metrics = Arc::clone(metrics);
    let clock = clock.clone();
    connection.serve(move |incoming| {
        if !incoming.reply.is_expected() {
            metrics.malformed_frames.inc();
            return;
        }
        // If the event loop has ended, the request is dropped, and the client gets no reply.
        inbox.send(NetEvent::Client {
            client: Arc::clone(&client),
            arrived: clock.now(),
            incoming,
        });
    });
}

fn serve_peer(
    connection: &Connection,
    from: NodeId,
    inbox: &EventSink,
    gossip: &GossipSender,
    clock: &Clock,
) {
    // The process that has sent the hello. The hello must be the first message, so datagrams that
    // overtake it are dropped.
    let greeted: Arc<OnceLock<u64>> = Arc::default();
    let datagrams = gossip.clone();
    let known = Arc::clone(&greeted);
    connection.receive_datagrams(move |bytes| {
        if let Some(&run_id) = known.get() {
            datagrams.send(GossipMessage {
                from,
                run_id,
                bytes,
            });
        }
    });
    let inbox = inbox.clone();
    let gossip = gossip.clone();
    let link = connection.clone();
    let clock = clock.clone();
    let address = connection.peer_address();
    connection.serve(move |incoming| {
        let Incoming { mut body, reply } = incoming;
        let parent = Envelope::open(&mut body).parent.map(Box::new);
        let request = NodeRequest::decode(&body);
        match (&request, greeted.get()) {
            (Ok(NodeRequest::Gossip(bytes)), Some(&run_id)) => {
                let bytes = bytes.clone();
                return gossip.send(GossipMessage {
                    from,
                    run_id,
                    bytes,
                });
            }
            (_, Some(_))
            | (Ok(NodeRequest::Cluster(ClusterRequest::Init(_)) | NodeRequest::Introduce), _) => {}
            (Ok(NodeRequest::Cluster(ClusterRequest::Hello(hello))), None) => {
                greeted.get_or_init(|| hello.instance);
            }
            (Ok(_) | Err(_), None) => {
                tracing::warn!(peer = %from, "a peer did not begin with a hello: disconnected");
                return link.close(CloseCode::BAD_FRAME, "the first message must be a hello");
            }
        }
        let bytes = body.len();
        inbox.send(NetEvent::Peer {
            from,
            instance: greeted.get().copied(),
            address,
            arrived: clock.time(),
            request,
            parent,
            bytes,
            reply,
        });
    });
}

/// How long a connection may take to deliver its last messages.
const LAST_MESSAGES: Duration = Duration::from_secs(1);
/// How long a stopping node waits for all its connections to end.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
