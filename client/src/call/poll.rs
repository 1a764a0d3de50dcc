//! Sends the polls of watches. They wait on purpose, so they have connections of their own, and
//! bypass queues, hedges and the measurement of latencies. A poll ends when its node falls silent
//! and another owner answers.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use super::ClientCore;
use super::connections::Connections;
use crate::error::{Error, ErrorKind};
use crate::lock::lock;
use ring::NodeId;
use transport::{EndpointConfig, TransportError};
use wire::call::{Access, AttemptTiming, Cause, LONGEST_QUIET, Liveness, policy, stamp};
use wire::trace::Envelope;
use wire::{FailureCode, FailureKind, Outcome, Request, Response, WatchRequest, WatchResponse};

/// All connections for polls.
pub(super) struct PollPools {
    config: Mutex<EndpointConfig>,
    /// `None` once the client is closed.
    pools: Mutex<Option<Vec<Weak<PollPool>>>>,
}

/// One connection to each node. Each of its users has one poll in flight at most.
#[derive(Debug)]
pub(crate) struct PollPool {
    connections: Arc<Connections>,
    patience: Mutex<Patience>,
    /// When polls were abandoned. The nodes keep them until their wait is over.
    abandoned: Mutex<VecDeque<Duration>>,
    pingers: Mutex<BTreeMap<NodeId, Pinger>>,
}

/// Held by the one waiting poll that pings a node.
type Pinger = Arc<tokio::sync::Mutex<()>>;

/// How long a node may take for a poll beside its wait. It grows while polls are slow: a busy node
/// would otherwise send each page several times, always too late.
#[derive(Debug, Clone, Copy)]
struct Patience(Duration);

impl Patience {
    /// Notes how long a poll took beside its wait, whether it was answered or not.
    fn observe(&mut self, took: Duration) {
        let wanted = took
            .saturating_mul(4)
            .max(self.0.saturating_sub(self.0 / 8));
        self.0 = wanted.clamp(LEAST_PATIENCE, MOST_PATIENCE);
    }
}

impl PollPool {
    pub(crate) fn handle_departure(&self, now: Duration) {
        lock(&self.abandoned).push_back(now);
    }

    fn has_room(self: &Arc<Self>, now: Duration) -> bool {
        let mut abandoned = lock(&self.abandoned);
        while abandoned
            .pop_front_if(|left| now.saturating_sub(*left) > LONGEST_POLL)
            .is_some()
        {}
        Arc::strong_count(self) + abandoned.len() <= POLLS_PER_POOL
    }
}

impl PollPools {
    pub(super) fn new(config: &EndpointConfig) -> Self {
        Self {
            config: Mutex::new(config.clone()),
            pools: Mutex::new(Some(Vec::new())),
        }
    }

    /// Uses renewed certificates for new connections.
    pub(super) fn renew(&self, config: &EndpointConfig) -> Result<(), TransportError> {
        let pools = lock(&self.pools);
        for pool in pools.iter().flatten().filter_map(Weak::upgrade) {
            pool.connections.renew(config)?;
        }
        lock(&self.config).clone_from(config);
        Ok(())
    }

    pub(super) async fn close(&self) {
        let pools = lock(&self.pools).take().unwrap_or_default();
        for pool in pools.iter().filter_map(Weak::upgrade) {
            pool.connections.close().await;
        }
    }
}

impl ClientCore {
    /// Returns connections with room for one more poll.
    pub(crate) fn poll_pool(&self) -> Result<Arc<PollPool>, Error> {
        let mut pools = lock(&self.poll_pools.pools);
        let pools = pools.as_mut().ok_or_else(closed)?;
        pools.retain(|pool| pool.strong_count() > 0);
        let mut free = pools.iter().filter_map(Weak::upgrade);
        if let Some(pool) = free.find(|pool| pool.has_room(self.clock.now())) {
            return Ok(pool);
        }
        let connections = Connections::new(&lock(&self.poll_pools.config), self.runtime.clone());
        let connections =
            connections.map_err(|error| Error::local(ErrorKind::Setup, error.to_string()))?;
        let pool = Arc::new(PollPool {
            connections: Arc::new(connections),
            patience: Mutex::new(Patience(LEAST_PATIENCE)),
            abandoned: Mutex::default(),
            pingers: Mutex::default(),
        });
        pools.push(Arc::downgrade(&pool));
        Ok(pool)
    }

    /// Returns the owners of a partition in the order in which to poll them. Most writes reach the
    /// first owner first.
    pub(crate) fn owners_to_poll(&self, bucket: &str, partition: u32) -> Vec<NodeId> {
        let owners = self.map().owners_of_partition(bucket, partition);
        let mut owners: Vec<NodeId> = owners.iter().flat_map(|list| list.iter()).collect();
        self.ranking().order(&mut owners);
        owners
    }

