//! Atomic batches of changes to the store.

use std::ops::Range;

use super::Table;
use super::table_changes::TableChanges;

/// Changes to any tables that are written atomically: first ranges of keys are removed, then each
/// key gets its last new value.
///
/// A batch has no size limit: the committer bounds the inputs instead.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WriteBatch {
    removed: Vec<(Table, Keys)>,
    tables: [TableChanges; Table::COUNT],
}

/// A half-open range of keys.
pub type Keys = Range<Vec<u8>>;

pub fn is_in(keys: &Keys, key: &[u8]) -> bool {
    &keys.start[..] <= key && key < &keys.end[..]
}

/// One change: the table, the key, and the new value or `None`.
type Change<'a> = (Table, &'a [u8], Option<&'a [u8]>);

/// A key, and the new value or `None` for a delete.
pub(super) type ChangeOfTable<'a> = (&'a [u8], Option<&'a [u8]>);

impl WriteBatch {
    pub fn is_empty(&self) -> bool {
        self.removed.is_empty() && self.tables.iter().all(|table| table.len() == 0)
    }

    /// The number of changed keys, not counting range deletes.
    pub fn len(&self) -> usize {
        self.tables.iter().map(TableChanges::len).sum()
    }

    /// The bytes of all keys and values.
    pub fn bytes(&self) -> usize {
        let changes = self.iter();
        let bytes = changes.map(|(_, key, value)| key.len() + value.map_or(0, <[u8]>::len));
        bytes.sum()
    }

    /// The ranges of keys that are removed before the other changes.
    pub fn removed(&self) -> impl Iterator<Item = (Table, &Keys)> {
        self.removed.iter().map(|(table, keys)| (*table, keys))
    }

    /// Every change of a single key, by table and key.
    pub fn iter(&self) -> impl Iterator<Item = Change<'_>> {
        Table::ALL.into_iter().flat_map(|table| {
            let changes = self.changes_of(table);
            changes.map(move |(key, value)| (table, key, value))
        })
    }

    /// Every change of a single key of one table, by key.
    pub fn changes_of(&self, table: Table) -> impl Iterator<Item = ChangeOfTable<'_>> {
        let changes = self.of(table).iter();
        changes.map(|(key, value)| (&key[..], value.as_deref()))
    }

    pub fn put(&mut self, table: Table, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) {
        self.tables[table.index()].insert(key.into(), Some(value.into()));
    }

    pub fn delete(&mut self, table: Table, key: impl Into<Vec<u8>>) {
        self.tables[table.index()].insert(key.into(), None);
    }

    /// Withdraws the change of a key. Returns the value if that change was a put.
    pub(super) fn withdraw(&mut self, table: Table, key: &[u8]) -> Option<Vec<u8>> {
        self.tables[table.index()].remove(key).flatten()
    }

    /// Removes all keys of a range.
    pub fn delete_range(&mut self, table: Table, keys: Keys) {
        if !keys.is_empty() {
            // Range deletes are applied first, so earlier puts in the range would survive.
            self.tables[table.index()].retain(|key| !is_in(&keys, key));
            self.removed.push((table, keys));
        }
    }

    /// Returns true if a range delete covers `key`.
    pub(super) fn removes(&self, table: Table, key: &[u8]) -> bool {
        let mut removed = self.removed_from(table);
        removed.any(|keys| is_in(keys, key))
    }

    /// Returns true if a single range delete covers all keys `from <= key < to`.
    pub(super) fn removes_all(&self, table: Table, from: &[u8], to: &[u8]) -> bool {
        let mut removed = self.removed_from(table);
        removed.any(|keys| &keys.start[..] <= from && to <= &keys.end[..])
    }

    /// The ranges of one table that are removed.
    pub fn removed_from(&self, table: Table) -> impl Iterator<Item = &Keys> {
        let removed = self.removed().filter(move |(of, _)| *of == table);
        removed.map(|(_, keys)| keys)
    }

    /// Adds the changes of a later batch.
    pub(super) fn extend(&mut self, later: Self) {
        for (table, keys) in later.removed {
            self.delete_range(table, keys);
        }
        for (mine, theirs) in self.tables.iter_mut().zip(later.tables) {
            mine.extend(theirs);
        }
    }

    pub(super) fn of(&self, table: Table) -> &TableChanges {
        &self.tables[table.index()]
    }
}
