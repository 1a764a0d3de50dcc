//! What a client sees of each kind of data: one row of a table for each, and the state that is made
//! of a key's rows with it.
//!
//! How the rows of a kind are changed, retried and counted is in the [rules](crdt::kinds::rules) of
//! their leaf.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde_bytes::ByteBuf;

use super::failure;
use crate::base::fingerprint;
use crate::base::keys::{FieldOfRow, RowKey};
use crate::mutants::mutant;
use common::time::Moment;
use crdt::Row;
use crdt::codec::DecodeError;
use crdt::kinds::flag::{self, Wins};
use crdt::kinds::hll::{self, Block};
use crdt::kinds::{Leaf, bounded, counter, extremum, list, map, register, value};
use wire::{Failure, Field, Item, Kind, NOTHING_SHOWN, Siblings, State};

/// What the server knows of a kind.
pub(super) struct KindEntry {
    /// The leaf of its rows. `None` for a map, whose rows are those of its fields.
    pub(super) leaf: Option<Leaf>,
    /// Makes the state that a client sees.
    pub(super) show: Show,
    /// Why the kind cannot be deleted. `None` if it can.
    pub(super) undeletable: Option<&'static str>,
}

/// Makes the state of a key or a field from its visible rows, which all have the leaf of the kind.
type Show = fn(StateQuery, &[VisibleRow<'_>]) -> Result<State, Failure>;

/// A row with its key and without its expired versions.
pub(super) type VisibleRow<'a> = (&'a RowKey, Cow<'a, Row>);

/// What a client wants to see of a key or a field.
#[derive(Debug, Clone, Copy)]
pub(super) struct StateQuery {
    /// The kind of the bucket, or of the field that is read.
    pub(super) kind: Kind,
    /// What the bucket does with concurrent values.
    pub(super) siblings: Siblings,
    /// The number of steps that lead to the field.
    pub(super) depth: usize,
    pub(super) detail: Detail,
    /// Returns the last element or item first.
    pub(super) reverse: bool,
    /// When the request arrived, in milliseconds since the Unix epoch. Versions that expired before
    /// are hidden.
    pub(super) now_ms: u64,
}

/// Whether a client sees the elements, items or fields, or their number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    /// It sees them.
    Values,
    /// It sees their number.
    Count,
    /// It sees their number, which may be estimated from a sample.
    Estimate,
}

impl StateQuery {
    /// Creates the query for everything in a key.
    pub(super) fn new(kind: Kind, siblings: Siblings, now: Moment) -> Self {
        Self::at(kind, siblings, now.wall_ms)
    }

    /// Creates the same query for a time in milliseconds since the Unix epoch.
    pub(super) fn at(kind: Kind, siblings: Siblings, now_ms: u64) -> Self {
        Self {
            kind,
            siblings,
            depth: 0,
            detail: Detail::Values,
            reverse: false,
            now_ms,
        }
    }
}

/// The table of the kinds.
pub(super) fn kind_entry(kind: Kind) -> KindEntry {
    match kind {
        Kind::Value => of(Leaf::Value, values),
        Kind::Counter => of(Leaf::Share, |_, rows| sum(counter::value(all(rows)))),
        Kind::BoundedCounter => of(Leaf::Rights, |_, rows| sum(rights(rows))).undeletable(
            "a bounded counter cannot be deleted or reset; nothing was written: spend what it \
             holds",
        ),
        Kind::Set => of(Leaf::Element, elements),
        Kind::GrowSet => of(Leaf::GrowElement, elements)
            .undeletable("a grow-only set cannot be deleted; nothing was written"),
        Kind::RemoveSet => of(Leaf::RemoveWinsElement, elements),
        Kind::Register => of(Leaf::Register, assigned),
        Kind::Max => of(Leaf::Max, |_, rows| number(rows, extremum::max)),
        Kind::Min => of(Leaf::Min, |_, rows| number(rows, extremum::min)),
        Kind::Flag => of(Leaf::Flag, |_, rows| is_on(rows, Wins::Enable)),
        Kind::DisableFlag => of(Leaf::DisableFlag, |_, rows| is_on(rows, Wins::Disable)),
        Kind::Sketch => of(Leaf::Sketch, estimate),
        Kind::List => of(Leaf::Item, items),
        Kind::Map => KindEntry {
            leaf: None,
            show: |query, rows| fields(query, rows).map(State::Map),
            undeletable: None,
        },
    }
}

fn of(leaf: Leaf, show: Show) -> KindEntry {
    KindEntry {
        leaf: Some(leaf),
        show,
        undeletable: None,
    }
}

impl KindEntry {
    fn undeletable(self, why: &'static str) -> Self {
        Self {
            undeletable: Some(why),
            ..self
        }
    }
}

/// Returns the kind of a field whose rows have this leaf. A bounded counter is never a field.
pub(super) fn kind_of(leaf: Leaf) -> Option<Kind> {
    let kinds = Kind::ALL.into_iter().map(|(kind, _)| kind);
    let mut fields = kinds.filter(|&kind| kind != Kind::BoundedCounter);
    fields.find(|&kind| kind_entry(kind).leaf == Some(leaf))
}

/// Returns whether a key of this kind is a single row.
pub(super) fn is_one_row(kind: Kind) -> bool {
    let leaf = kind_entry(kind).leaf;
    leaf.is_some_and(|leaf| matches!(leaf.rules().rows, crdt::kinds::rules::RowLayout::One))
}

/// Returns what a client sees of a key or a field. Rows of another kind are hidden: a bucket that
/// was displaced by another one of its name leaves them behind.
///
/// # Errors
/// When a counter's value does not fit into 64 bits, or a stored value is damaged.
pub(super) fn state(query: StateQuery, rows: &BTreeMap<RowKey, Row>) -> Result<State, Failure> {
    let KindEntry { leaf, show, .. } = kind_entry(query.kind);
    let has_leaf = |key: &RowKey| leaf.is_none_or(|leaf| key.leaf() == leaf);
    let rows = rows.iter().filter(|(key, _)| has_leaf(key));
    let mut visible = visible_rows(query.now_ms, rows);
    if query.reverse {
        visible.reverse();
    }
    match (query.detail, query.kind) {
        (Detail::Estimate, Kind::Map) => {
            let fields = fields(query, &visible)?;
            let names: BTreeSet<_> = fields.iter().map(|field| &field.name).collect();
            Ok(State::Estimate(names.iter().map(|_| 1).sum()))
        }
        (Detail::Count, _) => Ok(State::Number(i64::try_from(count(&visible)).ok())),
        (Detail::Estimate, _) => Ok(State::Estimate(count(&visible))),
        (Detail::Values, _) => show(query, &visible),
    }
}

/// Returns the rows that show a version which has not expired.
pub(super) fn visible_rows<'a>(
    now_ms: u64,
    rows: impl Iterator<Item = (&'a RowKey, &'a Row)>,
) -> Vec<VisibleRow<'a>> {
    let visible = rows.map(|(key, row)| {
        mutant!(ExpiredShown => return (key, Cow::Borrowed(row)));
        if row.expiries_ms().all(|at_ms| now_ms < at_ms) {
            return (key, Cow::Borrowed(row));
        }
        let mut row = row.clone();
        row.hide_expired(now_ms);
        (key, Cow::Owned(row))
    });
    visible
        .filter(|(_, row)| !row.versions().is_empty())
        .collect()
}

