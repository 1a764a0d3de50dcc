//! The decisions of a call, as a pure state machine: which node to ask, when to retry or hedge, and
//! which answer to believe. The client and the simulator both drive it. Queues, connections and the
//! map of the cluster belong to the driver.
//!
//! ```text
//!           ┌────────────────────── Decision::Retry ──────────────────────┐
//!           v                                                             │
//!   begin_round ──> one attempt ── handle_timeout ──> more attempts ── all have failed
//!                        │                                 │            or are silent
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
use request::{is_administrative, may_change_nothing, tried_before};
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

/// How long a call waits where leaving costs more than waiting: an administrative request for a
/// silent node, a conditional write for an overloaded one, and any request for its region.
pub const PATIENCE: Duration = Duration::from_secs(1);

/// How a call is run, besides its request.
#[derive(Debug, Clone, Copy)]
pub struct CallSettings {
    /// Whether the call may change something.
    pub access: Access,
    /// The time for all attempts.
    pub timeout: Duration,
    /// The most retries that cost the cluster work.
    pub max_retries: u32,
    /// Whether a second node may be asked while the first is slow. A silent one is always left.
    pub may_hedge: bool,
    /// Whether the request is so large that a new attempt would be expensive.
    pub is_large: bool,
}

/// A call in progress, whose successful responses have the type `R`.
#[derive(Debug)]
pub struct Call<R> {
    retry: RetryState,
    /// The latencies that decide about a hedge. `None` if a slow node is never left.
    hedging: Option<Access>,
    /// How long to wait for a silent node after the request is sent.
    patience: Duration,
    is_conditional: bool,
    may_change_nothing: bool,
    /// The nodes that have sent the call to other owners, because they lag.
    lagging: Vec<NodeId>,
    round: Option<Round<R>>,
}

/// An attempt, and its hedges if there are any.
#[derive(Debug)]
struct Round<R> {
    begun: Duration,
    first: Attempt,
    /// The nodes whose attempts the call waits for.
    open: Vec<NodeId>,
    hedge: Option<HedgeTimer>,
    /// `None` if no other node may be asked.
    silence: Option<SilenceTimer>,
    /// A hedge has failed in a way that does not rule out its effect.
    may_failed_hedge_apply: bool,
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

/// The next step after a successful response. The call no longer waits for its other attempts.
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
        retry.expect_slow(settings.is_large);
        if matches!(request, Request::Strong(strong) if !strong.action.is_read()) {
            retry.set_may_change();
        }
        retry.handle_tried_before(tried_before(request));
        let is_conditional = write.is_some_and(needs_one_coordinator);
        if is_conditional {
            retry.stay_with_busy_node();
        }
        Self {
            retry,
            // The time of a large request says nothing about its node.
            hedging: measured_access(request).filter(|_| settings.may_hedge && !settings.is_large),
            patience: if is_administrative(request) {
                PATIENCE
            } else {
                Duration::ZERO
            },
            is_conditional,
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
        (self.retry).expect_slow(nodes.iter().all(|node| self.lagging.contains(node)));
        let mut others = nodes.iter().copied().filter(|&other| other != node);
        let liveness = &ranking.liveness;
        let may_move = self.retry.may_retry() && nodes.len() > 1;
        let has_choice = may_move
            && others.any(|other| self.retry.is_untried(other) || !liveness.is_silent(other));
        let timing = AttemptTiming {
            has_choice,
            awaits_ping: has_choice && liveness.is_silent(node),
            // A call returns to a lagging node only after it has tried all other owners.
            insists: self.lagging.contains(&node),
            ..self.retry.timing(now)
        };
        let hedging = self.hedging.filter(|_| may_move && !timing.insists);
        let first = Attempt { node, timing };
        self.round = Some(Round {
            begun: now,
            first,
            open: vec![node],
            hedge: hedging.map(|access| HedgeTimer::new(now, node, access, ranking)),
            silence: may_move.then(|| SilenceTimer::new(now, self.patience)),
            may_failed_hedge_apply: false,
            unconfirmed: None,
        });
        Some(first)
    }

