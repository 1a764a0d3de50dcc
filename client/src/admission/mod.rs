//! Admission: whether a node gets one more request of this client, and when.
//!
//! ```text
//!   join_all(100,000 puts) ──> queue of the first owner ──> 64 or more in flight ──> throttle
//! ```
//!
//! Each node has one queue for reads and one for writes, because a node whose store lags refuses
//! writes but still answers reads. Calls leave a queue in the order of their arrival, as fast as
//! its `window` allows. Retries have permits of their own, so a call that has started never waits
//! behind one that has not. A waiting call takes only the memory of its future. When a node fails,
//! its queues are closed and the waiting calls turn to another owner. They leave the queue of a
//! silent node one after the other, so that a false alarm does not reset its window.
//!
//! Large requests also take turns, by their weight. If many were sent at once, they would share the
//! network, time out, and send all their bytes again.
//!
//! A window never shrinks below one call, which is still too much if a node has very many clients.
//! So the `throttle` drops requests that the node would probably refuse.

mod queue;
mod throttle;
mod window;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::clock::{self, Clock};
use crate::error::{Error, ErrorKind};
use crate::lock::lock;
use queue::{MAX_WAITING, NodeQueue, PermitKind, WaitingCount};
use ring::NodeId;
use throttle::Throttle;
use wire::FailureKind;
use wire::call::{Access, AttemptReport, Cause, NextStep, policy};

pub(crate) use queue::{CallPermit, ROOM};

tokio::task_local! {
    /// The longest wait in a queue among the calls of [`with_queue_wait`].
    static LONGEST_WAIT: Cell<Duration>;
}

/// Runs concurrent calls, and also returns how long they have waited in queues. An operation of
/// several steps needs that, because the wait does not count towards its timeout.
pub(crate) async fn with_queue_wait<F: Future>(calls: F) -> (F::Output, Duration) {
    let measured = async { (calls.await, LONGEST_WAIT.with(Cell::get)) };
    LONGEST_WAIT.scope(Cell::default(), measured).await
}

/// The load that this client puts on each node.
#[derive(Debug)]
pub(crate) struct Admission {
    clock: Clock,
    nodes: Mutex<BTreeMap<NodeId, NodeLoad>>,
    /// When a node last completed a call, in milliseconds.
    last_progress: AtomicU64,
}

#[derive(Debug, Default)]
struct NodeLoad {
    /// The open queues, indexed by [`Access`].
    queues: [Option<Arc<NodeQueue>>; 2],
    /// The shortest round trip that a closed queue has seen. A node that has just recovered is
    /// often busy, so a new measurement would be too high.
    round_trip: Option<Duration>,
    throttle: Throttle,
}

impl Admission {
    pub(crate) fn new(clock: Clock) -> Self {
        Self {
            clock,
            nodes: Mutex::default(),
            last_progress: AtomicU64::new(0),
        }
    }

    /// Returns the queue in which a call should wait. A write waits for its first owner; a read
    /// goes to an owner with a free permit, or to the one with the fewest waiting calls.
    pub(crate) fn shortest_queue(
        &self,
        first: NodeId,
        others: impl Iterator<Item = NodeId>,
        access: Access,
    ) -> (NodeId, Arc<NodeQueue>) {
        let mut best = (first, self.queue(first, access));
        if access == Access::Write || best.1.has_free_permit() {
            return best;
        }
        for node in others {
            let queue = self.queue(node, access);
            if queue.has_free_permit() {
                return (node, queue);
            }
            if queue.waiting() < best.1.waiting() {
                best = (node, queue);
            }
        }
        best
    }

