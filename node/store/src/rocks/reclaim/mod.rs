//! Returns the disk space of deleted and overwritten rows, also while nothing is written.
//!
//! RocksDB frees space only as a side effect of compaction, and compacts only when new files pile
//! up. A delete adds a few bytes, so it would never lead to that. A thread does it instead:
//!
//! ```text
//!   a write    ──> adds what it makes obsolete to the garbage of its table     (`garbage`)
//!   enough     ──> flush the table, or all tables if the logs must go too      (`policy`)
//!              ──> compact the table: small rows go, and blob files without a live row
//!   blob files that are partly garbage
//!              ──> copy the live rows of the oldest files, as many as the free space allows
//! ```
//!
//! The files of a table are small compared with the reserve of the disk (`options`), and each
//! compaction deletes its input before the next one begins. So all this works on a full disk.

mod blob_files;
mod garbage;
mod policy;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, SyncSender};
use std::thread::{self, JoinHandle};

use rocksdb::properties::{BACKGROUND_ERRORS, CUR_SIZE_ALL_MEM_TABLES, LIVE_SST_FILES_SIZE};
use rocksdb::{BottommostLevelCompaction, CompactOptions};

pub(super) use self::blob_files::UnfinishedBlobs;
use self::blob_files::blob_files;
pub(super) use self::garbage::Garbage;
use self::policy::{Schedule, Sizes, Urgency};
use super::database::Database;
use crate::{StoreError, free_bytes};
use protocol::disk_space::Room;
use protocol::storage::{Keys, Table};

/// The handle of the thread. Dropping it ends the background work of the database.
#[derive(Debug)]
pub(super) struct Reclaimer {
    database: Arc<Database>,
    is_stopping: Arc<AtomicBool>,
    sender: Option<SyncSender<Room>>,
    thread: Option<JoinHandle<()>>,
}

impl Reclaimer {
    /// Starts the thread.
    pub(super) fn start(database: &Arc<Database>, garbage: &Arc<Garbage>) -> io::Result<Self> {
        // Without a buffer, so that the thread never acts on an old measurement.
        let (sender, ticks) = mpsc::sync_channel(0);
        let mut worker = Worker::new(database, garbage);
        let is_stopping = Arc::clone(&worker.is_stopping);
        let thread = thread::Builder::new().name("reclaimer".to_owned());
        let thread = thread.spawn(move || ticks.iter().for_each(|room| worker.tick(room)))?;
        Ok(Self {
            database: Arc::clone(database),
            is_stopping,
            sender: Some(sender),
            thread: Some(thread),
        })
    }

    /// Tells the thread that a second has passed, unless it is busy.
    pub(super) fn tick(&self, room: Room) {
        if let Some(sender) = &self.sender {
            sender.try_send(room).ok();
        }
    }
}

impl Drop for Reclaimer {
    fn drop(&mut self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        // A compaction may take hours. This ends it at once.
        self.database.db.cancel_all_background_work(true);
        self.sender = None;
        if self
            .thread
            .take()
            .is_some_and(|thread| thread.join().is_err())
        {
            tracing::error!("the thread that frees disk space had failed");
        }
    }
}

/// What the thread does.
struct Worker {
    database: Arc<Database>,
    garbage: Arc<Garbage>,
    schedule: Schedule,
    is_stopping: Arc<AtomicBool>,
}

impl Worker {
    fn new(database: &Arc<Database>, garbage: &Arc<Garbage>) -> Self {
        Self {
            database: Arc::clone(database),
            garbage: Arc::clone(garbage),
            schedule: Schedule::default(),
            is_stopping: Arc::default(),
        }
    }

    fn tick(&mut self, room: Room) {
        if let Err(error) = self.reclaim(room)
            && !self.is_stopping.load(Ordering::SeqCst)
        {
            tracing::warn!(%error, "the disk space of deleted data could not be reclaimed yet; \
                                    retrying");
            self.schedule.handle_failure();
        }
    }

