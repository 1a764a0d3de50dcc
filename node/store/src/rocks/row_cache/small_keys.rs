//! Small keys, each with all of its rows in one entry of the cache.
//!
//! A map, a counter or a key that expires is read by scans, and a write scans it several times. An
//! iterator of RocksDB costs as much as dozens of lookups here. So the first scan within a key
//! reads all of it, and writes keep the entry up to date. The entry also answers for single rows,
//! including those that the key lacks.
//!
//! The entry has the prefix of the key, which no row has.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::sorted_rows::{Change, SortedRows};
use super::{Cached, Content, Key, Lookup, RowCache};
use crate::rocks::Scan;
use protocol::keys::prefix_of;
use protocol::storage::{KeyRange, SourceError, Table, Visit};

impl RowCache {
    /// Scans a range of any table. A range within a small key comes from the cache.
    pub(in crate::rocks) fn scan_from(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
        scan: &Scan<'_>,
    ) -> Result<(), SourceError> {
        let key = key_around(range.from, range.to).filter(|_| table == Table::Data);
        let whole = key.map(|key| self.load_key(key, scan)).transpose()?;
        let Some(Content::SmallKey(whole)) = whole.flatten() else {
            return scan(range, visit);
        };
        let mut rows = whole.range(range.from..range.to);
        let visit = |(row, stored)| visit(row, stored);
        let _flow = match range.reverse {
            true => rows.rev().try_for_each(visit),
            false => rows.try_for_each(visit),
        };
        Ok(())
    }

    /// Returns the number of rows with `from <= key < to`, if the range lies within a cached key.
    pub(in crate::rocks) fn count(&self, from: &[u8], to: &[u8]) -> Option<usize> {
        let whole = self.small_key(key_around(from, to)?)?;
        Some(whole.range(from..to).len())
    }

    /// Returns the cached key of a row. The row of a plain value is only cached by itself, which
    /// saves each get and put a second lookup.
    pub(super) fn small_key_of(&self, row: &[u8]) -> Option<Arc<SortedRows>> {
        if !self.has_keys.load(Ordering::SeqCst) {
            return None;
        }
        self.small_key(prefix_of(row).filter(|key| !is_plain_value(key, row))?)
    }

    fn small_key(&self, key: &[u8]) -> Option<Arc<SortedRows>> {
        let cached = self.rows.get(key).filter(|it| !self.is_removed(key, it))?;
        match cached.content {
            Content::SmallKey(whole) => Some(whole),
            Content::Row(_) | Content::LargeKey { .. } => None,
        }
    }

    /// Returns the entry of a key, from the cache or by one scan. `None` while another thread scans
    /// the key.
    fn load_key(&self, key: &[u8], scan: &Scan<'_>) -> Result<Option<Content>, SourceError> {
        // This comes before the scan. So a write that the scan misses sees the flag.
        if !self.has_keys.load(Ordering::SeqCst) {
            self.has_keys.store(true, Ordering::SeqCst);
        }
        let place = match Self::look_up(&self.rows, key, |it| self.is_removed(key, it)) {
            Lookup::Found(cached) => return Ok(Some(cached.content)),
            Lookup::Missing(None) => return Ok(None),
            Lookup::Missing(Some(place)) => place,
        };
        let removals = self.removals.last();
        let (mut whole, mut bytes) = (SortedRows::default(), 0);
        let range = KeyRange {
            from: key,
            to: &end_of(key),
            reverse: false,
        };
        scan(range, &mut |row, stored| {
            bytes += row.len() + stored.len();
            if bytes > MOST_BYTES {
                return ControlFlow::Break(());
            }
            whole.push((row, stored));
            ControlFlow::Continue(())
        })?;
        let content = Content::of_key(whole, bytes);
        // The insert fails if the key was written meanwhile.
        drop(place.insert(Cached {
            content: content.clone(),
            removals,
        }));
        Ok(Some(content))
    }

    /// Applies the sorted changes of one key's rows. Returns true if the key's entry has the rows.
    pub(super) fn update_key(&self, key: &[u8], changes: &[Change<'_>]) -> bool {
        let removals = self.removals.last();
        let cached = self.rows.peek(key).filter(|it| !self.is_removed(key, it));
        let content = match cached.map(|cached| cached.content) {
            Some(Content::SmallKey(old)) => {
                let whole = old.changed(changes);
                let bytes = whole.bytes();
                Some(Content::of_key(whole, bytes))
            }
            Some(Content::LargeKey { deletes_left }) => {
                let deletes = changes.iter().filter(|(_, row)| row.is_none()).count();
                if deletes == 0 {
                    return false;
                }
                let left = deletes_left.checked_sub(deletes);
                left.map(|deletes_left| Content::LargeKey { deletes_left })
            }
            Some(Content::Row(_)) | None => None,
        };
        let has_rows = matches!(content, Some(Content::SmallKey(_)));
        match content {
            Some(content) => (self.rows).insert(Key::from_slice(key), Cached { content, removals }),
            // Removing the entry also invalidates the placeholder of a scan that is under way.
            None => drop(self.rows.remove(key)),
        }
        has_rows
    }

    fn is_removed(&self, key: &[u8], cached: &Cached) -> bool {
        self.removals.hide_some(key, || end_of(key), cached)
    }
}

impl Content {
    /// Returns the entry of a key that has at least `bytes` bytes. `rows` are all rows of a small
    /// key.
    fn of_key(mut rows: SortedRows, bytes: usize) -> Self {
        if bytes > MOST_BYTES {
            let deletes_left = rows.len() / ROWS_PER_DELETE;
            return Self::LargeKey { deletes_left };
        }
        rows.shrink_to_fit();
        Self::SmallKey(Arc::new(rows))
    }
}

/// Returns true for a row that has neither a path nor a part, but only the byte of its leaf.
pub(super) fn is_plain_value(key: &[u8], row: &[u8]) -> bool {
    row.len() <= key.len() + 1
}

/// Returns the prefix of the key that contains a range, unless the range is empty.
fn key_around<'a>(from: &'a [u8], to: &[u8]) -> Option<&'a [u8]> {
    prefix_of(from).filter(|key| from < to && (to.starts_with(key) || to == end_of(key)))
}

/// Returns the first key after all rows with this prefix, whose last byte is never the greatest.
fn end_of(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    end.last_mut().into_iter().for_each(|last| *last += 1);
    end
}

/// Enough for a document of 150 short fields. Each write copies the entry.
const MOST_BYTES: usize = 32 << 10;
/// Deletes may make a large key small, which only another scan can tell. These scans read at most
/// this many rows for each deleted one, so a long queue is not read again after every pop.
const ROWS_PER_DELETE: usize = 8;
