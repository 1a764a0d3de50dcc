//! Hedges: a second node is asked before the first one has answered.
//!
//! A slow read is hedged within a budget, because any owner can answer it. If the node is silent,
//! the read goes to a second node even without the budget.
//!
//! A write is hedged only if its node is silent. Each coordinator gives the write its own dots,
//! so a second coordinator creates a duplicate that the nodes have to merge later. A node is silent
//! when it answers nothing, neither reads nor writes, for several times as long as a write usually
//! takes: its process is stopped, or the network to it is cut. A slow disk alone delays writes but
//! not reads. The write keeps its operation id, so it counts once, and the retry budget pays for
//! it. A write that needs one coordinator waits much longer.

use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use super::ClientCore;
use super::progress::{AttemptError, CallProgress};
use super::request::{as_write, may_change_nothing, measured_access};
use super::run::{CallOptions, Route};
use crate::admission::CallPermit;
use crate::retry::{Access, AttemptTiming, RetryState};
use ring::NodeId;
use wire::{Outcome, Request, Response};

type AttemptResult = Result<Response, AttemptError>;

type AttemptFuture = Pin<Box<dyn Future<Output = AttemptResult> + Send>>;

/// How the wait for the first node ends: with its answer, or with the node to ask as well.
type FirstWait = ControlFlow<AttemptResult, NodeId>;

/// The attempt at the first node.
struct FirstAttempt {
    node: NodeId,
    begun: Duration,
    result: AttemptFuture,
}

impl ClientCore {
    /// Asks a node, and a second one if the first is slow to answer a read or silent. Returns the
    /// first answer and its node. The other attempt goes on, so that its latency is recorded.
    pub(super) async fn ask(
        self: &Arc<Self>,
        node: NodeId,
        nodes: &[NodeId],
        options: &CallOptions,
        request: &mut Request,
        permit: Option<CallPermit>,
        progress: &mut CallProgress,
    ) -> (NodeId, AttemptResult) {
        let CallProgress { retry, log } = progress;
        let begun = self.clock.now();
        // A call returns to a node only after it has tried all other owners.
        let timing = AttemptTiming {
            insists: log.lagging.contains(&node),
            ..retry.timing(begun, nodes.len())
        };
        // Nodes delay background work on purpose, so a hedge would only double it.
        let may_hedge = matches!(options.route, Route::Owners) && !self.is_background();
        let access = measured_access(request).filter(|_| may_hedge);
        let Some(access) = access.filter(|_| !timing.insists && retry.has_untried(nodes)) else {
            return (node, self.attempt(node, request, timing, permit).await);
        };
        let mut first = FirstAttempt {
            node,
            begun,
            result: self.detached_attempt(node, request, timing, permit),
        };
        let waited = match access {
            Access::Read => self.wait_while_fast(&mut first, nodes, retry).await,
            Access::Write => self.wait_until_silent(&mut first, nodes, retry).await,
        };
        let second_node = match waited {
            ControlFlow::Break(result) => return (node, result),
            ControlFlow::Continue(second_node) => second_node,
        };
        tracing::debug!(%node, %second_node, ?access, "hedged");
        let timing = AttemptTiming {
            may_be_applied: true,
            ..retry.timing(self.clock.now(), nodes.len())
        };
        let mut first = first.result;
        let mut second = self.detached_attempt(second_node, request, timing, None);
        let (winner, result, loser, rest) = tokio::select! {
            result = &mut first => (node, result, second_node, second),
            result = &mut second => (second_node, result, node, first),
        };
        match result {
            Ok(_) if winner == node && as_write(request).is_some_and(may_change_nothing) => {
                self.runtime.spawn(rest);
                // A first try that changes nothing leaves no record, so the hedge could take effect
                // after the caller's next write. A retry leaves one.
                let timing = AttemptTiming {
                    may_be_applied: true,
                    ..retry.timing(self.clock.now(), nodes.len())
                };
                let recorded = self.attempt(node, request, timing, None).await;
                let recorded = recorded.map_err(|mut error| {
                    error.report.outcome = Outcome::MaybeApplied;
                    error
                });
                (winner, recorded.and(result))
            }
            Ok(_) => {
                self.runtime.spawn(rest);
                (winner, result)
            }
            Err(error) => {
                log.add(&error);
                retry.handle_outcome(&error.report);
                (loser, rest.await)
            }
        }
    }

