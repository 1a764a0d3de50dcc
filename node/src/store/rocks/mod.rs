//! The engine of real nodes: RocksDB, one column family per table.
//!
//! ```text
//!   write            batch ──▶ memtables, and the log's buffer in this process
//!   barrier(Wal)     the log's buffer ──▶ the operating system     (flush_wal without sync)
//!   barrier(Synced)  the log's buffer ──▶ the disk                 (flush_wal with sync)
//! ```
//!
//! All column families share one log, in the order of the batches. After a crash, a start keeps
//! everything before the first damage in the log, as far as [`LogRecovery`] allows damage. Before
//! RocksDB flushes one family ahead of the others, it syncs the log. So a table never holds a part
//! of a batch whose other part is lost.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use rocksdb::properties::{
    ACTUAL_DELAYED_WRITE_RATE, ESTIMATE_NUM_KEYS, ESTIMATE_PENDING_COMPACTION_BYTES,
    IS_WRITE_STOPPED, num_files_at_level,
};
use rocksdb::{ColumnFamily, ColumnFamilyDescriptor, DB, DBRawIterator, ReadOptions};

use self::blob_collection::BlobCollection;
use self::errors::{Failure, LogFailure};
use self::in_memory::InMemory;
pub use self::options::{LogRecovery, RocksConfig};
use self::row_cache::RowCache;
use super::backlog::Backlog;
use super::engine::{Engine, EngineStatistics, Reader};
use super::error::StoreError;
use crate::protocol::storage::{KeyRange, Outline, Source, SourceError, Table, Visit, WriteBatch};
use starling::wire::Durability;

mod background_priority;
mod blob_collection;
mod errors;
mod in_memory;
mod options;
mod row_cache;
#[cfg(test)]
mod tests;

/// A database on disk, open in this process alone.
///
/// [`RocksConfig`] bounds its memory. Dropping it closes the database. Writes that no barrier
/// covers may be lost then.
#[derive(Debug)]
pub struct RocksEngine {
    database: PathBuf,
    db: DB,
    rows: RowCache,
    blobs: BlobCollection,
    log_failure: LogFailure,
}

impl RocksEngine {
    /// Opens the database in the directory `database`, and creates it if it does not exist.
    ///
    /// # Errors
    /// It is in use, damaged, from a newer version, or the operating system refuses.
    pub fn open(database: &Path, config: RocksConfig) -> Result<Self, StoreError> {
        refuse_headless(database)?;
        let cache = config.cache();
        let families = Table::ALL.into_iter().map(|table| {
            let options = config.family(table, &cache)?;
            Ok(ColumnFamilyDescriptor::new(table.name(), options))
        });
        let db = families
            .collect::<Result<Vec<_>, _>>()
            .and_then(|families| DB::open_cf_descriptors(&config.database(), database, families))
            .map_err(|error| Failure::new(database, &error).to_open())?;
        if let Err(error) = background_priority::lower() {
            tracing::warn!(%error, "flushes and compactions have the same priority as requests");
        }
        Ok(Self {
            database: database.to_path_buf(),
            db,
            rows: RowCache::new(config.row_cache_bytes()),
            blobs: BlobCollection::default(),
            log_failure: LogFailure::default(),
        })
    }

    /// The column family of a table. `open` opens one for each.
    fn family(&self, table: Table) -> Result<&ColumnFamily, StoreError> {
        let family = self.db.cf_handle(table.name());
        family.ok_or_else(|| StoreError::Corruption {
            database: self.database.clone(),
            file: self.database.clone(),
            detail: format!("the engine has no column family {}", table.name()),
        })
    }

    fn failure<'a>(&'a self, error: &'a rocksdb::Error) -> Failure<'a> {
        Failure::new(&self.database, error)
    }

    fn scan(
        &self,
        family: &ColumnFamily,
        mut options: ReadOptions,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), rocksdb::Error> {
        if range.to <= range.from {
            return Ok(());
        }
        options.set_iterate_lower_bound(range.from);
        options.set_iterate_upper_bound(range.to);
        let iterator = self.db.raw_iterator_cf_opt(family, options);
        visit_all(iterator, range.reverse, visit)
    }

    /// Waits for background work and stops it, so that a test can copy the files of a database
    /// that is open.
    #[cfg(test)]
    pub(in crate::store) fn stop_background_work(&self) {
        self.db.cancel_all_background_work(true);
    }
}

impl Source for RocksEngine {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        let family = self.family(table)?;
        self.rows.get_from(table, key, || {
            let value = self.db.get_cf(family, key);
            value.map_err(|error| self.failure(&error).to("read from").into())
        })
    }

    fn outline(&self, key: &[u8]) -> Option<Outline> {
        self.rows.outline(key)
    }

    fn scan_range(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        self.scan(self.family(table)?, ReadOptions::default(), range, visit)
            .map_err(|error| self.failure(&error).to("read from").into())
    }
}

impl Engine for RocksEngine {
    fn read_memory(&self, read: &mut Reader<'_>) -> bool {
        let source = InMemory::new(self);
        read(&source);
        !source.needs_file()
    }

    fn has_in_memory(&self, row: &[u8]) -> bool {
        self.rows.contains(row)
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        if batch.is_empty() {
            return Ok(());
        }
        let mut writes =
            rocksdb::WriteBatch::with_capacity_bytes(batch.bytes() + batch.len() * CHANGE_OVERHEAD);
        for (table, keys) in batch.removed() {
            writes.delete_range_cf(self.family(table)?, &keys.start, &keys.end);
        }
        for table in Table::ALL {
            let family = self.family(table)?;
            for (key, value) in batch.changes_of(table) {
                match value {
                    Some(value) => writes.put_cf(family, key, value),
                    None => writes.delete_cf(family, key),
                }
            }
        }
        self.db
            .write(writes)
            .map_err(|error| self.log_failure.of(self.failure(&error).to("write to")))?;
        self.rows.handle_write(batch);
        Ok(())
    }

