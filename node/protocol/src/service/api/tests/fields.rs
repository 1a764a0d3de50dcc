//! Pages of maps: what they contain, and how one leads to the next.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_bytes::ByteBuf;

use super::{accepted, api_of_all_kinds, dot, read, refused, row};
use crate::base::excerpts::Unread;
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::marks::samples;
use crate::base::messages::Selection;
use crate::coordinator::{ClientOperation, OperationResult, ReadDone, ReadOperation};
use crate::service::api::ResponseFormat;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use crdt::kinds::map::Path;
use crdt::{Context, Hlc, Row, Version};
use wire::{
    Failure, FailureKind, Field, Kind, Page, Part, ReadRequest, ReadResponse, Request, Response,
    State,
};

type Rows = BTreeMap<RowKey, Row>;

fn operation_of(part: Part) -> (ReadOperation, ResponseFormat) {
    let request = ReadRequest {
        part,
        ..read("map", Kind::Map)
    };
    match accepted(&api_of_all_kinds(), &Request::Read(request)) {
        (ClientOperation::Read(operation), format) => (operation, format),
        other => panic!("{other:?}"),
    }
}

/// Returns the rows of a map with seven fields under six names, and of a removed field.
fn rows() -> Rows {
    let key: KeyPrefix = operation_of(Part::Whole).0.repair.expect("of one key");
    let path = |names: &[&'static str]| {
        Path::new(names.iter().map(|name| Bytes::from(*name)).collect()).unwrap()
    };
    let mut rows = Rows::new();
    for (at, names) in [&["a"][..], &["d", "x"], &["d", "y", "z"], &["n\0x"], &["n"]]
        .into_iter()
        .enumerate()
    {
        let dot = dot(1, at as u64 + 1);
        rows.insert(key.row_at(&path(names), Leaf::Register, b""), row(dot, "v"));
    }
    for element in 0..5 {
        let of = |name| key.row_at(&path(&[name]), Leaf::Element, &[element]);
        rows.insert(of("b"), row(dot(2, u64::from(element) + 1), ""));
        if element < 3 {
            rows.insert(of("gone"), Row::default());
        }
    }
    rows.insert(
        key.row_at(&path(&["c"]), Leaf::Element, b"x"),
        row(dot(2, 9), ""),
    );
    for node in 5..8 {
        let mut share = Share::default();
        share.add(1, 10);
        let dot = dot(node, 1);
        rows.insert(
            key.share(&path(&["c"]), dot.actor),
            row(dot, share.encode()),
        );
    }
    // A row that a displaced bucket has left at the map's own path.
    rows.insert(key.row(Leaf::Value, b""), row(dot(9, 1), "stray"));
    rows
}

/// Returns the response if the owners send at most `at_once` rows.
fn answer(rows: &Rows, part: Part, at_once: usize) -> Response {
    let (operation, format) = operation_of(part);
    let mut found: Vec<(RowKey, Row)> = match &operation.selection {
        Selection::Range(range) | Selection::Page(range, _) => {
            let lies_in =
                |key: &RowKey| (&range.from..&range.to).contains(&&ByteBuf::from(key.as_bytes()));
            let found = rows.iter().filter(|(key, _)| lies_in(key));
            let found = found.map(|(key, row)| (key.clone(), row.clone()));
            if range.reverse {
                found.rev().collect()
            } else {
                found.collect()
            }
        }
        other => panic!("{other:?}"),
    };
    let is_cut = found.len() > at_once;
    found.truncate(at_once);
    let last = found.last().map(|(key, _)| ByteBuf::from(key.as_bytes()));
    let done = ReadDone {
        seen: DotSet::default(),
        until: last.filter(|_| is_cut),
        rows: found
            .into_iter()
            .filter(|(_, row)| !row.versions().is_empty())
            .collect(),
        sampled: None,
        unread: Unread::default(),
        bases: Context::default(),
        context: Context::default(),
        answered: 2,
    };
    api_of_all_kinds().respond(&format, OperationResult::Read(Ok(done)))
}

