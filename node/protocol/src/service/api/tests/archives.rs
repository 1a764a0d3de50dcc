//! Tokens that name an archive.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_bytes::ByteBuf;

use super::{
    accept, accepted, api, api_of, cluster, context_of, over, put, read, refused, row, write,
};
use crate::base::archives::{Archives, new_row};
use crate::base::excerpts::Unread;
use crate::base::keys::KeyPrefix;
use crate::coordinator::{ClientOperation, OperationResult, ReadDone};
use crate::mutants::{Mutant, assert_catches};
use crate::service::api::{Accepted, ClientApi, ServingState};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Actor, Clock, Context, Dot};
use ring::{BucketId, NodeId, QBits, Token, VnodeId};
use wire::{
    FailureKind, Kind, Mutation, Outcome, Request, Response, SessionDone, SessionRequest,
    SessionWork, WriteRequest,
};

fn old(nonce: u64) -> Dot {
    Dot::new(Actor { node: 1, nonce }, 1)
}

fn reading(seen: &[ByteBuf]) -> Request {
    let seen = seen.to_vec();
    let work = SessionWork::Read(read("values", Kind::Value));
    Request::InSession(Box::new(SessionRequest { seen, work }))
}

/// Adds an archive of 100 more actors for each of `count`. Returns the clock that shares the last.
fn archive(api: &mut ClientApi, vnode: VnodeId, count: u64) -> DotSet {
    let mut archives = Archives::default();
    let mut clock = Clock::default();
    for number in 0..count {
        (0..100).for_each(|nonce| clock.insert(old(100 * number + nonce)));
        let (key, body) = new_row(vnode, QBits::new(4).unwrap(), clock.dots());
        archives.observe(&key, &row(old(0), body));
        archives.set_used(archives.successor(&clock, |_| true).unwrap());
        clock.share(archives.used().unwrap());
    }
    api.set_archives(vnode, Arc::new(archives));
    clock.dots().clone()
}

/// Reads a value of the actor 7 in a session. Returns the vnode, its clock, and both tokens.
fn read_after_restarts(api: &mut ClientApi) -> (VnodeId, DotSet, [ByteBuf; 2]) {
    let (operation, format) = accepted(api, &reading(&[]));
    let clock = archive(api, operation.vnode(), 10);
    let key = KeyPrefix::new(3, Token(1), BucketId(2), b"ada", b"").row(Leaf::Value, b"");
    let done = ReadDone {
        rows: BTreeMap::from([(key, row(old(7), "v"))]),
        until: None,
        sampled: None,
        unread: Unread::default(),
        bases: Context::of(clock.clone()),
        context: Context::of(clock.clone()),
        answered: 2,
        seen: clock.clone(),
    };
    let Response::InSession(session) = api.respond(&format, OperationResult::Read(Ok(done))) else {
        panic!("the read has failed")
    };
    let SessionDone::Read(read) = session.done else {
        panic!("it was a read")
    };
    (operation.vnode(), clock, [read.context, session.seen])
}

#[test]
fn a_short_context_stands_for_all_actors_also_after_later_archives() {
    assert_catches(Mutant::TokenWithoutBases, || {
        let mut api = api();
        let (vnode, clock, [context, _]) = read_after_restarts(&mut api);
        assert!(context.len() < 60);
        archive(&mut api, vnode, 12);
        let (operation, _) = accepted(
            &api,
            &Request::Write(over(&context, write("values", put()))),
        );
        *context_of(&operation).dots() == clock
    });
}

#[test]
fn a_short_session_token_demands_all_actors() {
    assert_catches(Mutant::SessionSkipsArchive, || {
        let mut api = api();
        let (_, clock, [_, seen]) = read_after_restarts(&mut api);
        assert!(seen.len() < 50);
        let (operation, _) = accepted(&api, &reading(&[seen]));
        matches!(operation, ClientOperation::Read(read) if read.session == Some(clock))
    });
}

#[test]
fn an_owner_that_lacks_the_archive_refuses_its_tokens() {
    let (_, _, [context, seen]) = read_after_restarts(&mut api());
    let refilling = api();
    for mutation in [put(), Mutation::Delete] {
        let failure = refused(
            &refilling,
            &Request::Write(over(&context, write("values", mutation))),
        );
        assert_eq!(
            (failure.kind, failure.outcome),
            (FailureKind::Unavailable, Outcome::NotApplied)
        );
    }
    assert_eq!(
        refused(&refilling, &reading(&[seen])).kind,
        FailureKind::SessionBehind
    );
}

#[test]
fn a_stand_in_replaces_what_was_read_and_refuses_a_delete() {
    let state = cluster(5);
    let api_at = |node| {
        let mut api = ClientApi::new(NodeId(node));
        api.set_cluster(&state);
        api.set_state(ServingState::Serving);
        api
    };
    let is_owner =
        |api: &ClientApi| matches!(accept(api, &reading(&[])), Accepted::Operation { .. });
    let (mut owners, others): (Vec<_>, Vec<_>) = (2..=5)
        .map(api_at)
        .chain([api_of(&state)])
        .partition(is_owner);
    let (_, _, [context, _]) = read_after_restarts(&mut owners[0]);
    let sloppy = |mutation| {
        Request::Write(WriteRequest {
            sloppy: Some(true),
            ..over(&context, write("values", mutation))
        })
    };
    let (operation, _) = accepted(&others[0], &sloppy(put()));
    assert_eq!(*context_of(&operation).dots(), DotSet::from_iter([old(7)]));
    assert_eq!(
        refused(&others[0], &sloppy(Mutation::Delete)).kind,
        FailureKind::NotOwner
    );
}
