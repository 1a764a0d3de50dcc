//! The contents of a key as changes: each with its expiry, and a counter in one piece.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use super::{accepted, api_of_all_kinds, dot, row};
use crate::base::excerpts::Unread;
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::messages::Selection;
use crate::coordinator::{ClientOperation, OperationResult, ReadDone};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use crdt::kinds::map::Path;
use crdt::{Actor, Context, Row, Version};
use wire::{
    Content, ContentsRequest, ContentsResponse, Edit, Key, Kind, Mutation, Request, Response,
};

fn asked(kind: Kind, cursor: Option<ByteBuf>) -> Request {
    Request::Contents(ContentsRequest {
        bucket: kind.name().to_owned(),
        kind,
        key: Key::from("ada"),
        cursor,
        r: None,
        timeout_ms: 1_000,
        scope: wire::Scope::Local,
    })
}

/// Returns the prefix of the key, and where the page of a cursor begins.
fn range(kind: Kind, cursor: Option<ByteBuf>) -> (KeyPrefix, Vec<u8>) {
    let begins = |cursor| match accepted(&api_of_all_kinds(), &asked(kind, cursor)).0 {
        ClientOperation::Read(operation) => match operation.selection {
            Selection::Range(range) => range.from.into_vec(),
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    };
    (KeyPrefix::decode(&begins(None)).unwrap(), begins(cursor))
}

fn contents(
    kind: Kind,
    rows: BTreeMap<RowKey, Row>,
    until: Option<&RowKey>,
) -> (Vec<Content>, Option<ByteBuf>) {
    let api = api_of_all_kinds();
    let (_, format) = accepted(&api, &asked(kind, None));
    let done = ReadDone {
        seen: DotSet::default(),
        rows,
        until: until.map(|key| ByteBuf::from(key.as_bytes())),
        sampled: None,
        unread: Unread::default(),
        bases: Context::default(),
        context: Context::default(),
        answered: 2,
    };
    match api.respond(&format, OperationResult::Read(Ok(done))) {
        Response::Contents(ContentsResponse { contents, next, .. }) => (contents, next),
        other => panic!("{other:?}"),
    }
}

fn share(amount: i64) -> Row {
    let mut share = Share::default();
    share.add(1, amount);
    row(dot(1, 1), share.encode())
}

#[test]
fn a_counter_that_a_page_cuts_is_left_to_the_next_one() {
    let (key, _) = range(Kind::Map, None);
    let path = |name: &'static str| Path::new(vec![name.into()]).unwrap();
    let register = key.row_at(&path("a"), Leaf::Register, b"");
    let shares = [1, 2].map(|node| key.share(&path("b"), Actor { node, nonce: 0 }));
    let mut rows = BTreeMap::from([(register.clone(), row(dot(1, 2), "v"))]);
    rows.insert(shares[0].clone(), share(3));
    let (cut, next) = contents(Kind::Map, rows.clone(), Some(&shares[0]));
    assert_eq!(cut.len(), 1);
    let next = next.expect("there is more");
    assert_eq!(next[..], *shares[0].as_bytes());
    assert_eq!(range(Kind::Map, Some(next)).1, shares[0].as_bytes());
    rows.insert(shares[1].clone(), share(4));
    rows.remove(&register);
    let (rest, next) = contents(Kind::Map, rows, None);
    let sum = Edit {
        path: vec![ByteBuf::from("b")],
        kind: Kind::Counter,
        mutation: Mutation::Increment(7),
    };
    assert_eq!((rest.len(), &rest[0].edit, next), (1, &sum, None));
}

#[test]
fn elements_that_expire_together_are_one_change_and_expired_ones_are_left_out() {
    let (key, _) = range(Kind::Set, None);
    let element = |(at, expires_ms): (u64, Option<u64>)| {
        let version = row(dot(1, at), "").versions().values().next().cloned();
        let version = Version {
            expires_ms,
            ..version.unwrap()
        };
        let name = format!("e{at}");
        let row = Row::write(dot(1, at), version, Context::default());
        (key.row(Leaf::Element, name.as_bytes()), row)
    };
    let ends = [(1, None), (2, None), (3, Some(5_000)), (4, Some(999))];
    let (found, _) = contents(Kind::Set, ends.map(element).into(), None);
    let add = |names: &[&str]| {
        let names = names.iter().map(|name| ByteBuf::from(*name));
        Edit::of_key(Kind::Set, Mutation::Add(names.collect()))
    };
    let expected = [(add(&["e1", "e2"]), None), (add(&["e3"]), Some(5_000))];
    let expected = expected.map(|(edit, expires_ms)| Content { edit, expires_ms });
    assert_eq!(found, expected);
}

#[test]
fn a_cursor_from_elsewhere_stays_within_the_key() {
    for stray in [b"".as_slice(), b"\xff\xff"] {
        let (key, from) = range(Kind::Set, Some(ByteBuf::from(stray)));
        assert!(from >= key.as_bytes().to_vec() && from <= key.end());
    }
}