    /// Returns when to call [`Self::handle_timeout`]. From its first call on, the driver also calls
    /// it whenever the [`Liveness`] has news. `None` if no hedge will follow in this round.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Duration> {
        let round = self.round.as_ref()?;
        let hedge = round
            .hedge
            .as_ref()
            .map_or(Duration::MAX, |timer| timer.due);
        Some(round.silence.as_ref()?.poll_timeout().min(hedge))
    }

    /// Returns a hedge, if the nodes that the call waits for are silent or slow.
    pub fn handle_timeout(
        &mut self,
        now: Duration,
        nodes: &[NodeId],
        ranking: &mut Ranking,
        budget: &mut Budget,
    ) -> Option<Attempt> {
        let round = self.round.as_mut()?;
        let mut others = nodes.to_vec();
        others.retain(|node| !round.open.contains(node));
        others.sort_by_key(|&node| !self.retry.is_untried(node));
        let node = round
            .substitute(now, &others, &mut ranking.liveness)
            .or_else(|| {
                let mut untried = others
                    .into_iter()
                    .filter(|&node| self.retry.is_untried(node));
                let next = untried.find(|&node| !ranking.liveness.is_silent(node));
                round.hedge_of_slow_node(now, next, ranking, budget)
            })?;
        debug_assert!(
            self.hedging == Some(Access::Read)
                || now.saturating_sub(round.begun) >= EARLIEST_WRITE_HEDGE,
            "reads rely on the delay before a second attempt of a write"
        );
        round.open.push(node);
        round.hedge = None;
        round.silence = Some(SilenceTimer::new(now, self.patience));
        self.retry.handle_hedge(node);
        let mut hedge = self.further_attempt(now, node);
        hedge.timing.insists = self.lagging.contains(&node);
        Some(hedge)
    }

    /// Handles the successful response of `node`.
    pub fn handle_answer(&mut self, now: Duration, node: NodeId, response: R) -> Answered<R> {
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
        let may_hedge_apply = round.open.len() > 1 || round.may_failed_hedge_apply;
        if !(may_lack_record && may_hedge_apply) {
            return Answered::Done(response);
        }
        round.open = vec![node];
        round.silence = None;
        round.unconfirmed = Some(response);
        self.round = Some(round);
        Answered::Confirm(self.further_attempt(now, node))
    }

    /// Handles a failed attempt. Returns `None` while the call waits for another one; after a
    /// decision it waits for none. `fraction` is a random number in `0.0..1.0`.
    pub fn handle_failure(
        &mut self,
        now: Duration,
        report: &mut AttemptReport,
        nodes: usize,
        liveness: &Liveness,
        budget: &mut Budget,
        fraction: f64,
    ) -> Option<Decision> {
        debug_assert!(self.round.is_some(), "a failure belongs to an attempt");
        if report.is_lagging && !self.lagging.contains(&report.node) {
            self.lagging.push(report.node);
        }
        report.is_node_lost |= liveness.is_silent(report.node);
        mutant!(RefusalBelieved => report.is_final |= report.is_refusal());
        if report.is_final {
            self.round = None;
            self.retry.handle_final_refusal();
            return Some(Decision::Stop(StopReason::Final));
        }
        let mut is_of_first_try = false;
        if let Some(mut round) = self.round.take() {
            is_of_first_try = report.node == round.first.node && !round.first.timing.may_be_applied;
            round.open.retain(|&node| node != report.node);
            let is_given_up = |&node: &NodeId| liveness.is_given_up(now, node, self.patience);
            if !round.open.iter().all(is_given_up) {
                round.may_failed_hedge_apply |=
                    report.node != round.first.node && report.outcome != Outcome::NotApplied;
                self.round = Some(round);
                self.retry.handle_outcome(now, report);
                return None;
            }
            if !round.open.is_empty() {
                self.retry.handle_abandoned();
            }
            if round.unconfirmed.is_some() {
                // Only the confirmation has failed. The write itself was answered.
                report.outcome = Outcome::MaybeApplied;
            }
            self.retry.handle_attempt_end(round.begun, now);
        }
        // The refusal of a first try leaves no record, and so does not bind a hedge in doubt.
        let is_in_doubt = self.retry.outcome() != Outcome::NotApplied;
        if self.is_conditional && is_of_first_try && report.is_refusal() && is_in_doubt {
            return Some(Decision::Retry {
                at: now,
                refresh: false,
            });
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
    fn further_attempt(&self, now: Duration, node: NodeId) -> Attempt {
        let timing = AttemptTiming {
            may_be_applied: true,
            ..self.retry.timing(now)
        };
        Attempt { node, timing }
    }
}

impl<R> Round<R> {
    /// Returns one of `others` to ask, if all nodes that the call waits for are given up.
    fn substitute(
        &mut self,
        now: Duration,
        others: &[NodeId],
        liveness: &mut Liveness,
    ) -> Option<NodeId> {
        let timer = self.silence.as_mut()?;
        let are_given_up = timer.handle_timeout(now, &self.open, liveness);
        let last = *self.open.last().filter(|_| are_given_up)?;
        liveness.substitute(last, self.begun, others.iter().copied())
    }

    /// Returns the `next` node, if the first attempt has taken too long.
    fn hedge_of_slow_node(
        &mut self,
        now: Duration,
        next: Option<NodeId>,
        ranking: &mut Ranking,
        budget: &mut Budget,
    ) -> Option<NodeId> {
        let mut timer = self.hedge.take_if(|timer| timer.due <= now)?;
        match timer.handle_timeout(now, next?, ranking, budget) {
            Due::Later => {
                self.hedge = Some(timer);
                None
            }
            Due::Never => None,
            Due::Hedge => next,
        }
    }
}
