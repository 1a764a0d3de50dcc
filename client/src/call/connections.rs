//! The client's connections: one for each node, opened when it is first needed and again after it
//! was lost. A busy client adds further ones (`lanes`), which end with the first.
//!
//! Connecting runs in its own task. If the caller stops waiting, the task goes on, so the next
//! caller finds the connection ready or nearly so. There is at most one such task for each node.
//!
//! A new connection first asks for the node's forming. The certificate does not tell, and a node of
//! another forming would accept writes that the client's cluster never sees.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::BytesMut;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::cause::cause_of;
use super::lanes::{Lane, Lanes};
use crate::lock::lock;
use crate::routing::ClusterMap;
use ring::{ClusterId, NodeId};
use transport::{
    Alpn, CloseCode, ConnectError, Connection, Connector, EndpointConfig, Expect, TransportError,
    is_port_closed,
};
use wire::call::{Cause, Link, LinkState};
use wire::{Forming, Request, Response};

/// The connections of one client.
#[derive(Debug)]
pub(super) struct Connections {
    connector: Arc<Connector>,
    /// A connection lives only as long as the runtime that opened it.
    runtime: Handle,
    nodes: Mutex<BTreeMap<NodeId, watch::Receiver<ConnectionState>>>,
    /// The nodes that have said goodbye, until their next connection.
    stopped: Mutex<BTreeSet<NodeId>>,
    /// The newest format that a node has reported as turned on.
    format: AtomicU8,
}

/// A connection to a node that belongs to some forming of the cluster.
#[derive(Debug, Clone)]
pub(super) struct NodeConnection {
    pub(super) connection: Connection,
    pub(super) forming: Forming,
    lanes: Arc<Lanes>,
}

#[derive(Debug, Clone)]
enum ConnectionState {
    Connecting,
    Ready(NodeConnection),
    Failed(NodeError),
}

/// Why a node could not be reached, or did not answer a request for the map. No operation was sent.
#[derive(Debug, Clone)]
pub(crate) struct NodeError {
    pub(crate) cause: Cause,
    pub(crate) message: String,
}

impl Connections {
    pub(super) fn new(config: &EndpointConfig, runtime: Handle) -> Result<Self, TransportError> {
        Ok(Self {
            connector: Arc::new(Connector::new(config)?),
            runtime,
            nodes: Mutex::default(),
            stopped: Mutex::default(),
            format: AtomicU8::new(0),
        })
    }

    pub(super) fn note_format(&self, format: u8) {
        self.format.fetch_max(format, Ordering::Relaxed);
    }

    /// Returns whether the cluster is known to have turned on a format.
    pub(super) fn has_format(&self, format: u8) -> bool {
        if self.format.load(Ordering::Relaxed) < format {
            let nodes = Vec::from_iter(lock(&self.nodes).keys().copied());
            let open = nodes.into_iter().filter_map(|node| self.last(node));
            open.for_each(|open| self.note_format(open.forming.format));
        }
        self.format.load(Ordering::Relaxed) >= format
    }

    /// Uses renewed certificates for new connections.
    pub(super) fn renew(&self, config: &EndpointConfig) -> Result<(), TransportError> {
        self.connector.renew(config)
    }

    /// Returns the connection to a node of the map's forming. Opens it if there is none, and waits
    /// at most for `wait`.
    pub(super) async fn connection(
        self: &Arc<Self>,
        map: &ClusterMap,
        node: NodeId,
        wait: Duration,
    ) -> Result<Connection, NodeError> {
        let found = self.connection_in_any_forming(map, node, wait).await?;
        if map.is_foreign(Some(found.forming.id)) {
            return Err(NodeError::other_forming(&map.name_of(node)));
        }
        Ok(found.connection)
    }

    /// Returns the connection to a node of the map's forming, if it is open.
    pub(super) fn open(&self, map: &ClusterMap, node: NodeId) -> Option<Connection> {
        self.usable(map, node).map(|open| open.connection)
    }