    /// Waits for the answer to a read for as long as reads usually take. If the hedge budget is
    /// empty, it waits until the node is overdue, and if the second node is overdue too, until the
    /// first one is silent.
    async fn wait_while_fast(
        &self,
        first: &mut FirstAttempt,
        nodes: &[NodeId],
        retry: &mut RetryState,
    ) -> FirstWait {
        self.ranking().latencies(Access::Read).handle_started();
        let waits = {
            let mut ranking = self.ranking();
            let reads = ranking.latencies(Access::Read);
            [reads.hedge_delay(), reads.stall_timeout()]
        };
        for wait in waits {
            let left = wait.saturating_sub(self.clock.now().saturating_sub(first.begun));
            if let Ok(result) = tokio::time::timeout(left, &mut first.result).await {
                return ControlFlow::Break(result);
            }
            let now = self.clock.now();
            let may_hedge = |next| {
                let asked = std::iter::once(first.node);
                let mut ranking = self.ranking();
                ranking.latencies(Access::Read).may_hedge(now, asked, next)
            };
            if let Some(second) = retry.choose_second(nodes, may_hedge) {
                return ControlFlow::Continue(second);
            }
        }
        self.wait_until_silent(first, nodes, retry).await
    }

    /// Waits for the answer for as long as the node answers anything at all, and for the grace
    /// of the call.
    async fn wait_until_silent(
        &self,
        first: &mut FirstAttempt,
        nodes: &[NodeId],
        retry: &mut RetryState,
    ) -> FirstWait {
        let grace = retry.grace();
        let mut since = first.begun;
        // The grace is for the node. What earlier calls have waited of it counts for this one.
        let mut grace_since = self.ranking().unanswered_since(first.node, since);
        let ends = |since, grace_since| {
            let ranking = self.ranking();
            let silent_at = |since| ranking.silent_at(first.node, since);
            silent_at(since).max(silent_at(grace_since) + grace)
        };
        loop {
            let silent_at = ends(since, grace_since);
            let left = silent_at.saturating_sub(self.clock.now());
            if let Ok(result) = tokio::time::timeout(left, &mut first.result).await {
                return ControlFlow::Break(result);
            }
            let now = self.clock.now();
            if now > silent_at.saturating_add(TIMER_DELAY) {
                // This process was stopped itself. Answers may have arrived that it has not read.
                since = now;
                grace_since = grace_since.saturating_add(now.saturating_sub(silent_at));
            }
            if ends(since, grace_since) <= now {
                break;
            }
        }
        self.ranking().handle_silent(self.clock.now(), first.node);
        // The timeout of the first attempt would lead to the same retry, so the budget pays for it.
        let may_retry = |_| self.budget().take(self.clock.now());
        match retry.choose_second(nodes, may_retry) {
            Some(second) => ControlFlow::Continue(second),
            None => ControlFlow::Break((&mut first.result).await),
        }
    }

    /// Starts an attempt that can outlive the call.
    fn detached_attempt(
        self: &Arc<Self>,
        node: NodeId,
        request: &Request,
        timing: AttemptTiming,
        permit: Option<CallPermit>,
    ) -> AttemptFuture {
        let client = Arc::clone(self);
        let mut request = request.clone();
        Box::pin(async move { client.attempt(node, &mut request, timing, permit).await })
    }
}

/// A timer that fires this much too late shows that this process was stopped.
const TIMER_DELAY: Duration = Duration::from_millis(20);
