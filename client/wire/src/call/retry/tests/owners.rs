//! Tests that a call reaches an owner that can serve it.

use std::time::Duration;

use super::{A, Access, B, C, Cause, Decision, FailureKind, Outcome, TestCall};

#[test]
fn an_owner_that_denies_owning_the_key_is_not_asked_again_before_the_others() {
    assert_eq!(asked_after(FailureKind::NotOwner), [A, B, C]);
}

#[test]
fn a_write_goes_past_more_than_one_full_disk() {
    assert_eq!(asked_after(FailureKind::DiskFull), [A, B, C]);
}

#[test]
fn a_write_that_a_failed_store_may_have_kept_waits_before_it_goes_to_another_owner() {
    for kind in [FailureKind::DiskFull, FailureKind::Storage] {
        for (outcome, pause_ms) in [(Outcome::NotApplied, 0), (Outcome::MaybeApplied, 50)] {
            let mut call = TestCall::new(Access::Write);
            let first = call.choose();
            call.fail(first, Cause::Failed(kind), outcome);
            let expected = Duration::from_millis(pause_ms);
            assert_eq!((call.choose(), call.now), (B, expected), "{kind:?}");
        }
    }
}

#[test]
fn a_write_goes_past_a_bad_disk_without_any_budget() {
    for kind in [FailureKind::DiskFull, FailureKind::Storage] {
        let mut call = TestCall::new(Access::Write);
        while call.budget.take(Duration::ZERO) {}
        let first = call.choose();
        let decision = call.fail(first, Cause::Failed(kind), Outcome::NotApplied);
        assert!(matches!(decision, Decision::Retry { .. }), "{decision:?}");
    }
}

/// Returns the nodes that a write asks if the first two fail in this way.
fn asked_after(kind: FailureKind) -> Vec<ring::NodeId> {
    let mut call = TestCall::new(Access::Write);
    let mut asked = vec![call.choose()];
    for at in 0..2 {
        let decision = call.fail(asked[at], Cause::Failed(kind), Outcome::NotApplied);
        assert!(matches!(decision, Decision::Retry { .. }), "{decision:?}");
        asked.push(call.choose());
    }
    asked
}
