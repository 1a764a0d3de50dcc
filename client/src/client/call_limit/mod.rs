//! Limits how many calls are in flight at each node.
//!
//! ```text
//!   join_all(100,000 puts) ──> queue of their first owner ──> 64 or more in flight ──> node
//! ```
//!
//! Each node has one queue for reads and one for writes, because a node whose store lags refuses
//! writes but still answers reads. Calls leave the queue in the order in which they arrived, as
//! fast as the [`CallWindow`](crate::retry::CallWindow) allows. Large requests also take turns
//! (`weight`). Retries have permits of their own,
//! so a call that has started never waits behind one that has not. A waiting call takes only the
//! memory of its future. When a node fails, its queues are closed and the waiting calls turn to
//! another owner.

mod queue;
mod weight;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::ClientInner;
use super::call::CallOptions;
use crate::error::{Error, ErrorKind};
use crate::lock::lock;
use crate::retry::Access;
use queue::{MAX_WAITING, NodeQueue, PermitKind, WaitingCount};
use ring::NodeId;
use weight::weight;
use wire::{Request, SessionWork};

pub(super) use queue::CallPermit;

/// The queues of all nodes.
#[derive(Debug, Default)]
pub(super) struct CallLimiter {
    queues: Mutex<NodeQueues>,
    /// When a node last completed a call, in milliseconds.
    last_progress: AtomicU64,
}

#[derive(Debug, Default)]
struct NodeQueues {
    open: BTreeMap<(NodeId, Access), Arc<NodeQueue>>,
    /// The shortest round trips to nodes whose queues were closed. A node that has just recovered
    /// is often busy, so a new measurement would be too high.
    round_trips: BTreeMap<NodeId, Duration>,
}

/// The nodes that a call may ask, the best one first, and its permit for that node.
pub(super) struct AdmittedCall {
    pub(super) nodes: Vec<NodeId>,
    /// `None` for a request that does not wait in a queue.
    pub(super) permit: Option<CallPermit>,
}

impl ClientInner {
    /// Waits until a node can take one more call.
    ///
    /// This time does not count towards the call's timeout. But the call fails if no node has
    /// completed any call of this client for as long as that timeout, so it does not wait for a
    /// cluster that is down.
    pub(super) async fn wait_for_permit(
        &self,
        options: &CallOptions,
        request: &Request,
    ) -> Result<AdmittedCall, Error> {
        let (begun, weight) = (self.clock.now(), weight(request));
        let admitted_at = |node: NodeId, permit| {
            let mut nodes = self.nodes_for(&options.route, request);
            nodes.sort_by_key(|&other| other != node);
            AdmittedCall {
                nodes,
                permit: Some(permit),
            }
        };
        loop {
            let nodes = self.nodes_for(&options.route, request);
            let (Some(access), Some((&first, others))) =
                (queued_access(request), nodes.split_first())
            else {
                return Ok(AdmittedCall {
                    nodes,
                    permit: None,
                });
            };
            let (node, queue) = self.shortest_queue(first, others, access);
            if let Some(permit) = queue.try_acquire(weight) {
                if node != first {
                    return Ok(admitted_at(node, permit));
                }
                return Ok(AdmittedCall {
                    nodes,
                    permit: Some(permit),
                });
            }
            // There may be many waiting calls, so each keeps as little memory as possible.
            drop(nodes);
            if let Some(permit) = self.wait_in(queue, weight, begun, options).await? {
                return Ok(admitted_at(node, permit));
            }
        }
    }

    /// Waits for the permit of a retry or of a hedge. Returns `None` if the node has failed
    /// meanwhile, or the timeout has passed.
    pub(super) async fn retry_permit(
        &self,
        node: NodeId,
        access: Access,
        request: &Request,
        timeout: Duration,
    ) -> Option<CallPermit> {
        let queue = self.call_limiter.queue(node, access);
        let acquired = queue.acquire(PermitKind::Retry, weight(request));
        tokio::time::timeout(timeout, acquired).await.ok().flatten()
    }

    /// Returns the queue in which a call should wait. A write waits for its first owner; a read
    /// goes to an owner with a free permit, or to the one with the fewest waiting calls.
    fn shortest_queue(
        &self,
        first: NodeId,
        others: &[NodeId],
        access: Access,
    ) -> (NodeId, Arc<NodeQueue>) {
        let mut best = (first, self.call_limiter.queue(first, access));
        if access == Access::Write || best.1.has_free_permit() {
            return best;
        }
        let health = self.health();
        for &node in others.iter().filter(|node| !health.is_avoided(**node)) {
            let queue = self.call_limiter.queue(node, access);
            if queue.has_free_permit() {
                return (node, queue);
            }
            if queue.waiting() < best.1.waiting() {
                best = (node, queue);
            }
        }
        best
    }