/// Reads all pages, one after the other.
fn read_pages(
    rows: &Rows,
    (page, at_once): (&Page, usize),
    part: fn(Page) -> Part,
) -> Result<Vec<State>, Failure> {
    let mut states = Vec::new();
    let mut page = page.clone();
    loop {
        match answer(rows, part(page.clone()), at_once) {
            Response::Read(ReadResponse { state, next, .. }) => {
                states.push(state);
                let Some(next) = next else {
                    return Ok(states);
                };
                assert_ne!(
                    page.cursor.as_ref(),
                    Some(&next),
                    "no page is asked for twice"
                );
                page.cursor = Some(next);
            }
            Response::Failed(failure) => return Err(failure),
            other => panic!("{other:?}"),
        }
    }
}

fn page(limit: u32, reverse: bool) -> Page {
    Page {
        limit,
        reverse,
        ..Page::default()
    }
}

fn fields(state: State) -> Vec<Field> {
    match state {
        State::Map(fields) => fields,
        other => panic!("{other:?}"),
    }
}

fn whole(rows: &Rows) -> Vec<Field> {
    match answer(rows, Part::Whole, usize::MAX) {
        Response::Read(response) => fields(response.state),
        other => panic!("{other:?}"),
    }
}

fn sum(counts: Vec<State>) -> i64 {
    let count = |state| match state {
        State::Number(Some(count)) => count,
        other => panic!("{other:?}"),
    };
    counts.into_iter().map(count).sum()
}

#[test]
fn pages_of_a_map_hold_each_field_once_and_whole() {
    let rows = rows();
    let all = whole(&rows);
    assert_eq!(all.len(), 7);
    for (at_once, limit) in (6..24).flat_map(|at_once| [(at_once, 1), (at_once, 2), (at_once, 9)]) {
        for reverse in [false, true] {
            let page = page(limit, reverse);
            let states = read_pages(&rows, (&page, at_once), Part::Page).unwrap();
            let mut shown: Vec<Field> = states.into_iter().flat_map(fields).collect();
            if reverse {
                shown.reverse();
            }
            assert_eq!(shown, all, "{at_once} rows, {page:?}");
            let counts = read_pages(&rows, (&page, at_once), Part::Count).unwrap();
            assert_eq!(sum(counts), 6, "{at_once} rows, {page:?}");
        }
    }
}

#[test]
fn a_page_has_at_most_as_many_names_as_its_limit() {
    let rows = rows();
    for state in read_pages(&rows, (&page(2, false), 9), Part::Page).unwrap() {
        let mut names: Vec<_> = fields(state).into_iter().map(|field| field.name).collect();
        names.dedup();
        assert!(names.len() <= 2, "{names:?}");
    }
}

#[test]
fn a_field_too_large_for_a_page_is_named_and_counted() {
    let rows = rows();
    for reverse in [false, true] {
        let page = page(9, reverse);
        match read_pages(&rows, (&page, 4), Part::Page) {
            Err(failure) => {
                assert_eq!(failure.kind, FailureKind::TooLarge);
                let name = if reverse { "field c " } else { "field b " };
                assert!(failure.message.contains(name), "{failure:?}");
            }
            Ok(shown) => panic!("{shown:?}"),
        }
        let counts = read_pages(&rows, (&page, 4), Part::Count).unwrap();
        assert_eq!(sum(counts), 6);
    }
}

