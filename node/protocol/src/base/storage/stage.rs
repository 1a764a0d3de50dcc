//! A write batch under construction, layered over the store.

use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::table_changes::Staged;
use super::write_batch::ChangeOfTable;
use super::{
    Budget, KeyRange, Keys, Outline, Source, SourceError, Table, Visit, WriteBatch, decode_row,
    encode_row, is_in,
};
use crate::base::keys::{RowKey, successor};
use crate::base::marks::{fields, in_maps, samples, vacant};
use crate::mutants::mutant;
use crdt::Row;

/// A write batch under construction. Reads check the staged changes first, then the store.
pub struct Stage<'a> {
    source: &'a dyn Source,
    changes: WriteBatch,
    /// The ranges cached by [`Stage::read_ahead`].
    read: Vec<ReadAhead>,
}

/// A cached range. `entries` is sorted and complete, so a missing key does not exist.
struct ReadAhead {
    table: Table,
    keys: Keys,
    entries: Arc<[Entry]>,
}

/// A key and its value.
pub(crate) type Entry = (Vec<u8>, Vec<u8>);

/// The entries that one step of a pass over a range reads.
#[derive(Debug)]
pub struct Step {
    pub(crate) entries: Arc<[Entry]>,
    /// Where the next step begins; `None` at the end of the range.
    pub(crate) next: Option<Vec<u8>>,
}

impl<'a> Stage<'a> {
    /// Begins an empty batch over `source`.
    pub fn new(source: &'a dyn Source) -> Self {
        Self {
            source,
            changes: WriteBatch::default(),
            read: Vec::new(),
        }
    }

    /// The store under the batch.
    pub fn source(&self) -> &'a dyn Source {
        self.source
    }

    /// The bytes of all keys and values in the batch so far.
    pub(crate) fn bytes(&self) -> usize {
        self.changes.bytes()
    }

    /// Finishes the batch, and returns the changes to write.
    pub fn into_changes(self) -> WriteBatch {
        self.changes
    }

    /// The rows that the batch has changed so far, with `None` for deleted rows.
    pub(crate) fn changed_rows(&self) -> impl Iterator<Item = ChangeOfTable<'_>> {
        self.changes_of(Table::Data)
    }

    pub(crate) fn changes_of(&self, table: Table) -> impl Iterator<Item = ChangeOfTable<'_>> {
        self.changes.changes_of(table)
    }

    /// Returns whether the batch writes or deletes a key, alone or with a range.
    pub(crate) fn changes(&self, table: Table, key: &[u8]) -> bool {
        self.changes.of(table).get(key).is_some() || self.changes.removes(table, key)
    }

    /// Returns whether the batch deletes the rows of a whole vnode.
    pub(crate) fn deletes_vnode(&self) -> bool {
        self.changes.removed_from(Table::Data).next().is_some()
    }

    /// Merges in the changes of a stage that was layered over `self`.
    pub(crate) fn take(&mut self, changes: WriteBatch) {
        self.changes.extend(changes);
    }

    pub fn put(&mut self, table: Table, key: Vec<u8>, value: Vec<u8>) {
        self.changes.put(table, key, value);
    }

    pub fn delete(&mut self, table: Table, key: Vec<u8>) {
        self.changes.delete(table, key);
    }

    /// Withdraws this stage's own change of a key. Returns the value if that change was a put.
    pub(crate) fn withdraw(&mut self, table: Table, key: &[u8]) -> Option<Vec<u8>> {
        self.changes.withdraw(table, key)
    }

    /// Removes all keys of a range, without reading them.
    pub fn delete_range(&mut self, table: Table, keys: Keys) {
        self.changes.delete_range(table, keys);
    }

    /// Reads the first `limit` entries `from <= key < to`, in order. Only for entries that are
    /// always small: for others there is [`Source::pass`].
    pub fn range(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        limit: usize,
    ) -> Result<Vec<Entry>, SourceError> {
        let mut found = Vec::new();
        if limit > 0 {
            self.scan(table, from, to, &mut |key, value| {
                found.push((key.to_vec(), value.to_vec()));
                if found.len() < limit {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            })?;
        }
        Ok(found)
    }

    /// Reads up to `limit` entries `from <= key < to`. Large entries end the step early, because a
    /// step blocks all writes and holds all its entries in memory. The first entry is always read.
    pub(crate) fn step(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        limit: usize,
    ) -> Result<Step, SourceError> {
        let mut entries = Vec::new();
        let mut budget = Budget::batch(limit);
        let last = self.pass(table, from, to, &mut budget, &mut |key, value| {
            entries.push((key.to_vec(), value.to_vec()));
            Ok(ControlFlow::Continue(()))
        })?;
        let entries = entries.into();
        let next = last.as_deref().map(successor);
        Ok(Step { entries, next })
    }

    /// Reads a step and caches the entries. Later point reads within the range that the step
    /// covered skip the store, even for absent keys.
    pub fn read_ahead(
        &mut self,
        table: Table,
        mut keys: Keys,
        limit: usize,
    ) -> Result<Step, SourceError> {
        let step = self.step(table, &keys.start, &keys.end, limit)?;
        if let Some(next) = &step.next {
            // The step ended early, so the cache says nothing about the rest of the range.
            keys.end.clone_from(next);
        }
        self.read.push(ReadAhead {
            table,
            keys,
            entries: Arc::clone(&step.entries),
        });
        Ok(step)
    }

    /// Returns the most recently cached range that contains `key`.
    fn read_with(&self, table: Table, key: &[u8]) -> Option<&ReadAhead> {
        let mut read = self.read.iter().rev();
        read.find(|read| read.table == table && is_in(&read.keys, key))
    }

    /// Reads the row of a key; the empty row if none is stored.
    pub fn row(&self, key: &RowKey) -> Result<Row, SourceError> {
        match self.get(Table::Data, key.as_bytes())? {
            Some(bytes) => decode_row(key.as_bytes(), &bytes),
            None => Ok(Row::default()),
        }
    }

    /// Stores a row, or deletes an empty row. Also updates the row's index entries: for samples,
    /// for the counters that a clear resets, and for the purge of strong keys.
    pub fn put_row(&mut self, key: &RowKey, row: &Row) {
        if let Some(entry) = samples::mark_key(key) {
            self.set_index_entry(entry, !row.versions().is_empty());
        }
        for entry in fields::mark_keys(key) {
            self.set_index_entry(entry, fields::is_marked(key, row));
        }
        if let Some(entry) = in_maps::mark_key(key) {
            self.set_index_entry(entry, in_maps::is_marked(row));
        }
        if let Some((entry, is_set)) = vacant::change_of(key, row) {
            self.set_index_entry(entry, is_set);
        }
        if row.is_empty() {
            self.changes.delete(Table::Data, key.as_bytes());
        } else {
            let stored = encode_row(key.as_bytes(), row);
            self.changes.put(Table::Data, key.as_bytes(), stored);
        }
    }

    fn set_index_entry(&mut self, entry: Vec<u8>, is_set: bool) {
        mutant!(MarkKept => if !is_set { return });
        if is_set {
            self.changes.put(Table::Meta, entry, []);
        } else {
            self.changes.delete(Table::Meta, entry);
        }
    }
}

