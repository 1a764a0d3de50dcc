//! Tests of the retry policy and of the state machine.

mod one_coordinator;
mod owners;
mod restarts;
mod times;

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::{any, prop_assert, proptest};
use proptest::sample::select;

use super::{
    Access, AttemptReport, Budget, Cause, Decision, NextStep, RetryState, StopReason, policy,
};
use crate::{FailureKind, Outcome};
use ring::NodeId;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const C: NodeId = NodeId(3);
const OWNERS: [NodeId; 3] = [A, B, C];
const TIMEOUT: Duration = Duration::from_secs(3);

const CAUSES: [Cause; 28] = [
    Cause::Silent,
    Cause::Unreachable,
    Cause::Denied,
    Cause::OtherForming,
    Cause::ConnectionLost,
    Cause::NoAnswer,
    Cause::QueueFull,
    Cause::TooLarge,
    Cause::Unreadable,
    Cause::Failed(FailureKind::NotInitialised),
    Cause::Failed(FailureKind::NotOwner),
    Cause::Failed(FailureKind::Unavailable),
    Cause::Failed(FailureKind::QuorumNotReached),
    Cause::Failed(FailureKind::Timeout),
    Cause::Failed(FailureKind::Overloaded),
    Cause::Failed(FailureKind::UnknownBucket),
    Cause::Failed(FailureKind::WrongKind),
    Cause::Failed(FailureKind::TooLarge),
    Cause::Failed(FailureKind::BadContext),
    Cause::Failed(FailureKind::BadRequest),
    Cause::Failed(FailureKind::BadOperation),
    Cause::Failed(FailureKind::NotCurrent),
    Cause::Failed(FailureKind::Insufficient),
    Cause::Failed(FailureKind::DiskFull),
    Cause::Failed(FailureKind::Storage),
    Cause::Failed(FailureKind::ShuttingDown),
    Cause::Failed(FailureKind::SessionBehind),
    Cause::Failed(FailureKind::SessionLost),
];

struct TestCall {
    retry: RetryState,
    budget: Budget,
    now: Duration,
}

impl TestCall {
    fn new(access: Access) -> Self {
        let retry = RetryState::new(Duration::ZERO, TIMEOUT, access, 10);
        Self {
            retry,
            budget: Budget::new(Duration::ZERO),
            now: Duration::ZERO,
        }
    }

    fn fail(&mut self, node: NodeId, cause: Cause, outcome: Outcome) -> Decision {
        let retry_after = Duration::ZERO;
        let report = AttemptReport {
            node,
            cause,
            outcome,
            retry_after,
            is_lagging: false,
            is_starting: false,
            is_over_quota: false,
            is_node_lost: false,
            is_final: false,
        };
        let decision = self
            .retry
            .handle_failure(self.now, &report, 3, &mut self.budget, 0.5);
        if let Decision::Retry { at, .. } = decision {
            self.now = at;
        }
        decision
    }

    fn choose(&mut self) -> NodeId {
        self.retry.choose(&OWNERS).expect("there are owners")
    }
}

#[test]
fn the_policy_is_the_documented_one() {
    let rows = [
        (Cause::Unreachable, NextStep::NextOwner, NextStep::NextOwner),
        (
            Cause::ConnectionLost,
            NextStep::NextOwner,
            NextStep::SameNode { times: 1 },
        ),
        (
            Cause::NoAnswer,
            NextStep::NextOwner,
            NextStep::SameNode { times: 1 },
        ),
        (
            Cause::Failed(FailureKind::Overloaded),
            NextStep::NextOwner,
            NextStep::NextOwner,
        ),
        (
            Cause::Failed(FailureKind::Unavailable),
            NextStep::NextOwner,
            NextStep::NextOwner,
        ),
        (
            Cause::Failed(FailureKind::QuorumNotReached),
            NextStep::NextOwner,
            NextStep::SameNode { times: 5 },
        ),
        (
            Cause::Failed(FailureKind::NotOwner),
            NextStep::RefreshMap,
            NextStep::RefreshMap,
        ),
        (
            Cause::Failed(FailureKind::BadContext),
            NextStep::Stop,
            NextStep::Stop,
        ),
        (
            Cause::Failed(FailureKind::WrongKind),
            NextStep::Stop,
            NextStep::Stop,
        ),
    ];
    for (cause, read, write) in rows {
        assert_eq!(policy(cause, Access::Read).next, read, "{cause:?}");
        assert_eq!(policy(cause, Access::Write).next, write, "{cause:?}");
    }
}

