//! A cache of the rows that were read or written last.
//!
//! RocksDB searches its memtables and files for every row, and each owner of a key reads the row
//! before it writes it. Here a row in use is found by one hash.
//!
//! A write replaces the cached row once the database has the new one. A read that began before that
//! cannot bring the old row back: the write has invalidated its place in the cache.
//!
//! A write of a large row leaves only its outline here, which is all that the next write needs,
//! and a read whose value another owner sends. A read caches the whole row and its outline.

mod small_keys;
mod sorted_rows;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use quick_cache::sync::{Cache, DefaultLifecycle, GuardResult, PlaceholderGuard};
use quick_cache::{DefaultHashBuilder, Weighter};
use smallvec::SmallVec;

use super::options::LARGE_ROW;
use protocol::keys::{prefix_of, successor};
use protocol::storage::{Keys, Outline, SourceError, Table, WriteBatch, decode_row};
use small_keys::is_plain_value;
use sorted_rows::{Change, SortedRows};

/// Rows in their stored form, by their keys.
#[derive(Debug)]
pub(super) struct RowCache {
    rows: Cache<Key, Cached, Size>,
    outlines: Cache<Key, Cached, Size>,
    /// Whether a large row was ever read or written. Until then, lookups skip the outlines.
    has_outlines: AtomicBool,
    /// Whether a whole key was ever scanned. Until then, the cache holds no whole keys.
    has_keys: AtomicBool,
    removals: Removals,
}

/// Most keys fit into their entry, which saves each lookup a cache miss of the processor.
type Key = SmallVec<[u8; 56]>;

/// An entry of the cache.
#[derive(Debug, Clone)]
struct Cached {
    content: Content,
    /// How many removals there had been when the content was read or written.
    removals: u64,
}

#[derive(Debug, Clone)]
enum Content {
    /// A row or an outline. `None` stands for a row that does not exist.
    Row(Option<Box<[u8]>>),
    /// All rows of a key.
    SmallKey(Arc<SortedRows>),
    /// A key that is too large. Once more of its rows are deleted, its size counts as unknown.
    LargeKey { deletes_left: usize },
}

impl Cached {
    fn of_row(row: Option<Box<[u8]>>, removals: u64) -> Self {
        let content = Content::Row(row);
        Self { content, removals }
    }

    /// The prefix of a key names no row.
    fn into_row(self) -> Option<Vec<u8>> {
        match self.content {
            Content::Row(row) => row.map(Vec::from),
            Content::SmallKey(_) | Content::LargeKey { .. } => None,
        }
    }
}

/// The result of looking for an entry.
enum Lookup<'a> {
    Found(Cached),
    /// With its place, if this thread may fill it.
    Missing(Option<Place<'a>>),
}

/// The reserved place of an entry. A write of the row invalidates it.
type Place<'a> =
    PlaceholderGuard<'a, Key, Cached, Size, DefaultHashBuilder, DefaultLifecycle<Key, Cached>>;

/// The ranges of rows that were removed from the database. The cache still has their rows, and
/// shows none that is older than the removal. To search them all would delay many writes, since the
/// cache is not sorted.
#[derive(Debug, Default)]
struct Removals {
    /// By their first keys. None overlap.
    ranges: RwLock<BTreeMap<Vec<u8>, Removal>>,
    /// The number of the last removal.
    last: AtomicU64,
}

/// A range that was removed.
#[derive(Debug)]
struct Removal {
    end: Vec<u8>,
    number: u64,
}

impl Removals {
    fn last(&self) -> u64 {
        self.last.load(Ordering::SeqCst)
    }

    /// Notes a removal. Ranges that overlap become one: that hides some rows too many, which are
    /// read again.
    fn add(&self, mut removed: Keys) {
        // No code panics while it holds the lock.
        let mut ranges = self.ranges.write().unwrap_or_else(PoisonError::into_inner);
        while let Some((start, earlier)) = ranges.range(..removed.end.clone()).next_back()
            && earlier.end > removed.start
        {
            let start = start.clone();
            let end = earlier.end.clone();
            ranges.remove(&start);
            removed = removed.start.min(start)..removed.end.max(end);
        }
        let number = self.last() + 1;
        let Keys { start, end } = removed;
        ranges.insert(start, Removal { end, number });
        self.last.store(number, Ordering::SeqCst);
    }

