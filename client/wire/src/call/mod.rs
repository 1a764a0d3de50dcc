//! The decisions of a call, as a pure state machine: which node to ask, when to retry or hedge, and
//! which answer to believe. The client and the simulator both drive it. Queues, connections and the
//! map of the cluster belong to the driver.
//!
//! ```text
//!           ┌────────────────────── Decision::Retry ──────────────────────┐
//!           v                                                             │
//!   begin_round ──> one attempt ── handle_timeout ──> two attempts ── all have failed
//!                        │                                 │              │
//!                        └───────── handle_answer ─────────┘        Decision::Stop
//!                                        │
//!                       Answered::Done, or first Answered::Confirm
//! ```

mod hedge;
mod liveness;
mod ranking;
mod request;
mod retry;
mod silence;
#[cfg(test)]
mod tests;
mod write_affinity;

use std::time::Duration;

use crate::{Outcome, Request};
use hedge::{Due, HedgeTimer};
use request::{may_change_nothing, tried_before};
use retry::RetryState;
use ring::{NodeId, mutant};
use write_affinity::needs_one_coordinator;

pub use liveness::{LONGEST_QUIET, Link, LinkState, Liveness, PingWait};
pub use ranking::Ranking;
pub use request::{as_write, measured_access, stamp};
pub use retry::{
    Access, AttemptReport, AttemptTiming, Budget, Cause, Decision, NextStep, RetryPolicy,
    StopReason, policy,
};
pub use silence::SilenceTimer;

/// No write goes to a second node sooner than this while its first attempt may be alive. Reads rely
/// on that: they trust a younger version although only one owner has it.
pub const EARLIEST_WRITE_HEDGE: Duration = Duration::from_millis(40);

/// How a call is run, besides its request.
#[derive(Debug, Clone, Copy)]
pub struct CallSettings {
    /// Whether the call may change something.
    pub access: Access,
    /// The time for all attempts.
    pub timeout: Duration,
    /// The most retries that cost the cluster work.
    pub max_retries: u32,
    /// Whether a second node may be asked while the first has not answered.
    pub may_hedge: bool,
    /// Whether the request is so large that a new attempt would be expensive.
    pub is_large: bool,
}

/// A call in progress, whose successful responses have the type `R`.
#[derive(Debug)]
pub struct Call<R> {
    retry: RetryState,
    /// The latencies that decide about a hedge. `None` if the call is never hedged.
    hedging: Option<Access>,
    may_change_nothing: bool,
    /// The nodes that have sent the call to other owners, because they lag.
    lagging: Vec<NodeId>,
    round: Option<Round<R>>,
}

/// An attempt, and its hedge if there is one.
#[derive(Debug)]
struct Round<R> {
    begun: Duration,
    first: Attempt,
    /// How many attempts the call waits for.
    open: u8,
    timer: Option<HedgeTimer>,
    /// A hedge was sent, and has not failed in a way that rules out its effect.
    may_hedge_apply: bool,
    /// The answer that a further attempt has to confirm.
    unconfirmed: Option<R>,
}

/// An attempt that the driver has to make.
#[derive(Debug, Clone, Copy)]
pub struct Attempt {
    /// The node to ask.
    pub node: NodeId,
    /// The times to [`stamp`] the request with.
    pub timing: AttemptTiming,
}

/// The next step after a successful response. The call no longer waits for its other attempt.
#[derive(Debug)]
pub enum Answered<R> {
    /// The call has succeeded with this response.
    Done(R),
    /// The response counts only if this attempt succeeds too.
    Confirm(Attempt),
}

impl<R> Call<R> {
    /// Begins a call, which adds to the retry budget.
    pub fn new(
        now: Duration,
        request: &Request,
        settings: CallSettings,
        budget: &mut Budget,
    ) -> Self {
        budget.handle_call();
        let write = as_write(request);
        let mut retry =
            RetryState::new(now, settings.timeout, settings.access, settings.max_retries);
        retry.set_large(settings.is_large);
        if write.is_some_and(needs_one_coordinator) {
            retry.set_needs_one_coordinator();
        }
        retry.handle_tried_before(tried_before(request));
        Self {
            retry,
            hedging: measured_access(request).filter(|_| settings.may_hedge),
            may_change_nothing: write.is_some_and(may_change_nothing),
            lagging: Vec::new(),
            round: None,
        }
    }

    /// Returns the first attempt, or the next one after [`Decision::Retry`]. `nodes` are those that
    /// may be asked, the best one first. `None` if there are none.
    pub fn begin_round(
        &mut self,
        now: Duration,
        nodes: &[NodeId],
        ranking: &mut Ranking,
    ) -> Option<Attempt> {
        debug_assert!(self.round.is_none(), "a retry follows the end of a round");
        let node = self.retry.choose(nodes)?;
        // A call returns to a lagging node only after it has tried all other owners.
        let timing = AttemptTiming {
            insists: self.lagging.contains(&node),
            ..self.retry.timing(now, nodes.len())
        };
        let hedging = self
            .hedging
            .filter(|_| !timing.insists && self.retry.has_untried(nodes));
        let first = Attempt { node, timing };
        self.round = Some(Round {
            begun: now,
            first,
            open: 1,
            timer: hedging.map(|access| HedgeTimer::new(now, node, access, &self.retry, ranking)),
            may_hedge_apply: false,
            unconfirmed: None,
        });
        Some(first)
    }

