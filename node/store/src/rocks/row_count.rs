//! Counts the rows of the data table, in a thread of its own.
//!
//! RocksDB's own estimate extrapolates from its newest files, and subtracts a row for each
//! tombstone. But a flush keeps only the tombstone of a row that was written and deleted in memory.
//! So after a restart, a store with short-lived keys would seem to have lost its other rows.

use std::io;
use std::sync::mpsc::{self, SyncSender};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use rocksdb::ReadOptions;
use rocksdb::properties::{
    AGGREGATED_TABLE_PROPERTIES, NUM_DELETES_ACTIVE_MEM_TABLE, NUM_DELETES_IMM_MEM_TABLES,
    NUM_ENTRIES_ACTIVE_MEM_TABLE, NUM_ENTRIES_IMM_MEM_TABLES,
};

use super::database::Database;
use protocol::storage::Table;

/// The handle of the thread. Dropping it waits for the count that is under way.
#[derive(Debug)]
pub(super) struct RowCounter {
    rows: Arc<Mutex<Option<u64>>>,
    sender: Option<SyncSender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl RowCounter {
    pub(super) fn start(database: &Arc<Database>) -> io::Result<Self> {
        let (sender, ticks) = mpsc::sync_channel(1);
        let rows = Arc::new(Mutex::new(None));
        let (database, result) = (Arc::clone(database), Arc::clone(&rows));
        let work = move || {
            let mut counted_at = None;
            while ticks.recv().is_ok() {
                let sequence = database.db.latest_sequence_number();
                if counted_at.replace(sequence) == Some(sequence) {
                    continue;
                }
                let count = count(&database, MOST_BYTES);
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
    rows.seek_to_first();
    while let Some((key, value)) = rows.item() {
        count.rows += 1;
        count.bytes += key.len() + value.len();
        if count.bytes >= most_bytes {
            count.rows = count.rows.max(estimate(database)?);
            break;
        }
        rows.next();
    }
    rows.status().ok().map(|()| count)
}

/// Estimates the rows from the properties of all files. The estimate errs on the high side:
/// overwritten and deleted rows count until a compaction removes them.
fn estimate(database: &Database) -> Option<u64> {
    let family = database.family(Table::Data).ok()?;
    let properties = database
        .db
        .property_value_cf(family, AGGREGATED_TABLE_PROPERTIES);
    let properties = properties.ok()??;
    let in_files = |name| -> Option<u64> {
        let mut values = properties
            .split("; ")
            .filter_map(|pair| pair.split_once('='));
        values.find(|(key, _)| *key == name)?.1.parse().ok()
    };
    let number = |name| database.number(Table::Data, name);
    let entries = number(NUM_ENTRIES_ACTIVE_MEM_TABLE) + number(NUM_ENTRIES_IMM_MEM_TABLES);
    let tombstones = number(NUM_DELETES_ACTIVE_MEM_TABLE) + number(NUM_DELETES_IMM_MEM_TABLES);
    Some((entries + in_files("# entries")?).saturating_sub(tombstones + in_files("# deletions")?))
}

/// A few hundred thousand small rows.
const MOST_BYTES: usize = 32 << 20;
/// A count that has read more is repeated less often, so counting takes under 1 % of a core.
const BYTES_PER_TICK: usize = 1 << 20;
