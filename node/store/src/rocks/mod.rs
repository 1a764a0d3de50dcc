//! The engine of real nodes: RocksDB, one column family per table.
//!
//! ```text
//!   write            batch ──▶ memtables, and the log's buffer in this process
//!   barrier(Wal)     the log's buffer ──▶ the operating system     (flush_wal without sync)
//!   barrier(Synced)  the log's buffer ──▶ the disk                 (flush_wal with sync)
//! ```
//!
//! All column families share one log, in the order of the batches. After a crash, a start keeps
//! everything before the first damage in the log, as far as [`LogRecovery`] allows damage. The log
//! has several files, and a hole in them counts as damage (`log_holes`). Before RocksDB flushes one
//! family ahead of the others, it syncs the log. So a table never holds a part of a batch whose
//! other part is lost.

use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, io};

use rocksdb::properties::{
    ACTUAL_DELAYED_WRITE_RATE, BACKGROUND_ERRORS, BLOCK_CACHE_USAGE, ESTIMATE_NUM_KEYS,
    ESTIMATE_PENDING_COMPACTION_BYTES, IS_WRITE_STOPPED, SIZE_ALL_MEM_TABLES, num_files_at_level,
};
use rocksdb::{
    ColumnFamily, ColumnFamilyDescriptor, DB, DBRawIterator, DEFAULT_COLUMN_FAMILY_NAME,
    ReadOptions,
};

use self::database::Database;
use self::errors::Failure;
use self::file_sizes::{FileSizes, Measured};
use self::in_memory::InMemory;
use self::index_cache::IndexCache;
use self::options::KEY_PREFIX;
pub use self::options::{LogRecovery, RocksConfig};
use self::reclaim::{Garbage, Reclaimer, UnfinishedBlobs};
use self::row_cache::RowCache;
use self::row_count::RowCounter;
use self::snapshot::Snapshot;
use super::backlog::Backlog;
use super::engine::{Engine, EngineStatistics, Reader};
use super::error::StoreError;
use protocol::disk_space::Room;
use protocol::storage::{KeyRange, Outline, Source, SourceError, Table, Visit, WriteBatch};
use wire::Durability;

mod background_priority;
mod database;
mod errors;
mod file_sizes;
mod in_memory;
mod index_cache;
mod log_holes;
mod options;
mod reclaim;
mod record_headers;
mod row_cache;
mod row_count;
mod snapshot;
#[cfg(test)]
mod tests;
mod watermark;

/// Scans the database without its caches.
type Scan<'a> = dyn Fn(KeyRange<'_>, &mut Visit<'_>) -> Result<(), SourceError> + 'a;

/// A database on disk, open in this process alone.
///
/// [`RocksConfig`] bounds its memory. Dropping it closes the database. Writes that no barrier
/// covers may be lost then.
#[derive(Debug)]
pub struct RocksEngine {
    database: Arc<Database>,
    rows: RowCache,
    indexes: IndexCache,
    garbage: Arc<Garbage>,
    reclaimer: Reclaimer,
    row_counter: RowCounter,
    file_sizes: FileSizes,
    /// How many flushes and compactions had failed at the last look.
    background_errors: AtomicU64,
    /// The reads of a row or a range that the caches of rows and indexes have left to RocksDB.
    lookups: AtomicU64,
}

impl RocksEngine {
    /// Opens the database in the directory `database`, and creates it if it does not exist.
    pub fn open(database: &Path, config: RocksConfig) -> Result<Self, StoreError> {
        refuse_headless(database)?;
        // RocksDB reports a directory or a file that cannot be used with more detail.
        close_to_others(database).ok();
        record_headers::invalidate_recycled_types(database).ok();
        log_holes::expose(database).map_err(|error| StoreError::Io {
            action: "check the logs of",
            path: database.to_path_buf(),
            detail: error.to_string(),
        })?;
        let unfinished = UnfinishedBlobs::find(database);
        let cache = config.cache();
        let tables = Table::ALL.map(|table| (table.name(), table)).into_iter();
        // The default family holds one small entry, so it gets the options of the smallest table.
        let families = tables.chain([(DEFAULT_COLUMN_FAMILY_NAME, Table::Meta)]);
        let families = families.map(|(name, table)| {
            let options = config.family(table, &cache)?;
            Ok(ColumnFamilyDescriptor::new(name, options))
        });
        let db = families
            .collect::<Result<Vec<_>, _>>()
            .and_then(|families| DB::open_cf_descriptors(&config.database()?, database, families))
            .map_err(|error| Failure::new(database, &error).to_open())?;
        if let Err(error) = background_priority::lower() {
            tracing::warn!(%error, "compactions have the same priority as requests");
        }
        let database = Arc::new(Database::new(database.to_path_buf(), db));
        unfinished.delete(&database);
        let garbage = Arc::new(Garbage::load(&database));
        let no_thread = |error: io::Error| StoreError::Io {
            action: "start a thread for",
            path: database.path.clone(),
            detail: error.to_string(),
        };
        let reclaimer = Reclaimer::start(&database, &garbage).map_err(no_thread)?;
        let row_counter = RowCounter::start(&database).map_err(no_thread)?;
        Ok(Self {
            file_sizes: FileSizes::new(&database.path),
            database,
            rows: RowCache::new(config.row_cache_bytes()),
            indexes: IndexCache::default(),
            garbage,
            reclaimer,
            row_counter,
            lookups: AtomicU64::new(0),
            background_errors: AtomicU64::new(0),
        })
    }

