//! Counts the rows of the data table, in a thread of its own.
//!
//! RocksDB's own estimate extrapolates from its newest files, and subtracts a row for each
//! tombstone. But a flush keeps only the tombstone of a row that was written and deleted in memory.
//! So after a restart, a store with short-lived keys would seem to have lost its other rows.

use std::io;
use std::sync::mpsc::{self, SyncSender};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use rocksdb::{ColumnFamily, Range, ReadOptions};

use super::database::Database;
use protocol::storage::Table;

/// The handle of the thread. Dropping it waits for the count that is under way.
#[derive(Debug)]
pub(super) struct RowCounter {
    rows: Arc<Mutex<Option<u64>>>,
    sender: Option<SyncSender<()>>,
    thread: Option<JoinHandle<()>>,
}

/// The state of the database at the last count.
struct LastCount {
    /// Rises by one for each changed entry of any table.
    sequence: u64,
    rows: u64,
    /// The ticks since then.
    ticks: u32,
}

impl LastCount {
    /// Counts a tick, and returns whether the rows are worth counting again.
    fn is_stale(&mut self, sequence: u64) -> bool {
        self.ticks = self.ticks.saturating_add(1);
        // A write changes about five entries, so this is a tenth of the rows.
        let changes = sequence.saturating_sub(self.sequence);
        changes > self.rows / 2 || (changes > 0 && self.ticks >= STALE_TICKS)
    }
}

impl RowCounter {
    pub(super) fn start(database: &Arc<Database>) -> io::Result<Self> {
        let (sender, ticks) = mpsc::sync_channel(1);
        let rows = Arc::new(Mutex::new(None));
        let (database, result) = (Arc::clone(database), Arc::clone(&rows));
        let work = move || {
            let mut last: Option<LastCount> = None;
            while ticks.recv().is_ok() {
                let sequence = database.db.latest_sequence_number();
                if last.as_mut().is_some_and(|last| !last.is_stale(sequence)) {
                    continue;
                }
                let count = count(&database, MOST_BYTES);
                last = Some(LastCount {
                    sequence,
                    rows: count.map_or(0, |count| count.rows),
                    ticks: 0,
                });
                if let Ok(mut result) = result.lock() {
                    *result = count.map(|count| count.rows);
                }
                let rest = count.map_or(MOST_BYTES, |count| count.bytes) / BYTES_PER_TICK;
                ticks.iter().take(rest).for_each(drop);
            }
        };
        let thread = thread::Builder::new().name("row counter".to_owned());
        Ok(Self {
            rows,
            sender: Some(sender),
            thread: Some(thread.spawn(work)?),
        })
    }

    /// Tells the thread that a second has passed.
    pub(super) fn tick(&self) {
        if let Some(sender) = &self.sender {
            sender.try_send(()).ok();
        }
    }

    /// Returns the last count; `None` before the first tick, or if the table could not be read.
    pub(super) fn rows(&self) -> Option<u64> {
        *self.rows.lock().ok()?
    }
}

impl Drop for RowCounter {
    fn drop(&mut self) {
        self.sender = None;
        if (self.thread.take()).is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread that counts rows had failed");
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Count {
    pub(super) rows: u64,
    /// The bytes that were read for the count.
    bytes: usize,
}

/// Counts exactly if the table has fewer than `most_bytes`, and estimates otherwise.
pub(super) fn count(database: &Database, most_bytes: usize) -> Option<Count> {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options.set_total_order_seek(true);
    let family = database.family(Table::Data).ok()?;
    let mut rows = database.db.raw_iterator_cf_opt(family, options);
    let mut count = Count { rows: 0, bytes: 0 };
    let mut estimate_at = most_bytes;
    rows.seek_to_first();
    while let Some((key, value)) = rows.item() {
        count.rows += 1;
        count.bytes += key.len() + value.len();
        if count.bytes >= estimate_at {
            if let Some(estimate) = extrapolate(database, family, count.rows, key) {
                count.rows = estimate;
                break;
            }
            estimate_at += most_bytes;
        }
        rows.next();
    }
    rows.status().ok().map(|()| count)
}

/// Extrapolates from the `rows` up to `last` by their share of the files. Keys are hashed, so those
/// rows are a fair sample. `None` if they take no space in the files yet.
///
/// The files' own counts would be more exact, but RocksDB stops all writes while it reads those.
fn extrapolate(database: &Database, family: &ColumnFamily, rows: u64, last: &[u8]) -> Option<u64> {
    let ranges = [Range::new(&[], last), Range::new(&[], &[u8::MAX])];
    let sizes = database.db.get_approximate_sizes_cf(family, &ranges);
    let &[sample, all] = sizes.first_chunk()?;
    Some(rows.saturating_mul(all).checked_div(sample)?.max(rows))
}

/// A few hundred thousand small rows.
const MOST_BYTES: usize = 32 << 20;
/// A count that has read more is repeated less often, so counting takes under 1 % of a core.
const BYTES_PER_TICK: usize = 1 << 20;
/// After so many seconds even a single change is counted, so that a store at rest is exact.
const STALE_TICKS: u32 = 30;

#[cfg(test)]
mod tests {
    use super::{LastCount, STALE_TICKS};

    #[test]
    fn a_few_changes_are_counted_late_and_none_never() {
        let ticks_until_count = |changes: u64| {
            let mut last = LastCount {
                sequence: 7,
                rows: 1_000,
                ticks: 0,
            };
            (1..100).find(|_| last.is_stale(7 + changes))
        };
        let ticks = [0, 500, 501].map(ticks_until_count);
        assert_eq!(ticks, [None, Some(STALE_TICKS), Some(1)]);
    }
}
