//! The open database, as the engine and its background thread share it. Everything that touches the
//! log goes through here, so that each failure is reported with its first cause.

use std::path::PathBuf;

use rocksdb::{CStrLike, ColumnFamily, DB, Error, WriteBatch, WriteOptions};

use super::errors::{Failure, LogFailure};
use super::watermark::Watermark;
use crate::error::StoreError;
use protocol::storage::Table;

/// RocksDB, with the errors of the store.
#[derive(Debug)]
pub(super) struct Database {
    /// The database's directory.
    pub(super) path: PathBuf,
    pub(super) db: DB,
    log_failure: LogFailure,
    watermark: Watermark,
    /// See [`RocksEngine::lacks_synced_writes`](super::RocksEngine::lacks_synced_writes).
    pub(super) lacks_synced_writes: Option<bool>,
}

impl Database {
    pub(super) fn new(path: PathBuf, db: DB) -> Self {
        let watermark = Watermark::new(&path);
        Self {
            lacks_synced_writes: watermark
                .read()
                .map(|synced| db.latest_sequence_number() < synced),
            watermark,
            path,
            db,
            log_failure: LogFailure::default(),
        }
    }

    /// The column family of a table. One was opened for each.
    pub(super) fn family(&self, table: Table) -> Result<&ColumnFamily, StoreError> {
        let family = self.db.cf_handle(table.name());
        family.ok_or_else(|| StoreError::Corruption {
            database: self.path.clone(),
            file: self.path.clone(),
            detail: format!("the engine has no column family {}", table.name()),
        })
    }

    /// Returns a property of a table; 0 if it is not known.
    pub(super) fn number(&self, table: Table, property: impl CStrLike) -> u64 {
        let family = self.family(table).ok();
        let number = family.and_then(|family| self.db.property_int_value_cf(family, property).ok());
        number.flatten().unwrap_or(0)
    }

    pub(super) fn failure<'a>(&'a self, error: &'a Error) -> Failure<'a> {
        Failure::new(&self.path, error)
    }

    /// Writes to the write buffers, and to the log's buffer in this process.
    pub(super) fn write(&self, writes: WriteBatch) -> Result<(), StoreError> {
        self.use_log(|| self.db.write(writes), |failure| failure.to("write to"))
    }

    /// Hands the log's buffer to the operating system.
    pub(super) fn write_log(&self) -> Result<(), StoreError> {
        let translate = |failure: Failure<'_>| failure.to("write the log of");
        self.use_log(|| self.db.flush_wal(false), translate)
    }

    /// Writes the log to the disk.
    pub(super) fn sync_log(&self) -> Result<(), StoreError> {
        let sequence = self.db.latest_sequence_number();
        self.use_log(|| self.db.flush_wal(true), |failure| failure.to_sync())?;
        self.watermark.advance(sequence);
        Ok(())
    }

    /// Writes all write buffers to files. A log is deleted once no buffer has rows of it.
    pub(super) fn flush(&self) -> Result<(), StoreError> {
        Table::ALL
            .into_iter()
            .try_for_each(|table| self.flush_table(table))?;
        self.use_log(|| self.db.flush(), |failure| failure.to("flush"))
    }

    /// Writes the write buffers of one table to files.
    pub(super) fn flush_table(&self, table: Table) -> Result<(), StoreError> {
        let family = self.family(table)?;
        self.use_log(|| self.db.flush_cf(family), |failure| failure.to("flush"))
    }

    /// Returns the error with which a flush or a compaction has stopped the database. RocksDB tells
    /// it only to writers.
    pub(super) fn background_error(&self) -> Option<StoreError> {
        let mut options = WriteOptions::default();
        options.set_no_slowdown(true);
        let error = self.db.write_opt(WriteBatch::default(), &options).err()?;
        let is_delayed = error.kind() == rocksdb::ErrorKind::Incomplete;
        (!is_delayed).then(|| self.failure(&error).to("write to"))
    }

    fn use_log(
        &self,
        call: impl FnOnce() -> Result<(), Error>,
        translate: impl FnOnce(Failure<'_>) -> StoreError,
    ) -> Result<(), StoreError> {
        let call = || call().map_err(|error| translate(self.failure(&error)));
        self.log_failure.watch(call, || self.background_error())
    }
}
