//! The responses to clients, by kind and by failure.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use super::{accepted, api, dot, read, refused, row, write};
use crate::base::excerpts::Unread;
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::messages::Refusal;
use crate::coordinator::{
    ClientOperation, OperationError, OperationResult, ReadDone, WriteOperation,
};
use crate::service::api::{NodeReport, PeerStatus, StatusInput, encode_response};
use crate::vnode::core::Rejected;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::bounded::{Rights, part};
use crdt::kinds::counter::Share;
use crdt::kinds::map::Path;
use crdt::{Context, Row};
use ring::{BucketId, NodeId, Token};
use wire::{
    Failure, FailureKind, Kind, MAX_MESSAGE, Mutation, Outcome as Applied, Page, Part, ReadRequest,
    ReadResponse, Request, Response, State, WatchEvent, WatchPage, WatchResponse, WriteResponse,
};

fn key(leaf: Leaf, part: &[u8]) -> RowKey {
    KeyPrefix::new(3, Token(1), BucketId(2), b"ada", b"").row(leaf, part)
}

fn insufficient(asked: u64) -> Rejected {
    Rejected::Insufficient {
        asked,
        available: 0,
        value: 5,
    }
}

fn out_of_reach(away: u64) -> Rejected {
    Rejected::OutOfReach {
        asked: 1,
        value: 5,
        away,
        waits_for: NodeId(3),
    }
}

fn share(node: u64, amount: i64) -> (RowKey, Row) {
    let mut share = Share::default();
    share.add(1, amount);
    let dot = dot(node, 1);
    let prefix = KeyPrefix::new(3, Token(1), BucketId(2), b"ada", b"");
    (
        prefix.share(&Path::root(), dot.actor),
        row(dot, share.encode()),
    )
}

fn answer(bucket: &str, kind: Kind, rows: impl IntoIterator<Item = (RowKey, Row)>) -> Response {
    answer_to(read(bucket, kind), rows)
}

fn answer_to(read: ReadRequest, rows: impl IntoIterator<Item = (RowKey, Row)>) -> Response {
    let (_, format) = accepted(&api(), &Request::Read(read));
    let rows: BTreeMap<_, _> = rows.into_iter().collect();
    let done = ReadDone {
        seen: DotSet::default(),
        rows,
        until: None,
        sampled: None,
        unread: Unread::default(),
        bases: Context::default(),
        context: Context::default(),
        answered: 2,
    };
    api().respond(&format, OperationResult::Read(Ok(done)))
}

#[test]
fn a_read_succeeds_after_thousands_of_restarts() {
    let (_, format) = accepted(&api(), &Request::Read(read("values", Kind::Value)));
    let mut context = Context::default();
    (1..=5_000).for_each(|actor| context.insert(dot(actor, 1)));
    let done = ReadDone {
        seen: DotSet::default(),
        rows: [(key(Leaf::Value, b""), row(dot(9, 1), "v"))].into(),
        until: None,
        sampled: None,
        unread: Unread::default(),
        bases: context.clone(),
        context,
        answered: 2,
    };
    let Response::Read(shown) = api().respond(&format, OperationResult::Read(Ok(done))) else {
        panic!("the read has failed");
    };
    let mut delete = write("values", Mutation::Delete);
    delete.items[0].context = shown.context;
    let (operation, _) = accepted(&api(), &Request::Write(delete));
    let covers =
        |operation: &WriteOperation| operation.command.targets[0].context.contains(dot(9, 1));
    assert!(matches!(operation, ClientOperation::Write(write) if covers(&write)));
}

#[test]
fn a_reverse_page_shows_the_last_element_first() {
    let mut page = read("sets", Kind::Set);
    page.part = Part::Page(Page {
        reverse: true,
        limit: 10,
        ..Page::default()
    });
    let element = |name: &[u8]| (key(Leaf::Element, name), row(dot(1, 1), ""));
    let shown = answer_to(page, [element(b"a"), element(b"b")]);
    let names = ["b", "a"].map(ByteBuf::from).to_vec();
    assert_eq!(state(shown), State::Set(names));
}

