//! Returns what a key holds, as the changes that would create it in another bucket or cluster.
//!
//! The rows are read by pages. Mostly each row is a change by itself, but a counter is the sum of
//! its rows. If a page cuts a counter, the next page begins with it.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use super::accepted::{Accepted, Answer};
use super::client_api::ClientApi;
use super::expiry::expiry_content;
use super::failure::{self, Work};
use super::kinds::{
    StateQuery, VisibleRow, damaged, is_reset, kind_entry, kind_of, present, visible_rows,
};
use super::location::deadline;
use super::selection::ROWS_PER_PAGE;
use crate::base::keys::{RowKey, successor};
use crate::base::messages::{Range, Selection};
use crate::coordinator::{ClientOperation, OperationError, ReadDone, ReadOperation};
use common::time::Moment;
use crdt::Row;
use crdt::kinds::Leaf;
use crdt::kinds::hll::Block;
use crdt::kinds::value::{self, Sibling};
use wire::{
    Content, ContentsRequest, ContentsResponse, Edit, Failure, Kind, Mutation, Response, Siblings,
    State,
};

/// A change, and when what it writes expires.
type Change = (Mutation, Option<u64>);

impl ClientApi {
    pub(super) fn accept_contents(
        &self,
        now: Moment,
        contents: &ContentsRequest,
    ) -> Result<Accepted, Failure> {
        let location = self.locate(&contents.bucket, &contents.key)?;
        if location.bucket.is_strong() && contents.kind == Kind::Value {
            return self.accept_strong_contents(now, contents);
        }
        location.check_kind(&[], contents.kind)?;
        let from = location.prefix.as_bytes().to_vec();
        let to = location.prefix.end();
        let cursor = contents.cursor.as_ref().map(|cursor| cursor.to_vec());
        let selection = Selection::Range(Range {
            from: ByteBuf::from(cursor.unwrap_or_default().clamp(from, to.clone())),
            to: ByteBuf::from(to),
            reverse: false,
            limit: Some(ROWS_PER_PAGE),
        });
        let vnode = location.vnode;
        let r = location.read_quorum(contents.r)?;
        let deadline = deadline(now, contents.timeout_ms)?;
        let operation = ReadOperation {
            scope: Some(contents.scope),
            with_windows: location.bucket.has_key_expiry(),
            ..ReadOperation::new(vnode, selection, r, deadline)
        };
        let query = StateQuery::new(contents.kind, location.bucket.siblings, now);
        Ok(Accepted::operation(
            ClientOperation::Read(operation),
            Answer::Contents(query),
        ))
    }
}

/// Returns the changes that would create the rows of a page.
pub(super) fn contents(
    query: StateQuery,
    done: Result<ReadDone, OperationError>,
) -> Result<Response, Failure> {
    let mut done = done.map_err(|error| failure::of_operation(error, Work::Read))?;
    let next = match &done.until {
        Some(until) => Some(cut(until, &mut done.rows)?),
        None => None,
    };
    Ok(Response::Contents(ContentsResponse {
        contents: changes(query, &done.rows)?,
        next,
        answered: done.answered,
    }))
}

/// Returns where the next page begins. Removes the rows of a counter or sketch that the page cuts.
pub(super) fn cut(until: &[u8], rows: &mut BTreeMap<RowKey, Row>) -> Result<ByteBuf, Failure> {
    let last = RowKey::decode(until).map_err(|error| failure::unshowable(&error.to_string()))?;
    let is_sum = matches!(last.leaf(), Leaf::Share | Leaf::Rights | Leaf::Sketch);
    let first = rows
        .keys()
        .position(|row| is_sum && is_same_field(row, &last));
    match first {
        None => Ok(ByteBuf::from(successor(until))),
        // Each block of a sketch can be copied by itself.
        Some(0) if last.leaf() == Leaf::Sketch => Ok(ByteBuf::from(successor(until))),
        Some(0) => Err(failure::key_too_large_to_scan()),
        Some(at) => {
            let first = rows.keys().nth(at).cloned().unwrap_or(last);
            drop(rows.split_off(&first));
            Ok(ByteBuf::from(first.as_bytes()))
        }
    }
}

/// Returns whether two rows belong to the same field, or both to the key itself.
fn is_same_field(a: &RowKey, b: &RowKey) -> bool {
    a.leaf() == b.leaf() && a.path() == b.path()
}