    /// Was the row removed after it had come into the cache?
    fn hide(&self, key: &[u8], cached: &Cached) -> bool {
        self.hide_some(key, || successor(key), cached)
    }

    /// Was any row of a range removed after its entry had come into the cache?
    fn hide_some(&self, from: &[u8], to: impl FnOnce() -> Vec<u8>, cached: &Cached) -> bool {
        if cached.removals == self.last() {
            return false;
        }
        let ranges = self.ranges.read().unwrap_or_else(PoisonError::into_inner);
        let before_end = ranges.range(..to()).rev().map(|(_, removal)| removal);
        before_end
            .take_while(|removal| from < &removal.end[..])
            .any(|removal| cached.removals < removal.number)
    }
}

/// Weighs a row by the memory that it takes.
#[derive(Debug, Clone)]
struct Size;

impl Weighter<Key, Cached> for Size {
    fn weight(&self, key: &Key, cached: &Cached) -> u64 {
        let content = match &cached.content {
            Content::Row(Some(row)) => row.len(),
            Content::SmallKey(rows) => rows.memory(),
            Content::Row(None) | Content::LargeKey { .. } => 0,
        };
        u64::try_from(key.len() + content + OVERHEAD).unwrap_or(u64::MAX)
    }
}

impl RowCache {
    /// Creates an empty cache of at most `bytes` bytes.
    pub(super) fn new(bytes: usize) -> Self {
        let capacity = u64::try_from(bytes).unwrap_or(u64::MAX);
        let for_outlines = capacity / 4;
        Self {
            rows: Cache::with_weighter(bytes / TYPICAL_ROW, capacity - for_outlines, Size),
            outlines: Cache::with_weighter(bytes / 4 / TYPICAL_ROW, for_outlines, Size),
            has_outlines: AtomicBool::new(false),
            has_keys: AtomicBool::new(false),
            removals: Removals::default(),
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.rows.weight() + self.outlines.weight()
    }

    /// Reads a value of any table. Rows come from the cache, if they are there.
    pub(super) fn get_from(
        &self,
        table: Table,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Vec<u8>>, SourceError>,
    ) -> Result<Option<Vec<u8>>, SourceError> {
        match table {
            Table::Data => self.get(key, read),
            Table::Dotlog | Table::Records | Table::Hints | Table::Meta => read(),
        }
    }

    /// Does the cache have this row? It may have been removed since.
    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.small_key_of(key).is_some() || self.rows.contains_key(key)
    }

    /// Returns the outline of a large row that was read or written lately.
    pub(super) fn outline(&self, key: &[u8]) -> Option<Outline> {
        if !self.has_outlines.load(Ordering::Relaxed) {
            return None;
        }
        let cached = self
            .outlines
            .get(key)
            .filter(|cached| !self.removals.hide(key, cached))?;
        Outline::decode(&cached.into_row()?)
    }

    /// Records what was written to the database.
    pub(super) fn handle_write(&self, batch: &WriteBatch) {
        let removed = batch.removed().filter(|(table, _)| *table == Table::Data);
        removed.for_each(|(_, keys)| self.removals.add(keys.clone()));
        let changes = Vec::from_iter(batch.changes_of(Table::Data));
        let mut rest = &changes[..];
        while let [(first, _), ..] = rest {
            let key = prefix_of(first).filter(|_| self.has_keys.load(Ordering::SeqCst));
            let is_of_key = |(row, _): &&Change<'_>| key.is_some_and(|key| row.starts_with(key));
            let of_key;
            (of_key, rest) = rest.split_at(rest.iter().take_while(is_of_key).count().max(1));
            // All rows of one key change at once.
            let whole = key.filter(|key| self.update_key(key, of_key));
            for &(key, row) in of_key {
                let is_in_key = whole.is_some_and(|whole| !is_plain_value(whole, key));
                self.replace(key, row.filter(|row| !is_in_key || row.len() >= LARGE_ROW));
            }
        }
    }