fn state(response: Response) -> State {
    match response {
        Response::Read(ReadResponse {
            state, answered: 2, ..
        }) => state,
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_kind_has_its_own_state() {
    let mut siblings = row(dot(1, 1), "a");
    siblings.join(&row(dot(2, 1), "b"));
    let values = answer("values", Kind::Value, [(key(Leaf::Value, b""), siblings)]);
    assert_eq!(
        state(values),
        State::Value(vec![ByteBuf::from(b"a"), ByteBuf::from(b"b")])
    );

    let counter = answer("counts", Kind::Counter, [share(1, 40), share(2, 2)]);
    assert_eq!(state(counter), State::Counter(42));

    let rights = |node, added, used| {
        let rights = Rights {
            added,
            used,
            ..Rights::default()
        };
        let body = rights.encode();
        (key(Leaf::Rights, &part(node)), row(dot(node, 1), body))
    };
    let rows = [rights(1, 9, 2), rights(2, 0, 3)];
    let bounded = answer("tickets", Kind::BoundedCounter, rows);
    assert_eq!(state(bounded), State::Counter(4));

    let element = |name: &[u8]| (key(Leaf::Element, name), row(dot(1, 1), ""));
    let set = answer("sets", Kind::Set, [element(b"b"), element(b"a")]);
    assert_eq!(
        state(set),
        State::Set(vec![ByteBuf::from(b"a"), ByteBuf::from(b"b")])
    );
}

#[test]
fn a_count_is_the_number_of_elements_that_a_page_would_show() {
    let element = |name: &[u8]| (key(Leaf::Element, name), row(dot(1, 1), ""));
    let gone = (key(Leaf::Element, b"gone"), Row::default());
    let stray = (key(Leaf::Value, b""), row(dot(3, 1), "stray"));
    let counting = |page| ReadRequest {
        part: Part::Count(page),
        ..read("sets", Kind::Set)
    };
    let page = Page {
        limit: 10,
        ..Page::default()
    };
    let rows = [element(b"a"), element(b"b"), gone, stray];
    assert_eq!(
        state(answer_to(counting(page), rows)),
        State::Number(Some(2))
    );
    let none = refused(&api(), &Request::Read(counting(Page::default())));
    assert_eq!(none.kind, FailureKind::BadRequest);
}

#[test]
fn rows_that_a_displaced_bucket_left_are_not_shown() {
    let stray = (key(Leaf::Value, b""), row(dot(3, 1), "stray"));
    let counter = answer("counts", Kind::Counter, [share(1, 40), stray]);
    assert_eq!(state(counter), State::Counter(40));
}

#[test]
fn a_counter_beyond_64_bits_is_an_error_and_not_another_number() {
    let response = answer("counts", Kind::Counter, [share(1, i64::MAX), share(2, 1)]);
    let Response::Failed(failure) = response else {
        panic!("{response:?}")
    };
    assert_eq!(failure.kind, FailureKind::TooLarge);
    assert!(
        failure.message.contains("9223372036854775808"),
        "{}",
        failure.message
    );
}

/// Returns the failure of a write for an error of the coordinator.
fn written(failed: OperationError) -> Failure {
    let request = Request::Write(write("counts", Mutation::Increment(1)));
    let (_, format) = accepted(&api(), &request);
    match api().respond(&format, OperationResult::Written(Err(failed))) {
        Response::Failed(failure) => failure,
        other => panic!("{other:?}"),
    }
}

/// Returns the reasons why a vnode rejects a write, each with the kind of its failure.
fn rejected() -> Vec<(Rejected, FailureKind)> {
    vec![
        (
            Rejected::TooManySiblings { limit: 9 },
            FailureKind::TooLarge,
        ),
        (Rejected::TooManyRows { limit: 9 }, FailureKind::TooLarge),
        (
            Rejected::RewritesTooMuch { limit: 9 },
            FailureKind::TooLarge,
        ),
        (Rejected::OperationReused, FailureKind::BadOperation),
        (Rejected::NotOfKind, FailureKind::WrongKind),
        (Rejected::CounterOverflow, FailureKind::BadRequest),
        (Rejected::NotCurrent, FailureKind::NotCurrent),
        (Rejected::DiskFull, FailureKind::DiskFull),
        (Rejected::OwnersFull, FailureKind::DiskFull),
        (insufficient(9), FailureKind::Insufficient),
        (insufficient(1), FailureKind::Insufficient),
        (out_of_reach(5), FailureKind::Insufficient),
        (
            Rejected::NotWhole {
                waits_for: NodeId(3),
            },
            FailureKind::Unavailable,
        ),
        (
            Rejected::TooManyRecords { limit: 9 },
            FailureKind::Overloaded,
        ),
    ]
}

#[test]
fn a_refused_spend_says_what_is_left_and_when_to_retry() {
    let failures = [insufficient(9), out_of_reach(5), out_of_reach(0)];
    let [sold_out, away, added] =
        failures.map(|rejected| written(OperationError::Rejected(rejected)));
    assert_eq!(sold_out.retry_after_ms, 0);
    // The pause is longer than the usual timeout, because a retry would fail in the same way.
    assert!(away.retry_after_ms > 5_000 && added.retry_after_ms > 5_000);
    assert!(
        away.message
            .contains("5 can be spent only by owners that are unreachable")
    );
    assert!(added.message.contains("once every owner has it"));
}

#[test]
fn only_a_write_that_may_be_applied_says_so() {
    let acks = 1;
    let required = 2;
    let below = written(OperationError::BelowQuorum {
        acks,
        required,
        lacking: None,
    });
    assert_eq!(
        below.outcome,
        Applied::AppliedBelowQuorum { acks, required }
    );
    assert_eq!(below.kind, FailureKind::QuorumNotReached);
    for (failed, kind) in [
        (OperationError::Unknown, FailureKind::Timeout),
        (
            OperationError::Rejected(Rejected::TooLate { window_ms: 9 }),
            FailureKind::BadOperation,
        ),
        (
            OperationError::Refused(Refusal::Storage),
            FailureKind::Storage,
        ),
        (
            OperationError::Refused(Refusal::DiskFull),
            FailureKind::DiskFull,
        ),
    ] {
        let failure = written(failed);
        assert_eq!(
            (failure.kind, failure.outcome),
            (kind, Applied::MaybeApplied)
        );
    }
    let unavailable = OperationError::Unavailable {
        reachable: 1,
        required,
    };
    let refused = [
        (OperationError::NotOwner, FailureKind::NotOwner),
        (OperationError::Overloaded, FailureKind::Overloaded),
        (unavailable, FailureKind::Unavailable),
        (
            OperationError::Refused(Refusal::Starting),
            FailureKind::Overloaded,
        ),
    ];
    let rejected = rejected().into_iter();
    let rejected = rejected.map(|(rejected, kind)| (OperationError::Rejected(rejected), kind));
    for (failed, kind) in refused.into_iter().chain(rejected) {
        let failure = written(failed);
        assert_eq!((failure.kind, failure.outcome), (kind, Applied::NotApplied));
        // What failed; what still holds: what to do.
        assert!(failure.message.contains(';'), "{}", failure.message);
    }
}

#[test]
fn a_read_that_fails_has_changed_nothing() {
    let (_, format) = accepted(&api(), &Request::Read(read("values", Kind::Value)));
    for (timed_out, kind) in [
        (true, FailureKind::Timeout),
        (false, FailureKind::QuorumNotReached),
    ] {
        let failed = OperationError::TooFewAnswers {
            answered: 1,
            required: 2,
            timed_out,
            lacking: None,
        };
        let response = api().respond(&format, OperationResult::Read(Err(failed)));
        assert!(matches!(response, Response::Failed(failure) if failure.kind == kind));
    }
    let holding = 1;
    let required = 2;
    let unconfirmed = OperationError::Unconfirmed { holding, required };
    let response = api().respond(&format, OperationResult::Read(Err(unconfirmed)));
    assert!(matches!(response, Response::Failed(f) if f.message.contains("monotonic")));
    let storage = OperationError::Refused(Refusal::Storage);
    let response = api().respond(&format, OperationResult::Read(Err(storage)));
    assert!(matches!(response, Response::Failed(f) if f.outcome == Applied::NotApplied));
}

#[test]
fn a_key_that_is_too_large_for_the_client_does_not_stop_its_watch() {
    let changed = |key: &str, bytes| WatchEvent::Changed {
        key: wire::Key::new(key, ""),
        state: State::Value(vec![ByteBuf::from(vec![0; bytes])]),
        context: ByteBuf::new(),
        expires_ms: None,
    };
    let page = Response::Watch(WatchResponse::Page(WatchPage {
        events: vec![changed("small", 1), changed("large", 2_000)],
        cursor: ByteBuf::from(b"cursor"),
        is_caught_up: true,
    }));
    let sent = Response::decode(&encode_response(&page, 1_000)).unwrap();
    let Response::Watch(WatchResponse::Page(sent)) = sent else {
        panic!("{sent:?}")
    };
    assert_eq!(sent.events[0], changed("small", 1));
    assert!(matches!(sent.events[1], WatchEvent::Unreadable { .. }));
}

#[test]
fn a_response_that_is_too_large_is_replaced_by_a_smaller_one() {
    let elements = vec![ByteBuf::from(vec![0; MAX_MESSAGE / 2]); 3];
    let context = ByteBuf::from(b"token");
    let state = State::Set(elements);
    let huge = Response::Read(ReadResponse {
        state: state.clone(),
        context: context.clone(),
        answered: 2,
        next: None,
        ttl_ms: None,
    });
    let decoded: Response = wire::decode(&encode_response(&huge, MAX_MESSAGE)).unwrap();
    let whole = Response::decode(&encode_response(&huge, wire::MAX_RESPONSE));
    assert!(whole == Ok(huge));
    assert!(matches!(decoded, Response::Failed(f) if f.kind == FailureKind::TooLarge));
    // The response to a write still says that it succeeded.
    let written = WriteResponse {
        contexts: vec![context],
        acks: 2,
        state: Some(state),
        repeated: false,
        stand_ins: 0,
        owners: 3,
        ttl_ms: None,
    };
    let decoded: Response = wire::decode(&encode_response(
        &Response::Written(written.clone()),
        MAX_MESSAGE,
    ))
    .unwrap();
    assert_eq!(
        decoded,
        Response::Written(WriteResponse {
            state: None,
            ..written
        })
    );
}

#[test]
fn a_status_lists_this_node_first_and_other_nodes_as_its_calls_reach_them() {
    let mut input = StatusInput {
        here: NodeReport {
            rows: 5,
            ..NodeReport::default()
        },
        ..StatusInput::default()
    };
    let peer = PeerStatus {
        reachable: true,
        missing_here: 4,
        ..PeerStatus::default()
    };
    input.peers.insert(NodeId(3), peer);
    let Response::Status(status) = api().status(&input) else {
        panic!("no status")
    };
    assert_eq!((status.node, status.partitions), (1, 16));
    let members: Vec<_> = status
        .members
        .iter()
        .map(|m| (&m.name[..], m.reachable, m.rows, m.missing_here, m.vnodes))
        .collect();
    assert_eq!(
        members,
        [
            ("node-1", true, 5, 0, 16),
            ("node-2", false, 0, 0, 16),
            ("node-3", true, 0, 4, 16)
        ]
    );
    assert!(!status.members[1].note.is_empty());
}
