//! Small keys, each with all of its rows in one entry of the cache.
//!
//! A map, a counter or a key that expires is read by scans, and a write scans it several times. An
//! iterator of RocksDB costs as much as dozens of lookups here. So the first scan within a key
//! reads all of it, and writes keep the entry up to date.
//!
//! The entry has the prefix of the key, which no row has. One without rows stands for a key that is
//! too large.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::atomic::Ordering;

use super::{Cached, Key, Lookup, RowCache};
use crate::rocks::Scan;
use crdt::codec::{Decoder, Encoder};
use protocol::keys::prefix_of;
use protocol::storage::{KeyRange, SourceError, Table, Visit, WriteBatch};

/// Keys of rows and their stored forms in turn, each with its length.
type Rows = Box<[u8]>;

impl RowCache {
    /// Scans a range of any table. That within a small key comes from the cache.
    pub(in crate::rocks) fn scan_from(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
        scan: &Scan<'_>,
    ) -> Result<(), SourceError> {
        let key = prefix_of(range.from).filter(|_| table == Table::Data && range.from < range.to);
        let key = key.filter(|key| range.to.starts_with(key) || range.to == end_of(key));
        let Some(whole) = key
            .map(|key| self.small_key(key, scan))
            .transpose()?
            .flatten()
        else {
            return scan(range, visit);
        };
        let mut rows = rows_in(&whole).filter(|(row, _)| (range.from..range.to).contains(row));
        let visit = |(row, stored)| visit(row, stored);
        let _flow = match range.reverse {
            true => Vec::from_iter(rows).into_iter().rev().try_for_each(visit),
            false => rows.try_for_each(visit),
        };
        Ok(())
    }

    /// Returns the rows of a key if it is small, from the cache or by one scan.
    fn small_key(&self, key: &[u8], scan: &Scan<'_>) -> Result<Option<Rows>, SourceError> {
        // This comes before the scan. So a write that the scan misses sees the flag.
        if !self.has_keys.load(Ordering::SeqCst) {
            self.has_keys.store(true, Ordering::SeqCst);
        }
        let is_removed = |cached: &Cached| self.removals.hide_some(key, || end_of(key), cached);
        let place = match Self::look_up(&self.rows, key, is_removed) {
            Lookup::Found(cached) => return Ok(cached.row),
            Lookup::Missing(None) => return Ok(None),
            Lookup::Missing(Some(place)) => place,
        };
        let removals = self.removals.last();
        let mut whole = Whole::new();
        let range = KeyRange {
            from: key,
            to: &end_of(key),
            reverse: false,
        };
        scan(range, &mut |row, stored| whole.add(row, stored))?;
        let row = whole.finish();
        let cached = Cached {
            row: row.clone(),
            removals,
        };
        // The insert fails if the key was written meanwhile.
        drop(place.insert(cached));
        Ok(row)
    }

    /// Changes the keys that a batch has written. All rows of one key change at once.
    pub(super) fn update_small_keys(&self, batch: &WriteBatch) {
        if !self.has_keys.load(Ordering::SeqCst) {
            return;
        }
        let mut changes = batch.changes_of(Table::Data).peekable();
        while let Some(first) = changes.next() {
            let Some(key) = prefix_of(first.0) else {
                continue;
            };
            let others = std::iter::from_fn(|| changes.next_if(|(row, _)| row.starts_with(key)));
            let mut of_key = [first].into_iter().chain(others);
            let removals = self.removals.last();
            let cached = self.rows.peek(key);
            match cached.filter(|cached| !self.removals.hide_some(key, || end_of(key), cached)) {
                Some(Cached { row: Some(old), .. }) => {
                    let row = changed(&old, of_key);
                    (self.rows).insert(Key::from_slice(key), Cached { row, removals });
                }
                // Only a removal is likely to make a large key small.
                Some(_) if of_key.all(|(_, stored)| stored.is_some()) => {}
                // Removing the entry also invalidates the placeholder of a scan that is under way.
                Some(_) | None => drop(self.rows.remove(key)),
            }
        }
    }
}

/// The rows of a key, as they are collected.
struct Whole {
    encoder: Encoder,
    rows: usize,
    bytes: usize,
}

impl Whole {
    fn new() -> Self {
        Self {
            encoder: Encoder::with_capacity(512),
            rows: 0,
            bytes: 0,
        }
    }

    /// Breaks once the key is too large.
    fn add(&mut self, row: &[u8], stored: &[u8]) -> ControlFlow<()> {
        self.rows += 1;
        self.bytes += row.len() + stored.len();
        if !self.is_small() {
            return ControlFlow::Break(());
        }
        self.encoder.bytes(row);
        self.encoder.bytes(stored);
        ControlFlow::Continue(())
    }

    fn is_small(&self) -> bool {
        self.rows <= MOST_ROWS && self.bytes <= MOST_BYTES
    }

    fn finish(self) -> Option<Rows> {
        self.is_small().then(|| self.encoder.finish().into())
    }
}

fn rows_in(whole: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut decoder = Decoder::new(whole);
    std::iter::from_fn(move || Some((decoder.bytes("key").ok()?, decoder.bytes("row").ok()?)))
}

/// Returns the rows of a key after changes. `None` if it is too large then.
fn changed<'a, 'b: 'a>(
    old: &'a [u8],
    changes: impl Iterator<Item = (&'b [u8], Option<&'b [u8]>)>,
) -> Option<Rows> {
    let mut rows: BTreeMap<&[u8], &[u8]> = rows_in(old).collect();
    for (row, stored) in changes {
        match stored {
            Some(stored) => rows.insert(row, stored),
            None => rows.remove(row),
        };
    }
    let mut whole = Whole::new();
    let _flow = rows
        .iter()
        .try_for_each(|(row, stored)| whole.add(row, stored));
    whole.finish()
}

/// Returns the first key after all rows with this prefix, whose last byte is never the greatest.
fn end_of(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    end.last_mut().into_iter().for_each(|last| *last += 1);
    end
}

const MOST_ROWS: usize = 32;
/// Each scan and each write copies the entry.
const MOST_BYTES: usize = 16 << 10;