    /// Works like [`Self::open`], but spreads the calls of a busy client over the node's shards.
    pub(super) fn lane(&self, map: &ClusterMap, node: NodeId) -> Option<Lane> {
        let open = self.usable(map, node)?;
        let lane = open.lanes.choose();
        if open.lanes.poll_growth() {
            let expect = Expect {
                cluster: map.cluster(),
                node: Some(node),
            };
            (self.runtime).spawn(open.add_lanes(Arc::clone(&self.connector), expect));
        }
        Some(lane)
    }

    fn usable(&self, map: &ClusterMap, node: NodeId) -> Option<NodeConnection> {
        let last = self.last(node).filter(|last| !last.connection.is_closed());
        last.filter(|last| !map.is_foreign(Some(last.forming.id)))
    }

    /// Describes the connection to a node. Without one, the round trip is the longest to any node.
    pub(super) fn link(&self, node: NodeId) -> Link {
        if let Some(last) = self.last(node).filter(|last| !last.connection.is_closed()) {
            let (state, round_trip) = (LinkState::Open, last.connection.min_rtt());
            return Link { state, round_trip };
        }
        let nodes = Vec::from_iter(lock(&self.nodes).keys().copied());
        let others = nodes.into_iter().filter_map(|other| self.last(other));
        let round_trip = others.map(|other| other.connection.min_rtt()).max();
        Link {
            state: match lock(&self.stopped).contains(&node) {
                true => LinkState::AfterGoodbye,
                false => LinkState::Connecting,
            },
            round_trip: round_trip.unwrap_or_default(),
        }
    }

    /// Returns `true` when each address at which a node may run has refused a packet. It may never
    /// return otherwise.
    pub(super) async fn is_port_closed(&self, map: &ClusterMap, node: NodeId) -> bool {
        if let Some(connection) = self.open(map, node) {
            return is_port_closed(connection.peer_address()).await;
        }
        let addresses = map.node(node).map_or(&[][..], |info| &info.addresses);
        self.connector.are_ports_closed(addresses).await
    }

    /// Works like [`Self::connection`], whichever forming the node belongs to.
    pub(super) async fn connection_in_any_forming(
        self: &Arc<Self>,
        map: &ClusterMap,
        node: NodeId,
        wait: Duration,
    ) -> Result<NodeConnection, NodeError> {
        let addresses = map.node(node).map_or(&[][..], |info| &info.addresses);
        let mut state = match self.ready_or_connecting(map.cluster(), node, addresses) {
            Ok(connection) => return Ok(connection),
            Err(state) => state,
        };
        let settled = state.wait_for(|state| !matches!(state, ConnectionState::Connecting));
        match tokio::time::timeout(wait, settled).await {
            Ok(Ok(state)) => match &*state {
                ConnectionState::Ready(connection) => Ok(connection.clone()),
                ConnectionState::Failed(error) => Err(error.clone()),
                ConnectionState::Connecting => Err(NodeError::interrupted(node)),
            },
            Ok(Err(_)) => Err(NodeError::interrupted(node)),
            Err(_) => {
                let message = format!(
                    "no connection to node {node} in time; nothing was sent: check that it is \
                     running"
                );
                Err(NodeError::new(Cause::Unreachable, message))
            }
        }
    }

    /// Connects to whichever node answers at the address of a seed.
    pub(super) async fn dial_seed(
        &self,
        seed: &str,
        cluster: Option<ClusterId>,
    ) -> Result<(NodeId, NodeConnection), NodeError> {
        let expect = cluster.map(|cluster| Expect {
            cluster,
            node: None,
        });
        let (connector, address) = (Arc::clone(&self.connector), seed.to_owned());
        let mut task = JoinSet::new();
        task.spawn_on(
            async move { connector.connect(&address, Alpn::Client, expect).await },
            &self.runtime,
        );
        let connection = task
            .join_next()
            .await
            .and_then(Result::ok)
            .ok_or_else(|| NodeError::interrupted(seed))??;
        match connection.peer().and_then(|peer| peer.node()) {
            Some(node) => {
                let connection = NodeConnection::open(connection).await?;
                let ready = ConnectionState::Ready(connection.clone());
                lock(&self.nodes).insert(node, watch::channel(ready).1);
                lock(&self.stopped).remove(&node);
                Ok((node, connection))
            }
            None => {
                let message = format!("{seed} is not a node; nothing was sent: check the seeds");
                Err(NodeError::new(Cause::Denied, message))
            }
        }
    }

