//! Tests of how long attempts take, and which nodes are asked meanwhile.

use std::time::Duration;

use super::super::{Access, AttemptReport, Cause, Decision, RetryState, StopReason};
use super::{A, B, C, OWNERS, TIMEOUT, TestCall};
use crate::call::EARLIEST_WRITE_HEDGE;
use crate::{FailureKind, Outcome};

#[test]
fn an_attempt_leaves_time_for_another() {
    let retry = RetryState::new(Duration::ZERO, TIMEOUT, Access::Write, 10);
    assert_eq!(
        retry.attempt_timeout(Duration::ZERO),
        Duration::from_secs(1)
    );
    let late = Duration::from_millis(2_900);
    assert_eq!(retry.attempt_timeout(late), Duration::from_millis(100));
    let single = RetryState::new(Duration::ZERO, TIMEOUT, Access::Write, 0);
    assert_eq!(single.attempt_timeout(Duration::ZERO), TIMEOUT);
}

#[test]
fn a_node_that_was_asked_by_a_hedge_is_not_asked_again_in_that_round() {
    let mut call = TestCall::new(Access::Read);
    assert_eq!(call.choose(), A);
    call.retry.handle_hedge(B);
    call.fail(A, Cause::NoAnswer, Outcome::NotApplied);
    assert_eq!(call.choose(), C);
    assert!(!OWNERS.iter().any(|&node| call.retry.is_untried(node)));
}

#[test]
fn a_write_that_may_be_alive_goes_to_no_other_node_at_once() {
    let mut call = TestCall::new(Access::Write);
    assert_eq!(call.choose(), A);
    call.fail(A, Cause::ConnectionLost, Outcome::MaybeApplied);
    assert_eq!((call.choose(), call.now), (A, Duration::ZERO));
    call.fail(A, Cause::Unreachable, Outcome::NotApplied);
    assert_eq!(call.choose(), B);
    assert!(call.now >= EARLIEST_WRITE_HEDGE);
}

#[test]
fn a_node_that_is_starting_delays_only_the_next_round() {
    let mut call = TestCall::new(Access::Write);
    let retry_after = Duration::from_millis(500);
    let pauses = OWNERS.map(|_| {
        let cause = Cause::Failed(FailureKind::Unavailable);
        let report = AttemptReport {
            retry_after,
            is_starting: true,
            ..AttemptReport::new(call.choose(), cause, Outcome::NotApplied)
        };
        match (call.retry).handle_failure(Duration::ZERO, &report, 3, &mut call.budget, 0.5) {
            Decision::Retry { at, .. } => at,
            Decision::Stop(reason) => panic!("{reason:?}"),
        }
    });
    assert_eq!(pauses, [Duration::ZERO, Duration::ZERO, retry_after]);
}

#[test]
fn a_program_that_notices_a_timeout_late_has_time_left_for_a_retry() {
    let seconds = Duration::from_secs;
    let mut retry = RetryState::new(Duration::ZERO, seconds(6), Access::Read, 10);
    retry.handle_attempt_end(Duration::ZERO, seconds(4));
    assert_eq!(retry.attempt_timeout(seconds(6)), Duration::ZERO);
    retry.handle_attempt_end(Duration::ZERO, seconds(60));
    assert!(retry.attempt_timeout(seconds(60)) > Duration::ZERO);
    assert_eq!(retry.attempt_timeout(seconds(62)), Duration::ZERO);
}

#[test]
fn a_retry_is_free_if_the_program_noticed_the_timeout_late() {
    let mut call = TestCall::new(Access::Write);
    while call.budget.take(Duration::ZERO) {}
    let failed = AttemptReport {
        node: call.choose(),
        cause: Cause::Failed(FailureKind::Timeout),
        outcome: Outcome::MaybeApplied,
        retry_after: Duration::ZERO,
        is_lagging: false,
        is_starting: false,
        is_over_quota: false,
        is_node_lost: false,
        is_final: false,
    };
    let mut end = |took| {
        call.retry.handle_attempt_end(Duration::ZERO, took);
        call.retry
            .handle_failure(Duration::ZERO, &failed, 3, &mut call.budget, 0.5)
    };
    let longest = TIMEOUT / 3;
    assert_eq!(end(longest), Decision::Stop(StopReason::Budget));
    assert!(matches!(end(longest * 2), Decision::Retry { .. }));
}
