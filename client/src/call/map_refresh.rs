//! Keeps the client's map of the cluster up to date.
//!
//! The client asks for the map every [`REFRESH_INTERVAL`], and at once when a failure suggests that
//! the cluster has changed. This module also probes the nodes that the client avoids.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::BytesMut;

use super::ClientCore;
use super::connections::{Connections, NodeError};
use crate::error::{Error, ErrorKind};
use crate::lock::lock;
use crate::retry::Cause;
use crate::routing::ClusterMap;
use ring::{ClusterId, NodeId};
use transport::Connection;
use transport::race::first_success;
use wire::{Request, Response};

type MapFuture = Pin<Box<dyn Future<Output = Result<ClusterMap, NodeError>> + Send>>;

impl ClientCore {
    /// Refreshes the map, unless another call has just done so.
    pub(crate) async fn refresh_if_due(self: &Arc<Self>, hint: Option<NodeId>) {
        let now = self.clock.now();
        {
            let mut refreshed = lock(&self.refreshed);
            if refreshed.is_some_and(|then| now.saturating_sub(then) < SHORTEST_INTERVAL) {
                return;
            }
            *refreshed = Some(now);
        }
        if let Err(error) = self.refresh(hint).await {
            tracing::debug!(%error, "the map of the cluster was not refreshed");
        }
    }

    /// Asks for the map until a node answers: first the node that hinted at a change, then healthy
    /// nodes, then the others, and last the seeds.
    pub(crate) async fn refresh(self: &Arc<Self>, hint: Option<NodeId>) -> Result<(), Error> {
        let map = self.map();
        let mut nodes: Vec<NodeId> = map.nodes().map(|info| info.node).collect();
        // A node in another region may be cut off, and would answer later anyway.
        let roles = map.ring().layout().roles();
        nodes.sort_by_key(|&node| roles.is_removed(node));
        self.ranking().order(&mut nodes);
        nodes.sort_by_key(|node| Some(*node) != hint);
        let of_nodes = nodes.into_iter().map(|node| {
            let client = Arc::clone(self);
            let fetched: MapFuture = Box::pin(async move { client.fetch_map_of(node).await });
            fetched
        });
        let of_seeds = self.seeds.iter().map(|seed| {
            let (client, seed, cluster) = (Arc::clone(self), seed.clone(), map.cluster());
            let fetched: MapFuture = Box::pin(async move {
                let dialled = client.connections.dial_seed(&seed, Some(cluster)).await?;
                fetch_map(&dialled.1, Some(cluster)).await
            });
            fetched
        });
        let all: Vec<_> = of_nodes.chain(of_seeds).collect();
        match first_success(all).await {
            Ok(fresh) => {
                self.change_map(|map| map.joined(fresh));
                Ok(())
            }
            Err(errors) => {
                let reasons: Vec<_> = errors.into_iter().map(|error| error.message).collect();
                Err(Error::local(ErrorKind::Unreachable, reasons.join("; ")))
            }
        }
    }

    /// Avoids a node after a failed call, and refreshes the map, since the cluster may have
    /// changed.
    pub(super) fn avoid(self: &Arc<Self>, node: NodeId) {
        if self.ask_last(node) {
            let client = Arc::clone(self);
            tokio::spawn(async move { client.refresh_if_due(None).await });
        }
    }

    /// Asks a node only after all others, until a probe of it succeeds. Returns whether the node
    /// was healthy before.
    pub(super) fn ask_last(self: &Arc<Self>, node: NodeId) -> bool {
        let Some(pause) = self.ranking().handle_failure(node) else {
            return false;
        };
        self.admission.close(node);
        tokio::spawn(probe(Arc::downgrade(self), node, pause));
        true
    }

    async fn fetch_map_of(self: &Arc<Self>, node: NodeId) -> Result<ClusterMap, NodeError> {
        let map = self.map();
        let addresses = map.node(node).map_or(&[][..], |info| &info.addresses);
        let cluster = map.cluster();
        let connection = self
            .connections
            .connection(cluster, node, addresses, ANSWER_TIMEOUT)
            .await?;
        fetch_map(&connection, Some(cluster)).await
    }
}

