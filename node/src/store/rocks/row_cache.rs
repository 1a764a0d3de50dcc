//! A cache of the rows that were read or written last.
//!
//! RocksDB searches its memtables and files for every row, and each owner of a key reads the row
//! before it writes it. Here a row in use is found by one hash.
//!
//! A write replaces the cached row once the database has the new one. A read that began before that
//! cannot bring the old row back: the write has invalidated its place in the cache.
//!
//! A write of a large row leaves only its outline here, which is all that the next write needs,
//! and a read whose value another owner sends. The whole row is cached when somebody reads it.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use quick_cache::Weighter;
use quick_cache::sync::{Cache, GuardResult};
use smallvec::SmallVec;

use super::options::LARGE_ROW;
use crate::protocol::storage::{Keys, Outline, SourceError, Table, WriteBatch};

/// Rows in their stored form, by their keys.
#[derive(Debug)]
pub(super) struct RowCache {
    rows: Cache<Key, Cached, Size>,
    outlines: Cache<Key, Cached, Size>,
    /// A large row was written. Until then, nobody has to look for outlines.
    has_outlines: AtomicBool,
    removals: Removals,
}

/// Most keys fit into their entry, which saves each lookup a cache miss of the processor.
type Key = SmallVec<[u8; 56]>;

/// A row or an outline in the cache.
#[derive(Debug, Clone)]
struct Cached {
    /// `None` stands for a row that does not exist.
    row: Option<Box<[u8]>>,
    /// How many removals there had been when the row was read or written.
    removals: u64,
}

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
            let (start, end) = (start.clone(), earlier.end.clone());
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
        if cached.removals == self.last() {
            return false;
        }
        let ranges = self.ranges.read().unwrap_or_else(PoisonError::into_inner);
        let up_to_key = (Bound::Unbounded, Bound::Included(key));
        let removal = ranges.range::<[u8], _>(up_to_key).next_back();
        removal
            .is_some_and(|(_, removal)| key < &removal.end[..] && cached.removals < removal.number)
    }
}

/// Weighs a row by the memory that it takes.
#[derive(Debug, Clone)]
struct Size;