#[test]
fn retries_that_may_have_cost_work_are_paid_and_those_after_a_refusal_are_free() {
    let costly = [
        Cause::ConnectionLost,
        Cause::NoAnswer,
        Cause::Failed(FailureKind::Timeout),
    ];
    let refused = [
        Cause::Unreachable,
        Cause::QueueFull,
        Cause::Failed(FailureKind::Overloaded),
        Cause::Failed(FailureKind::ShuttingDown),
        Cause::Failed(FailureKind::Unavailable),
        Cause::Failed(FailureKind::QuorumNotReached),
    ];
    for work in [Access::Read, Access::Write] {
        assert!(costly.iter().all(|&cause| policy(cause, work).is_paid));
        assert!(refused.iter().all(|&cause| !policy(cause, work).is_paid));
    }
}

#[test]
fn a_write_without_an_answer_goes_to_the_same_coordinator_first() {
    let mut call = TestCall::new(Access::Write);
    for expected in [A, A, B, B, C, C] {
        assert_eq!(call.choose(), expected);
        let decision = call.fail(expected, Cause::ConnectionLost, Outcome::MaybeApplied);
        assert!(matches!(decision, Decision::Retry { refresh: false, .. }));
    }
    assert_eq!(call.retry.outcome(), Outcome::MaybeApplied);
}

/// The rights that a refused spend asks for arrive at the node that refused it. If the client went
/// to the next owner at once, the rights would be passed around for ever.
#[test]
fn a_refused_spend_is_retried_at_the_owner_that_has_asked_for_rights() {
    let mut call = TestCall::new(Access::Write);
    for expected in [A, A, B] {
        let node = call.choose();
        assert_eq!(node, expected);
        let attempt = AttemptReport {
            node,
            cause: Cause::Failed(FailureKind::Insufficient),
            outcome: Outcome::NotApplied,
            retry_after: Duration::from_millis(200),
            is_lagging: false,
            is_starting: false,
            is_over_quota: false,
            is_node_lost: false,
            is_final: false,
        };
        let now = call.now;
        let decision = call
            .retry
            .handle_failure(now, &attempt, 3, &mut call.budget, 0.0);
        let Decision::Retry { at, .. } = decision else {
            panic!("{decision:?}")
        };
        assert!(at >= now + Duration::from_millis(200));
    }
}

#[test]
fn a_read_without_an_answer_goes_to_the_next_owner() {
    let mut call = TestCall::new(Access::Read);
    for expected in [A, B, C, A] {
        assert_eq!(call.choose(), expected);
        call.fail(expected, Cause::NoAnswer, Outcome::MaybeApplied);
    }
    assert_eq!(
        call.retry.outcome(),
        Outcome::NotApplied,
        "reads change nothing"
    );
}

#[test]
fn the_next_owner_is_asked_at_once_and_a_second_round_after_a_pause() {
    let mut call = TestCall::new(Access::Read);
    for node in [A, B] {
        call.choose();
        call.fail(node, Cause::Unreachable, Outcome::NotApplied);
        assert_eq!(call.now, Duration::ZERO);
    }
    call.choose();
    call.fail(C, Cause::Unreachable, Outcome::NotApplied);
    assert_eq!(
        call.now,
        Duration::from_millis(10),
        "half of the first backoff"
    );
}

#[test]
fn a_node_may_ask_for_a_longer_pause() {
    let mut call = TestCall::new(Access::Write);
    let node = call.choose();
    let attempt = AttemptReport {
        node,
        cause: Cause::Failed(FailureKind::Overloaded),
        outcome: Outcome::NotApplied,
        retry_after: Duration::from_millis(700),
        is_lagging: false,
        is_starting: false,
        is_over_quota: false,
        is_node_lost: false,
        is_final: false,
    };
    let decision = call
        .retry
        .handle_failure(Duration::ZERO, &attempt, 3, &mut call.budget, 0.9);
    assert_eq!(
        decision,
        Decision::Retry {
            at: Duration::from_millis(700),
            refresh: false
        }
    );
}

