//! Keeps the client's map of the cluster up to date.
//!
//! The client compares a digest of the map every [`REFRESH_INTERVAL`], and fetches the map at once
//! when a failure suggests a change. This module also probes the nodes that are avoided.
//!
//! The client stays with its forming while any node of that answers. If none does, and most of its
//! nodes or most seeds answer for one other forming, the cluster has formed again.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::ClientCore;
use super::connections::{ANSWER_TIMEOUT, NodeConnection, NodeError, fetch};
use crate::error::{Error, ErrorKind};
use crate::lock::lock;
use crate::routing::ClusterMap;
use ring::NodeId;
use transport::race::{first_success, first_success_after};
use wire::call::Cause;
use wire::{Bucket, Request, Response};

type MapFuture = Pin<Box<dyn Future<Output = Result<ClusterMap, Miss>> + Send>>;

/// Why a node or seed has no map for this client.
struct Miss {
    error: NodeError,
    /// The map of another forming, if it has that.
    foreign: Option<(Source, Box<ClusterMap>)>,
}

/// Who was asked for a map.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Node,
    Seed,
}

impl ClientCore {
    /// Refreshes the map, unless another call has just done so. Waits for one that is doing it.
    pub(crate) async fn refresh_if_due(self: &Arc<Self>, hint: Option<NodeId>) {
        let asked = self.clock.now();
        let mut refreshed = self.refreshed.lock().await;
        if refreshed.is_some_and(|then| asked.saturating_sub(then) < SHORTEST_INTERVAL) {
            return;
        }
        // Also noted first, because the caller may stop waiting.
        *refreshed = Some(self.clock.now());
        if let Err(error) = self.refresh(hint).await {
            tracing::debug!(%error, "the map of the cluster was not refreshed");
        }
        *refreshed = Some(self.clock.now());
    }