    /// Returns a row from the cache, or reads it and keeps it there.
    fn get(
        &self,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Vec<u8>>, SourceError>,
    ) -> Result<Option<Vec<u8>>, SourceError> {
        if let Some(whole) = self.small_key_of(key) {
            return Ok(whole.get(key).map(<[u8]>::to_vec));
        }
        // This comes before the lookup. So a write that overtakes this read sees the flag, too.
        let has_outlines = self.has_outlines.load(Ordering::Relaxed);
        let is_removed = |cached: &Cached| self.removals.hide(key, cached);
        let place = match Self::look_up(&self.rows, key, is_removed) {
            Lookup::Found(cached) => return Ok(cached.into_row()),
            Lookup::Missing(place) => place,
        };
        let outline = has_outlines.then(|| Self::look_up(&self.outlines, key, is_removed));
        let removals = self.removals.last();
        let row = read()?;
        // The insert fails if the row was written meanwhile.
        let keep = |place: Place<'_>, row| drop(place.insert(Cached::of_row(row, removals)));
        if let Some(place) = place.filter(|_| is_kept(row.as_deref())) {
            keep(place, row.as_deref().map(Into::into));
        }
        if let Some(large) = row.as_deref().filter(|row| row.len() >= LARGE_ROW) {
            self.has_outlines.store(true, Ordering::Relaxed);
            // The outline of a damaged row would hide the damage.
            if let Some(Lookup::Missing(Some(place))) = outline
                && decode_row(key, large).is_ok()
                && let Some(outline) = Outline::of(large)
            {
                keep(place, Some(outline.encode().into()));
            }
        }
        Ok(row)
    }

    /// Finds an entry, or reserves its place.
    fn look_up<'a>(
        cache: &'a Cache<Key, Cached, Size>,
        key: &[u8],
        is_removed: impl Fn(&Cached) -> bool,
    ) -> Lookup<'a> {
        // While another thread reads the same row, this one does not wait for it.
        match cache.get_value_or_guard(&Key::from_slice(key), Some(Duration::ZERO)) {
            GuardResult::Value(cached) if !is_removed(&cached) => Lookup::Found(cached),
            GuardResult::Value(_) => {
                cache.remove(key);
                Lookup::Missing(None)
            }
            GuardResult::Guard(place) => Lookup::Missing(Some(place)),
            GuardResult::Timeout => Lookup::Missing(None),
        }
    }

    /// Replaces a row. `None` only drops the old row, and so takes no place from rows in use.
    fn replace(&self, key: &[u8], row: Option<&[u8]>) {
        let removals = self.removals.last();
        let set = |cache: &Cache<Key, Cached, Size>, row: Option<&[u8]>| match row.map(Box::from) {
            None => drop(cache.remove(key)),
            row => cache.insert(Key::from_slice(key), Cached::of_row(row, removals)),
        };
        let large = row.filter(|row| row.len() >= LARGE_ROW);
        set(&self.rows, row.filter(|_| large.is_none()));
        if large.is_some() {
            self.has_outlines.store(true, Ordering::Relaxed);
        }
        if self.has_outlines.load(Ordering::Relaxed) {
            let outline = large.and_then(Outline::of).map(|outline| outline.encode());
            set(&self.outlines, outline.as_deref());
        }
    }
}

fn is_kept(row: Option<&[u8]>) -> bool {
    row.is_none_or(|row| row.len() <= LARGEST_ROW)
}

/// A larger row would displace too many others.
const LARGEST_ROW: usize = 64 << 10;
/// With its key and what the cache needs for it.
const TYPICAL_ROW: usize = 400;
/// What an entry needs beside key and row: an allocation, its place in the list and in the table.
const OVERHEAD: usize = 128;

#[cfg(test)]
mod tests;