    /// Returns when to call [`Self::handle_timeout`]. `None` if no hedge will follow in this round.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Duration> {
        Some(self.round.as_ref()?.timer.as_ref()?.due)
    }

    /// Returns a hedge, if the first attempt has taken too long.
    pub fn handle_timeout(
        &mut self,
        now: Duration,
        nodes: &[NodeId],
        ranking: &mut Ranking,
        budget: &mut Budget,
    ) -> Option<Attempt> {
        let round = self.round.as_mut()?;
        let mut timer = round.timer.take_if(|timer| timer.due <= now)?;
        match timer.handle_timeout(now, nodes, &mut self.retry, ranking, budget) {
            Due::Later => {
                round.timer = Some(timer);
                None
            }
            Due::Never => None,
            Due::Hedge(node) => {
                debug_assert_ne!(node, round.first.node, "a hedge goes to another node");
                debug_assert!(
                    self.hedging == Some(Access::Read)
                        || now.saturating_sub(round.begun) >= EARLIEST_WRITE_HEDGE,
                    "reads rely on the delay before a second attempt of a write"
                );
                round.open = 2;
                round.may_hedge_apply = true;
                Some(self.further_attempt(now, node, nodes.len()))
            }
        }
    }

    /// Handles the successful response of `node`. `nodes` is the number of nodes that may be asked.
    pub fn handle_answer(
        &mut self,
        now: Duration,
        node: NodeId,
        response: R,
        nodes: usize,
    ) -> Answered<R> {
        debug_assert!(self.round.is_some(), "an answer belongs to an attempt");
        let Some(mut round) = self.round.take() else {
            return Answered::Done(response);
        };
        if let Some(confirmed) = round.unconfirmed {
            return Answered::Done(confirmed);
        }
        mutant!(FirstAnswerBelieved => return Answered::Done(response));
        // A first try that changes nothing leaves no record, so the hedge could take effect after
        // the caller's next write. A retry leaves one.
        let may_lack_record = self.may_change_nothing
            && node == round.first.node
            && !round.first.timing.may_be_applied;
        if !(may_lack_record && round.may_hedge_apply) {
            return Answered::Done(response);
        }
        round.open = 1;
        round.unconfirmed = Some(response);
        self.round = Some(round);
        Answered::Confirm(self.further_attempt(now, node, nodes))
    }

    /// Handles a failed attempt. Returns `None` while the call waits for another one. `fraction` is
    /// a random number in `0.0..1.0`.
    pub fn handle_failure(
        &mut self,
        now: Duration,
        report: &mut AttemptReport,
        nodes: usize,
        budget: &mut Budget,
        fraction: f64,
    ) -> Option<Decision> {
        debug_assert!(self.round.is_some(), "a failure belongs to an attempt");
        if report.is_lagging && !self.lagging.contains(&report.node) {
            self.lagging.push(report.node);
        }
        if let Some(round) = self.round.as_mut().filter(|round| round.open > 1) {
            round.open = 1;
            if report.node != round.first.node {
                round.may_hedge_apply = report.outcome != Outcome::NotApplied;
            }
            self.retry.handle_outcome(report);
            return None;
        }
        if let Some(round) = self.round.take() {
            if round.unconfirmed.is_some() {
                // Only the confirmation has failed. The write itself was answered.
                report.outcome = Outcome::MaybeApplied;
            }
            self.retry.handle_attempt_end(round.begun, now);
        }
        let decision = self
            .retry
            .handle_failure(now, report, nodes, budget, fraction);
        debug_assert!(
            !matches!(decision, Decision::Retry { at, .. } if at < now),
            "a retry lies in the future"
        );
        Some(decision)
    }

    /// Returns how long an attempt that begins now may take.
    #[must_use]
    pub fn attempt_timeout(&self, now: Duration) -> Duration {
        self.retry.attempt_timeout(now)
    }

    /// Returns the combined outcome of all failed attempts of a write.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        debug_assert!(self.round.is_none(), "an open attempt has no outcome yet");
        self.retry.outcome()
    }

    /// Returns whether no attempt but the last one can have been applied.
    #[must_use]
    pub fn others_not_applied(&self) -> bool {
        self.retry.others_not_applied()
    }

    /// Returns how many nodes were asked, counting each retry.
    #[must_use]
    pub fn attempts(&self) -> u32 {
        self.retry.attempts()
    }

    /// Returns an attempt beside or after one that may have been applied.
    fn further_attempt(&self, now: Duration, node: NodeId, nodes: usize) -> Attempt {
        let timing = AttemptTiming {
            may_be_applied: true,
            ..self.retry.timing(now, nodes)
        };
        Attempt { node, timing }
    }
}