impl Source for Stage<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        if let Some(staged) = self.changes.of(table).get(key) {
            return Ok(staged.clone());
        }
        if self.changes.removes(table, key) {
            return Ok(None);
        }
        match self.read_with(table, key) {
            Some(ReadAhead { entries, .. }) => {
                let found = entries.binary_search_by(|(other, _)| other[..].cmp(key));
                let entry = found.ok().and_then(|at| entries.get(at));
                Ok(entry.map(|(_, value)| value.clone()))
            }
            None => self.source.get(table, key),
        }
    }

    fn outline(&self, key: &[u8]) -> Option<Outline> {
        let outline = self.source.outline(key)?;
        // The store's outline is stale if this batch has changed the row.
        (!self.changes(Table::Data, key)).then_some(outline)
    }

    fn scan_range(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        let KeyRange { from, to, reverse } = range;
        let staged = self.changes.of(table).range(from, to);
        let mut under = |visit: &mut Visit<'_>| {
            if self.changes.removes_all(table, from, to) {
                return Ok(());
            }
            self.source.scan_range(table, range, &mut |key, value| {
                if self.changes.removes(table, key) {
                    ControlFlow::Continue(())
                } else {
                    visit(key, value)
                }
            })
        };
        if reverse {
            merge(staged.rev(), |a, b| a > b, visit, &mut under)
        } else {
            merge(staged, |a, b| a < b, visit, &mut under)
        }
    }
}

/// Scans the source under a batch.
type Scan<'a> = dyn FnMut(&mut Visit<'_>) -> Result<(), SourceError> + 'a;

/// Merges the `staged` changes into a scan of the store, so that `visit` sees the state after the
/// batch. Both inputs must be ordered by `is_before`.
#[expect(
    single_use_lifetimes,
    reason = "an anonymous lifetime is not allowed here"
)]
fn merge<'a>(
    staged: impl Iterator<Item = Staged<'a>>,
    is_before: impl Fn(&[u8], &[u8]) -> bool,
    visit: &mut Visit<'_>,
    scan: &mut Scan<'_>,
) -> Result<(), SourceError> {
    let mut staged = staged.peekable();
    let mut stopped = false;
    scan(&mut |key, value| {
        // Staged keys that sort before the stored key come first.
        while let Some((at, new)) = staged.next_if(|(at, _)| is_before(at, key)) {
            if new.as_ref().is_some_and(|new| visit(at, new).is_break()) {
                stopped = true;
                return ControlFlow::Break(());
            }
        }
        // A staged delete hides the stored value, and a staged put replaces it.
        let step = match staged.next_if(|(at, _)| at[..] == *key) {
            Some((_, None)) => ControlFlow::Continue(()),
            Some((_, Some(staged))) => visit(key, staged),
            None => visit(key, value),
        };
        stopped = step.is_break();
        step
    })?;
    // The remaining staged keys sort after the last stored key.
    if !stopped {
        for (at, new) in staged {
            if new.as_ref().is_some_and(|new| visit(at, new).is_break()) {
                break;
            }
        }
    }
    Ok(())
}

impl fmt::Debug for Stage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stage")
            .field("changes", &self.changes.len())
            .finish_non_exhaustive()
    }
}
