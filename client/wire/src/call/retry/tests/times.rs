//! Tests of how long attempts take, and which nodes are asked meanwhile.

use std::time::Duration;

use super::super::{Access, AttemptReport, Cause, Decision, HEAD_START, RetryState, StopReason};
use super::{A, B, C, OWNERS, TIMEOUT, TestCall};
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
fn only_the_last_untried_node_gets_more_than_a_head_start_to_connect() {
    let mut call = TestCall::new(Access::Write);
    let now = call.now;
    for owner in OWNERS {
        assert_eq!(call.choose(), owner);
        let whole = call.retry.attempt_timeout(now);
        let expected = if owner == C { whole } else { HEAD_START };
        assert_eq!(call.retry.connect_timeout(now, OWNERS.len()), expected);
        call.fail(owner, Cause::Unreachable, Outcome::NotApplied);
    }
    // Without retries there is no other node to ask.
    let mut single = RetryState::new(Duration::ZERO, TIMEOUT, Access::Write, 0);
    single.choose(&OWNERS);
    assert_eq!(single.connect_timeout(now, OWNERS.len()), TIMEOUT);
}

#[test]
fn a_write_that_needs_one_coordinator_waits_as_long_for_a_connection_as_for_an_answer() {
    let mut retry = RetryState::new(Duration::ZERO, 3 * TIMEOUT, Access::Write, 10);
    retry.set_needs_one_coordinator();
    retry.choose(&OWNERS);
    let patience = retry.connect_timeout(Duration::ZERO, OWNERS.len());
    assert_eq!(patience, HEAD_START + Duration::from_secs(1));
}

#[test]
fn a_second_owner_is_asked_only_if_that_is_allowed() {
    let mut call = TestCall::new(Access::Read);
    assert_eq!(call.choose(), A);
    assert_eq!(call.retry.choose_second(&OWNERS, |_| false), None);
    assert_eq!(call.retry.choose_second(&OWNERS, |_| true), Some(B));
    call.fail(A, Cause::NoAnswer, Outcome::NotApplied);
    assert_eq!(call.choose(), C, "the second owner was asked already");
    assert!(!call.retry.has_untried(&OWNERS));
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
