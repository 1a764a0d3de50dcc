//! The connections to the other nodes. This node dials each of them and uses the connection for its
//! own calls. The calls of a peer arrive on the connection that the peer has dialled.
//!
//! A task for each peer dials its addresses, waits until the connection ends, and dials again after
//! a pause. The pause doubles from 50 ms to 2 s, with jitter. When a peer connects to this node, it
//! is dialled at once. A call without a connection, or on a lost one, has no reply.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

use super::event::{EventSink, NetEvent};
use super::knock;
use protocol::server::{Caller, Link, NodeRequest};
use ring::gossip::Delivery;
use ring::{Address, ClusterId, MemberMap, MemberState, NodeId};
use transport::{Alpn, CloseCode, Connection, Connector, Expect, TransportError};
use wire::trace::{Envelope, TraceParent};

/// The peers of a node.
#[derive(Debug)]
pub struct Peers {
    dialler: Dialler,
    peers: BTreeMap<NodeId, Peer>,
    /// Seeds that have answered and are not known as members yet. The node connects to them too,
    /// and asks them for all members.
    seeds: BTreeSet<NodeId>,
}

/// What the tasks need to dial a peer.
#[derive(Clone, Debug)]
pub struct Dialler {
    /// The node's socket and its name resolution.
    pub connector: Arc<Connector>,
    /// The queue of the event loop.
    pub inbox: EventSink,
    /// The cluster that a peer's certificate must name.
    pub cluster: ClusterId,
    /// This node.
    pub node: NodeId,
}

#[derive(Debug)]
struct Peer {
    addresses: watch::Sender<Vec<Address>>,
    /// Wakes the task to dial now.
    dial_now: Arc<Notify>,
    task: JoinHandle<()>,
    connection: Option<Connection>,
    /// Why the peer has no connection. Empty while it has one.
    note: String,
    /// The process that has sent the last hello.
    run_id: Option<u64>,
}

impl Peers {
    /// Creates the connections, without a peer at first.
    pub fn new(dialler: Dialler) -> Self {
        Self {
            dialler,
            peers: BTreeMap::new(),
            seeds: BTreeSet::new(),
        }
    }

    /// Keeps connections to all members except removed ones.
    pub(crate) fn set_members(&mut self, members: &MemberMap) {
        let here = self.dialler.node;
        let wanted = |id: NodeId| {
            members
                .member(id)
                .filter(|member| member.state != MemberState::Removed && id != here)
        };
        self.seeds.retain(|&id| members.member(id).is_none());
        let seeds = &self.seeds;
        self.peers
            .retain(|&id, _| wanted(id).is_some() || seeds.contains(&id));
        for member in members.iter().filter_map(|member| wanted(member.id)) {
            match self.peers.get(&member.id) {
                Some(peer) => {
                    let differs = |known: &mut Vec<Address>| {
                        let differs = *known != member.addresses;
                        known.clone_from(&member.addresses);
                        differs
                    };
                    peer.addresses.send_if_modified(differs);
                }
                None => {
                    let peer = self.dialler.keep(member.id, member.addresses.clone());
                    self.peers.insert(member.id, peer);
                }
            }
        }
    }

    /// Sends one request to some peers. For each of them an [`NetEvent::Reply`] follows, with the
    /// reply or with `None`.
    pub fn call(&self, request: &NodeRequest, calls: impl IntoIterator<Item = (NodeId, Caller)>) {
        self.call_in_trace(None, request, calls);
    }

    /// Like `call`, and also tells the peers the span that their work belongs to.
    pub(crate) fn call_in_trace(
        &self,
        parent: Option<TraceParent>,
        request: &NodeRequest,
        calls: impl IntoIterator<Item = (NodeId, Caller)>,
    ) {
        let envelope = Envelope {
            parent,
            explains: false,
        };
        let frame = request.encode().map(|frame| envelope.wrap(frame));
        if let Err(error) = &frame {
            tracing::error!(%error, "a request could not be encoded");
        }
        for (to, caller) in calls {
            let inbox = self.dialler.inbox.clone();
            let reply = move |frame| {
                // If the event loop has ended, nothing waits for the reply.
                inbox.send(NetEvent::Reply {
                    caller,
                    from: to,
                    frame,
                });
            };
            match (self.connection(to), &frame) {
                (Some(connection), Ok(frame)) => {
                    connection.submit(frame.clone(), move |outcome| reply(outcome.ok()));
                }
                (None, _) | (_, Err(_)) => reply(None),
            }
        }
    }

    /// Sends a gossip message, as a datagram if that is allowed and the message fits. Returns
    /// whether the message was sent; gossip tolerates losses.
    pub(crate) fn send_gossip(&self, to: NodeId, bytes: Vec<u8>, delivery: Delivery) -> bool {
        let Some(connection) = self.connection(to) else {
            return false;
        };
        let bytes = Bytes::from(bytes);
        if delivery == Delivery::Datagram {
            match connection.send_datagram(bytes.clone()) {
                Ok(()) => return true,
                // A new connection does not know yet how large its datagrams may be.
                Err(TransportError::FrameTooLarge { .. }) => {}
                Err(_) => return false,
            }
        }
        let frame = NodeRequest::Gossip(bytes).encode();
        frame.is_ok_and(|frame| connection.notify(frame).is_ok())
    }