    fn barrier(&self, durability: Durability) -> Result<(), StoreError> {
        match durability {
            Durability::Memory => Ok(()),
            Durability::Wal => self.db.flush_wal(false).map_err(|error| {
                self.log_failure
                    .of(self.failure(&error).to("write the log of"))
            }),
            Durability::Synced => self
                .db
                .flush_wal(true)
                .map_err(|error| self.log_failure.of(self.failure(&error).to_sync())),
        }
    }

    fn maintain(&self) {
        if let Ok(family) = self.family(Table::Data)
            && let Err(error) = self.blobs.adjust(&self.db, family)
        {
            tracing::warn!(%error, "overwritten large values may use disk space for longer");
        }
    }

    fn statistics(&self) -> EngineStatistics {
        let rows = Table::ALL.map(|table| {
            let family = self.family(table).ok();
            let estimate =
                family.map(|family| self.db.property_int_value_cf(family, ESTIMATE_NUM_KEYS));
            estimate.and_then(Result::ok).flatten().unwrap_or(0)
        });
        let families = Table::ALL
            .iter()
            .filter_map(|&table| self.family(table).ok());
        let stalls = families.map(|family| {
            let text = self
                .db
                .property_value_cf(family, WRITE_STALLS)
                .ok()
                .flatten();
            text.map_or(0, |text| count_stalls(&text))
        });
        EngineStatistics {
            disk_bytes: bytes_of_files(&self.database),
            stalls: stalls.sum(),
            rows,
        }
    }

    fn backlog(&self) -> Backlog {
        let mut backlog = Backlog::default();
        for family in Table::ALL
            .iter()
            .filter_map(|&table| self.family(table).ok())
        {
            let files = self.db.property_value_cf(family, num_files_at_level(0));
            let files = files.ok().flatten().and_then(|files| files.parse().ok());
            backlog.files = backlog.files.max(files.unwrap_or(0));
            let bytes = ESTIMATE_PENDING_COMPACTION_BYTES;
            let bytes = self.db.property_int_value_cf(family, bytes);
            backlog.bytes = backlog.bytes.max(bytes.ok().flatten().unwrap_or(0));
        }
        // These two are of the whole database.
        backlog.delays = [ACTUAL_DELAYED_WRITE_RATE, IS_WRITE_STOPPED]
            .iter()
            .any(|&name| matches!(self.db.property_int_value(name), Ok(Some(1..))));
        backlog
    }
}

/// Adds up how often the writers of a table were slowed down and stopped. The text has entries
/// like `total-delays: 3, total-stops: 0`.
fn count_stalls(text: &str) -> u64 {
    let entries = text
        .split([',', '\n'])
        .filter_map(|entry| entry.rsplit_once(':'));
    let totals = entries.filter(|(name, _)| {
        let name = name.trim_end();
        name.ends_with("total-delays") || name.ends_with("total-stops")
    });
    totals
        .filter_map(|(_, count)| count.trim().parse::<u64>().ok())
        .sum()
}

fn visit_all(
    mut iterator: DBRawIterator<'_>,
    reverse: bool,
    visit: &mut Visit<'_>,
) -> Result<(), rocksdb::Error> {
    if reverse {
        iterator.seek_to_last();
    } else {
        iterator.seek_to_first();
    }
    while let Some((key, value)) = iterator.item() {
        if visit(key, value).is_break() {
            return Ok(());
        }
        if reverse {
            iterator.prev();
        } else {
            iterator.next();
        }
    }
    // An iterator also stops at a row that it cannot read.
    iterator.status()
}

/// Refuses a database without its `CURRENT` file. RocksDB would consider the directory empty, and
/// create a new database among the old files.
fn refuse_headless(database: &Path) -> Result<(), StoreError> {
    let entries = match fs::read_dir(database) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(unreadable(database, &error)),
    };
    let mut has_content = false;
    for entry in entries {
        let name = entry
            .map_err(|error| unreadable(database, &error))?
            .file_name();
        let name = name.to_string_lossy();
        if name == CURRENT {
            return Ok(());
        }
        has_content |= name.starts_with("MANIFEST") || name.ends_with(".sst");
    }
    if has_content {
        let detail = "it names the newest manifest, and is missing".to_owned();
        let file = database.join(CURRENT);
        return Err(StoreError::Corruption {
            database: database.to_path_buf(),
            file,
            detail,
        });
    }
    Ok(())
}

fn unreadable(database: &Path, error: &io::Error) -> StoreError {
    StoreError::Io {
        action: "list",
        path: database.to_path_buf(),
        detail: error.to_string(),
    }
}

/// The size of all files. A file that disappears meanwhile counts as 0.
fn bytes_of_files(database: &Path) -> u64 {
    let entries = fs::read_dir(database).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.metadata().ok())
        .map(|metadata| metadata.len())
        .sum()
}

const CURRENT: &str = "CURRENT";

/// What RocksDB adds to the key and value of a change: a tag, a family, two lengths.
const CHANGE_OVERHEAD: usize = 16;
/// RocksDB's property that counts write stalls, for one column family.
const WRITE_STALLS: &str = "rocksdb.cf-write-stall-stats";