    fn reclaim(&mut self, room: Room) -> Result<(), StoreError> {
        let in_memory = Table::ALL.map(|table| sizes(&self.database, table).memory);
        let in_memory = in_memory.iter().sum();
        let free = self.free();
        // A flush that runs out of space would stop the store.
        if room == Room::Spent && free < in_memory {
            return Ok(());
        }
        if policy::flushes_early(in_memory, free) {
            self.database.flush()?;
        }
        let Some(turn) = self.schedule.handle_tick(room, self.garbage.counted()) else {
            return Ok(());
        };
        if turn.frees_logs {
            self.database.flush()?;
        }
        self.compact_removed_ranges()?;
        for table in Table::ALL {
            // Read before the flush: later garbage is in no file yet.
            let counted = self.garbage.counted()[table.index()];
            let urgency = turn.urgency[table.index()];
            if urgency.compacts(counted, sizes(&self.database, table)) {
                // The event log has garbage all the time. Flushing the rows along with it would
                // turn their large buffer into many small files.
                if table == Table::Data || urgency == Urgency::Full {
                    self.database.flush()?;
                } else {
                    self.database.flush_table(table)?;
                }
                self.compact(table, None)?;
                self.schedule.handle_freed(table, counted);
                self.garbage.handle_freed(&self.database, table, counted)?;
            }
        }
        self.collect_blobs(turn.urgency[Table::Data.index()])
    }

    /// Rewrites only the files of the vnodes that have left the node.
    fn compact_removed_ranges(&self) -> Result<(), StoreError> {
        let ranges = self.garbage.ranges().clone();
        if ranges.is_empty() {
            return Ok(());
        }
        self.database.flush()?;
        for (keys, _) in &ranges {
            self.compact(Table::Data, Some(keys))?;
        }
        self.garbage.ranges().drain(..ranges.len());
        self.garbage.handle_freed(&self.database, Table::Data, 0)
    }

    /// Rewrites the files of a table, or of a range. Of a large row, that copies only the key.
    fn compact(&self, table: Table, keys: Option<&Keys>) -> Result<(), StoreError> {
        let Database { db, path, .. } = &*self.database;
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        let errors = || db.property_int_value(BACKGROUND_ERRORS).ok();
        let family = self.database.family(table)?;
        let before = errors();
        let (from, to) = keys.map(|keys| (&keys.start, &keys.end)).unzip();
        db.compact_range_cf_opt(family, from, to, &options);
        // The call has no result, and also ends early when the database is being closed.
        if errors() == before && !self.is_stopping.load(Ordering::SeqCst) {
            return Ok(());
        }
        Err(StoreError::Io {
            action: "compact",
            path: path.clone(),
            detail: "the file LOG there has the reason".to_owned(),
        })
    }

    /// Copies the live rows out of blob files until little of these is garbage.
    fn collect_blobs(&self, urgency: Urgency) -> Result<(), StoreError> {
        let now = || sizes(&self.database, Table::Data);
        if !urgency.collects(now()) {
            return Ok(());
        }
        // Files that are written from now on wait for the next turn, so this one ends.
        let newest = blob_files(&self.database.path).pop();
        let mut result = Ok(());
        let mut oldest = None;
        while result.is_ok() && urgency.collects(now()) {
            let files = blob_files(&self.database.path);
            let lengths: Vec<u64> = files.iter().map(|&(_, length)| length).collect();
            let share = policy::share_to_copy(&lengths, now().files, self.free());
            let first = files.first().copied();
            let Some(share) = share.filter(|_| oldest < first && first <= newest) else {
                break;
            };
            oldest = first;
            result = self
                .set_blob_collection(Some(share))
                .and_then(|()| self.compact(Table::Data, None));
        }
        if oldest.is_some() {
            result = self.set_blob_collection(None).and(result);
        }
        result
    }

    /// Lets compactions copy the rows of the oldest blob files, a share of all. Otherwise they copy
    /// none: the more large rows a store had, the more each write would cost.
    fn set_blob_collection(&self, share: Option<f64>) -> Result<(), StoreError> {
        let is_on = share.is_some();
        let share = share.unwrap_or_default();
        let options = [
            ("enable_blob_garbage_collection", &*is_on.to_string()),
            ("blob_garbage_collection_age_cutoff", &*share.to_string()),
        ];
        let family = self.database.family(Table::Data)?;
        let set = self.database.db.set_options_cf(family, &options);
        set.map_err(|error| self.database.failure(&error).to("set the options of"))
    }

    fn free(&self) -> u64 {
        free_bytes(&self.database.path).unwrap_or(0)
    }
}

/// Measures a table.
fn sizes(database: &Database, table: Table) -> Sizes {
    Sizes {
        files: database.number(table, LIVE_SST_FILES_SIZE),
        blobs: database.number(table, "rocksdb.live-blob-file-size"),
        blob_garbage: database.number(table, "rocksdb.live-blob-file-garbage-size"),
        memory: database.number(table, CUR_SIZE_ALL_MEM_TABLES),
    }
}