/// Returns the fingerprint of a key of this kind.
pub(super) fn fingerprint_of(kind: Kind, rows: &[VisibleRow<'_>]) -> u64 {
    let leaf = kind_entry(kind).leaf;
    let of_kind = rows
        .iter()
        .filter(|(key, _)| leaf.is_none_or(|leaf| key.leaf() == leaf));
    of_kind.fold(NOTHING_SHOWN, |hash, (key, row)| {
        fingerprint::with_row(hash, key, row)
    })
}

/// Returns the number of elements or items.
fn count(rows: &[VisibleRow<'_>]) -> u64 {
    present(rows).map(|_| 1).sum()
}

/// Returns the elements or items that are in the set or the list.
pub(super) fn present<'a, 'b>(
    rows: &'a [VisibleRow<'b>],
) -> impl Iterator<Item = &'a VisibleRow<'b>> {
    rows.iter().filter(|(key, row)| {
        let is_in = key.leaf().rules().rows.presence();
        is_in.is_some_and(|is_in| is_in(row))
    })
}

/// Returns the fields of a map in the order of their names, then of their kinds. The rows must be
/// sorted, in either direction, so that the rows of each field are adjacent.
fn fields(query: StateQuery, mut rest: &[VisibleRow<'_>]) -> Result<Vec<Field>, Failure> {
    let mut fields = Vec::with_capacity(rest.len().min(USUAL_FIELDS));
    while let [(first, _), others @ ..] = rest {
        let field = first.field_at(query.depth);
        let is_same = |(key, _): &&VisibleRow<'_>| key.field_at(query.depth) == field;
        let rows;
        (rows, rest) = rest.split_at(1 + others.iter().take_while(is_same).count());
        let Some(FieldOfRow { step, leaf }) = field else {
            continue;
        };
        let Some(kind) = leaf.map_or(Some(Kind::Map), kind_of) else {
            continue;
        };
        let depth = query.depth + 1;
        let of_field = StateQuery {
            kind,
            depth,
            ..query
        };
        let state = (kind_entry(kind).show)(of_field, rows)?;
        if field_exists(&state, rows)? {
            let name = ByteBuf::from(map::name_of_step(step));
            fields.push(Field {
                name,
                kind,
                state,
                is_default: shows_default(kind, rows),
            });
        }
    }
    fields.sort_by(|a, b| (&a.name, a.kind).cmp(&(&b.name, b.kind)));
    Ok(fields)
}

/// Returns whether a field is a register whose winning version is a default.
pub(super) fn shows_default(kind: Kind, rows: &[VisibleRow<'_>]) -> bool {
    let mut versions = all(rows).flat_map(|row| row.versions().values());
    kind == Kind::Register
        && !rows.is_empty()
        && versions.all(|version| register::is_default(version.hlc))
}

/// Returns whether a field exists. A counter that was removed leaves rows behind which say that all
/// of it was reset.
fn field_exists(state: &State, rows: &[VisibleRow<'_>]) -> Result<bool, Failure> {
    match state {
        State::Counter(_) => is_reset(rows).map(|is_reset| !is_reset),
        _ => Ok(state.is_something()),
    }
}

/// Returns whether a key with this state exists. A counter that has come back to 0 does.
pub(super) fn key_exists(kind: Kind, state: &State, rows: &[VisibleRow<'_>]) -> bool {
    let is_of_counter = |(key, row): &VisibleRow<'_>| {
        kind_entry(kind).leaf == Some(key.leaf()) && fingerprint::shows_something(key, row)
    };
    match state {
        State::Counter(0) => rows.iter().any(is_of_counter),
        _ => !rows.is_empty() && state.is_something(),
    }
}

/// Returns whether all increments of a counter are reset or cancelled.
pub(super) fn is_reset(rows: &[VisibleRow<'_>]) -> Result<bool, Failure> {
    let shares = all(rows).map(counter::Share::of);
    let shares = shares.collect::<Result<Vec<_>, _>>().map_err(damaged)?;
    Ok(shares.iter().all(counter::Share::is_void))
}

pub(super) fn damaged(error: DecodeError) -> Failure {
    failure::unshowable(&format!("a stored value is damaged: {error}"))
}

fn all<'a>(rows: &'a [VisibleRow<'_>]) -> impl Iterator<Item = &'a Row> {
    rows.iter().map(|(_, row)| &**row)
}

/// Returns the row of a kind that has a single one.
fn single<'a>(rows: &'a [VisibleRow<'_>]) -> Option<&'a Row> {
    all(rows).next()
}

fn values(query: StateQuery, rows: &[VisibleRow<'_>]) -> Result<State, Failure> {
    let siblings = |row: &Row| match query.siblings {
        Siblings::Keep(_) => value::siblings(row),
        Siblings::Latest => value::latest(row).into_iter().collect(),
    };
    let siblings = all(rows).flat_map(siblings);
    let values = siblings.map(|one| ByteBuf::from(one.value));
    Ok(State::Value(values.collect()))
}

fn sum(value: Result<i128, DecodeError>) -> Result<State, Failure> {
    let value = value.map_err(damaged)?;
    let value = i64::try_from(value).map_err(|_wide| failure::counter_too_large(value))?;
    Ok(State::Counter(value))
}

fn rights(rows: &[VisibleRow<'_>]) -> Result<i128, DecodeError> {
    let nodes = rows.iter();
    let nodes = nodes.map(|(key, row)| Ok((bounded::node_of(key.part())?, &**row)));
    let nodes = nodes.collect::<Result<Vec<_>, _>>()?;
    Ok(bounded::ledger(nodes)?.value())
}

fn elements(_: StateQuery, rows: &[VisibleRow<'_>]) -> Result<State, Failure> {
    let elements = present(rows).map(|(key, _)| ByteBuf::from(key.part()));
    Ok(State::Set(elements.collect()))
}

fn assigned(_: StateQuery, rows: &[VisibleRow<'_>]) -> Result<State, Failure> {
    let latest = single(rows).and_then(value::latest);
    Ok(State::Register(
        latest.map(|latest| ByteBuf::from(latest.value)),
    ))
}

/// Reads the number of a row, if it has one.
type ReadNumber = fn(&Row) -> Result<Option<i64>, DecodeError>;

fn number(rows: &[VisibleRow<'_>], read: ReadNumber) -> Result<State, Failure> {
    let number = single(rows).map_or(Ok(None), read);
    number.map(State::Number).map_err(damaged)
}

fn is_on(rows: &[VisibleRow<'_>], wins: Wins) -> Result<State, Failure> {
    let is_on = single(rows).is_some_and(|row| flag::is_enabled(row, wins));
    Ok(State::Flag(is_on))
}

fn estimate(_: StateQuery, rows: &[VisibleRow<'_>]) -> Result<State, Failure> {
    let blocks = all(rows).map(Block::of).collect::<Result<Vec<_>, _>>();
    Ok(State::Estimate(hll::estimate(&blocks.map_err(damaged)?)))
}

fn items(_: StateQuery, rows: &[VisibleRow<'_>]) -> Result<State, Failure> {
    let items = rows.iter().filter_map(|(key, row)| {
        let item = ByteBuf::from(list::item(row)?.value);
        let position = ByteBuf::from(key.part());
        Some(Item { position, item })
    });
    Ok(State::List(items.collect()))
}

/// Room for the fields of most documents. A map of a few large sets must not get a slot per row.
const USUAL_FIELDS: usize = 64;
