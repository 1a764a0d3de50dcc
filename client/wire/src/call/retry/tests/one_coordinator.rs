//! Tests of when a write that needs one coordinator leaves a first owner that answers.

use std::time::Duration;

use super::{A, B, OWNERS};
use crate::call::tests::write;
use crate::call::{Access, AttemptReport, Budget, Call, CallSettings, Cause, Decision, Ranking};
use crate::{Failure, FailureCode, FailureKind, Mutation, Outcome, Request};

fn conditional() -> Request {
    let mut write = write(Mutation::Increment(1));
    write.items[0].only_if_current = true;
    write.items[0].fingerprint = Some(crate::NOTHING_SHOWN);
    Request::Write(write)
}

fn refusal(kind: FailureKind, code: Option<FailureCode>, retry_after_ms: u32) -> AttemptReport {
    let failure = Failure {
        kind,
        outcome: Outcome::NotApplied,
        message: String::new(),
        retry_after_ms,
        code,
        key: None,
        is_final: false,
    };
    AttemptReport::of_failure(A, &failure)
}

fn overload() -> AttemptReport {
    refusal(FailureKind::Overloaded, None, 100)
}

fn quota() -> AttemptReport {
    refusal(FailureKind::Overloaded, Some(FailureCode::OVER_QUOTA), 100)
}

fn full_queue() -> AttemptReport {
    AttemptReport::new(A, Cause::QueueFull, Outcome::NotApplied)
}

/// Lets the attempts at A fail in these ways, and in the last one from then on. Returns after how
/// many milliseconds B is asked, or `None` if the call ends at A.
fn leaves_after(request: &Request, failures: &[AttemptReport]) -> Option<u128> {
    let mut now = Duration::ZERO;
    let (mut ranking, mut budget) = (Ranking::default(), Budget::new(now));
    let settings = CallSettings {
        access: Access::Write,
        timeout: Duration::from_secs(6),
        max_retries: 10,
        may_hedge: true,
        is_large: false,
    };
    let mut call = Call::<()>::new(now, request, settings, &mut budget);
    for mut report in failures
        .iter()
        .chain(failures.last().into_iter().cycle())
        .copied()
    {
        if call.begin_round(now, &OWNERS, &mut ranking)?.node == B {
            break;
        }
        match call.handle_failure(now, &mut report, 3, &ranking.liveness, &mut budget, 1.0)? {
            Decision::Retry { at, .. } => now = at,
            Decision::Stop(_) => return None,
        }
    }
    Some(now.as_millis())
}

#[test]
fn a_conditional_write_stays_with_an_overloaded_owner_for_a_second() {
    let leaves = |failure| leaves_after(&conditional(), &[failure]);
    assert_eq!(leaves(overload()), Some(1_100));
    assert_eq!(leaves(full_queue()), Some(1_020));
}

#[test]
fn a_quota_never_moves_a_conditional_write() {
    let leaves = |failures| leaves_after(&conditional(), failures);
    let failures = [overload(), quota(), full_queue()];
    assert_eq!(leaves(&failures[..2]), None);
    assert_eq!(leaves(&failures), None);
}

#[test]
fn a_plain_write_leaves_a_busy_owner() {
    let plain = Request::Write(write(Mutation::Increment(1)));
    for failure in [overload(), quota()] {
        assert_eq!(leaves_after(&plain, &[failure]), Some(100));
    }
}

#[test]
fn a_conditional_write_leaves_an_owner_that_cannot_serve_at_once() {
    for failure in [
        refusal(FailureKind::Overloaded, Some(FailureCode::STARTING), 500),
        refusal(FailureKind::ShuttingDown, Some(FailureCode::LAGGING), 0),
        refusal(FailureKind::ShuttingDown, None, 0),
        refusal(FailureKind::DiskFull, None, 0),
        refusal(FailureKind::Storage, None, 0),
    ] {
        let left = leaves_after(&conditional(), &[failure]);
        assert_eq!(left, Some(0), "{failure:?}");
    }
}

#[test]
fn a_conditional_write_passes_over_an_unreachable_owner_but_not_an_avoided_one() {
    let first = |ranking: &Ranking| {
        let mut nodes = OWNERS;
        ranking.order_for(Duration::ZERO, &conditional(), &[], &mut nodes);
        nodes[0]
    };
    let mut ranking = Ranking::default();
    ranking.handle_failure(A);
    assert_eq!(first(&ranking), A);
    ranking.handle_unreachable(A);
    assert_eq!(first(&ranking), B);
    ranking.handle_probe(Duration::ZERO, A, true);
    assert_eq!(first(&ranking), A);
}