    /// Waits in a queue for the permit of a first attempt. Returns `None` if the queue was closed,
    /// because its node has failed.
    ///
    /// The wait does not count towards the call's `timeout`. But it fails if no node has completed
    /// any call of this client for that long, so that no call waits for a cluster that is down.
    pub(crate) async fn wait_in(
        &self,
        queue: Arc<NodeQueue>,
        weight: u32,
        begun: Duration,
        timeout: Duration,
        queue_timeout: Option<Duration>,
    ) -> Result<Option<CallPermit>, Error> {
        let limit = queue_timeout.map_or(Duration::MAX, |wait| begun.saturating_add(wait));
        let _waiting = WaitingCount::new(&queue).ok_or_else(too_many_waiting)?;
        let mut acquired = pin!(queue.acquire(PermitKind::First, weight));
        loop {
            let last_progress = begun.max(Duration::from_millis(
                self.last_progress.load(Ordering::Relaxed),
            ));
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
                let waited = self.clock.now().saturating_sub(begun);
                LONGEST_WAIT
                    .try_with(|longest| longest.set(longest.get().max(waited)))
                    .ok();
                return Ok(permit);
            }
        }
    }

    /// Waits for the permit of a retry or of a hedge. Returns `None` if the node has failed
    /// meanwhile, or the timeout has passed.
    pub(crate) async fn retry_permit(
        &self,
        node: NodeId,
        access: Access,
        weight: u32,
        timeout: Duration,
    ) -> Option<CallPermit> {
        let queue = self.queue(node, access);
        let acquired = queue.acquire(PermitKind::Retry, weight);
        tokio::time::timeout(timeout, acquired).await.ok().flatten()
    }

    /// Decides at random whether to drop a request, because the node has recently refused many.
    pub(crate) fn is_throttled(&self, node: NodeId) -> bool {
        let now = self.clock.now();
        let fraction = clock::random_fraction();
        self.with(node, |load| load.throttle.rejects(now, fraction))
    }

    /// Tells the throttle whether a node accepted a request. Without an answer, nothing is known.
    pub(crate) fn count_acceptance(&self, node: NodeId, failure: Option<&AttemptReport>) {
        let is_accepted = match failure.map(|failure| failure.cause) {
            Some(Cause::Failed(FailureKind::Overloaded)) => false,
            None | Some(Cause::Failed(_)) => true,
            Some(_) => return,
        };
        let now = self.clock.now();
        self.with(node, |load| load.throttle.handle_answer(now, is_accepted));
    }

    /// Returns a permit, and adapts the window to the result of its attempt. `is_measured` says
    /// whether the duration of the attempt shows how busy the node is.
    pub(crate) fn release(
        &self,
        permit: CallPermit,
        failure: Option<&AttemptReport>,
        is_measured: bool,
    ) {
        let now = self.clock.now();
        match failure {
            None => permit.handle_answer(now, is_measured),
            Some(AttemptReport {
                cause: Cause::Failed(FailureKind::Overloaded) | Cause::QueueFull,
                retry_after,
                ..
            }) => return permit.handle_refusal(*retry_after),
            // A final error completes the call too.
            Some(failure) if policy(failure.cause, Access::Write).next == NextStep::Stop => {}
            Some(_) => return,
        }
        let now_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        self.last_progress.store(now_ms, Ordering::Relaxed);
    }

    /// Closes the queues of a node that has failed, so that waiting calls turn to another owner.
    pub(crate) fn close(&self, node: NodeId) {
        self.with(node, |load| {
            for queue in load.queues.iter_mut().filter_map(Option::take) {
                queue.close();
                let known = load.round_trip.unwrap_or(Duration::MAX);
                load.round_trip = Some(known.min(queue.round_trip()));
            }
        });
    }

    fn queue(&self, node: NodeId, access: Access) -> Arc<NodeQueue> {
        self.with(node, |load| {
            let open = || Arc::new(NodeQueue::new(load.round_trip.unwrap_or(Duration::MAX)));
            Arc::clone(load.queues[access as usize].get_or_insert_with(open))
        })
    }

    fn with<T>(&self, node: NodeId, action: impl FnOnce(&mut NodeLoad) -> T) -> T {
        action(lock(&self.nodes).entry(node).or_default())
    }
}

fn waited_too_long(waited: Duration, reached_limit: bool) -> Error {
    let reason = if reached_limit {
        "the `queue_timeout` of its profile: start fewer calls at a time, or raise it"
    } else {
        "and no node has completed a call recently: check that the nodes can be reached"
    };
    let waited = waited.as_millis();
    let message =
        format!("the call waited in this client for {waited} ms, {reason}; nothing was sent");
    Error::local(ErrorKind::Timeout, message)
}

fn too_many_waiting() -> Error {
    let message = format!(
        "{MAX_WAITING} calls are already waiting in this client for one node; nothing was sent: \
         let some of them finish first"
    );
    Error::local(ErrorKind::Overloaded, message)
}

/// A waiting call checks at least this often whether nodes still complete calls.
const LONGEST_SLEEP: Duration = Duration::from_secs(60);
