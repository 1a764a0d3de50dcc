//! The retries of one call: which node is next, when, and with how much time.
//!
//! ```text
//!          choose(owners)                handle_failure
//!   new ------------------> an attempt ------------------> Retry { at } --> choose ...
//!                               |                    `---> Stop(reason)
//!                               `--> an answer: done
//! ```
//!
//! One deadline covers all attempts. Each attempt may take a third of the time that is left, but at
//! least [`SHORTEST_ATTEMPT`], so that a node that does not answer leaves time for another one. A
//! large request may take two thirds, because a new attempt would send all of its bytes again. So
//! may any request once all owners have said that they lag, because no other would be quicker. The
//! machine pauses before a retry when it has asked every owner, or when the policy says so:
//! exponential backoff with full jitter (Brooker, "Exponential Backoff And Jitter", 2015).
//!
//! A conditional write departs from the policy at a node that is only busy. Any other owner would
//! have to take the term from that node, which adds to its work. So the write stays: for a second
//! if the node is overloaded, and until its deadline if the client is over its quota.

mod budget;
mod policy;
#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::{Failure, FailureCode, FailureKind, Outcome};
use ring::NodeId;

pub use budget::Budget;
pub use policy::{Access, Cause, NextStep, RetryPolicy, policy};

/// The state of a call in progress.
#[derive(Debug)]
pub(in crate::call) struct RetryState {
    access: Access,
    /// Whether an attempt may take two thirds of the time.
    is_slow: bool,
    /// Whether a failed attempt may have had an effect.
    may_change: bool,
    started: Duration,
    /// How long before this call the same operation was first tried.
    tried_before: Duration,
    deadline: Duration,
    max_retries: u32,
    attempts: u32,
    /// Retries that were paid from the budget.
    paid_retries: u32,
    /// Retries of kinds that are limited per call.
    limited_retries: u32,
    backoffs: u32,
    /// The owners asked in this round.
    asked: Vec<NodeId>,
    /// The node to ask next, although it was asked already.
    same_again: Option<NodeId>,
    /// How often in a row the same node was asked again.
    repeats: u32,
    /// How long the call stays with an overloaded node. Zero unless it needs one coordinator.
    patience: Duration,
    /// The busy node that the call stays with.
    stay: Option<Stay>,
    /// Whether two nodes were asked at the same time.
    was_hedged: bool,
    /// Whether the program noticed the end of the last attempt much too late.
    was_late: bool,
    /// The earliest time for an attempt at another node.
    duplicate_at: Duration,
    outcome: Outcome,
}

/// The wait of a write for a node that has refused it as busy.
#[derive(Debug, Clone, Copy)]
struct Stay {
    node: NodeId,
    /// When the patience ends. `None` for a quota, which says nothing about the node's health.
    until: Option<Duration>,
}

/// The time limits of one attempt, and the age of its operation.
#[derive(Debug, Clone, Copy)]
pub struct AttemptTiming {
    /// How long the attempt may take.
    pub timeout: Duration,
    /// Another node is left, so the attempt fails unsent if its own is silent.
    pub has_choice: bool,
    /// The node is given up already, so the request is sent only if it answers a ping.
    pub awaits_ping: bool,
    /// When the call began.
    pub started: Duration,
    /// How long before the call the same operation was first tried.
    pub tried_before: Duration,
    /// Whether another attempt of the call may have been applied, or may still be.
    pub may_be_applied: bool,
    /// The node has sent this call away before, and no other owner has served it.
    pub insists: bool,
    /// The call needs one coordinator, so refusals of other calls must not keep it from its node.
    pub is_unthrottled: bool,
}

impl AttemptTiming {
    /// Returns the timing of a read that may use all of `timeout`.
    pub fn of_read(now: Duration, timeout: Duration) -> Self {
        Self {
            timeout,
            has_choice: false,
            awaits_ping: false,
            started: now,
            tried_before: Duration::ZERO,
            may_be_applied: false,
            insists: false,
            is_unthrottled: false,
        }
    }

    /// Subtracts time that has passed from the timeout.
    pub fn subtract(&mut self, time: Duration) {
        self.timeout = self.timeout.saturating_sub(time);
    }
}

/// How an attempt failed.
#[derive(Debug, Clone, Copy)]
pub struct AttemptReport {
    /// The node that was asked.
    pub node: NodeId,
    /// Why the attempt failed.
    pub cause: Cause,
    /// What a write may have done in this attempt.
    pub outcome: Outcome,
    /// How long the node asks the client to wait.
    pub retry_after: Duration,
    /// The node lags, and has sent the call to other owners.
    pub is_lagging: bool,
    /// The node has only just started, so its time to wait does not hold for other owners.
    pub is_starting: bool,
    /// The client has used up its quota at the node, which is not overloaded itself.
    pub is_over_quota: bool,
    /// The connection has ended, or the node is silent. A retry then replaces the work of the
    /// attempt instead of adding to it, so the budget does not pay.
    pub is_node_lost: bool,
    /// The refusal holds for all attempts of the write, also for those in doubt.
    pub is_final: bool,
}

