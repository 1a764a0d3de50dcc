//! Runs one call: chooses a node, asks it, and follows the retry policy after a failure.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use super::ClientCore;
use super::progress::{AttemptError, CallProgress};
use super::request::{
    Location, is_large, location, may_follow_zone, needed_bucket, queued_access, uses_keys, weight,
};
use crate::admission::CallPermit;
use crate::clock;
use crate::error::{Error, ErrorKind};
use crate::routing::ClusterMap;
use ring::{NodeId, NodeRole, PreferenceList, Ring};
use wire::call::{Access, Call, CallSettings, Cause, Decision, StopReason, as_write};
use wire::{FailureCode, FailureKind, OperationId, Request, Response};

/// How to run a call, besides the request itself.
#[derive(Debug)]
pub(crate) struct CallOptions {
    pub(crate) route: Route,
    pub(crate) access: Access,
    /// `None` for the client's default.
    pub(crate) timeout: Option<Duration>,
    /// `None` for the client's default.
    pub(crate) operation: Option<OperationId>,
}

/// Which nodes may be asked.
#[derive(Debug, Clone)]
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
        if uses_keys(&call.request) {
            self.check_region()?;
        }
        let admitted = self.wait_for_permit(&call.options, &call.request).await?;
        if let Request::Find(_) = call.request {
            return Box::pin(self.collect_candidates(*call, admitted.permit, attempts)).await;
        }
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
            let nodes = self.nodes_for(options, request);
            let (Some(access), Some(&first)) = (queued_access(request), nodes.first()) else {
                let permit = None;
                return Ok(AdmittedCall { nodes, permit });
            };
            let (node, queue) = {
                let others = nodes.iter().skip(1).copied();
                // The other owners of the first key may own none of the others.
                let may_move = !matches!(request, Request::ReadMany(_));
                let others = others.filter(|&node| may_move && !self.is_in_trouble(node));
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
                let nodes = self.nodes_for(options, request);
                // The returned permit wakes the next call, so the whole queue leaves a silent node.
                if nodes.first() == Some(&node) || !self.ranking().liveness.is_silent(node) {
                    return admitted_at(node, nodes, permit);
                }
            }
        }
    }

    /// Returns whether a node is silent, or its calls fail.
    pub(super) fn is_in_trouble(&self, node: NodeId) -> bool {
        let ranking = self.ranking();
        ranking.liveness.is_silent(node) || ranking.is_avoided(node)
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
        let mut progress = self.begin(&options, &request);
        loop {
            if let Route::Node(node) = options.route {
                // Boxed, because few calls need this future.
                let presence = Box::pin(self.check_presence(node, &request, &progress.call));
                if let Err(error) = presence.await {
                    return Err(progress.into_error(&error, StopReason::Final, &options));
                }
                nodes = self.nodes_for(&options, &request);
            }
            let now = self.clock.now();
            let first = self.drive(|ranking| progress.call.begin_round(now, &nodes, ranking));
            let Some(first) = first else {
                return Err(Error::local(ErrorKind::BadRequest, UNKNOWN_NODE));
            };
            attempts.store(progress.call.attempts(), Ordering::Relaxed);
            let request = &mut request;
            let ended = self
                .run_round(first, &nodes, request, permit.take(), &mut progress)
                .await;
            let call = &progress.call;
            attempts.store(call.attempts(), Ordering::Relaxed);
            let (error, decision) = match ended {
                Ok((node, response)) => {
                    return Ok(CallReply {
                        node,
                        response,
                        others_not_applied: call.others_not_applied(),
                        attempts: call.attempts(),
                    });
                }
                Err(failed) => failed,
            };
            if self.check_open().is_err() {
                return Err(progress
                    .into_error(&error, StopReason::Final, &options)
                    .of_closed_client());
            }
            let (at, refresh) = match decision {
                Decision::Retry { .. } if matches!(request, Request::ReadMany(_)) => {
                    return Err(progress.into_error(&error, StopReason::Attempts, &options));
                }
                Decision::Retry { at, refresh } => (at, refresh),
                Decision::Stop(reason) => {
                    self.refresh_if_misrouted(&error);
                    return Err(progress.into_error(&error, reason, &options));
                }
            };
            let timeout = call.attempt_timeout(self.clock.now());
            if refresh
                && self
                    .is_final_after_refresh(&error, &options.route, request, timeout)
                    .await
            {
                return Err(progress.into_error(&error, StopReason::Final, &options));
            }
            self.clock.sleep_until(at).await;
            nodes = self.nodes_for(&options, request);
        }
    }

    pub(super) fn begin(&self, options: &CallOptions, request: &Request) -> CallProgress {
        let settings = CallSettings {
            access: options.access,
            timeout: options.timeout.unwrap_or(self.profile.timeout),
            max_retries: self.profile.max_retries,
            // Nodes delay background work on purpose, so a hedge would only double it.
            may_hedge: matches!(options.route, Route::Owners) && !self.is_background(),
            is_large: is_large(request),
        };
        let now = self.clock.now();
        CallProgress::new(Call::new(now, request, settings, &mut self.budget()))
    }

    /// Keeps the next call from asking a node that is no owner.
    fn refresh_if_misrouted(self: &Arc<Self>, error: &AttemptError) {
        if error.report.cause == Cause::Failed(FailureKind::NotOwner) {
            let (client, node) = (Arc::clone(self), error.report.node);
            self.runtime
                .spawn(async move { client.refresh_if_due(Some(node)).await });
        }
    }

    /// Returns the nodes to ask, the best one first. If any node will do, the order starts at a
    /// random one with a role.
    pub(super) fn nodes_for(&self, options: &CallOptions, request: &Request) -> Vec<NodeId> {
        let (map, route) = (self.map(), &options.route);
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
        let (now, ranking) = (self.clock.now(), self.ranking());
        ranking.order_for(now, request, &near, &mut nodes);
        if self.place.fails_over && matches!(route, Route::Owners) {
            // A read in another region may miss a write, so a short silence is not enough.
            let is_healthy = |&node: &NodeId| {
                !ranking.is_avoided(node)
                    && !ranking
                        .liveness
                        .is_given_up(now, node, wire::call::PATIENCE)
            };
            nodes.splice(..0, failover_nodes(&map, request, is_healthy));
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
        timeout: Duration,
    ) -> bool {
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
    // A node without a role may be switched off for good.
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

/// Returns the healthy owners in other regions, if most of those in this one are not healthy.
fn failover_nodes(
    map: &ClusterMap,
    request: &Request,
    is_healthy: impl Fn(&NodeId) -> bool + Copy,
) -> Vec<NodeId> {
    let (bucket, partition) = match location(request) {
        Some((bucket, Location::PartitionKey(key))) => (bucket, map.ring_partition(bucket, key)),
        Some((bucket, Location::RingPartition(partition))) => (bucket, partition),
        None => return Vec::new(),
    };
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
