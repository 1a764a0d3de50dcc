//! Tests of calls while owners restart.

use std::time::Duration;

use super::super::{Access, Cause, Decision, StopReason};
use super::{A, B, TIMEOUT, TestCall};
use crate::{FailureKind, Outcome};

const BELOW: Outcome = Outcome::AppliedBelowQuorum {
    acks: 1,
    required: 2,
};

#[test]
fn a_call_waits_for_restarting_owners_until_its_deadline_even_without_budget() {
    for (kind, outcome, work) in [
        (FailureKind::Unavailable, Outcome::NotApplied, Access::Read),
        (FailureKind::Unavailable, Outcome::NotApplied, Access::Write),
        (
            FailureKind::QuorumNotReached,
            Outcome::NotApplied,
            Access::Read,
        ),
        (FailureKind::QuorumNotReached, BELOW, Access::Write),
    ] {
        let mut call = TestCall::new(work);
        while call.budget.take(Duration::ZERO) {}
        let decision = loop {
            let node = call.choose();
            let decision = call.fail(node, Cause::Failed(kind), outcome);
            if matches!(decision, Decision::Stop(_)) {
                break decision;
            }
        };
        assert_eq!(decision, Decision::Stop(StopReason::Deadline), "{kind:?}");
        assert!(call.now > TIMEOUT / 2, "{kind:?}: {:?}", call.now);
        assert!(call.retry.attempts() < 20, "there are pauses");
    }
}

/// Every other coordinator would create a duplicate.
#[test]
fn a_write_below_its_quorum_is_retried_at_its_coordinator_first() {
    let mut call = TestCall::new(Access::Write);
    for expected in [A, A, A, A, A, A, B] {
        assert_eq!(call.choose(), expected);
        call.fail(
            expected,
            Cause::Failed(FailureKind::QuorumNotReached),
            BELOW,
        );
    }
}
