//! The client's connections: one for each node, opened when it is first needed and again after it
//! was lost.
//!
//! Connecting runs in its own task. If the caller stops waiting, the task goes on, so the next
//! caller finds the connection ready or nearly so. There is at most one such task for each node.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;

use crate::lock::lock;
use crate::retry::Cause;
use ring::{ClusterId, NodeId};
use transport::{
    Alpn, CloseCode, ConnectError, Connection, Connector, EndpointConfig, Expect, TransportError,
};

/// The connections of one client.
#[derive(Debug)]
pub(super) struct Connections {
    connector: Connector,
    nodes: Mutex<BTreeMap<NodeId, watch::Receiver<ConnectionState>>>,
}

#[derive(Debug, Clone)]
enum ConnectionState {
    Connecting,
    Ready(Connection),
    Failed(NodeError),
}

/// Why a node could not be reached, or did not answer a request for the map. No operation was sent.
#[derive(Debug, Clone)]
pub(crate) struct NodeError {
    pub(crate) cause: Cause,
    pub(crate) message: String,
}

impl Connections {
    pub(super) fn new(config: &EndpointConfig) -> Result<Self, TransportError> {
        Ok(Self {
            connector: Connector::new(config)?,
            nodes: Mutex::default(),
        })
    }

    /// Returns the connection to a node. Opens it if there is none, and waits at most for `wait`.
    pub(super) async fn connection(
        self: &Arc<Self>,
        cluster: ClusterId,
        node: NodeId,
        addresses: &[String],
        wait: Duration,
    ) -> Result<Connection, NodeError> {
        let mut state = match self.ready_or_connecting(cluster, node, addresses) {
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
                    "no connection to node {node} within {} ms; nothing was sent: check that it \
                     is running",
                    wait.as_millis()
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
    ) -> Result<(NodeId, Connection), NodeError> {
        let expect = cluster.map(|cluster| Expect {
            cluster,
            node: None,
        });
        let connection = self.connector.connect(seed, Alpn::Client, expect).await?;
        match connection.peer().and_then(|peer| peer.node()) {
            Some(node) => {
                let ready = ConnectionState::Ready(connection.clone());
                lock(&self.nodes).insert(node, watch::channel(ready).1);
                Ok((node, connection))
            }
            None => {
                let message = format!("{seed} is not a node; nothing was sent: check the seeds");
                Err(NodeError::new(Cause::Denied, message))
            }
        }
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

    /// Closes all connections and opens no new ones.
    pub(super) async fn close(&self) {
        self.connector
            .close(CloseCode::SHUTDOWN, "the client is closing")
            .await;
    }

    fn ready_or_connecting(
        self: &Arc<Self>,
        cluster: ClusterId,
        node: NodeId,
        addresses: &[String],
    ) -> Result<Connection, watch::Receiver<ConnectionState>> {
        let mut nodes = lock(&self.nodes);
        if let Some(receiver) = nodes.get(&node) {
            match &*receiver.borrow() {
                ConnectionState::Ready(connection) if !connection.is_closed() => {
                    return Ok(connection.clone());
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
        let (connections, addresses) = (Arc::downgrade(self), addresses.to_vec());
        tokio::spawn(async move {
            let expect = Expect {
                cluster,
                node: Some(node),
            };
            let Some(connections) = connections.upgrade() else {
                return;
            };
            let connector = &connections.connector;
            let connected = connector.connect_any(&addresses, Alpn::Client, Some(expect));
            let connected = connected.await.map_err(NodeError::from);
            sender.send_replace(
                connected.map_or_else(ConnectionState::Failed, ConnectionState::Ready),
            );
        });
        Err(receiver)
    }
}

impl NodeError {
    pub(super) fn new(cause: Cause, message: impl Into<String>) -> Self {
        Self {
            cause,
            message: message.into(),
        }
    }

    fn interrupted(node: NodeId) -> Self {
        let message =
            format!("connecting to node {node} was interrupted; nothing was sent: try again");
        Self::new(Cause::Unreachable, message)
    }
}

impl From<ConnectError> for NodeError {
    fn from(error: ConnectError) -> Self {
        let cause = match &error {
            ConnectError::NoAddress | ConnectError::Unresolved { .. } => Cause::Unreachable,
            ConnectError::Failed { error, .. } => Cause::of(error),
        };
        Self::new(cause, error.to_string())
    }
}
