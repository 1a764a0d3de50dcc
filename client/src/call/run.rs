//! Runs one call: chooses a node, asks it, and follows the retry policy after a failure.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use super::ClientCore;
use super::progress::{AttemptError, CallProgress};
use super::request::{
    Location, as_write, is_large, location, may_follow_zone, measured_access, needed_bucket,
    queued_access, weight,
};
use crate::admission::CallPermit;
use crate::clock;
use crate::error::{Error, ErrorKind};
use crate::operation_id::is_of_idempotency_key;
use crate::retry::{Access, Cause, Decision, GRACE_OF_COORDINATOR, RetryState, StopReason};
use crate::routing::{ClusterMap, Ranking, has_write_affinity, needs_one_coordinator};
use ring::{NodeId, NodeRole, PreferenceList, Ring};
use wire::{FailureCode, FailureKind, OperationId, Request, Response};

/// How to run a call, besides the request itself.
#[derive(Debug)]
pub(crate) struct CallOptions {
    pub(crate) route: Route,
    pub(crate) access: Access,
    /// `None` for the client's default.
    pub(crate) timeout: Option<Duration>,
    pub(crate) operation: Option<OperationId>,
}

/// Which nodes may be asked.
#[derive(Debug)]
pub(crate) enum Route {
    /// The owners of the request's key.
    Owners,
    /// This node only.
    Node(NodeId),
    /// Any node.
    Any,
}

/// A request, and how to run it.
pub(super) struct OutgoingCall {
    pub(super) options: CallOptions,
    pub(super) request: Request,
}

/// The nodes that a call may ask, the best one first, and its permit for that node.
struct AdmittedCall {
    nodes: Vec<NodeId>,
    /// `None` for a request that does not wait in a queue.
    permit: Option<CallPermit>,
}

/// The answer to a call that succeeded.
#[derive(Debug)]
pub(crate) struct CallReply {
    pub(crate) node: NodeId,
    pub(crate) response: Response,
    /// Whether no other attempt of the call can have been applied.
    pub(crate) others_not_applied: bool,
    /// How many requests were sent.
    pub(crate) attempts: u32,
}

impl CallOptions {
    /// Options of a read, which needs no operation id.
    pub(crate) fn read(route: Route, timeout: Option<Duration>) -> Self {
        Self {
            route,
            access: Access::Read,
            timeout,
            operation: None,
        }
    }
}

impl ClientCore {
    /// Waits for a permit of a node, then tries until the deadline. `attempts` is kept up to date
    /// with the number of attempts. [`ClientCore::call`] adds the span and the observer.
    pub(super) async fn run_call(
        self: &Arc<Self>,
        mut call: Box<OutgoingCall>,
        attempts: &AtomicU32,
    ) -> Result<CallReply, Error> {
        call.options.timeout = self.wait_until_connected(call.options.timeout).await?;
        if let Request::Find(_) = call.request {
            return Box::pin(self.collect_candidates(*call, attempts)).await;
        }
        let admitted = self.wait_for_permit(&call.options, &call.request).await?;
        // Boxed, so that a waiting call does not take the memory of this much larger future.
        Box::pin(self.try_until_deadline(*call, admitted, attempts)).await
    }

    /// Waits until a node can take one more call.
    async fn wait_for_permit(
        &self,
        options: &CallOptions,
        request: &Request,
    ) -> Result<AdmittedCall, Error> {
        let begun = self.clock.now();
        let weight = weight(request);
        let admitted_at = |node, mut nodes: Vec<NodeId>, permit| {
            nodes.sort_by_key(|&other| other != node);
            let permit = Some(permit);
            Ok(AdmittedCall { nodes, permit })
        };
        loop {
            let nodes = self.nodes_for(&options.route, request);
            let (Some(access), Some(&first)) = (queued_access(request), nodes.first()) else {
                let permit = None;
                return Ok(AdmittedCall { nodes, permit });
            };
            let (node, queue) = {
                let others = nodes.iter().skip(1).copied();
                let others = others.filter(|&node| !self.ranking().is_avoided(node));
                self.admission().shortest_queue(first, others, access)
            };
            if let Some(permit) = queue.try_acquire(weight) {
                return admitted_at(node, nodes, permit);
            }
            // There may be many waiting calls, so each keeps as little memory as possible.
            drop(nodes);
            let timeout = options.timeout.unwrap_or(self.profile.timeout);
            let limit = self.profile.queue_timeout;
            if let Some(permit) = self
                .admission()
                .wait_in(queue, weight, begun, timeout, limit)
                .await?
            {
                return admitted_at(node, self.nodes_for(&options.route, request), permit);
            }
        }
    }