/// Fetches the map from the first seed that has one, and the nodes that this seed cannot reach.
/// Asks the seeds one shortly after the other.
pub(super) async fn first_map(
    connections: &Arc<Connections>,
    seeds: &[String],
) -> Result<(ClusterMap, Vec<NodeId>), Error> {
    let asked = seeds.iter().map(|seed| {
        let (connections, seed) = (Arc::clone(connections), seed.clone());
        async move {
            let (_, connection) = connections.dial_seed(&seed, None).await?;
            let cluster = connection.peer().map(|peer| peer.cluster);
            let map = fetch_map(&connection, cluster);
            let (map, unreachable) = tokio::join!(map, fetch_unreachable(&connection));
            Ok::<_, NodeError>((map?, unreachable))
        }
    });
    let errors = match first_success(asked.collect::<Vec<_>>()).await {
        Ok(found) => return Ok(found),
        Err(errors) => errors,
    };
    let mut reasons = Vec::new();
    let mut kind = ErrorKind::Unreachable;
    for error in errors {
        match error.cause {
            Cause::Denied => kind = ErrorKind::Denied,
            Cause::Failed(failure) => kind = failure.into(),
            Cause::Unreadable => kind = ErrorKind::Protocol,
            Cause::Unreachable
            | Cause::ConnectionLost
            | Cause::NoAnswer
            | Cause::QueueFull
            | Cause::TooLarge => {}
        }
        reasons.push(error.message);
    }
    let message = format!("no seed accepts this client: {}", reasons.join("; "));
    Err(Error::local(kind, message))
}

/// Asks the node at the other end of a connection for its map.
async fn fetch_map(
    connection: &Connection,
    cluster: Option<ClusterId>,
) -> Result<ClusterMap, NodeError> {
    let Response::Topology(topology) = fetch(connection, &Request::Topology).await? else {
        return Err(NodeError::new(Cause::Unreadable, BAD_MAP));
    };
    let map = ClusterMap::from_topology(topology).map_err(|error| {
        let message = format!("{BAD_MAP} ({})", error.reason);
        NodeError::new(Cause::Unreadable, message)
    })?;
    match cluster {
        Some(cluster) if cluster != map.cluster() => {
            let found = map.cluster();
            let message = format!(
                "the node belongs to cluster {found}, not {cluster}; nothing was sent: check the \
                 address"
            );
            Err(NodeError::new(Cause::Denied, message))
        }
        _ => Ok(map),
    }
}

/// Asks which members the node at the other end cannot reach. An older node does not know this
/// request; the list is then empty.
async fn fetch_unreachable(connection: &Connection) -> Vec<NodeId> {
    match fetch(connection, &Request::Unreachable).await {
        Ok(Response::Unreachable(nodes)) => nodes.into_iter().map(NodeId).collect(),
        Ok(_) | Err(_) => Vec::new(),
    }
}

/// Sends a request on one connection, without retries.
async fn fetch(connection: &Connection, request: &Request) -> Result<Response, NodeError> {
    let mut body = BytesMut::new();
    wire::encode(request, &mut body)
        .map_err(|error| NodeError::new(Cause::TooLarge, error.to_string()))?;
    let reply = connection
        .call(body.freeze(), ANSWER_TIMEOUT)
        .await
        .map_err(|error| NodeError::new(Cause::of(&error), error.to_string()))?;
    match wire::decode_response(&reply) {
        Ok(Response::Failed(failure)) => {
            Err(NodeError::new(Cause::Failed(failure.kind), failure.message))
        }
        Ok(response) => Ok(response),
        Err(error) => Err(NodeError::new(Cause::Unreadable, error.to_string())),
    }
}

/// The task that refreshes the map regularly, for as long as the client exists.
pub(super) async fn refresh_regularly(client: Weak<ClientCore>) {
    loop {
        tokio::time::sleep(REFRESH_INTERVAL).await;
        let Some(client) = client.upgrade() else {
            return;
        };
        client.refresh_if_due(None).await;
    }
}

/// The task that probes an avoided node until it answers.
async fn probe(client: Weak<ClientCore>, node: NodeId, mut pause: Duration) {
    loop {
        tokio::time::sleep(pause).await;
        let Some(client) = client.upgrade() else {
            return;
        };
        let succeeded = match client.fetch_map_of(node).await {
            Ok(fresh) => {
                client.change_map(|map| map.joined(fresh));
                true
            }
            Err(error) => {
                tracing::debug!(%node, reason = error.message, "a probe failed");
                client.connections.forget(node);
                false
            }
        };
        match client.ranking().handle_probe(node, succeeded) {
            Some(next) => pause = next,
            None => return,
        }
    }
}

const BAD_MAP: &str =
    "the node did not answer with a map of a cluster; nothing was sent: check the node's version";
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// The map is not refreshed more often than this, however many calls ask for it.
const SHORTEST_INTERVAL: Duration = Duration::from_millis(100);
/// How long one node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