    /// Asks for the map until a node answers: first the node that hinted at a change, then healthy
    /// nodes, then the others, and last the seeds.
    pub(crate) async fn refresh(self: &Arc<Self>, hint: Option<NodeId>) -> Result<(), Error> {
        self.wait_until_connected(None).await?;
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
            let client = Arc::clone(self);
            let seed = seed.clone();
            let fetched: MapFuture = Box::pin(async move { client.fetch_map_of_seed(&seed).await });
            fetched
        });
        let all: Vec<_> = of_nodes.chain(of_seeds).collect();
        let misses = match first_success(all).await {
            Ok(fresh) => {
                self.change_map(|map| map.joined(fresh));
                return Ok(());
            }
            Err(misses) => misses,
        };
        let Some(successor) = self.successor(&map, &misses) else {
            let reasons: Vec<_> = misses.into_iter().map(|miss| miss.error.message).collect();
            return Err(Error::local(ErrorKind::Unreachable, reasons.join("; ")));
        };
        self.change_map(|current| {
            // Another refresh may have been faster.
            if current.forming() == map.forming() {
                successor.clone().in_region(current.home().clone())
            } else {
                current.clone()
            }
        });
        Ok(())
    }

    /// Refreshes the map, unless a node confirms with a few bytes that it is unchanged.
    pub(crate) async fn check_map(self: &Arc<Self>) -> Result<(), Error> {
        self.wait_until_connected(None).await?;
        let map = self.map();
        let mut nodes: Vec<NodeId> = map.nodes().map(|info| info.node).collect();
        // Each client keeps to a random node of its own, and so needs only one connection.
        fastrand::Rng::with_seed(self.spread).shuffle(&mut nodes);
        nodes.sort_by_key(|&node| map.ring().layout().roles().is_removed(node));
        self.ranking().order(&mut nodes);
        let asked = async {
            let node = *nodes.first()?;
            let connection = self
                .connections
                .connection(&map, node, DIGEST_TIMEOUT)
                .await
                .ok()?;
            match fetch(&connection, &Request::Forming).await {
                Ok(Response::Forming(forming)) => Some((node, forming.map_digest?)),
                Ok(_) | Err(_) => None,
            }
        };
        let answer = tokio::time::timeout(DIGEST_TIMEOUT, asked)
            .await
            .ok()
            .flatten();
        let now = self.clock.now();
        let known =
            lock(&self.map_digest).filter(|&(_, at)| now.saturating_sub(at) < LONGEST_TRUST);
        let (node, digest) = answer.unzip();
        if digest.is_none() || digest != known.map(|(known, _)| known) {
            self.refresh(node).await?;
            *lock(&self.map_digest) = digest.map(|digest| (digest, now));
        }
        Ok(())
    }

    /// Returns the properties of a bucket, and looks for it in the cluster if the map lacks it.
    pub(crate) async fn find_bucket(self: &Arc<Self>, name: &str) -> Result<Option<Bucket>, Error> {
        if self.map().bucket(name).is_none() {
            self.refresh(None).await?;
            // The caller takes `None` for a fact, so a slow node gets more time than in a call.
            let patience = self.profile().default_timeout().min(LONGEST_SEARCH);
            self.ask_for_bucket(name, patience).await;
        }
        Ok(self.map().bucket(name).cloned())
    }

    /// Asks a few healthy nodes for a bucket that the map lacks: one node may not have heard of it
    /// yet.
    pub(super) async fn discover_bucket(&self, name: &str) {
        self.ask_for_bucket(name, DIGEST_TIMEOUT).await;
    }

    async fn ask_for_bucket(&self, name: &str, patience: Duration) {
        let map = self.map();
        if map.bucket(name).is_some() {
            return;
        }
        let mut all: Vec<NodeId> = map.nodes().map(|info| info.node).collect();
        fastrand::shuffle(&mut all);
        let (troubled, mut nodes): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|&node| self.is_in_trouble(node));
        let lacks_majority = nodes.len() <= troubled.len();
        nodes.truncate(NODES_ASKED_FOR_BUCKET);
        // A seed that is cut off reports the majority as unreachable, and only that has the bucket.
        if lacks_majority {
            nodes.extend(troubled.into_iter().take(NODES_ASKED_FOR_BUCKET));
        }
        let (map, request) = (
            &map,
            &Request::ShowBucket {
                name: name.to_owned(),
            },
        );
        let asked = nodes.into_iter().map(|node| async move {
            let connection = self.connections.connection(map, node, patience);
            match fetch(&connection.await.map_err(drop)?, request).await {
                Ok(Response::BucketDetails(details) | Response::ExpiringBucket(details, _)) => {
                    Ok(details.properties)
                }
                Ok(_) | Err(_) => Err(()),
            }
        });
        let found = first_success_after(Duration::ZERO, Vec::from_iter(asked));
        if let Ok(Ok(bucket)) = tokio::time::timeout(patience, found).await {
            self.change_map(|map| map.with_bucket(bucket));
        }
    }

    /// Returns the map of the forming that has taken the place of the one in `map`. A single node
    /// that has formed a cluster by accident does not, while the others are unreachable.
    fn successor<'a>(&self, map: &ClusterMap, misses: &'a [Miss]) -> Option<&'a ClusterMap> {
        let foreign = || misses.iter().filter_map(|miss| miss.foreign.as_ref());
        let has_majority = |candidate: &ClusterMap, source: Source, all: usize| {
            let agreeing = foreign().filter(|(asked, other)| {
                *asked == source && other.forming() == candidate.forming()
            });
            agreeing.count() * 2 > all
        };
        foreign().map(|(_, other)| &**other).find(|candidate| {
            has_majority(candidate, Source::Node, map.nodes().count())
                || has_majority(candidate, Source::Seed, self.seeds.len())
        })
    }

    /// Avoids a node after a failed call, and refreshes the map, since the cluster may have
    /// changed.
    pub(super) fn avoid(self: &Arc<Self>, node: NodeId) {
        if self.ask_last(node) {
            let client = Arc::clone(self);
            self.runtime
                .spawn(async move { client.refresh_if_due(None).await });
        }
    }

    /// Asks a node only after all others, until a probe of it succeeds. Returns whether the node
    /// was healthy before.
    pub(super) fn ask_last(self: &Arc<Self>, node: NodeId) -> bool {
        let Some(pause) = self.ranking().handle_failure(node) else {
            return false;
        };
        for admission in &self.admission {
            admission.close(node);
        }
        self.runtime
            .spawn(probe(Arc::downgrade(self.original()), node, pause));
        true
    }

    /// Asks a node once which members it cannot reach. As a call, this would use up the retry
    /// budget while the node is down.
    pub(crate) async fn unreachable_from(&self, node: NodeId) -> Option<Vec<NodeId>> {
        let map = self.map();
        let connection = self.connections.connection(&map, node, ANSWER_TIMEOUT);
        match fetch(&connection.await.ok()?, &Request::Unreachable).await {
            Ok(Response::Unreachable(nodes)) => Some(nodes.into_iter().map(NodeId).collect()),
            Ok(_) | Err(_) => None,
        }
    }

    async fn fetch_map_of(&self, node: NodeId) -> Result<ClusterMap, Miss> {
        let map = self.map();
        let connection = self
            .connections
            .connection_in_any_forming(&map, node, ANSWER_TIMEOUT);
        let fresh = fetch_map(&connection.await?).await?;
        self.of_own_forming(fresh, Source::Node, &map.name_of(node))
    }

    async fn fetch_map_of_seed(&self, seed: &str) -> Result<ClusterMap, Miss> {
        let cluster = self.map().cluster();
        let (_, connection) = self.connections.dial_seed(seed, Some(cluster)).await?;
        self.of_own_forming(fetch_map(&connection).await?, Source::Seed, seed)
    }

    fn of_own_forming(
        &self,
        fresh: ClusterMap,
        source: Source,
        name: &str,
    ) -> Result<ClusterMap, Miss> {
        if !self.map().is_foreign(fresh.forming()) {
            return Ok(fresh);
        }
        Err(Miss {
            error: NodeError::other_forming(name),
            foreign: Some((source, Box::new(fresh))),
        })
    }
}