    async fn try_until_deadline(
        self: &Arc<Self>,
        call: OutgoingCall,
        admitted: AdmittedCall,
        attempts: &AtomicU32,
    ) -> Result<CallReply, Error> {
        let OutgoingCall {
            options,
            mut request,
        } = call;
        let AdmittedCall {
            mut nodes,
            mut permit,
        } = admitted;
        self.budget().handle_call();
        let mut progress = self.begin(&options, &request);
        loop {
            if let Route::Node(node) = options.route {
                // Boxed, because few calls need this future.
                let presence = Box::pin(self.check_presence(node, &request, &progress.retry));
                if let Err(error) = presence.await {
                    return Err(progress.into_error(&error, StopReason::Final, &options));
                }
                nodes = self.nodes_for(&options.route, &request);
            }
            let Some(node) = progress.retry.choose(&nodes) else {
                return Err(Error::local(ErrorKind::BadRequest, UNKNOWN_NODE));
            };
            attempts.store(progress.retry.attempts(), Ordering::Relaxed);
            let begun = self.clock.now();
            let permit = permit.take();
            let request = &mut request;
            let (node, result) = self
                .ask(node, &nodes, &options, request, permit, &mut progress)
                .await;
            let CallProgress { retry, log } = &mut progress;
            retry.handle_attempt_end(begun, self.clock.now());
            attempts.store(retry.attempts(), Ordering::Relaxed);
            let error = match result {
                Ok(response) => {
                    return Ok(CallReply {
                        node,
                        response,
                        others_not_applied: retry.others_not_applied(),
                        attempts: retry.attempts(),
                    });
                }
                Err(error) => error,
            };
            log.add(&error);
            if self.check_open().is_err() {
                return Err(progress
                    .into_error(&error, StopReason::Final, &options)
                    .of_closed_client());
            }
            let (at, refresh) = match self.decide(retry, &error, nodes.len()) {
                Decision::Retry { at, refresh } => (at, refresh),
                Decision::Stop(reason) => {
                    return Err(progress.into_error(&error, reason, &options));
                }
            };
            if refresh
                && self
                    .is_final_after_refresh(&error, &options.route, request, retry)
                    .await
            {
                return Err(progress.into_error(&error, StopReason::Final, &options));
            }
            self.clock.sleep_until(at).await;
            nodes = self.nodes_for(&options.route, request);
        }
    }

    pub(super) fn begin(&self, options: &CallOptions, request: &Request) -> CallProgress {
        let timeout = options.timeout.unwrap_or(self.profile.timeout);
        let retries = self.profile.max_retries;
        let mut retry = RetryState::new(self.clock.now(), timeout, options.access, retries);
        retry.set_large(is_large(request));
        if as_write(request).is_some_and(needs_one_coordinator) {
            retry.set_needs_one_coordinator();
        }
        let age_ms = match request {
            Request::Strong(strong) => strong.age_ms,
            _ => as_write(request).map_or(0, |write| write.age_ms),
        };
        retry.handle_tried_before(Duration::from_millis(age_ms));
        CallProgress::new(retry)
    }

    fn decide(
        self: &Arc<Self>,
        retry: &mut RetryState,
        error: &AttemptError,
        nodes: usize,
    ) -> Decision {
        let now = self.clock.now();
        let fraction = clock::random_fraction();
        let mut budget = self.budget();
        let decision = retry.handle_failure(now, &error.report, nodes, &mut budget, fraction);
        drop(budget);
        let node = error.report.node;
        let reason = &error.message;
        tracing::debug!(%node, ?decision, reason, "an attempt failed");
        let is_misrouted = error.report.cause == Cause::Failed(FailureKind::NotOwner);
        if is_misrouted && matches!(decision, Decision::Stop(_)) {
            // The next call must not make the same mistake.
            let client = Arc::clone(self);
            self.runtime
                .spawn(async move { client.refresh_if_due(Some(node)).await });
        }
        decision
    }