/// Returns the changes that would create these rows of one key.
pub(super) fn changes(
    query: StateQuery,
    rows: &BTreeMap<RowKey, Row>,
) -> Result<Vec<Content>, Failure> {
    let visible = visible_rows(query.now_ms, rows.iter());
    let mut contents: Vec<Content> = Vec::new();
    for rows in visible.chunk_by(|(a, _), (b, _)| is_same_field(a, b)) {
        let Some((first, _)) = rows.first() else {
            continue;
        };
        let path = first.path();
        let kind = if path.names().is_empty() {
            Some(query.kind).filter(|&kind| kind_entry(kind).leaf == Some(first.leaf()))
        } else {
            kind_of(first.leaf())
        };
        // Rows of another kind are what a displaced bucket has left behind.
        let Some(kind) = kind else { continue };
        let path: Vec<ByteBuf> = path
            .names()
            .iter()
            .map(|name| ByteBuf::from(&name[..]))
            .collect();
        for (mutation, expires_ms) in changes_of_field(StateQuery { kind, ..query }, rows)? {
            let edit = Edit {
                path: path.clone(),
                kind,
                mutation,
            };
            add(&mut contents, Content { edit, expires_ms });
        }
    }
    if !contents.is_empty() {
        contents.splice(..0, expiry_content(&visible));
    }
    Ok(contents)
}

/// Returns the changes that would create the rows of one field, or of a key that is no map.
pub(super) fn changes_of_field(
    query: StateQuery,
    rows: &[VisibleRow<'_>],
) -> Result<Vec<Change>, Failure> {
    Ok(match query.kind {
        Kind::Value | Kind::Register | Kind::List => {
            let values = rows.iter().map(|(_, row)| values(query, row));
            values.flatten().collect()
        }
        Kind::Set | Kind::GrowSet | Kind::RemoveSet => {
            let element = |(key, row): &VisibleRow<'_>| {
                let add = Mutation::Add(vec![ByteBuf::from(key.part())]);
                (add, last_expiry(row))
            };
            present(rows).map(element).collect()
        }
        Kind::Sketch => {
            let block = |(key, row): &VisibleRow<'_>| {
                let block = Block::of(row).map_err(damaged)?.encode();
                let registers = [key.part(), &block[..]].concat();
                Ok((Mutation::Put(ByteBuf::from(registers)), None))
            };
            rows.iter().map(block).collect::<Result<_, Failure>>()?
        }
        Kind::Counter if is_reset(rows)? => Vec::new(),
        Kind::Counter
        | Kind::BoundedCounter
        | Kind::Max
        | Kind::Min
        | Kind::Flag
        | Kind::DisableFlag
        | Kind::Map => match (kind_entry(query.kind).show)(query, rows)? {
            // A bounded counter cannot be changed by 0.
            State::Counter(0) if query.kind == Kind::BoundedCounter => Vec::new(),
            State::Counter(value) => vec![(Mutation::Increment(value), None)],
            State::Number(Some(number)) => vec![(Mutation::Offer(number), None)],
            State::Flag(is_on) => vec![(Mutation::Switch(is_on), None)],
            _ => Vec::new(),
        },
    })
}

/// Returns the changes for a row whose values are the user's own bytes: all siblings of a value,
/// and the latest version of any other kind.
fn values(query: StateQuery, row: &Row) -> Vec<Change> {
    let siblings = match (query.kind, query.siblings) {
        (Kind::Value, Siblings::Keep(_)) => {
            // The latest one comes last, so that it is the latest of the copy too.
            let mut siblings = value::siblings(row);
            siblings.sort_by_key(|sibling| {
                (
                    row.versions().get(&sibling.dot).map(|version| version.hlc),
                    sibling.dot,
                )
            });
            siblings
        }
        _ => value::latest(row).into_iter().collect(),
    };
    let change = |one: Sibling| {
        let value = ByteBuf::from(&one.value[..]);
        let mutation = match query.kind {
            Kind::List => Mutation::insert(vec![value]),
            _ => Mutation::Put(value),
        };
        let version = row.versions().get(&one.dot);
        (mutation, version.and_then(|version| version.expires_ms))
    };
    siblings.into_iter().map(change).collect()
}

/// Returns when an element expires, which is when the last of its versions does.
fn last_expiry(row: &Row) -> Option<u64> {
    let expiries = row.versions().values().map(|version| version.expires_ms);
    let last = expiries.map(|expiry| expiry.unwrap_or(u64::MAX)).max();
    last.filter(|&expiry| expiry != u64::MAX)
}

/// Adds a change. Elements and items that expire together become one change, up to the limit of a
/// request.
fn add(contents: &mut Vec<Content>, Content { edit, expires_ms }: Content) {
    let rest = match contents.last_mut() {
        Some(last) if last.expires_ms == expires_ms => last.edit.append(edit),
        Some(_) | None => Some(edit),
    };
    contents.extend(rest.map(|edit| Content { edit, expires_ms }));
}