    /// Returns the addresses behind a name. There are none if it cannot be resolved.
    pub(super) async fn resolve(&self, address: &str) -> Vec<SocketAddr> {
        self.connector.resolve(address).await.unwrap_or_default()
    }

    /// Opens a new connection for the next call. Calls in flight keep the old one until they end.
    ///
    /// A node that vanishes does not close its connections. Their loss is noticed after the idle
    /// timeout, or by the next packet after the node has restarted. A new connection may work
    /// earlier.
    pub(super) fn forget(&self, node: NodeId) {
        let mut nodes = lock(&self.nodes);
        let is_settled = |state: &ConnectionState| !matches!(state, ConnectionState::Connecting);
        if nodes
            .get(&node)
            .is_some_and(|state| is_settled(&state.borrow()))
        {
            nodes.remove(&node);
        }
    }

    /// Drops the connections to all other nodes. Calls in flight keep theirs until they end.
    pub(super) fn keep_only(&self, node: NodeId) {
        lock(&self.nodes).retain(|&other, _| other == node);
    }

    /// Closes all connections and opens no new ones.
    pub(super) async fn close(&self) {
        self.connector
            .close(CloseCode::SHUTDOWN, "the client is closing")
            .await;
    }

    /// Returns the last connection to a node, which may be closed, unless it is being replaced.
    fn last(&self, node: NodeId) -> Option<NodeConnection> {
        match &*lock(&self.nodes).get(&node)?.borrow() {
            ConnectionState::Ready(ready) => Some(ready.clone()),
            ConnectionState::Connecting | ConnectionState::Failed(_) => None,
        }
    }

    fn ready_or_connecting(
        self: &Arc<Self>,
        cluster: ClusterId,
        node: NodeId,
        addresses: &[String],
    ) -> Result<NodeConnection, watch::Receiver<ConnectionState>> {
        let mut nodes = lock(&self.nodes);
        if let Some(receiver) = nodes.get(&node) {
            match &*receiver.borrow() {
                ConnectionState::Ready(ready) if !ready.connection.is_closed() => {
                    return Ok(ready.clone());
                }
                ConnectionState::Ready(ready) if ready.connection.has_said_goodbye() => {
                    lock(&self.stopped).insert(node);
                }
                ConnectionState::Connecting if receiver.has_changed().is_ok() => {
                    return Err(receiver.clone());
                }
                ConnectionState::Ready(_)
                | ConnectionState::Failed(_)
                | ConnectionState::Connecting => {}
            }
        }
        let (sender, receiver) = watch::channel(ConnectionState::Connecting);
        nodes.insert(node, receiver.clone());
        drop(nodes);
        let connections = Arc::downgrade(self);
        let addresses = addresses.to_vec();
        self.runtime.spawn(async move {
            let expect = Expect {
                cluster,
                node: Some(node),
            };
            let Some(connections) = connections.upgrade() else {
                return;
            };
            let connector = &connections.connector;
            let connected = connector.connect_any(&addresses, Alpn::Client, Some(expect));
            let connected = match connected.await {
                Ok(connection) => NodeConnection::open(connection).await,
                Err(error) => Err(error.into()),
            };
            if connected.is_ok() {
                lock(&connections.stopped).remove(&node);
            }
            sender.send_replace(
                connected.map_or_else(ConnectionState::Failed, ConnectionState::Ready),
            );
        });
        Err(receiver)
    }
}