#[test]
fn after_not_owner_the_call_starts_again_at_the_first_owner_of_the_new_map() {
    let mut call = TestCall::new(Access::Write);
    let node = call.choose();
    let decision = call.fail(
        node,
        Cause::Failed(FailureKind::NotOwner),
        Outcome::NotApplied,
    );
    assert_eq!(
        decision,
        Decision::Retry {
            at: Duration::ZERO,
            refresh: true
        }
    );
    assert_eq!(call.retry.choose(&[C, A]), Some(C));
}

#[test]
fn an_empty_budget_stops_paid_retries_but_not_free_ones() {
    let mut call = TestCall::new(Access::Read);
    while call.budget.take(Duration::ZERO) {}
    let node = call.choose();
    let decision = call.fail(node, Cause::Unreachable, Outcome::NotApplied);
    assert!(matches!(decision, Decision::Retry { .. }));
    let node = call.choose();
    let decision = call.fail(node, Cause::NoAnswer, Outcome::NotApplied);
    assert_eq!(decision, Decision::Stop(StopReason::Budget));
}

#[test]
fn an_uncertain_outcome_stays_uncertain_after_a_certain_one() {
    let mut call = TestCall::new(Access::Write);
    let node = call.choose();
    call.fail(node, Cause::NoAnswer, Outcome::MaybeApplied);
    let node = call.choose();
    call.fail(
        node,
        Cause::Failed(FailureKind::Unavailable),
        Outcome::NotApplied,
    );
    assert_eq!(call.retry.outcome(), Outcome::MaybeApplied);
    let node = call.choose();
    let below = Outcome::AppliedBelowQuorum {
        acks: 1,
        required: 2,
    };
    call.fail(node, Cause::Failed(FailureKind::QuorumNotReached), below);
    assert_eq!(call.retry.outcome(), below);
}

#[test]
fn the_outcome_covers_both_of_two_parallel_attempts() {
    let mut call = TestCall::new(Access::Write);
    let first = call.choose();
    call.retry.handle_outcome(
        Duration::ZERO,
        &AttemptReport {
            node: first,
            cause: Cause::ConnectionLost,
            outcome: Outcome::MaybeApplied,
            retry_after: Duration::ZERO,
            is_lagging: false,
            is_starting: false,
            is_over_quota: false,
            is_node_lost: false,
            is_final: false,
        },
    );
    let refused = Cause::Failed(FailureKind::Unavailable);
    call.fail(B, refused, Outcome::NotApplied);
    assert_eq!(call.retry.outcome(), Outcome::MaybeApplied);
}

#[test]
fn an_answer_of_a_node_has_more_weight_than_a_missing_connection() {
    let most = CAUSES.iter().map(|cause| cause.weight()).max();
    let answer = Cause::Failed(FailureKind::QuorumNotReached).weight();
    assert_eq!(Some(answer), most);
    let lighter = CAUSES
        .iter()
        .filter(|cause| !matches!(cause, Cause::Failed(_)));
    assert!(lighter.clone().all(|cause| cause.weight() < answer));
    assert!(
        lighter
            .clone()
            .all(|cause| cause.weight() >= Cause::Unreachable.weight())
    );
}

#[test]
fn without_retries_the_first_failure_is_reported() {
    let mut call = TestCall::new(Access::Read);
    call.retry = RetryState::new(Duration::ZERO, TIMEOUT, Access::Read, 0);
    for cause in CAUSES {
        let node = call.choose();
        assert!(matches!(
            call.fail(node, cause, Outcome::NotApplied),
            Decision::Stop(_)
        ));
    }
}

proptest! {
    #[test]
    fn every_call_ends_before_its_deadline(
        causes in vec(select(&CAUSES), 200),
        write in any::<bool>(),
        fraction in 0.0..1.0,
    ) {
        let mut call = TestCall::new(if write { Access::Write } else { Access::Read });
        let mut ended = false;
        for cause in causes {
            let node = call.choose();
            let retry_after = Duration::ZERO;
            let outcome = Outcome::MaybeApplied;
            let attempt = AttemptReport { retry_after, ..AttemptReport::new(node, cause, outcome) };
            let budget = &mut call.budget;
            match call.retry.handle_failure(call.now, &attempt, 3, budget, fraction) {
                Decision::Stop(_) => { ended = true; break; }
                Decision::Retry { at, .. } => {
                    prop_assert!(at >= call.now && at < TIMEOUT);
                    call.now = at;
                }
            }
        }
        prop_assert!(ended, "a call has at most 100 attempts");
    }
}