impl Weighter<Key, Cached> for Size {
    fn weight(&self, key: &Key, cached: &Cached) -> u64 {
        let bytes = key.len() + cached.row.as_ref().map_or(0, |row| row.len()) + OVERHEAD;
        u64::try_from(bytes).unwrap_or(u64::MAX)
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
            removals: Removals::default(),
        }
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
        self.rows.contains_key(key)
    }

    /// Returns the outline of a large row that was written lately.
    pub(super) fn outline(&self, key: &[u8]) -> Option<Outline> {
        if !self.has_outlines.load(Ordering::Relaxed) {
            return None;
        }
        let cached = self
            .outlines
            .get(key)
            .filter(|cached| !self.removals.hide(key, cached))?;
        Outline::decode(&cached.row?)
    }

    /// Records what was written to the database.
    pub(super) fn handle_write(&self, batch: &WriteBatch) {
        let removed = batch.removed().filter(|(table, _)| *table == Table::Data);
        removed.for_each(|(_, keys)| self.removals.add(keys.clone()));
        let rows = batch.changes_of(Table::Data);
        rows.for_each(|(key, row)| self.replace(key, row));
    }

    /// Returns a row from the cache, or reads it and keeps it there.
    fn get(
        &self,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Vec<u8>>, SourceError>,
    ) -> Result<Option<Vec<u8>>, SourceError> {
        // While another thread reads the same row, this one does not wait for it.
        let place = match self
            .rows
            .get_value_or_guard(&Key::from_slice(key), Some(Duration::ZERO))
        {
            GuardResult::Value(cached) if !self.removals.hide(key, &cached) => {
                return Ok(cached.row.map(Vec::from));
            }
            GuardResult::Value(_) => {
                self.rows.remove(key);
                None
            }
            GuardResult::Guard(place) => Some(place),
            GuardResult::Timeout => None,
        };
        let removals = self.removals.last();
        let row = read()?;
        if let Some(place) = place.filter(|_| is_kept(row.as_deref())) {
            let row = row.as_deref().map(Into::into);
            // It fails if the row was written meanwhile.
            place.insert(Cached { row, removals }).ok();
        }
        Ok(row)
    }

    /// Replaces a row. `None` stands for a deletion: that takes no place from rows in use.
    fn replace(&self, key: &[u8], row: Option<&[u8]>) {
        let removals = self.removals.last();
        let set = |cache: &Cache<Key, Cached, Size>, row: Option<&[u8]>| match row.map(Box::from) {
            None => drop(cache.remove(key)),
            row => cache.insert(Key::from_slice(key), Cached { row, removals }),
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
mod tests {
    use super::{LARGEST_ROW, RowCache, SourceError, Table, WriteBatch};
    use crate::protocol::storage::encode_row;
    use crdt::{Actor, Context, Dot, Hlc, Row, Version};

    fn unread() -> Result<Option<Vec<u8>>, SourceError> {
        panic!("the row is in the cache")
    }

    #[test]
    fn rows_are_read_once_and_follow_the_writes() {
        let cache = RowCache::new(1 << 20);
        assert_eq!(cache.get(b"key", || Ok(Some(vec![1]))), Ok(Some(vec![1])));
        assert_eq!(cache.get(b"key", unread), Ok(Some(vec![1])));
        cache.replace(b"key", Some(&[2]));
        assert_eq!(cache.get(b"key", unread), Ok(Some(vec![2])));
        cache.replace(b"key", None);
        assert_eq!(cache.get(b"key", || Ok(None)), Ok(None));
        assert_eq!(cache.get(b"key", unread), Ok(None));
    }

    #[test]
    fn a_read_that_a_write_has_overtaken_leaves_nothing_behind() {
        let cache = RowCache::new(1 << 20);
        for row in [Some(vec![2]), None, Some(vec![2; LARGEST_ROW + 1])] {
            let key = format!("{:?}", row.as_ref().map(Vec::len));
            let overtaken = cache.get(key.as_bytes(), || {
                cache.replace(key.as_bytes(), row.as_deref());
                Ok(Some(vec![1]))
            });
            assert_eq!(overtaken, Ok(Some(vec![1])));
            assert_eq!(cache.get(key.as_bytes(), || Ok(row.clone())), Ok(row));
        }
    }

    #[test]
    fn no_row_of_a_removed_range_stays() {
        let cache = RowCache::new(1 << 20);
        let mut removal = WriteBatch::default();
        removal.delete_range(Table::Data, b"b".to_vec()..b"c".to_vec());
        for key in [b"a", b"b", b"c"] {
            cache.replace(key, Some(&[1]));
        }
        cache.handle_write(&removal);
        assert_eq!(cache.get(b"a", unread), Ok(Some(vec![1])));
        assert_eq!(cache.get(b"b", || Ok(None)), Ok(None));
        assert_eq!(cache.get(b"c", unread), Ok(Some(vec![1])));
        // A read that began before the removal ends after it.
        let overtaken = cache.get(b"bb", || {
            cache.handle_write(&removal);
            Ok(Some(vec![1]))
        });
        assert_eq!(overtaken, Ok(Some(vec![1])));
        assert_eq!(cache.get(b"bb", || Ok(None)), Ok(None));
    }

    #[test]
    fn removals_that_overlap_hide_all_their_rows_and_no_later_one() {
        let cache = RowCache::new(1 << 20);
        let keys: Vec<Vec<u8>> = (0..20).map(|key| vec![key]).collect();
        keys.iter().for_each(|key| cache.replace(key, Some(&[1])));
        for (from, to) in [(2, 4), (8, 12), (3, 9), (15, 16), (15, 16)] {
            let mut removal = WriteBatch::default();
            removal.delete_range(Table::Data, vec![from]..vec![to]);
            cache.handle_write(&removal);
        }
        for (key, number) in keys.iter().zip(0..) {
            let is_removed = (2..12).contains(&number) || number == 15;
            let row = (!is_removed).then(|| vec![1]);
            assert_eq!(cache.get(key, || Ok(None)), Ok(row), "{number}");
            cache.replace(key, Some(&[2]));
            assert_eq!(cache.get(key, unread), Ok(Some(vec![2])));
        }
    }

    #[test]
    fn the_outline_of_a_large_row_stays_until_the_row_changes() {
        let row = |bytes| {
            let version = Version::new(Hlc::at(1), None, vec![7; bytes].into());
            Row::write(
                Dot::new(Actor { node: 1, nonce: 1 }, 1),
                version,
                Context::default(),
            )
        };
        let mut changes: [WriteBatch; 3] = Default::default();
        changes[0].put(Table::Data, *b"key", encode_row(b"key", &row(1)));
        changes[1].delete(Table::Data, *b"key");
        changes[2].delete_range(Table::Data, b"a".to_vec()..b"z".to_vec());
        let cache = RowCache::new(1 << 20);
        for change in changes {
            cache.replace(b"key", Some(&encode_row(b"key", &row(5_000))));
            let outline = cache.outline(b"key").expect("the row is large");
            assert_eq!((outline.row, outline.shortest_body), (row(0), 5_000));
            assert!(!cache.contains(b"key"));
            cache.handle_write(&change);
            assert_eq!(cache.outline(b"key"), None);
        }
    }

    #[test]
    fn a_failed_read_is_not_remembered() {
        let cache = RowCache::new(1 << 20);
        let error = SourceError::corrupt(b"key", "damaged");
        assert_eq!(cache.get(b"key", || Err(error.clone())), Err(error));
        assert_eq!(cache.get(b"key", || Ok(Some(vec![1]))), Ok(Some(vec![1])));
    }
}
