//! The rows that store a key's lifetimes ([`crdt::window`]), and how readers apply the lifetimes to
//! the key's other rows.
//!
//! ```text
//!   lifetime row  key | max | lifetime u64                when the lifetime ends
//!   share         key | path | share | actor | lifetime   each lifetime counts from zero
//! ```
//!
//! An owner that lacks a version may still know that the version's lifetime was extended. So every
//! owner includes the lifetime rows in its reply to a read, and expiry is decided after the join.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::messages::KeyedRow;
use crate::base::storage::{Source, SourceError, Stage, Table, decode_keyed};
use crate::mutants::mutant;
use crdt::Row;
use crdt::kinds::{Leaf, extremum};
use crdt::window::{End, Window as Lifetime, WindowId as LifetimeId};

/// The end of each lifetime of a key.
#[derive(Debug, Clone, Default)]
pub(crate) struct Lifetimes(BTreeMap<LifetimeId, End>);

impl Lifetimes {
    pub(crate) fn read(source: &dyn Source, key: &KeyPrefix) -> Result<Self, SourceError> {
        Ok(Self::of(&lifetime_rows(source, key)?))
    }

    /// Collects the lifetimes stored in `rows`, ignoring all other rows.
    pub(crate) fn of(rows: &[KeyedRow]) -> Self {
        let mut lifetimes = Self::default();
        for KeyedRow { key, row } in rows {
            lifetimes.observe(key, row);
        }
        lifetimes
    }

    fn observe(&mut self, key: &RowKey, row: &Row) {
        self.0.extend(key.lifetime().zip(extremum::end(row)));
    }

    /// Returns the current end of a version's lifetime. Without a lifetime row, the end noted in
    /// the version applies.
    pub(crate) fn end_of(&self, lifetime: Lifetime) -> End {
        self.0.get(&lifetime.id).copied().unwrap_or(lifetime.end)
    }

    pub(crate) fn contains(&self, id: LifetimeId) -> bool {
        self.0.contains_key(&id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Lifetime> + Clone {
        self.0.iter().map(|(&id, &end)| Lifetime { id, end })
    }

    /// Updates each version of `row` with the current end of its lifetime.
    pub(crate) fn apply(&self, row: &mut Row) {
        mutant!(VersionOutlivesWindow => return row.set_ends(|_| self.0.values().max().copied()));
        row.set_ends(|id| self.0.get(&id).copied());
    }
}

/// Reads a key's lifetime rows.
pub(crate) fn lifetime_rows(
    source: &dyn Source,
    key: &KeyPrefix,
) -> Result<Vec<KeyedRow>, SourceError> {
    let (from, to) = key.lifetime_range();
    let mut rows = Vec::new();
    source.try_scan(Table::Data, &from, &to, &mut |key, stored| {
        rows.push(decode_keyed(key, stored)?);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(rows)
}

/// Applies each key's lifetime rows to the key's other joined rows. The lifetime rows stay in the
/// map but are emptied, because readers must not see their versions.
pub fn apply_lifetimes(rows: &mut BTreeMap<RowKey, Row>) {
    let mut by_key: BTreeMap<KeyPrefix, Lifetimes> = BTreeMap::new();
    for (key, row) in rows.iter_mut().filter(|(key, _)| key.lifetime().is_some()) {
        let lifetimes = by_key.entry(key.prefix()).or_default();
        lifetimes.observe(key, &std::mem::take(row));
    }
    for (prefix, lifetimes) in by_key {
        let of_key = rows.range_mut(prefix.row(Leaf::ALL[0], &[])..);
        for (_, row) in of_key.take_while(|(key, _)| key.is_of(&prefix)) {
            lifetimes.apply(row);
        }
    }
}

/// Returns true if any version of `row` belongs to a lifetime.
pub(crate) fn is_in_lifetime(row: &Row) -> bool {
    row.versions().windows().next().is_some()
}

/// Returns true if a counter share belongs to a lifetime that has ended by `now_ms`.
pub(crate) fn is_hidden(
    share: &RowKey,
    now_ms: u64,
    stage: &Stage<'_>,
) -> Result<bool, SourceError> {
    let Some(id) = share.lifetime_of_share() else {
        return Ok(false);
    };
    let end = extremum::end(&stage.row(&share.prefix().lifetime(id))?);
    mutant!(MissingRowTakenForExpired => return Ok(end.is_none_or(|end| end.has_passed(now_ms))));
    if let Some(end) = end {
        return Ok(end.has_passed(now_ms));
    }
    // The sweep removes the shares of an ended lifetime before its row. So a share that is still
    // here has lost the row of an open lifetime, and readers go by the end that the share notes.
    let row = stage.row(share)?;
    let noted = last_end(row.versions().windows().map(|(_, lifetime)| lifetime.end));
    Ok(row.versions().is_empty() || noted.is_some_and(|end| end.has_passed(now_ms)))
}

pub(crate) fn last_end(ends: impl Iterator<Item = End>) -> Option<End> {
    ends.max_by_key(|end| end.hidden_from_ms())
}
