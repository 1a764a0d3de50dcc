//! Reads of values that are too large to be sent by every owner.

use std::time::Duration;

use bytes::Bytes;

use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::messages::{KeyedRow, RowsRead, Selection};
use crate::coordinator::read::{Read, ReadParts, ReadTimeouts};
use crate::coordinator::tests::{moment, ring, vnode};
use crate::coordinator::{OperationError, ReadOperation};
use common::quorum::LiveOwners;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Actor, Clock, Context, Dot, Hlc, Row, Version};
use ring::{BucketId, NodeId, Token};

const FIRST: NodeId = NodeId(1);
const SECOND: NodeId = NodeId(2);
const THIRD: NodeId = NodeId(3);
/// Values of up to this many bytes come from every owner.
const SMALL: u32 = 4;
const OLD: &str = "an old one";
const NEW: &str = "a new one";

fn key() -> RowKey {
    KeyPrefix::new(3, Token(1), BucketId(1), b"k", b"").row(Leaf::Value, b"")
}

/// Begins a read of two of three owners, which has asked the first two.
fn begun() -> Read {
    let selection = Selection::Row(key());
    let deadline = moment(1_000).time;
    let operation = ReadOperation::new(vnode(), selection, 2, deadline);
    let timeouts = ReadTimeouts {
        hedge_after: Duration::from_millis(50),
        ask_next_after: Duration::from_millis(50),
    };
    let parts = ReadParts {
        catch_up: None,
        live: LiveOwners::of(&ring(), vnode()).unwrap(),
        reachable: vec![FIRST, SECOND, THIRD],
        session: None,
        confirmed_by: None,
        bodies_up_to: SMALL,
    };
    let mut read = Read::new(moment(0).time, FIRST, operation, parts, timeouts);
    assert_eq!(asked(&mut read), [(FIRST, None), (SECOND, Some(SMALL))]);
    read
}

/// Returns the owners that the read asks now, each with the longest value that it sends.
fn asked(read: &mut Read) -> Vec<(NodeId, Option<u32>)> {
    let mut asked = Vec::new();
    while let Some(node) = read.poll_transmit() {
        asked.push((node, read.request(node).bodies_up_to));
    }
    asked
}

/// Returns the reply of an owner that has `body`. `NEW` has overwritten `OLD`.
fn whole(body: &'static str) -> RowsRead {
    let dot = |counter| Dot::new(Actor { node: 1, nonce: 1 }, counter);
    let counter = if body == OLD { 1 } else { 2 };
    let mut seen = Context::default();
    if body != OLD {
        seen.insert(dot(1));
    }
    let version = Version::new(Hlc::at(1), None, Bytes::from_static(body.as_bytes()));
    let row = Row::write(dot(counter), version, seen);
    RowsRead {
        rows: vec![KeyedRow { key: key(), row }],
        clock: Clock::default(),
        catching_up: false,
        until: None,
        sampled: None,
        left_out: DotSet::default(),
        archive: None,
        missing_causes: DotSet::default(),
        count: None,
    }
}

/// Like `whole`, but with the value omitted.
fn left_out(body: &'static str) -> RowsRead {
    let mut reply = whole(body);
    let row = &mut reply.rows[0].row;
    row.versions()
        .keys()
        .for_each(|&dot| reply.left_out.insert(dot));
    *row = row.map_bodies(|_| Bytes::new());
    reply
}

fn reply(read: &mut Read, from: NodeId, reply: RowsRead) {
    read.handle_rows(moment(1).time, from, Ok(reply));
}

fn fail(read: &mut Read, from: NodeId) {
    let failed = OperationError::Unavailable {
        reachable: 0,
        required: 1,
    };
    read.handle_rows(moment(1).time, from, Err(failed));
}

/// Returns the values in the answer. `None` while there is no answer.
fn answer(read: &mut Read) -> Option<Vec<Bytes>> {
    let done = read.poll_event()?.expect("enough have answered");
    let rows = done.rows.into_values();
    let bodies = rows.flat_map(|row| {
        row.versions()
            .values()
            .map(|v| v.body.clone())
            .collect::<Vec<_>>()
    });
    Some(bodies.collect())
}

#[test]
fn one_owner_sends_a_large_value_and_another_says_that_it_is_the_same() {
    for first_last in [false, true] {
        let mut read = begun();
        if first_last {
            reply(&mut read, SECOND, left_out(NEW));
            reply(&mut read, FIRST, whole(NEW));
        } else {
            reply(&mut read, FIRST, whole(NEW));
            reply(&mut read, SECOND, left_out(NEW));
        }
        assert_eq!(answer(&mut read), Some(vec![Bytes::from(NEW)]));
        assert_eq!(asked(&mut read), []);
    }
}

#[test]
fn a_value_that_only_one_owner_has_is_fetched_before_the_answer() {
    let mut read = begun();
    reply(&mut read, FIRST, whole(OLD));
    reply(&mut read, SECOND, left_out(NEW));
    assert_eq!(answer(&mut read), None);
    assert_eq!(asked(&mut read), [(SECOND, None)]);
    reply(&mut read, SECOND, left_out(NEW));
    assert_eq!(answer(&mut read), None, "this answers the first request");
    reply(&mut read, SECOND, whole(NEW));
    assert_eq!(answer(&mut read), Some(vec![Bytes::from(NEW)]));
}

#[test]
fn an_overwritten_value_is_not_fetched() {
    let mut read = begun();
    reply(&mut read, SECOND, left_out(OLD));
    reply(&mut read, FIRST, whole(NEW));
    assert_eq!(answer(&mut read), Some(vec![Bytes::from(NEW)]));
}

#[test]
fn an_owner_that_fails_to_send_a_value_counts_as_one_that_never_answered() {
    let mut read = begun();
    reply(&mut read, FIRST, whole(OLD));
    reply(&mut read, SECOND, left_out(NEW));
    assert_eq!(asked(&mut read), [(SECOND, None)]);
    fail(&mut read, SECOND);
    assert_eq!(asked(&mut read), [(THIRD, None)]);
    assert_eq!(answer(&mut read), None);
    reply(&mut read, THIRD, whole(OLD));
    assert_eq!(answer(&mut read), Some(vec![Bytes::from(OLD)]));
}

#[test]
fn the_next_owner_sends_all_values_if_the_first_fails_or_is_slow() {
    for fails in [true, false] {
        let mut read = begun();
        if fails {
            fail(&mut read, FIRST);
        } else {
            read.handle_timeout(moment(50).time);
        }
        assert_eq!(asked(&mut read), [(THIRD, None)]);
        reply(&mut read, SECOND, left_out(NEW));
        reply(&mut read, THIRD, whole(NEW));
        assert_eq!(answer(&mut read), Some(vec![Bytes::from(NEW)]));
    }
}

#[test]
fn an_answer_waits_for_all_its_values() {
    let mut read = begun();
    fail(&mut read, FIRST);
    reply(&mut read, SECOND, left_out(NEW));
    assert_eq!(asked(&mut read), [(THIRD, None)]);
    reply(&mut read, THIRD, whole(OLD));
    assert_eq!(asked(&mut read), [(SECOND, None)]);
    fail(&mut read, SECOND);
    let too_few = OperationError::TooFewAnswers {
        answered: 1,
        required: 2,
        timed_out: false,
        lacking: None,
    };
    assert_eq!(read.poll_event(), Some(Err(too_few)));
}