    /// Returns whether the database was opened with fewer writes than an earlier process had
    /// synced. `None` if that is unknown, as after a release before 0.5.0. The next sync erases the
    /// evidence on the disk.
    pub fn lacks_synced_writes(&self) -> Option<bool> {
        self.database.lacks_synced_writes
    }

    fn unreadable(&self, error: &rocksdb::Error) -> SourceError {
        self.database.failure(error).to("read from").into()
    }

    fn scan_cached(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
        scan: &Scan<'_>,
    ) -> Result<(), SourceError> {
        if IndexCache::handles(table, range) {
            self.indexes.scan(range, visit, scan)
        } else {
            self.rows.scan_from(table, range, visit, scan)
        }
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
        let prefix = range.from.get(..KEY_PREFIX);
        let is_of_one_key = prefix.is_some_and(|prefix| range.to.starts_with(prefix));
        options.set_total_order_seek(range.reverse || !is_of_one_key);
        options.set_iterate_lower_bound(range.from);
        options.set_iterate_upper_bound(range.to);
        self.count_lookup();
        let iterator = self.database.db.raw_iterator_cf_opt(family, options);
        visit_all(iterator, range, visit)
    }

    fn count_lookup(&self) {
        self.lookups.fetch_add(1, Ordering::Relaxed);
    }

    /// Waits until no flush or compaction is left, and their input files are deleted.
    #[cfg(test)]
    fn wait_for_background_work(&self) {
        let options = rocksdb::WaitForCompactOptions::default();
        self.database.db.wait_for_compact(&options).unwrap();
    }

    /// Waits for background work and stops it, so that a test can copy the files of a database
    /// that is open.
    #[cfg(test)]
    pub(crate) fn stop_background_work(&self) {
        self.database.db.cancel_all_background_work(true);
    }
}

impl Source for RocksEngine {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        let family = self.database.family(table)?;
        let value = self.rows.get_from(table, key, || {
            self.count_lookup();
            let value = self.database.db.get_cf(family, key);
            value.map_err(|error| self.unreadable(&error))
        })?;
        if let Some(value) = &value {
            self.garbage.handle_read(table, key, value.len());
        }
        Ok(value)
    }

    fn outline(&self, key: &[u8]) -> Option<Outline> {
        let outline = self.rows.outline(key)?;
        self.garbage.handle_read(Table::Data, key, outline.length);
        Some(outline)
    }

    fn scan_range(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        let mut visit = |key: &[u8], value: &[u8]| {
            self.garbage.handle_read(table, key, value.len());
            visit(key, value)
        };
        let family = self.database.family(table)?;
        self.scan_cached(table, range, &mut visit, &|range, visit| {
            let scanned = self.scan(family, ReadOptions::default(), range, visit);
            scanned.map_err(|error| self.unreadable(&error))
        })
    }
}

impl Engine for RocksEngine {
    fn read_memory(&self, read: &mut Reader<'_>) -> bool {
        let source = InMemory::new(self);
        read(&source);
        !source.needs_file()
    }

    fn read_snapshot(&self, read: &mut Reader<'_>) {
        read(&Snapshot::new(self));
    }

    fn has_in_memory(&self, row: &[u8]) -> bool {
        self.rows.contains(row)
    }