impl From<NodeError> for Miss {
    fn from(error: NodeError) -> Self {
        Self {
            error,
            foreign: None,
        }
    }
}

/// Asks the node at the other end of a connection for its map.
pub(super) async fn fetch_map(node: &NodeConnection) -> Result<ClusterMap, NodeError> {
    let Response::Topology(topology) = fetch(&node.connection, &Request::Topology).await? else {
        return Err(NodeError::new(Cause::Unreadable, BAD_MAP));
    };
    let map = ClusterMap::from_topology(topology).map_err(|error| {
        let message = format!("{BAD_MAP} ({})", error.reason);
        NodeError::new(Cause::Unreadable, message)
    })?;
    match node.connection.peer().map(|peer| peer.cluster) {
        Some(cluster) if cluster != map.cluster() => {
            let found = map.cluster();
            let message = format!(
                "the node belongs to cluster {found}, not {cluster}; nothing was sent: check the \
                 address"
            );
            Err(NodeError::new(Cause::Denied, message))
        }
        _ => Ok(map.of_forming(node.forming.id)),
    }
}

/// The task that refreshes the map regularly, for as long as the client exists.
pub(super) async fn refresh_regularly(client: Weak<ClientCore>) {
    loop {
        tokio::time::sleep(REFRESH_INTERVAL).await;
        let Some(client) = client.upgrade() else {
            return;
        };
        if let Err(error) = client.check_map().await {
            tracing::debug!(%error, "the map of the cluster was not refreshed");
        }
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
            Err(Miss { error, .. }) => {
                tracing::debug!(%node, reason = error.message, "a probe failed");
                client.connections.forget(node);
                false
            }
        };
        let now = client.clock.now();
        match client.drive(|ranking| ranking.handle_probe(now, node, succeeded)) {
            Some(next) => pause = next,
            None => return,
        }
    }
}

const BAD_MAP: &str =
    "the node did not answer with a map of a cluster; nothing was sent: check the node's version";
/// How long the map can be stale if no failure reveals a change. Every client sends one request per
/// interval, so a shorter one adds idle load to the nodes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// The map is not refreshed more often than this, however many calls ask for it.
const SHORTEST_INTERVAL: Duration = Duration::from_millis(100);

/// Bounds a query for the digest or for a bucket, so that a dead node delays a refresh only
/// briefly. It must cover a handshake and a round trip.
const DIGEST_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a node that hangs can delay the answer that a bucket does not exist.
const LONGEST_SEARCH: Duration = Duration::from_secs(3);

/// The map may have come from another node than its digest, so it is fetched again after this time.
const LONGEST_TRUST: Duration = Duration::from_secs(600);

const NODES_ASKED_FOR_BUCKET: usize = 4;
