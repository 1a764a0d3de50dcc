//! Sessions: operations get what the session has seen, and responses return it in a token.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use super::{
    ClientApi, Dot, accepted, api, api_of, cluster, dot, now, put, read, refused, row, write,
};
use crate::base::certainty::Certainty;
use crate::base::excerpts::Unread;
use crate::base::keys::KeyPrefix;
use crate::coordinator::{ClientOperation, OperationResult, ReadDone, WriteDone};
use crate::service::access::Requester;
use crate::service::api::{Accepted, ResponseFormat};
use common::time::Moment;
use crdt::Context;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use ring::{BucketId, Token};
use wire::{
    FailureKind, Key, Kind, MAX_SEEN, Part, ReadResponse, Request, Response, SessionDone,
    SessionRequest, SessionWork, State,
};

fn in_session(seen: &[ByteBuf], work: SessionWork) -> Request {
    let seen = seen.to_vec();
    Request::InSession(Box::new(SessionRequest { seen, work }))
}

fn reading(seen: &[ByteBuf]) -> Request {
    in_session(seen, SessionWork::Read(read("values", Kind::Value)))
}

fn seen(operation: &ClientOperation) -> Option<&DotSet> {
    match operation {
        ClientOperation::Read(read) | ClientOperation::Inspect(read) => read.session.as_ref(),
        ClientOperation::Write(write) => write.session.as_ref(),
        ClientOperation::ReadMany(_) | ClientOperation::Strong(_) | ClientOperation::Poll(_) => {
            None
        }
    }
}

fn dots(all: &[Dot]) -> DotSet {
    let mut dots = DotSet::default();
    all.iter().for_each(|&dot| dots.insert(dot));
    dots
}

/// Returns the result of a read of a value that may expire, from two owners.
fn result(seen: DotSet, expires_ms: Option<u64>) -> OperationResult {
    let prefix = KeyPrefix::new(3, Token(1), BucketId(2), b"ada", b"");
    let mut shown = row(dot(1, 1), "v");
    if let Some(at_ms) = expires_ms {
        let mut version = shown
            .versions()
            .values()
            .next()
            .expect("it is there")
            .clone();
        version.expires_ms = Some(at_ms);
        shown = crdt::Row::write(dot(1, 1), version, Context::default());
    }
    let done = ReadDone {
        rows: BTreeMap::from([(prefix.row(Leaf::Value, b""), shown)]),
        until: None,
        sampled: None,
        unread: Unread::default(),
        bases: Context::default(),
        context: Context::default(),
        answered: 2,
        seen,
    };
    OperationResult::Read(Ok(done))
}

/// Returns the session token and the state in the response to such a read.
fn answer(
    api: &ClientApi,
    format: &ResponseFormat,
    seen: DotSet,
    expires_ms: Option<u64>,
) -> (ByteBuf, State) {
    match api.respond(format, result(seen, expires_ms)) {
        Response::InSession(session) => match session.done {
            SessionDone::Read(ReadResponse { state, .. }) => (session.seen, state),
            done => panic!("{done:?}"),
        },
        response => panic!("{response:?}"),
    }
}

#[test]
fn a_session_token_carries_what_was_seen_into_the_next_operation() {
    let api = api();
    let (operation, format) = accepted(&api, &reading(&[]));
    assert_eq!(seen(&operation), Some(&DotSet::default()));
    let (one, _) = answer(&api, &format, dots(&[dot(1, 1)]), None);
    let (two, _) = answer(&api, &format, dots(&[dot(2, 7)]), None);

    let (operation, _) = accepted(&api, &reading(&[one.clone(), two.clone()]));
    assert_eq!(seen(&operation), Some(&dots(&[dot(1, 1), dot(2, 7)])));
    let work = SessionWork::Write(write("values", put()));
    let (operation, format) = accepted(&api, &in_session(&[one], work));
    assert_eq!(seen(&operation), Some(&dots(&[dot(1, 1)])));
    let done = WriteDone {
        contexts: vec![Context::default()],
        acks: 2,
        stand_ins: 0,
        owners: 3,
        rows: None,
        repeated: false,
        seen: dots(&[dot(1, 2)]),
        end: None,
        at_ms: 0,
        omitted: DotSet::default(),
    };
    let written = api.respond(&format, OperationResult::Written(Ok(done)));
    assert!(matches!(written, Response::InSession(_)), "{written:?}");

    let (operation, _) = accepted(&api, &Request::Read(read("values", Kind::Value)));
    assert_eq!(seen(&operation), None);
}

