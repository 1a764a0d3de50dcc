//! Scans over sort keys, and listings of the keys of a bucket.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use super::{accepted, api_of_all_kinds, dot, row};
use crate::base::excerpts::Unread;
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::messages::Selection;
use crate::coordinator::{ClientOperation, OperationResult, ReadDone, ReadOperation};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Context, Row};
use ring::{BucketId, Token};
use wire::{
    Failure, FailureKind, KeysRequest, KeysResponse, Kind, Outcome as Applied, Page, Request,
    Response, ScanRequest, ScanResponse,
};

fn scan(bucket: &str, limit: u32) -> Request {
    Request::Scan(ScanRequest {
        filters: Vec::new(),
        bucket: bucket.to_owned(),
        kind: bucket.parse::<Kind>().unwrap(),
        partition: ByteBuf::from("ada"),
        page: Page {
            limit,
            ..Page::default()
        },
        r: None,
        timeout_ms: 1_000,
        scope: wire::Scope::Local,
        only_keys: false,
    })
}

fn listing(cursor: Option<ByteBuf>) -> Request {
    Request::Keys(KeysRequest {
        bucket: "value".to_owned(),
        ring_partition: 0,
        cursor,
        r: None,
        timeout_ms: 1_000,
        scope: wire::Scope::Local,
    })
}

/// Returns the row key at which a listing continues.
fn start_of(cursor: ByteBuf) -> Vec<u8> {
    match accepted(&api_of_all_kinds(), &listing(Some(cursor))).0 {
        ClientOperation::Read(ReadOperation {
            selection: Selection::Keys { range, .. },
            ..
        }) => range.from.into_vec(),
        other => panic!("{other:?}"),
    }
}

fn key(sort: &str) -> KeyPrefix {
    KeyPrefix::new(3, Token(1), BucketId(2), b"ada", sort.as_bytes())
}

fn element(sort: &str, name: &str) -> RowKey {
    key(sort).row(Leaf::Element, name.as_bytes())
}

/// Returns the response to a request if the owners send these rows, up to `until`.
fn answer(request: &Request, rows: BTreeMap<RowKey, Row>, until: Option<RowKey>) -> Response {
    let api = api_of_all_kinds();
    let (_, format) = accepted(&api, request);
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
    api.respond(&format, OperationResult::Read(Ok(done)))
}

fn scanned(response: Response) -> (Vec<ByteBuf>, Option<ByteBuf>) {
    match response {
        Response::Scanned(ScanResponse { keys, next, .. }) => {
            (keys.into_iter().map(|key| key.sort).collect(), next)
        }
        other => panic!("{other:?}"),
    }
}

/// Returns the rows of two sets, with the sort keys `a` and `b`.
fn two_sets() -> BTreeMap<RowKey, Row> {
    let rows = [("a", "x"), ("a", "y"), ("b", "x")];
    let rows = rows.map(|(sort, name)| (element(sort, name), row(dot(1, 1), "")));
    rows.into()
}

#[test]
fn a_page_of_keys_with_many_rows_reads_a_limited_number_of_rows() {
    for (bucket, rows) in [("value", 10), ("set", 4_096), ("map", 4_096)] {
        let (operation, _) = accepted(&api_of_all_kinds(), &scan(bucket, 10));
        let ClientOperation::Read(operation) = operation else {
            panic!("{operation:?}")
        };
        let Some(range) = operation.selection.range() else {
            panic!("{:?}", operation.selection)
        };
        assert_eq!(range.limit, Some(rows), "{bucket}");
    }
}

#[test]
fn a_key_that_a_page_cuts_is_left_to_the_next_one() {
    let whole = answer(&scan("set", 10), two_sets(), None);
    let both = ["a", "b"].map(ByteBuf::from);
    assert_eq!(scanned(whole), (both.to_vec(), None));
    let cut = answer(&scan("set", 10), two_sets(), Some(element("b", "x")));
    let first = ByteBuf::from("a");
    assert_eq!(scanned(cut), (vec![first.clone()], Some(first)));
}

#[test]
fn a_key_too_large_for_a_page_fails_the_scan() {
    let mut rows = two_sets();
    rows.retain(|key, _| key.prefix() == self::key("a"));
    match answer(&scan("set", 10), rows, Some(element("a", "y"))) {
        Response::Failed(Failure {
            kind,
            outcome,
            message,
            ..
        }) => {
            assert_eq!(kind, FailureKind::TooLarge);
            assert_eq!(outcome, Applied::NotApplied);
            assert!(message.contains("read it separately"), "{message}");
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_listing_names_each_visible_key_once_and_has_a_cursor() {
    let value = |sort: &str| key(sort).row(Leaf::Value, b"");
    let mut ended = row(dot(1, 1), "x");
    let version = ended.versions().values().next().cloned().unwrap();
    ended = Row::write(
        dot(1, 1),
        crdt::Version {
            expires_ms: Some(1),
            ..version
        },
        Context::default(),
    );
    let mut rows = two_sets();
    rows.insert(value("a"), row(dot(1, 2), "x"));
    rows.insert(value("ended"), ended);
    rows.insert(value("gone"), Row::default());
    let unlisted = element("c", "x");
    match answer(&listing(None), rows.clone(), Some(unlisted.clone())) {
        Response::Keys(KeysResponse { next, .. }) => {
            assert_eq!(
                start_of(next.unwrap()),
                [unlisted.as_bytes(), &[0]].concat()
            );
        }
        other => panic!("{other:?}"),
    }
    match answer(&listing(None), rows, Some(element("b", "x"))) {
        Response::Keys(KeysResponse { keys, next }) => {
            let sorts: Vec<_> = keys.into_iter().map(|key| key.sort).collect();
            assert_eq!(sorts, ["a", "b"].map(ByteBuf::from));
            let next = next.expect("there is more");
            assert_eq!(
                start_of(next),
                key("b").end(),
                "its other rows are passed over"
            );
        }
        other => panic!("{other:?}"),
    }
}
