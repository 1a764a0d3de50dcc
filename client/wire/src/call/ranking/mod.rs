//! The order in which a client asks nodes: fast nodes first, then nodes with an overdue answer,
//! then failing nodes, and silent nodes last.
//!
//! Failures work like a circuit breaker. A node whose call failed is avoided until a probe
//! succeeds. The pause before a probe doubles with every failure, from [`FIRST_PROBE`] to
//! [`LONGEST_PROBE`], and is reset only when a real call succeeds. So a node that answers probes
//! but fails calls is not asked over and over. An avoided node is still asked if there is no other.
//!
//! A write that needs one coordinator does not go by the failures of other calls, because other
//! clients have not seen them. It asks the first owner, which refuses at once if it cannot serve.
//! It passes over only a node that the client cannot reach, or that has left it without any answer.
//!
//! A node whose disk hangs fails a call only after a long timeout. Its answer is overdue much
//! earlier: after several times the usual latency, which is measured separately for reads and
//! writes.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use super::liveness::Liveness;
use super::request::{as_write, measured_access};
use super::retry::{Access, AttemptReport, Cause, policy};
use super::write_affinity::{has_write_affinity, needs_one_coordinator};
use crate::Request;
use ring::NodeId;
use ring::latency::{LatencyTracker, SentRequest};

/// A client's observations of all nodes, which decide the order in which it asks them.
#[derive(Debug)]
pub struct Ranking {
    /// Which nodes still run.
    pub liveness: Liveness,
    reads: LatencyTracker,
    writes: LatencyTracker,
    nodes: BTreeMap<NodeId, NodeHealth>,
    last_request: u64,
}

#[derive(Debug, Default)]
struct NodeHealth {
    /// When the node last answered any request.
    answered: Duration,
    /// When the node was last found stuck. An answer clears this.
    stuck: Option<Duration>,
    /// The failed calls and probes since the last successful call.
    failures: u32,
    is_avoided: bool,
    /// The node is avoided because a ping has failed, or because the cluster considers it down.
    is_unreachable: bool,
}

/// Why a node is asked later than others, the mildest reason first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Trouble {
    None,
    Overdue,
    Avoided,
    Silent,
}

impl Default for Ranking {
    fn default() -> Self {
        Self {
            liveness: Liveness::default(),
            reads: LatencyTracker::new(LONGEST),
            writes: LatencyTracker::new(LONGEST),
            nodes: BTreeMap::new(),
            last_request: 0,
        }
    }
}

impl Ranking {
    /// Orders the nodes that could serve a request, the best one first. `near` are those that the
    /// client prefers for their zone.
    pub fn order_for(
        &self,
        now: Duration,
        request: &Request,
        near: &[NodeId],
        nodes: &mut [NodeId],
    ) {
        match (measured_access(request), as_write(request)) {
            // The first owner usually is the proposer.
            _ if matches!(request, Request::Strong(_)) => self.order_for_write(now, true, nodes),
            (_, Some(write)) if needs_one_coordinator(write) => nodes.sort_by_key(|&node| {
                let is_passed_over = |node: &NodeHealth| node.is_unreachable || node.is_stuck(now);
                (
                    self.liveness.is_silent(node),
                    self.nodes.get(&node).is_some_and(is_passed_over),
                )
            }),
            (_, Some(write)) => {
                let has_affinity = has_write_affinity(write);
                self.prefer(now, if has_affinity { &[] } else { near }, nodes);
                self.order_for_write(now, has_affinity, nodes);
            }
            (Some(_), None) => {
                self.order_for_read(now, nodes);
                self.prefer(now, near, nodes);
            }
            (None, None) => self.order(nodes),
        }
    }

    /// Moves avoided and silent nodes to the end, and keeps the order otherwise.
    pub fn order(&self, nodes: &mut [NodeId]) {
        nodes.sort_by_key(|&node| (self.liveness.is_silent(node), self.is_avoided(node)));
    }

    /// Orders nodes for a read: the faster ones first.
    fn order_for_read(&self, now: Duration, nodes: &mut [NodeId]) {
        nodes.sort_by_key(|&node| (self.trouble(now, node), self.reads.rank(now, node)));
    }

    /// Moves the healthy ones of these nodes to the front, and keeps the order otherwise.
    fn prefer(&self, now: Duration, preferred: &[NodeId], nodes: &mut [NodeId]) {
        nodes.sort_by_key(|&node| {
            !preferred.contains(&node) || self.trouble(now, node) != Trouble::None
        });
    }

    /// Orders nodes for a write. A healthy first owner stays first, so that concurrent writes of a
    /// key reach the same coordinator. Only a write without affinity moves away from a slow one.
    fn order_for_write(&self, now: Duration, has_affinity: bool, nodes: &mut [NodeId]) {
        let all = nodes.to_vec();
        let is_slow = |node| {
            let others = all.iter().copied().filter(|&other| other != node);
            !has_affinity && self.writes.is_slow(now, node, others)
        };
        nodes.sort_by_key(|&node| (self.trouble(now, node), is_slow(node)));
    }