    /// Sends a poll to one of its partition's `owners`.
    pub(crate) async fn poll(
        self: &Arc<Self>,
        pool: &PollPool,
        node: NodeId,
        owners: &[NodeId],
        poll: WatchRequest,
        insists: bool,
    ) -> Result<WatchResponse, Error> {
        let begun = self.clock.now();
        let has_substitute = |liveness: &mut Liveness| {
            let substitute = liveness.substitute(node, begun, owners.iter().copied());
            substitute.is_some()
        };
        tokio::select! {
            biased;
            result = self.send_poll(pool, node, poll, insists) => result,
            () = self.until(&pool.connections, has_substitute) => {
                pool.handle_departure(self.clock.now());
                let message = format!(
                    "node {node} does not answer; the cursor still holds: check that it is running"
                );
                Err(self.poll_error(node, Cause::Silent, None, message))
            }
            never = self.keep_pinging(pool, node) => match never {},
        }
    }

    /// Pings a node regularly, unless another poll does. Thousands of polls may wait for one node.
    async fn keep_pinging(self: &Arc<Self>, pool: &PollPool, node: NodeId) -> Infallible {
        let pinger = Arc::clone(lock(&pool.pingers).entry(node).or_default());
        let _pinger = pinger.lock().await;
        loop {
            tokio::time::sleep(LONGEST_QUIET).await;
            self.drive_over(&pool.connections, |ranking| ranking.liveness.ping(node));
        }
    }

    async fn send_poll(
        self: &Arc<Self>,
        pool: &PollPool,
        node: NodeId,
        poll: WatchRequest,
        insists: bool,
    ) -> Result<WatchResponse, Error> {
        let wait = Duration::from_millis(poll.wait_ms.into());
        let began = self.clock.uptime();
        let timeout = wait + lock(&pool.patience).0;
        let mut request = Request::Watch(poll);
        let now = self.clock.now();
        stamp(&mut request, AttemptTiming::of_read(now, timeout), now);
        let map = self.map();
        // Hundreds of partitions would each wait for a node that is down. The handshake goes on.
        let is_avoided = self.ranking().is_avoided(node);
        let patience = if is_avoided { Duration::ZERO } else { CONNECT };
        if !is_avoided && pool.connections.open(&map, node).is_none() {
            self.drive_over(&pool.connections, |ranking| ranking.liveness.ping(node));
        }
        let (cause, code, message) = match pool.connections.connection(&map, node, patience).await {
            Ok(connection) => {
                let sent = self.transmit(
                    node,
                    &connection,
                    &request,
                    Envelope::default(),
                    wire::Markers {
                        insists,
                        is_background: self.is_background(),
                    },
                    timeout,
                );
                let answer = sent.await;
                lock(&pool.patience).observe(self.clock.uptime().saturating_sub(began + wait));
                match answer {
                    Ok(Response::Watch(response)) => {
                        let now = self.clock.now();
                        self.drive(|ranking| ranking.liveness.handle_heard(now, node));
                        return Ok(response);
                    }
                    Ok(_) => return Err(Error::unexpected(node, Outcome::NotApplied)),
                    Err(error) => (error.report.cause, error.code, error.message),
                }
            }
            Err(error) => (error.cause, None, error.message),
        };
        if lock(&self.poll_pools.pools).is_none() {
            return Err(closed());
        } else if policy(cause, Access::Read).avoid {
            self.avoid(node);
        } else if cause == Cause::Failed(FailureKind::NotOwner) {
            self.refresh_if_due(Some(node)).await;
        }
        Err(self.poll_error(node, cause, code, message))
    }

    fn poll_error(
        &self,
        node: NodeId,
        cause: Cause,
        code: Option<FailureCode>,
        message: String,
    ) -> Error {
        let map = self.map();
        let error = Error::local(cause.into(), message).with(|details| {
            details.code = code;
            details.node = Some(node);
            details.attempts = 1;
        });
        error.with_names(|node| map.unique_name_of(node))
    }
}

fn closed() -> Error {
    let message = "the client is closed; the cursors still hold: resume with another client";
    Error::local(ErrorKind::Setup, message)
}

/// A node stops reading a connection that has twice as many unanswered requests.
const POLLS_PER_POOL: usize = 4_096;
/// The initial and lowest patience. Much less would time out polls at a briefly busy node, which
/// would then send its pages again.
const LEAST_PATIENCE: Duration = Duration::from_secs(3);
/// Caps the patience, so that slow polls cannot delay the move to another owner without bound.
const MOST_PATIENCE: Duration = Duration::from_secs(30);
/// How long a poll waits for a connection before the watch tries the next owner.
const CONNECT: Duration = Duration::from_secs(1);
/// How long an abandoned poll may still occupy its node: the longest wait of 30 seconds plus
/// `MOST_PATIENCE`. With a shorter time, a pool could exceed `POLLS_PER_POOL` at the node.
const LONGEST_POLL: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::{Duration, LEAST_PATIENCE, MOST_PATIENCE, Patience};

    #[test]
    fn patience_grows_with_slow_polls_and_shrinks_with_fast_ones() {
        let mut patience = Patience(LEAST_PATIENCE);
        (0..2).for_each(|_| patience.observe(patience.0));
        assert_eq!(patience.0, MOST_PATIENCE);
        (0..20).for_each(|_| patience.observe(Duration::ZERO));
        assert_eq!(patience.0, LEAST_PATIENCE);
    }
}