#[test]
fn an_expired_value_does_not_come_back_at_a_node_whose_clock_is_behind() {
    let api = api();
    let later = Moment {
        wall_ms: now().wall_ms + 10,
        ..now()
    };
    let request = super::encoded(&reading(&[]));
    let Accepted::Operation { format, .. } = api.accept(later, &Requester::anonymous(), &request)
    else {
        panic!("an operation")
    };
    let expiry = Some(now().wall_ms + 5);
    let (token, state) = answer(&api, &format, DotSet::default(), expiry);
    assert_eq!(state, State::Value(Vec::new()));

    let (_, format) = accepted(&api, &reading(&[token]));
    let (_, state) = answer(&api, &format, DotSet::default(), expiry);
    assert_eq!(
        state,
        State::Value(Vec::new()),
        "it has expired for the session"
    );
    let (_, format) = accepted(&api, &reading(&[]));
    let (_, state) = answer(&api, &format, DotSet::default(), expiry);
    assert_eq!(state, State::Value(vec![ByteBuf::from("v")]));
}

#[test]
fn a_node_that_does_not_know_the_time_shows_only_what_never_expires() {
    for certainty in [Certainty::Unknown, Certainty::Alone] {
        let mut api = api();
        api.set_certainty(certainty);
        let (_, format) = accepted(&api, &reading(&[]));
        // The time of the answer is that of the request.
        api.set_certainty(Certainty::Agreed);
        let response = api.respond(&format, result(DotSet::default(), Some(1)));
        let code = Some(wire::FailureCode::TIME_UNKNOWN);
        assert!(matches!(response, Response::Failed(failure) if failure.code == code));
        let (_, state) = answer(&api, &format, DotSet::default(), None);
        assert_eq!(state, State::Value(vec![ByteBuf::from("v")]));
    }
}

#[test]
fn foreign_session_tokens_and_too_many_are_refused() {
    let ours = api();
    let (_, format) = accepted(&ours, &reading(&[]));
    let (token, _) = answer(&ours, &format, dots(&[dot(1, 1)]), None);
    let elsewhere = (0..).map(|number| Key::from(format!("{number}")));
    let mut others = elsewhere.map(|key| {
        let mut other = read("values", Kind::Value);
        other.key = key;
        in_session(std::slice::from_ref(&token), SessionWork::Read(other))
    });
    // Another key of the same partition is fine.
    let is_refused = |request: &Request| {
        matches!(
            ours.accept(now(), &Requester::anonymous(), &super::encoded(request)),
            Accepted::Reply(_)
        )
    };
    let other = others.find(is_refused).expect("there are other partitions");
    assert_eq!(refused(&ours, &other).kind, FailureKind::BadContext);

    let mut foreign = cluster(3);
    foreign.secret = crate::service::cluster::Secret::new([1; 16]);
    let failure = refused(&api_of(&foreign), &reading(std::slice::from_ref(&token)));
    assert_eq!(failure.kind, FailureKind::BadContext);
    let many = vec![token; MAX_SEEN + 1];
    assert_eq!(refused(&ours, &reading(&many)).kind, FailureKind::TooLarge);
}

#[test]
fn a_page_is_read_in_a_session_too() {
    let mut page = read("sets", Kind::Set);
    page.part = Part::Page(wire::Page {
        limit: 10,
        ..wire::Page::default()
    });
    let (operation, _) = accepted(&api(), &in_session(&[], SessionWork::Read(page)));
    assert_eq!(seen(&operation), Some(&DotSet::default()));
}