#[test]
fn hidden_rows_of_a_field_do_not_hide_the_fields_behind_it() {
    let mut rows = rows();
    let key: KeyPrefix = operation_of(Part::Whole).0.repair.expect("of one key");
    let path = Path::new(vec![Bytes::from("e")]).unwrap();
    for element in 0..40_u8 {
        let dot = dot(3, u64::from(element) + 1);
        let over = Version {
            expires_ms: Some(1),
            ..Version::new(Hlc::at(1), None, Bytes::new())
        };
        let row = match element {
            // Cleared rows, expired ones that are not removed yet, and visible ones.
            0..15 => Row::default(),
            15..30 => Row::write(dot, over, Context::default()),
            _ => row(dot, ""),
        };
        rows.insert(key.row_at(&path, Leaf::Element, &[element]), row);
    }
    // A removed counter, whose nodes have restarted since they counted.
    for node in 20..40 {
        let mut share = Share::default();
        share.add(1, 10);
        share.reset();
        let dot = dot(node, 1);
        rows.insert(key.share(&path, dot.actor), row(dot, share.encode()));
    }
    let all = whole(&rows);
    assert_eq!(all.len(), 8);
    let page = page(9, false);
    let states = read_pages(&rows, (&page, 11), Part::Page).unwrap();
    let shown: Vec<Field> = states.into_iter().flat_map(fields).collect();
    assert_eq!(shown, all);
    let counts = read_pages(&rows, (&page, 11), Part::Count).unwrap();
    assert_eq!(sum(counts), 7);
    assert!(read_pages(&rows, (&page, 9), Part::Page).is_err());
}

#[test]
fn a_page_reads_one_row_more_than_a_field_may_have() {
    for (limit, rows) in [(1, 4_097), (4_096, 4_097), (10_000, 10_001)] {
        let (operation, _) = operation_of(Part::Page(page(limit, false)));
        let Selection::Page(range, _) = operation.selection else {
            panic!("{:?}", operation.selection)
        };
        assert_eq!(range.limit, Some(rows));
    }
}

#[test]
fn an_invalid_cursor_is_refused() {
    for cursor in [&b""[..], b"\x02", b"name"] {
        let page = Page {
            cursor: Some(ByteBuf::from(cursor)),
            ..page(9, false)
        };
        let request = ReadRequest {
            part: Part::Page(page),
            ..read("map", Kind::Map)
        };
        let failure = refused(&api_of_all_kinds(), &Request::Read(request));
        assert_eq!(failure.kind, FailureKind::BadRequest);
    }
}

#[test]
fn a_page_of_a_map_may_begin_and_end_at_a_name() {
    let rows = rows();
    let names = |from: &'static str, to: &'static str| {
        let page = Page {
            from: Some(ByteBuf::from(from)),
            to: Some(ByteBuf::from(to)),
            ..page(9, false)
        };
        let states = read_pages(&rows, (&page, 9), Part::Page).unwrap();
        let fields = states.into_iter().flat_map(fields);
        let names = fields.map(|field| String::from_utf8(field.name.into_vec()).unwrap());
        names.collect::<Vec<_>>()
    };
    assert_eq!(names("b", "d"), ["b", "c", "c"]);
    assert_eq!(names("b\0", "n\0"), ["c", "c", "d", "n"]);
    assert_eq!(names("n\0", "o"), ["n\0x"]);
    assert_eq!(names("", "a"), Vec::<String>::new());
    assert_eq!(names("z", "a"), Vec::<String>::new());
}

#[test]
fn an_estimate_counts_the_names_of_a_sample() {
    let (operation, format) = operation_of(Part::Estimate);
    assert_eq!(operation.repair, None);
    let Selection::Names { range, depth } = &operation.selection else {
        panic!("{:?}", operation.selection)
    };
    assert_eq!((range.limit, *depth), (Some(samples::COUNTED), 0));
    // A sample of a quarter of all hashes with six names stands for 24 names.
    for (sampled, expected) in [(None, 6), (Some(1 << 62), 24)] {
        let done = ReadDone {
            seen: DotSet::default(),
            until: None,
            rows: rows(),
            sampled,
            unread: Unread::default(),
            bases: Context::default(),
            context: Context::default(),
            answered: 2,
        };
        match api_of_all_kinds().respond(&format, OperationResult::Read(Ok(done))) {
            Response::Read(response) => assert_eq!(response.state, State::Estimate(expected)),
            other => panic!("{other:?}"),
        }
    }
}