    /// Finds out whether a peer still runs. A [`NetEvent::Knocked`] follows. Nothing is sent for a
    /// node that is no peer.
    pub(crate) fn knock(&self, id: NodeId) {
        let connection = self.connection(id).filter(|open| !open.is_closed());
        let connection = connection.cloned();
        let peer = self.peers.get(&id);
        let addresses = peer.map_or_else(Vec::new, |peer| peer.addresses.borrow().clone());
        let dialler = self.dialler.clone();
        tokio::spawn(async move {
            let result = match connection {
                Some(connection) => knock::over(&connection).await,
                None => knock::at_addresses(&dialler.connector, &addresses).await,
            };
            // If the event loop has ended, nothing waits for the result.
            dialler.inbox.send(NetEvent::Knocked { peer: id, result });
        });
    }

    /// Connects to a seed that has answered at this address.
    pub fn handle_seed(&mut self, id: NodeId, address: Address) {
        self.seeds.insert(id);
        match self.peers.get(&id) {
            Some(peer) => peer.addresses.send_modify(|known| {
                known.retain(|known| *known != address);
                known.insert(0, address);
            }),
            None => {
                let peer = self.dialler.keep(id, vec![address]);
                self.peers.insert(id, peer);
            }
        }
    }

    /// Records a new connection. Returns whether the peer is a seed that is not known as a member.
    pub fn handle_reachable(&mut self, id: NodeId, connection: Connection) -> bool {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.connection = Some(connection);
            peer.note.clear();
        }
        self.seeds.contains(&id)
    }

    /// Records that a peer has no connection. Returns whether it had one.
    pub fn handle_unreachable(&mut self, id: NodeId, reason: String) -> bool {
        let Some(peer) = self.peers.get_mut(&id) else {
            return false;
        };
        peer.note = reason;
        peer.connection.take().is_some()
    }

    /// Records the process that has sent a peer's hello. If the peer has restarted, this closes the
    /// connection to its old process. QUIC would notice that only with the next packet to the peer.
    pub fn handle_hello(&mut self, id: NodeId, run_id: u64) {
        let Some(peer) = self.peers.get_mut(&id) else {
            return;
        };
        let earlier = peer.run_id.replace(run_id);
        if let (Some(earlier), Some(connection)) = (earlier, &peer.connection)
            && earlier != run_id
        {
            connection.close(CloseCode::SHUTDOWN, "the node has restarted");
        }
        peer.dial_now.notify_one();
    }

    /// Returns the connection to a peer, if there is one.
    pub(crate) fn connection(&self, id: NodeId) -> Option<&Connection> {
        self.peers.get(&id)?.connection.as_ref()
    }

    /// Returns the state of the connection to each peer.
    pub(crate) fn links(&self) -> BTreeMap<NodeId, Link> {
        let link = |peer: &Peer| Link {
            rtt: peer
                .connection
                .as_ref()
                .map(Connection::rtt)
                .unwrap_or_default(),
            note: peer.note.clone(),
        };
        self.peers
            .iter()
            .map(|(&id, peer)| (id, link(peer)))
            .collect()
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Dialler {
    /// Starts the task that keeps a connection to a peer.
    fn keep(&self, id: NodeId, addresses: Vec<Address>) -> Peer {
        let (addresses, known) = watch::channel(addresses);
        let dial_now = Arc::new(Notify::new());
        let task = tokio::spawn(
            self.clone()
                .keep_connected(id, known, Arc::clone(&dial_now)),
        );
        let note = "not connected yet".to_owned();
        Peer {
            addresses,
            dial_now,
            task,
            connection: None,
            note,
            run_id: None,
        }
    }

    async fn keep_connected(
        self,
        id: NodeId,
        mut addresses: watch::Receiver<Vec<Address>>,
        dial_now: Arc<Notify>,
    ) {
        let mut pause = SHORTEST_PAUSE;
        loop {
            let known = addresses.borrow_and_update().clone();
            let dialled = tokio::select! {
                biased;
                dialled = self.dial(id, &known) => dialled,
                // The peer has new addresses, so the old ones are not tried any longer.
                Ok(()) = addresses.changed() => {
                    pause = SHORTEST_PAUSE;
                    continue;
                }
            };
            let reason = match dialled {
                Ok(connection) => {
                    let up = NetEvent::Reachable {
                        peer: id,
                        connection: connection.clone(),
                    };
                    if !self.inbox.send(up) {
                        return;
                    }
                    pause = SHORTEST_PAUSE;
                    connection.closed().await.to_string()
                }
                Err(reason) => reason,
            };
            tracing::debug!(peer = %id, %reason, "no connection to a peer");
            if !self.inbox.send(NetEvent::Unreachable { peer: id, reason }) {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(pause.mul_f64(0.5 + fastrand::f64() / 2.0)) => {}
                () = dial_now.notified() => {}
                changed = addresses.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
            }
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    async fn dial(&self, id: NodeId, addresses: &[Address]) -> Result<Connection, String> {
        let expect = Expect {
            cluster: self.cluster,
            node: Some(id),
        };
        let connecting = self
            .connector
            .connect_any(addresses, Alpn::Peer, Some(expect));
        connecting.await.map_err(|error| error.to_string())
    }
}

/// Short, so that a dropped connection is back quickly: calls to the peer fail until then.
const SHORTEST_PAUSE: Duration = Duration::from_millis(50);
/// Bounds how long a peer stays unreachable after a partition heals. The wait in `auto_init` before
/// a cluster is formed assumes this bound too.
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