    fn count_cached(&self, from: &[u8], to: &[u8]) -> Option<usize> {
        self.rows.count(from, to)
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        if batch.is_empty() {
            return Ok(());
        }
        let mut writes =
            rocksdb::WriteBatch::with_capacity_bytes(batch.bytes() + batch.len() * CHANGE_OVERHEAD);
        for (table, keys) in batch.removed() {
            writes.delete_range_cf(self.database.family(table)?, &keys.start, &keys.end);
        }
        for table in Table::ALL {
            let family = self.database.family(table)?;
            for (key, value) in batch.changes_of(table) {
                match value {
                    Some(value) => writes.put_cf(family, key, value),
                    None => writes.delete_cf(family, key),
                }
            }
        }
        self.garbage
            .handle_write(&self.database, batch, &mut writes);
        self.database.write(writes)?;
        self.rows.handle_write(batch);
        self.indexes.handle_write(batch);
        self.garbage.handle_written(&self.database, batch);
        Ok(())
    }

    fn barrier(&self, durability: Durability) -> Result<(), StoreError> {
        match durability {
            Durability::Memory => Ok(()),
            Durability::Wal => self.database.write_log(),
            Durability::Synced => self.database.sync_log(),
        }
    }

    fn maintain(&self, room: Room) -> Result<(), StoreError> {
        self.reclaimer.tick(room);
        self.row_counter.tick();
        self.file_sizes.tick();
        let errors = self.database.db.property_int_value(BACKGROUND_ERRORS);
        let errors = errors.ok().flatten().unwrap_or(0);
        if self.background_errors.swap(errors, Ordering::Relaxed) == errors {
            return Ok(());
        }
        self.database.background_error().map_or(Ok(()), Err)
    }

    fn statistics(&self) -> EngineStatistics {
        let mut rows = Table::ALL.map(|table| self.database.number(table, ESTIMATE_NUM_KEYS));
        if let Some(counted) = self.row_counter.rows() {
            rows[Table::Data.index()] = counted;
        }
        let families = Table::ALL
            .iter()
            .filter_map(|&table| self.database.family(table).ok());
        let stalls = families.map(|family| {
            let text = self
                .database
                .db
                .property_value_cf(family, WRITE_STALLS)
                .ok()
                .flatten();
            text.map_or(0, |text| count_stalls(&text))
        });
        let Measured {
            disk_bytes,
            log_bytes,
            ..
        } = self.file_sizes.get();
        EngineStatistics {
            disk_bytes,
            log_bytes,
            // All tables share one block cache.
            cache_bytes: self.database.number(Table::Data, BLOCK_CACHE_USAGE)
                + self.rows.bytes()
                + options::size(self.indexes.bytes()),
            write_buffer_bytes: Table::ALL
                .iter()
                .map(|&table| self.database.number(table, SIZE_ALL_MEM_TABLES))
                .sum(),
            stalls: stalls.sum(),
            lookups: self.lookups.load(Ordering::Relaxed),
            rows,
        }
    }

    fn backlog(&self) -> Backlog {
        let mut backlog = Backlog::default();
        for family in Table::ALL
            .iter()
            .filter_map(|&table| self.database.family(table).ok())
        {
            let files = self
                .database
                .db
                .property_value_cf(family, num_files_at_level(0));
            let files = files.ok().flatten().and_then(|files| files.parse().ok());
            backlog.files = backlog.files.max(files.unwrap_or(0));
            let bytes = ESTIMATE_PENDING_COMPACTION_BYTES;
            let bytes = self.database.db.property_int_value_cf(family, bytes);
            backlog.bytes = backlog.bytes.max(bytes.ok().flatten().unwrap_or(0));
        }
        // These two properties cover the whole database, not one table.
        backlog.delays = [ACTUAL_DELAYED_WRITE_RATE, IS_WRITE_STOPPED]
            .iter()
            .any(|&name| matches!(self.database.db.property_int_value(name), Ok(Some(1..))));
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
    KeyRange { from, reverse, .. }: KeyRange<'_>,
    visit: &mut Visit<'_>,
) -> Result<(), rocksdb::Error> {
    if reverse {
        iterator.seek_to_last();
    } else {
        iterator.seek(from);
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

/// Creates the directory of a database for its owner only, or closes one that exists. RocksDB
/// takes no mode for its files, so their directory has to protect them.
fn close_to_others(database: &Path) -> io::Result<()> {
    let mut builder = fs::DirBuilder::new();
    builder.recursive(true).mode(0o700).create(database)?;
    fs::set_permissions(database, fs::Permissions::from_mode(0o700))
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

const CURRENT: &str = "CURRENT";

/// What RocksDB adds to the key and value of a change: a tag, a family, two lengths.
const CHANGE_OVERHEAD: usize = 16;
/// RocksDB's property that counts write stalls, for one column family.
const WRITE_STALLS: &str = "rocksdb.cf-write-stall-stats";