    /// Waits in a queue for a permit. Returns `None` if the queue was closed, because its node has
    /// failed.
    async fn wait_in(
        &self,
        queue: Arc<NodeQueue>,
        weight: u32,
        begun: Duration,
        options: &CallOptions,
    ) -> Result<Option<CallPermit>, Error> {
        let timeout = options.timeout.unwrap_or(self.profile.timeout);
        let limit = self.profile.queue_timeout;
        let limit = limit.map_or(Duration::MAX, |wait| begun.saturating_add(wait));
        let _waiting = WaitingCount::new(&queue).ok_or_else(too_many_waiting)?;
        let mut acquired = pin!(queue.acquire(PermitKind::First, weight));
        loop {
            let last_progress = begun.max(self.call_limiter.last_progress());
            let until = last_progress.saturating_add(timeout);
            let now = self.clock.now();
            let waited = now.saturating_sub(begun);
            if until.min(limit) <= now {
                return Err(waited_too_long(waited, limit <= now));
            }
            // The longer a call has waited, the less often it wakes up: there may be 300,000.
            let until = until
                .max(now.saturating_add(waited.min(LONGEST_SLEEP)))
                .min(limit);
            let left = until.saturating_sub(now);
            if let Ok(permit) = tokio::time::timeout(left, &mut acquired).await {
                return Ok(permit);
            }
        }
    }
}

impl CallLimiter {
    /// Records that a node has completed a call, or has reported an error that is final.
    pub(super) fn handle_progress(&self, now: Duration) {
        let now = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        self.last_progress.store(now, Ordering::Relaxed);
    }

    /// Closes the queues of a node that has failed, so that waiting calls turn to another owner.
    pub(super) fn close(&self, node: NodeId) {
        let mut queues = lock(&self.queues);
        for access in [Access::Read, Access::Write] {
            if let Some(queue) = queues.open.remove(&(node, access)) {
                queue.close();
                let round_trip = queue.round_trip();
                let known = queues.round_trips.entry(node).or_insert(round_trip);
                *known = round_trip.min(*known);
            }
        }
    }

    fn last_progress(&self) -> Duration {
        Duration::from_millis(self.last_progress.load(Ordering::Relaxed))
    }

    fn queue(&self, node: NodeId, access: Access) -> Arc<NodeQueue> {
        let NodeQueues { open, round_trips } = &mut *lock(&self.queues);
        let round_trip = || round_trips.get(&node).copied().unwrap_or(Duration::MAX);
        let queue = open.entry((node, access));
        Arc::clone(queue.or_insert_with(|| Arc::new(NodeQueue::new(round_trip()))))
    }
}

/// Returns whether a request is so large that it takes turns with others.
pub(super) fn is_large(request: &Request) -> bool {
    weight(request) > 0
}

/// Returns in which of a node's queues a request waits. `None` for requests that a node answers
/// from memory.
pub(super) fn queued_access(request: &Request) -> Option<Access> {
    match request {
        Request::Read(_)
        | Request::Scan(_)
        | Request::Keys(_)
        | Request::Inspect(_)
        | Request::Contents(_) => Some(Access::Read),
        Request::Write(_) => Some(Access::Write),
        Request::InSession(session) => Some(match &session.work {
            SessionWork::Read(_) | SessionWork::Scan(_) => Access::Read,
            SessionWork::Write(_) => Access::Write,
        }),
        Request::Topology
        | Request::CreateBucket(_)
        | Request::Status
        | Request::MemberInfo { .. }
        | Request::Vnodes { .. }
        | Request::Unreachable
        | Request::NodeStatus
        | Request::Ring(_)
        | Request::Drain(_)
        | Request::DrainAcceptingOutage => None,
    }
}

fn waited_too_long(waited: Duration, reached_limit: bool) -> Error {
    let reason = if reached_limit {
        "the `queue_timeout` of its profile: start fewer calls at a time, or raise it"
    } else {
        "and no node has completed a call lately: check that the nodes can be reached"
    };
    let waited = waited.as_millis();
    let message =
        format!("the call waited in this client for {waited} ms, {reason}; nothing was sent");
    Error::local(ErrorKind::Timeout, message)
}

fn too_many_waiting() -> Error {
    let message = format!(
        "{MAX_WAITING} calls already wait in this client for one node; nothing was sent: let some \
         of them finish first"
    );
    Error::local(ErrorKind::Overloaded, message)
}

/// A waiting call checks at least this often whether nodes still complete calls.
const LONGEST_SLEEP: Duration = Duration::from_secs(60);