impl AttemptReport {
    /// Reports an attempt that ended without a response.
    #[must_use]
    pub fn new(node: NodeId, cause: Cause, outcome: Outcome) -> Self {
        Self {
            node,
            cause,
            outcome,
            retry_after: Duration::ZERO,
            is_lagging: false,
            is_starting: false,
            is_over_quota: false,
            is_node_lost: false,
            is_final: false,
        }
    }

    /// Reports an attempt to which the node has responded with a failure.
    #[must_use]
    pub fn of_failure(node: NodeId, failure: &Failure) -> Self {
        Self {
            retry_after: Duration::from_millis(failure.retry_after_ms.into()),
            is_lagging: failure.code == Some(FailureCode::LAGGING),
            is_starting: failure.code == Some(FailureCode::STARTING),
            is_over_quota: failure.code == Some(FailureCode::OVER_QUOTA),
            is_final: failure.is_final,
            ..Self::new(node, Cause::Failed(failure.kind), failure.outcome)
        }
    }

    /// Returns whether the condition of a write has failed.
    pub(in crate::call) fn is_refusal(&self) -> bool {
        self.cause == Cause::Failed(FailureKind::NotCurrent)
    }

    /// Returns whether a bounded counter is too low in total. The node then gives no time to wait.
    pub fn is_sold_out(&self) -> bool {
        self.cause == Cause::Failed(FailureKind::Insufficient) && self.retry_after.is_zero()
    }
}

/// What to do after a failed attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// Make another attempt.
    Retry {
        /// When to make the attempt.
        at: Duration,
        /// Whether to refresh the map of the cluster first.
        refresh: bool,
    },
    /// Report the failure.
    Stop(StopReason),
}

/// Why a call is not retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopReason {
    /// A retry cannot help.
    Final,
    /// The deadline comes before the next attempt.
    Deadline,
    /// The client's retry budget is used up.
    Budget,
    /// The call has used up its retries.
    Attempts,
}

impl RetryState {
    pub(in crate::call) fn new(
        now: Duration,
        timeout: Duration,
        access: Access,
        max_retries: u32,
    ) -> Self {
        Self {
            access,
            is_slow: false,
            may_change: access == Access::Write,
            started: now,
            tried_before: Duration::ZERO,
            deadline: now.saturating_add(timeout),
            max_retries,
            attempts: 0,
            paid_retries: 0,
            limited_retries: 0,
            backoffs: 0,
            asked: Vec::new(),
            same_again: None,
            repeats: 0,
            patience: Duration::ZERO,
            stay: None,
            was_hedged: false,
            was_late: false,
            duplicate_at: Duration::ZERO,
            outcome: Outcome::NotApplied,
        }
    }

    /// Records that an earlier call has tried the same operation, so it may have been applied.
    pub(in crate::call) fn handle_tried_before(&mut self, ago: Duration) {
        if !ago.is_zero() {
            self.tried_before = ago;
            self.outcome = Outcome::MaybeApplied;
        }
    }

    /// Gives the attempts more time from now on, if they are expected to be slow.
    pub(in crate::call) fn expect_slow(&mut self, is_slow: bool) {
        self.is_slow |= is_slow;
    }

    /// Keeps the call at a busy node. The rest of the timeout is left for other owners.
    pub(in crate::call) fn stay_with_busy_node(&mut self) {
        self.patience = super::PATIENCE.min(third_of(self.deadline.saturating_sub(self.started)));
    }

    /// Reports the outcomes of attempts as those of a write, although they are retried like reads.
    pub(in crate::call) fn set_may_change(&mut self) {
        self.may_change = true;
    }

    /// Returns whether the call may make more than one attempt.
    pub(in crate::call) fn may_retry(&self) -> bool {
        self.max_retries > 0
    }

    /// Returns the node to ask now: the same one again if the policy says so, else the first of
    /// `owners` that was not asked in this round. `None` if there are no owners.
    pub(in crate::call) fn choose(&mut self, owners: &[NodeId]) -> Option<NodeId> {
        let same = self.same_again.take().filter(|node| owners.contains(node));
        let untried = || {
            owners
                .iter()
                .copied()
                .find(|node| !self.asked.contains(node))
        };
        let node = same.or_else(untried).or_else(|| owners.first().copied())?;
        if !self.asked.contains(&node) {
            self.asked.push(node);
        }
        self.attempts = self.attempts.saturating_add(1);
        Some(node)
    }

    /// Returns whether a node was not asked in this round.
    pub(in crate::call) fn is_untried(&self, node: NodeId) -> bool {
        !self.asked.contains(&node)
    }

