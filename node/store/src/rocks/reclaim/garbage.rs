//! Estimates how many bytes of each table were deleted or overwritten since it was last compacted.
//!
//! RocksDB does not know what a write replaces. But a node reads each row before it changes it, so
//! the lengths of the entries that were read last tell. The estimates are stored in the default
//! column family, which holds nothing else, in the same batch as the writes that they count:
//!
//! ```text
//!   "garbage" -> bytes u64, big endian, for each table
//! ```

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rocksdb::Range;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::sizes;
use crate::StoreError;
use crate::rocks::database::Database;
use crate::rocks::options::{LARGE_ROW, size};
use protocol::keys::dots_of_event_keys;
use protocol::storage::{Keys, Table, WriteBatch};

/// The estimates, and the lengths of entries that were read lately.
#[derive(Debug)]
pub(in crate::rocks) struct Garbage {
    /// By [`Table::index`].
    counted: [AtomicU64; Table::COUNT],
    /// The sum of the estimates in MiB when they were last stored.
    stored: AtomicU64,
    /// A hash table that forgets on collision. A slot has the hash of a key in its upper half, and
    /// the length of the entry in its lower half.
    lengths: Box<[AtomicU64]>,
    /// The ranges of rows that have left the node, each with an estimate of its own.
    ranges: Mutex<Vec<(Keys, u64)>>,
}

impl Garbage {
    /// Reads the stored estimates. Without them, anything in the database may be garbage.
    pub(in crate::rocks) fn load(database: &Database) -> Self {
        let stored = database.db.get(KEY).ok().flatten().unwrap_or_default();
        let (numbers, _) = stored.as_chunks();
        let counted = Table::ALL.map(|table| match numbers.get(table.index()) {
            Some(&number) => u64::from_be_bytes(number),
            None => sizes(database, table).total(),
        });
        Self {
            counted: counted.map(AtomicU64::new),
            stored: AtomicU64::new(u64::MAX),
            ranges: Mutex::default(),
            lengths: (0..SLOTS).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    /// An entry was read whose value has this length.
    pub(in crate::rocks) fn handle_read(&self, table: Table, key: &[u8], length: usize) {
        let (slot, tag) = self.slot(table, key);
        slot.store(tag | size(length).min(LENGTH), Ordering::Relaxed);
    }

    /// Counts what a batch makes obsolete. Adds the estimates to its `writes` if they have changed
    /// enough.
    pub(in crate::rocks) fn handle_write(
        &self,
        database: &Database,
        batch: &WriteBatch,
        writes: &mut rocksdb::WriteBatch,
    ) {
        for table in Table::ALL {
            let changes = batch.changes_of(table);
            let ranges = batch.removed_from(table).filter(|_| table != Table::Data);
            let changes = changes.map(|(key, value)| self.replaced(table, key, value));
            let bytes = changes.chain(ranges.map(|keys| removed(database, table, keys)));
            self.counted[table.index()].fetch_add(bytes.sum(), Ordering::Relaxed);
        }
        let mebibytes = self.counted().iter().map(|bytes| bytes >> 20).sum();
        let leaving = batch
            .removed_from(Table::Data)
            .map(|keys| removed(database, Table::Data, keys))
            .sum();
        if self.stored.swap(mebibytes, Ordering::Relaxed) != mebibytes || leaving > 0 {
            self.store(writes, leaving);
        }
    }

    /// The estimates, by [`Table::index`].
    pub(super) fn counted(&self) -> [u64; Table::COUNT] {
        let counted = self.counted.each_ref();
        counted.map(|bytes| bytes.load(Ordering::Relaxed))
    }

    /// Counts the ranges of rows that a batch has removed, once the batch is written.
    pub(in crate::rocks) fn handle_written(&self, database: &Database, batch: &WriteBatch) {
        for keys in batch.removed_from(Table::Data) {
            self.ranges()
                .push((keys.clone(), removed(database, Table::Data, keys)));
        }
    }

    /// The ranges that wait for a compaction of their own. There are at most as many as vnodes.
    pub(super) fn ranges(&self) -> MutexGuard<'_, Vec<(Keys, u64)>> {
        self.ranges.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A compaction has removed what was counted before it.
    pub(super) fn handle_freed(
        &self,
        database: &Database,
        table: Table,
        counted: u64,
    ) -> Result<(), StoreError> {
        self.counted[table.index()].fetch_sub(counted, Ordering::Relaxed);
        let mut writes = rocksdb::WriteBatch::default();
        self.store(&mut writes, 0);
        database.write(writes)
    }

    /// `leaving` is the estimate for the ranges that these writes remove.
    fn store(&self, writes: &mut rocksdb::WriteBatch, leaving: u64) {
        // A restart forgets the ranges, and leaves them to a compaction of the whole table.
        let mut counted = self.counted();
        counted[Table::Data.index()] +=
            leaving + self.ranges().iter().map(|(_, bytes)| bytes).sum::<u64>();
        writes.put(KEY, counted.map(u64::to_be_bytes).as_flattened());
    }

    /// Returns the garbage that a change of one key leaves.
    fn replaced(&self, table: Table, key: &[u8], value: Option<&[u8]>) -> u64 {
        // In these tables no value is replaced by a much shorter one.
        if value.is_some() && matches!(table, Table::Dotlog | Table::Records | Table::Meta) {
            return 0;
        }
        let (slot, tag) = self.slot(table, key);
        let known = slot.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |known| {
            (known & !LENGTH == tag).then_some(0)
        });
        let old = known.map_or(0, |known| known & LENGTH);
        match value {
            None => size(key.len()) + old,
            Some(_) if table == Table::Data && old >= size(LARGE_ROW) => old,
            // New bytes in sorted files lead to compactions that remove as many old ones.
            Some(new) => old.saturating_sub(size(new.len())),
        }
    }

    /// Returns the slot of a key, and the upper half of what it holds for this key.
    fn slot(&self, table: Table, key: &[u8]) -> (&AtomicU64, u64) {
        let hash = xxh3_64_with_seed(key, size(table.index()));
        let at = usize::try_from(hash % size(SLOTS)).unwrap_or(0);
        (&self.lengths[at], hash & !LENGTH)
    }
}

/// Returns the most garbage that the removal of a range may leave.
fn removed(database: &Database, table: Table, keys: &Keys) -> u64 {
    // The event log is trimmed all the time, so the files are not asked about that.
    if table == Table::Dotlog
        && let events @ 1.. = dots_of_event_keys(&keys.start, &keys.end).len()
    {
        return events.saturating_mul(EVENT_BYTES);
    }
    let range = [Range::new(&keys.start, &keys.end)];
    let family = database.family(table);
    let in_files = family.map(|family| database.db.get_approximate_sizes_cf(family, &range));
    // Nothing tells which part of the others lies in the range.
    let sizes = sizes(database, table);
    in_files.iter().flatten().sum::<u64>() + sizes.blobs + sizes.memory
}

const KEY: &[u8] = b"garbage";
/// Several times as many as the rows that one batch reads.
const SLOTS: usize = 32 << 10;
/// The lower half of a slot.
const LENGTH: u64 = u32::MAX as u64;
/// About how much an entry of the event log takes.
const EVENT_BYTES: u64 = 100;