    /// Returns whether calls should go to another node if there is one.
    pub fn is_avoided(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.is_avoided)
    }

    /// Returns when a node counts as stuck if it answers no request until then. It was sent one at
    /// `since`.
    pub(in crate::call) fn stuck_at(&self, node: NodeId, since: Duration) -> Duration {
        let answered = self.nodes.get(&node).map_or(since, |node| node.answered);
        let patience = self.writes.stall_timeout().max(SHORTEST_STALL);
        answered.max(since).saturating_add(patience)
    }

    /// Returns the latencies of reads or of writes.
    pub fn latencies(&mut self, access: Access) -> &mut LatencyTracker {
        match access {
            Access::Read => &mut self.reads,
            Access::Write => &mut self.writes,
        }
    }

    /// Records that a request is sent to a node.
    pub fn handle_sent(&mut self, now: Duration, node: NodeId, access: Access) -> SentRequest {
        self.last_request = self.last_request.wrapping_add(1);
        let request = (now, self.last_request);
        self.latencies(access).handle_sent(node, request);
        request
    }

    /// Records that a node has answered any request, even with an error.
    fn handle_answer(&mut self, now: Duration, node: NodeId) {
        self.liveness.handle_heard(now, node);
        let node = self.nodes.entry(node).or_default();
        node.answered = now;
        node.stuck = None;
    }

    /// Records that a node is stuck. Its hedged requests raise the usual latency, by which alone it
    /// would soon not count as overdue any more.
    pub(in crate::call) fn handle_stuck(&mut self, now: Duration, node: NodeId) {
        self.nodes.entry(node).or_default().stuck = Some(now);
    }

    /// Records the end of an attempt, with its `failure` if it has failed. Returns whether the
    /// driver has to avoid the node, by [`Self::handle_failure`].
    pub fn handle_attempt(
        &mut self,
        now: Duration,
        node: NodeId,
        access: Access,
        failure: Option<&AttemptReport>,
    ) -> bool {
        let Some(&AttemptReport { cause, .. }) = failure else {
            self.handle_success(now, node);
            return false;
        };
        if let Cause::Failed(_) = cause {
            self.handle_answer(now, node);
        }
        policy(cause, access).avoid
    }

    /// Records a successful call.
    fn handle_success(&mut self, now: Duration, node: NodeId) {
        self.nodes.insert(node, NodeHealth::default());
        self.handle_answer(now, node);
    }

    /// Records a failed call. Returns the pause before the node should be probed, or `None` if it
    /// is already being probed.
    pub fn handle_failure(&mut self, node: NodeId) -> Option<Duration> {
        let node = self.nodes.entry(node).or_default();
        let was_avoided = std::mem::replace(&mut node.is_avoided, true);
        (!was_avoided).then(|| node.count_failure())
    }

    /// Records that a node cannot be reached. The driver also calls [`Self::handle_failure`].
    pub fn handle_unreachable(&mut self, node: NodeId) {
        self.nodes.entry(node).or_default().is_unreachable = true;
    }

    /// Records the result of a probe. Returns the pause before the next one, if one is needed.
    pub fn handle_probe(
        &mut self,
        now: Duration,
        node: NodeId,
        succeeded: bool,
    ) -> Option<Duration> {
        if succeeded {
            self.liveness.handle_heard(now, node);
        }
        let node = self.nodes.get_mut(&node)?;
        node.is_avoided &= !succeeded;
        node.is_unreachable &= !succeeded;
        node.is_avoided.then(|| node.count_failure())
    }

    fn trouble(&self, now: Duration, node: NodeId) -> Trouble {
        if self.liveness.is_silent(node) {
            Trouble::Silent
        } else if self.is_avoided(node) {
            Trouble::Avoided
        } else if self.nodes.get(&node).is_some_and(|node| node.is_stuck(now))
            || self.reads.is_stalled(now, node)
            || self.writes.is_stalled(now, node)
        {
            Trouble::Overdue
        } else {
            Trouble::None
        }
    }
}

impl NodeHealth {
    fn is_stuck(&self, now: Duration) -> bool {
        self.stuck
            .is_some_and(|at| now.saturating_sub(at) < STUCK_COUNTS)
    }

    /// Returns the pause before the next probe.
    fn count_failure(&mut self) -> Duration {
        let pause = FIRST_PROBE.saturating_mul(1 << self.failures.min(10));
        self.failures = self.failures.saturating_add(1);
        pause.min(LONGEST_PROBE)
    }
}

const FIRST_PROBE: Duration = Duration::from_millis(100);
const LONGEST_PROBE: Duration = Duration::from_secs(5);
/// The longest that a read waits before it is hedged, and the assumed usual latency while there are
/// too few measurements.
const LONGEST: Duration = Duration::from_millis(250);

/// A node is not stuck any earlier: a busy machine may not run a process for this long.
const SHORTEST_STALL: Duration = Duration::from_millis(50);
/// How long a stuck node is asked after the others if nothing else is learned of it.
const STUCK_COUNTS: Duration = Duration::from_secs(1);