    /// Records that a node is asked before another one has answered.
    pub(in crate::call) fn handle_hedge(&mut self, node: NodeId) {
        if self.is_untried(node) {
            self.asked.push(node);
        }
        self.attempts = self.attempts.saturating_add(1);
        self.was_hedged = true;
    }

    /// Records the outcome of a failed attempt without deciding what to do next. Used directly when
    /// one of several parallel attempts has failed and another one goes on.
    pub(in crate::call) fn handle_outcome(&mut self, now: Duration, report: &AttemptReport) {
        if self.may_change && report.outcome != Outcome::NotApplied {
            self.outcome = worse(self.outcome, report.outcome);
            if self.access == Access::Write {
                self.duplicate_at = now.saturating_add(PAUSE_BEFORE_DUPLICATE);
            }
        }
    }

    /// Records that no attempt of the write has been applied, or ever will be.
    pub(in crate::call) fn handle_final_refusal(&mut self) {
        self.outcome = Outcome::NotApplied;
    }

    /// Records that the call no longer waits for an unanswered attempt.
    pub(in crate::call) fn handle_abandoned(&mut self) {
        if self.may_change {
            self.outcome = worse(self.outcome, Outcome::MaybeApplied);
        }
    }

    /// Records that the attempts begun at `begun` have ended. With a second node they take at most
    /// twice the time of one attempt. If more time has passed, the program was busy and
    /// noticed the end too late, for example because it started 300,000 operations before it
    /// awaited the first. The deadline then moves, so that a third of that time is left for a
    /// retry.
    pub(in crate::call) fn handle_attempt_end(&mut self, begun: Duration, now: Duration) {
        let longest = self
            .attempt_timeout(begun)
            .saturating_mul(if self.was_hedged { 2 } else { 1 });
        self.was_late = now.saturating_sub(begun) > longest.saturating_add(NOTICED_LATE);
        let third = third_of(self.deadline.saturating_sub(begun));
        if third >= SHORTEST_ATTEMPT {
            self.deadline = self.deadline.max(now.saturating_add(third));
        }
    }

    /// Records a failed attempt and decides what to do next. `owners` is the number of nodes that
    /// could be asked, `fraction` a random number in `0.0..1.0`.
    pub(in crate::call) fn handle_failure(
        &mut self,
        now: Duration,
        report: &AttemptReport,
        owners: usize,
        budget: &mut Budget,
        fraction: f64,
    ) -> Decision {
        self.handle_outcome(now, report);
        let policy = policy(report.cause, self.access);
        if report.is_sold_out() {
            return Decision::Stop(StopReason::Final);
        }
        if let Some(reason) = self.stop_reason(&policy) {
            return Decision::Stop(reason);
        }
        self.stay = self.stay_after(now, report);
        let repeats = matches!(policy.next, NextStep::SameNode { times } if self.repeats < times);
        self.repeats = if repeats {
            self.repeats.saturating_add(1)
        } else {
            0
        };
        let asks_same = repeats || self.stay.is_some();
        if asks_same {
            self.same_again = Some(report.node);
        }
        let refresh = policy.next == NextStep::RefreshMap;
        let round_is_over = self.asked.len() >= owners && !asks_same;
        // A refreshed map may name the same owners, so those that were not asked still come first.
        if round_is_over {
            self.asked.clear();
        }
        let pause = if report.is_starting && !round_is_over {
            Duration::ZERO
        } else if policy.pause
            || (round_is_over && !refresh)
            || self.attempts > ATTEMPTS_WITHOUT_PAUSE
        {
            let until = self.stay.and_then(|stay| stay.until);
            let longest = until.map_or(Duration::MAX, |until| until.saturating_sub(now));
            self.backoff(fraction).min(longest).max(report.retry_after)
        } else {
            Duration::ZERO
        };
        let mut at = now.saturating_add(pause);
        if !asks_same {
            at = at.max(self.duplicate_at);
        }
        if at.saturating_add(SHORTEST_USEFUL) > self.deadline {
            return Decision::Stop(StopReason::Deadline);
        }
        // If the program itself was late, the cluster is not in trouble, so the retry is free.
        if policy.is_paid && !self.was_late && !report.is_node_lost && !budget.take(now) {
            return Decision::Stop(StopReason::Budget);
        }
        Decision::Retry { at, refresh }
    }

    /// Returns the timing of an attempt that begins now, and waits for its node.
    pub(in crate::call) fn timing(&self, now: Duration) -> AttemptTiming {
        AttemptTiming {
            timeout: self.attempt_timeout(now),
            has_choice: false,
            awaits_ping: false,
            started: self.started,
            tried_before: self.tried_before,
            may_be_applied: self.outcome != Outcome::NotApplied,
            insists: false,
            is_unthrottled: !self.patience.is_zero(),
        }
    }