    /// Returns the nodes to ask, the best one first. If any node will do, the order starts at a
    /// random one with a role.
    fn nodes_for(&self, route: &Route, request: &Request) -> Vec<NodeId> {
        let map = self.map();
        let zone = self.place.zone.as_ref();
        let zone = zone.filter(|_| may_follow_zone(request, &map, self.profile.default_w()));
        let mut near = Vec::new();
        let mut owners = |owners: PreferenceList| {
            let role = |node| map.ring().layout().roles().role(node);
            let is_near = |&node: &NodeId| {
                zone.is_some_and(|zone| role(node).is_some_and(|role| role.zone == *zone))
            };
            near.extend(owners.iter().filter(is_near));
            owners.as_slice().to_vec()
        };
        let is_sloppy = as_write(request).is_some_and(|write| map.is_sloppy(write));
        let mut nodes: Vec<NodeId> = match (route, location(request)) {
            (Route::Node(node), _) => {
                return map.node(*node).map(|info| info.node).into_iter().collect();
            }
            (Route::Owners, Some((bucket, Location::PartitionKey(key)))) => {
                let mut nodes = owners(map.owners_of(bucket, key));
                if is_sloppy {
                    nodes.extend(map.stand_ins_of(bucket, key));
                }
                nodes
            }
            (Route::Owners, Some((bucket, Location::RingPartition(partition)))) => map
                .owners_of_partition(bucket, partition)
                .map(owners)
                .unwrap_or_default(),
            (Route::Owners, None) | (Route::Any, _) => all_nodes(&map),
        };
        let now = self.clock.now();
        let ranking = self.ranking();
        match (measured_access(request), as_write(request)) {
            // The first owner usually is the proposer.
            _ if matches!(request, Request::Strong(_)) => {
                ranking.order_for_write(now, true, &mut nodes);
            }
            (_, Some(write)) if needs_one_coordinator(write) => {
                nodes.sort_by_key(|&node| {
                    ranking.is_avoided(node)
                        || ranking.has_been_silent(now, node, GRACE_OF_COORDINATOR)
                });
            }
            (_, Some(write)) => {
                let has_affinity =
                    has_write_affinity(write) || is_of_idempotency_key(write.operation);
                ranking.prefer(now, if has_affinity { &[] } else { &near }, &mut nodes);
                ranking.order_for_write(now, has_affinity, &mut nodes);
            }
            (Some(_), None) => {
                ranking.order_for_read(now, &mut nodes);
                ranking.prefer(now, &near, &mut nodes);
            }
            (None, None) => ranking.order(&mut nodes),
        }
        if self.place.fails_over && matches!(route, Route::Owners) {
            nodes.splice(..0, failover_nodes(&map, &ranking, request));
        }
        nodes
    }

    /// Refreshes the map, and returns whether the error remains: the bucket was dropped, no node
    /// knows it, or the only node that may be asked is not an owner.
    async fn is_final_after_refresh(
        self: &Arc<Self>,
        error: &AttemptError,
        route: &Route,
        request: &Request,
        retry: &RetryState,
    ) -> bool {
        let timeout = retry.attempt_timeout(self.clock.now());
        // If no node sends a newer map in time, the call goes on with the old one.
        tokio::time::timeout(timeout, self.refresh_if_due(Some(error.report.node)))
            .await
            .ok();
        if error.code == Some(FailureCode::DROPPED_BUCKET) {
            self.forget_bucket(needed_bucket(request).unwrap_or_default());
        } else if error.report.cause == Cause::Failed(FailureKind::UnknownBucket)
            && let Some(name) = needed_bucket(request)
        {
            tokio::time::timeout(timeout, Box::pin(self.discover_bucket(name)))
                .await
                .ok();
        }
        let is_known = |name: &str| self.map().bucket(name).is_some();
        match error.report.cause {
            Cause::Failed(FailureKind::UnknownBucket) => {
                !needed_bucket(request).is_some_and(is_known)
            }
            Cause::Failed(FailureKind::NotOwner) => matches!(route, Route::Node(_)),
            _ => false,
        }
    }
}

/// Returns all nodes from a random one on, those with a role in the client's region first.
fn all_nodes(map: &ClusterMap) -> Vec<NodeId> {
    let mut nodes: Vec<_> = map.nodes().map(|info| info.node).collect();
    let first = clock::random_below(nodes.len());
    nodes.rotate_left(first);
    // A node without a role may run an older release, or be switched off for good.
    let owns_in = |ring: &Ring, node| {
        ring.layout()
            .roles()
            .role(node)
            .is_some_and(NodeRole::may_own)
    };
    nodes.sort_by_key(|&node| {
        (
            !owns_in(map.ring(), node),
            !owns_in(map.all_regions(), node),
        )
    });
    nodes
}

/// Returns the healthy owners in other regions, if most of those in this one are avoided.
fn failover_nodes(map: &ClusterMap, ranking: &Ranking, request: &Request) -> Vec<NodeId> {
    let (bucket, partition) = match location(request) {
        Some((bucket, Location::PartitionKey(key))) => (bucket, map.ring_partition(bucket, key)),
        Some((bucket, Location::RingPartition(partition))) => (bucket, partition),
        None => return Vec::new(),
    };
    let is_healthy = |node: &NodeId| !ranking.is_avoided(*node);
    let near = map.owners_of_partition(bucket, partition);
    let Some(near) = near.filter(|near| near.iter().filter(is_healthy).count() <= near.len() / 2)
    else {
        return Vec::new();
    };
    let mut all = map.owners_in_all_regions(bucket, partition);
    all.retain(|node| !near.contains(*node) && is_healthy(node));
    all
}

const UNKNOWN_NODE: &str =
    "the cluster has no such node; nothing was sent: `Client::topology` lists the nodes";