impl NodeConnection {
    /// Asks the node at the other end of a new connection for its forming.
    async fn open(connection: Connection) -> Result<Self, NodeError> {
        let forming = match fetch(&connection, &Request::Forming).await {
            Ok(Response::Forming(forming)) => forming,
            Ok(_) => return Err(NodeError::new(Cause::Unreadable, BAD_FORMING)),
            Err(error) => match error.cause {
                // No operation was sent, so the next owner is as good as this one.
                Cause::ConnectionLost | Cause::NoAnswer => {
                    return Err(NodeError::new(Cause::Unreachable, error.message));
                }
                _ => return Err(error),
            },
        };
        Ok(Self {
            lanes: Arc::new(Lanes::new(connection.clone(), forming.shards)),
            connection,
            forming,
        })
    }

    /// Opens a connection for each further shard. A refusal, such as at the node's limit of
    /// connections, only leaves the calls on fewer shards.
    async fn add_lanes(self, connector: Arc<Connector>, expect: Expect) {
        let address = self.connection.peer_address().to_string();
        for _ in 1..self.forming.shards {
            let connected = connector.connect(&address, Alpn::Client, Some(expect));
            let Ok(connection) = connected.await else {
                return;
            };
            match Self::open(connection).await {
                Ok(new) if new.forming.id == self.forming.id => self.lanes.add(new.connection),
                Ok(_) | Err(_) => return,
            }
        }
    }
}

impl NodeError {
    pub(super) fn new(cause: Cause, message: impl Into<String>) -> Self {
        Self {
            cause,
            message: message.into(),
        }
    }

    /// Returns the error for a node or seed of another forming.
    pub(super) fn other_forming(name: &str) -> Self {
        let message = format!(
            "{name} belongs to a cluster that formed separately, and counts as down; nothing was \
             sent: see `starling status`"
        );
        Self::new(Cause::OtherForming, message)
    }

    /// Returns the error for a node that has fallen silent.
    pub(super) fn silent(node: NodeId) -> Self {
        let message = format!(
            "node {node} does not answer; nothing was sent: check that it is running, and that the \
             network to it works"
        );
        Self::new(Cause::Silent, message)
    }

    fn interrupted(node: impl std::fmt::Display) -> Self {
        let message =
            format!("connecting to node {node} was interrupted; nothing was sent: try again");
        Self::new(Cause::Unreachable, message)
    }
}

impl From<ConnectError> for NodeError {
    fn from(error: ConnectError) -> Self {
        let cause = match &error {
            ConnectError::NoAddress | ConnectError::Unresolved { .. } => Cause::Unreachable,
            ConnectError::Failed { error, .. } => cause_of(error),
        };
        Self::new(cause, error.to_string())
    }
}

/// Sends a request on one connection, without retries.
pub(super) async fn fetch(
    connection: &Connection,
    request: &Request,
) -> Result<Response, NodeError> {
    fetch_within(connection, request, ANSWER_TIMEOUT).await
}

pub(super) async fn fetch_within(
    connection: &Connection,
    request: &Request,
    timeout: Duration,
) -> Result<Response, NodeError> {
    let mut body = BytesMut::new();
    wire::encode(request, &mut body)
        .map_err(|error| NodeError::new(Cause::TooLarge, error.to_string()))?;
    let reply = connection
        .call(body.freeze(), timeout)
        .await
        .map_err(|error| NodeError::new(cause_of(&error), error.to_string()))?;
    match Response::decode(&reply) {
        Ok(Response::Failed(failure)) => {
            Err(NodeError::new(Cause::Failed(failure.kind), failure.message))
        }
        Ok(response) => Ok(response),
        Err(error) => Err(NodeError::new(Cause::Unreadable, error.to_string())),
    }
}

/// How long one node may take to answer.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
const BAD_FORMING: &str =
    "the node did not say which cluster it belongs to; nothing was sent: check the node's version";