    /// Returns how long an attempt that begins now may take.
    pub(in crate::call) fn attempt_timeout(&self, now: Duration) -> Duration {
        let left = self.deadline.saturating_sub(now);
        let thirds = if self.is_slow { 2 } else { 1 };
        if self.max_retries == 0 {
            left
        } else {
            third_of(left)
                .saturating_mul(thirds)
                .max(SHORTEST_ATTEMPT)
                .min(left)
        }
    }

    /// Returns what the write may have done, over all attempts.
    pub(in crate::call) fn outcome(&self) -> Outcome {
        self.outcome
    }

    /// Returns whether no attempt but the last one can have been applied.
    pub(in crate::call) fn others_not_applied(&self) -> bool {
        self.outcome == Outcome::NotApplied && !self.was_hedged
    }

    /// Returns how many requests were sent to nodes.
    pub(in crate::call) fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Returns the call's stay with the node of a failed attempt, unless the call leaves that node.
    fn stay_after(&mut self, now: Duration, report: &AttemptReport) -> Option<Stay> {
        let is_busy = matches!(
            report.cause,
            Cause::Failed(FailureKind::Overloaded) | Cause::QueueFull
        );
        if self.patience.is_zero() || !is_busy || report.is_starting {
            return None;
        }
        let node = report.node;
        let until = match self.stay.filter(|stay| stay.node == node) {
            _ if report.is_over_quota => None,
            // Refusals for the quota also fill the client's own queue.
            Some(stay) if stay.until.is_some() || report.cause == Cause::QueueFull => stay.until,
            Some(_) | None => Some(now.saturating_add(self.patience)),
        };
        if until.is_some_and(|until| until <= now) {
            // The pauses have grown for this node, and not for the next one.
            self.backoffs = 0;
            return None;
        }
        Some(Stay { node, until })
    }

    fn stop_reason(&mut self, policy: &RetryPolicy) -> Option<StopReason> {
        if policy.next == NextStep::Stop {
            return Some(StopReason::Final);
        }
        if self.attempts >= MAX_ATTEMPTS {
            return Some(StopReason::Attempts);
        }
        if policy.at_most != u32::MAX {
            self.limited_retries = self.limited_retries.saturating_add(1);
            if self.limited_retries > policy.at_most {
                return Some(StopReason::Attempts);
            }
        }
        if policy.is_paid || self.max_retries == 0 {
            self.paid_retries = self.paid_retries.saturating_add(1);
            if self.paid_retries > self.max_retries {
                return Some(StopReason::Attempts);
            }
        }
        None
    }

    fn backoff(&mut self, fraction: f64) -> Duration {
        let ceiling = FIRST_BACKOFF
            .saturating_mul(1 << self.backoffs.min(10))
            .min(LONGEST_BACKOFF);
        self.backoffs = self.backoffs.saturating_add(1);
        ceiling.mul_f64(fraction.clamp(0.0, 1.0))
    }
}

/// Returns the worse of the outcomes of two attempts, which the caller has to assume.
fn worse(one: Outcome, other: Outcome) -> Outcome {
    match (one, other) {
        (Outcome::NotApplied, outcome)
        | (outcome, Outcome::NotApplied)
        | (Outcome::MaybeApplied, outcome) => outcome,
        // The number of acknowledgements is a lower bound, which an unknown outcome cannot lower.
        (Outcome::AppliedBelowQuorum { .. }, Outcome::MaybeApplied) => one,
        // Both counts are of the same operation, and the later one is newer.
        (Outcome::AppliedBelowQuorum { .. }, Outcome::AppliedBelowQuorum { .. }) => other,
    }
}

/// If the program notices the end of an attempt this much later than it can have taken, the program
/// itself was late.
const NOTICED_LATE: Duration = Duration::from_millis(100);
/// An attempt gets at least this long, if the call's deadline allows it.
const SHORTEST_ATTEMPT: Duration = Duration::from_millis(250);
/// An attempt with less time than this is not started.
const SHORTEST_USEFUL: Duration = Duration::from_millis(1);
/// A node may keep a write whose attempt has failed. Reads trust a version that only one owner
/// shows for 40 ms, so it must be older than that before the retry can succeed.
const PAUSE_BEFORE_DUPLICATE: Duration = Duration::from_millis(50);
/// The longest first backoff. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_millis(20);
const LONGEST_BACKOFF: Duration = Duration::from_secs(1);
/// After more attempts than this, there is a pause before each retry.
const ATTEMPTS_WITHOUT_PAUSE: u32 = 4;
/// The most attempts of a call. It limits the retries that are free.
const MAX_ATTEMPTS: u32 = 100;

fn third_of(time: Duration) -> Duration {
    time.checked_div(3).unwrap_or_default()
}
