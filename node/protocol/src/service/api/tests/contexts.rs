//! Context tokens, from the response of one request to the next request.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use super::{accepted, api, api_of, cluster, context_of, dot, over, put, read, refused, write};
use crate::base::excerpts::Unread;
use crate::coordinator::{ClientOperation, OperationResult, ReadDone, WriteDone};
use crate::service::api::ClientApi;
use crate::service::cluster::{ClusterState, Secret};
use crdt::Context;
use crdt::dots::DotSet;
use wire::{FailureKind, Kind, Mutation, Part, ReadRequest, Request, Response, WriteRequest};

fn seen() -> Context {
    let mut context = Context::default();
    context.insert(dot(1, 4));
    context
}

/// Returns the token in the response to a read.
pub(super) fn token_of(api: &ClientApi, read: ReadRequest) -> ByteBuf {
    token_with(api, read, seen())
}

fn token_with(api: &ClientApi, read: ReadRequest, context: Context) -> ByteBuf {
    let (_, format) = accepted(api, &Request::Read(read));
    let done = ReadDone {
        seen: DotSet::default(),
        rows: BTreeMap::new(),
        until: None,
        sampled: None,
        unread: Unread::default(),
        bases: Context::default(),
        context,
        answered: 2,
    };
    match api.respond(&format, OperationResult::Read(Ok(done))) {
        Response::Read(response) => response.context,
        other => panic!("{other:?}"),
    }
}

fn removal(elements: &[&[u8]], context: &ByteBuf) -> WriteRequest {
    let elements = elements
        .iter()
        .map(|&element| ByteBuf::from(element))
        .collect();
    over(context, write("sets", Mutation::Remove(elements)))
}

#[test]
fn an_empty_context_differs_from_no_context() {
    let token = token_with(&api(), read("values", Kind::Value), Context::default());
    for (token, has_context) in [(token, true), (ByteBuf::new(), false)] {
        let request = over(&token, write("values", Mutation::Delete));
        let (operation, _) = accepted(&api(), &Request::Write(request));
        let ClientOperation::Write(operation) = operation else {
            panic!("{operation:?}")
        };
        let target = &operation.command.targets[0];
        assert!(target.context.is_empty());
        assert_eq!(target.has_context, has_context);
    }
}

#[test]
fn a_write_builds_on_the_context_of_a_read() {
    let token = token_of(&api(), read("values", Kind::Value));
    let request = over(&token, write("values", put()));
    let (operation, format) = accepted(&api(), &Request::Write(request));
    assert_eq!(context_of(&operation), &seen());

    let mut context = seen();
    context.insert(dot(1, 9));
    let done = WriteDone {
        seen: DotSet::default(),
        contexts: vec![context.clone()],
        acks: 2,
        stand_ins: 0,
        owners: 3,
        rows: None,
        repeated: false,
        end: None,
        at_ms: 0,
        omitted: DotSet::default(),
    };
    let Response::Written(written) = api().respond(&format, OperationResult::Written(Ok(done)))
    else {
        panic!("not written");
    };
    // The next write over it needs no read.
    let request = over(&written.contexts[0], write("values", put()));
    let (operation, _) = accepted(&api(), &Request::Write(request));
    assert_eq!(context_of(&operation), &context);
}

#[test]
fn a_context_of_another_key_bucket_or_cluster_is_refused() {
    let token = token_of(&api(), read("values", Kind::Value));
    let request = |key: &str, token: &ByteBuf| {
        let mut request = over(token, write("values", put()));
        request.partition = ByteBuf::from(key);
        Request::Write(request)
    };
    let message = |api: &ClientApi, request: &Request| {
        let failure = refused(api, request);
        assert_eq!(failure.kind, FailureKind::BadContext);
        failure.message
    };
    assert!(message(&api(), &request("bob", &token)).contains("another key"));
    let sets = token_of(&api(), read("sets", Kind::Set));
    assert!(message(&api(), &request("ada", &sets)).contains("another key"));
    let mut forged = token.clone();
    forged[20] ^= 1;
    assert!(message(&api(), &request("ada", &forged)).contains("changed"));
    let elsewhere = ClusterState {
        secret: Secret::new([1; 16]),
        ..cluster(3)
    };
    let theirs = token_of(&api_of(&elsewhere), read("values", Kind::Value));
    assert!(message(&api(), &request("ada", &theirs)).contains("changed"));
    assert!(message(&api(), &request("ada", &ByteBuf::from([1; 40]))).contains("garbage"));
}

#[test]
fn a_token_of_one_element_removes_no_other() {
    let part = Part::Element(ByteBuf::from(b"x"));
    let token = token_of(
        &api(),
        ReadRequest {
            part,
            ..read("sets", Kind::Set)
        },
    );
    let (operation, format) = accepted(&api(), &Request::Write(removal(&[b"x"], &token)));
    assert_eq!(context_of(&operation), &seen());
    for other in [&[&b"y"[..]][..], &[b"x", b"y"]] {
        let failure = refused(&api(), &Request::Write(removal(other, &token)));
        assert_eq!(failure.kind, FailureKind::BadContext);
    }
    let clear = over(&token, write("sets", Mutation::Delete));
    assert_eq!(
        refused(&api(), &Request::Write(clear)).kind,
        FailureKind::BadContext
    );

    // The token in the response to the removal is bound to the same element.
    let done = WriteDone {
        seen: DotSet::default(),
        contexts: vec![seen()],
        acks: 2,
        stand_ins: 0,
        owners: 3,
        rows: None,
        repeated: false,
        end: None,
        at_ms: 0,
        omitted: DotSet::default(),
    };
    let Response::Written(written) = api().respond(&format, OperationResult::Written(Ok(done)))
    else {
        panic!("not written");
    };
    let failure = refused(
        &api(),
        &Request::Write(removal(&[b"y"], &written.contexts[0])),
    );
    assert_eq!(failure.kind, FailureKind::BadContext);
}

#[test]
fn a_token_of_the_whole_set_removes_any_element() {
    let token = token_of(&api(), read("sets", Kind::Set));
    for elements in [&[&b"x"[..]][..], &[b"x", b"y"]] {
        let (operation, _) = accepted(&api(), &Request::Write(removal(elements, &token)));
        assert_eq!(context_of(&operation), &seen());
    }
}

#[test]
fn a_counter_is_reset_over_a_context() {
    let token = token_of(&api(), read("counts", Kind::Counter));
    let reset = over(&token, write("counts", Mutation::Delete));
    accepted(&api(), &Request::Write(reset));
}
