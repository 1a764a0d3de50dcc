//! Tests of which answer a hedged call believes.

use std::time::Duration;

use super::{
    Access, Answered, AttemptReport, Budget, Call, CallSettings, Cause, Decision,
    EARLIEST_WRITE_HEDGE, Liveness, Ranking,
};
use crate::{
    Edit, FailureKind, Kind, Mutation, OperationId, Outcome, Request, Scope, WriteItem,
    WriteRequest,
};
use ring::NodeId;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const NODES: [NodeId; 2] = [A, B];

pub(super) fn write(mutation: Mutation) -> WriteRequest {
    WriteRequest {
        bucket: "b".to_owned(),
        partition: b"k".to_vec().into(),
        items: vec![WriteItem {
            sort: Vec::new().into(),
            edits: vec![Edit::of_key(Kind::Counter, mutation)],
            context: Vec::new().into(),
            only_if_current: false,
            fingerprint: None,
            excerpt: Vec::new(),
            requirements: Vec::new(),
        }],
        operation: OperationId {
            client: (0, 0),
            sequence: 1,
        },
        age_ms: 0,
        ttl_ms: None,
        w: None,
        durability: None,
        return_value: false,
        timeout_ms: 1,
        sloppy: None,
        pw: None,
        scope: Scope::Local,
        finished: None,
    }
}

/// A write that was sent to A, and then to B because A was stuck.
struct Hedged {
    call: Call<&'static str>,
    budget: Budget,
    now: Duration,
}

impl Hedged {
    fn new(mutation: Mutation) -> Self {
        let (mut ranking, mut budget) = (Ranking::default(), Budget::new(Duration::ZERO));
        let settings = CallSettings {
            access: Access::Write,
            timeout: Duration::from_secs(30),
            max_retries: 10,
            may_hedge: true,
            is_large: false,
        };
        let request = Request::Write(write(mutation));
        let mut call = Call::new(Duration::ZERO, &request, settings, &mut budget);
        let first = call.begin_round(Duration::ZERO, &NODES, &mut ranking);
        assert!(first.is_some_and(|first| first.node == A && !first.timing.may_be_applied));
        let (now, hedge) = loop {
            let now = call.poll_timeout().unwrap();
            if let Some(hedge) = call.handle_timeout(now, &NODES, &mut ranking, &mut budget) {
                break (now, hedge);
            }
        };
        assert!(now >= EARLIEST_WRITE_HEDGE && hedge.node == B && hedge.timing.may_be_applied);
        Self { call, budget, now }
    }

    fn answer(&mut self, node: NodeId, response: &'static str) -> Option<&'static str> {
        match self.call.handle_answer(self.now, node, response) {
            Answered::Done(response) => Some(response),
            Answered::Confirm(attempt) => {
                assert!(attempt.node == A && attempt.timing.may_be_applied);
                None
            }
        }
    }

    fn fail(&mut self, node: NodeId, cause: Cause, outcome: Outcome) -> Option<Decision> {
        let mut report = AttemptReport::new(node, cause, outcome);
        let liveness = Liveness::default();
        (self.call).handle_failure(self.now, &mut report, 2, &liveness, &mut self.budget, 0.5)
    }
}

#[test]
fn either_answer_ends_a_write_that_always_leaves_a_record() {
    for node in NODES {
        let mut hedged = Hedged::new(Mutation::Increment(1));
        assert_eq!(hedged.answer(node, "done"), Some("done"));
        assert!(!hedged.call.others_not_applied());
    }
}

#[test]
fn the_first_answer_to_a_hedged_delete_counts_only_after_a_retry() {
    let mut hedged = Hedged::new(Mutation::Delete);
    assert_eq!(hedged.answer(A, "first"), None);
    assert_eq!(hedged.answer(A, "confirmation"), Some("first"));
    assert_eq!(Hedged::new(Mutation::Delete).answer(B, "b"), Some("b"));
}

#[test]
fn a_hedge_that_has_failed_may_still_be_applied() {
    let mut hedged = Hedged::new(Mutation::Delete);
    assert_eq!(
        hedged.fail(B, Cause::ConnectionLost, Outcome::MaybeApplied),
        None
    );
    assert_eq!(hedged.answer(A, "first"), None);

    let mut hedged = Hedged::new(Mutation::Delete);
    assert_eq!(
        hedged.fail(B, Cause::Unreachable, Outcome::NotApplied),
        None
    );
    assert_eq!(hedged.answer(A, "first"), Some("first"));
}

#[test]
fn a_refused_confirmation_leaves_the_outcome_unknown() {
    let mut hedged = Hedged::new(Mutation::Delete);
    assert_eq!(hedged.answer(A, "first"), None);
    let refusal = Cause::Failed(FailureKind::Denied);
    let decision = hedged.fail(A, refusal, Outcome::NotApplied);
    assert!(matches!(decision, Some(Decision::Stop(_))));
    assert_eq!(hedged.call.outcome(), Outcome::MaybeApplied);
}

#[test]
fn a_refusal_of_one_attempt_waits_for_the_other() {
    let mut hedged = Hedged::new(Mutation::Increment(1));
    let refusal = Cause::Failed(FailureKind::NotCurrent);
    assert_eq!(hedged.fail(B, refusal, Outcome::NotApplied), None);
    assert!(
        hedged
            .fail(A, Cause::NoAnswer, Outcome::MaybeApplied)
            .is_some()
    );
    assert_eq!(hedged.call.outcome(), Outcome::MaybeApplied);
}

#[test]
fn an_attempt_gets_more_time_once_all_owners_lag() {
    let (mut ranking, mut budget) = (Ranking::default(), Budget::new(Duration::ZERO));
    let settings = CallSettings {
        access: Access::Write,
        timeout: Duration::from_secs(9),
        max_retries: 10,
        may_hedge: true,
        is_large: false,
    };
    let (now, request) = (Duration::ZERO, Request::Write(write(Mutation::Delete)));
    let mut call = Call::<()>::new(now, &request, settings, &mut budget);
    for seconds in [3, 3, 6] {
        let attempt = call.begin_round(now, &NODES, &mut ranking).unwrap();
        assert_eq!(attempt.timing.timeout, Duration::from_secs(seconds));
        let cause = Cause::Failed(FailureKind::Unavailable);
        let mut report = AttemptReport::new(attempt.node, cause, Outcome::NotApplied);
        report.is_lagging = true;
        call.handle_failure(now, &mut report, 2, &ranking.liveness, &mut budget, 0.5);
    }
}
