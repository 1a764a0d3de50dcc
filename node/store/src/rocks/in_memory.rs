//! Reads of what RocksDB has in memory: write buffers and cached blocks.

use std::cell::Cell;

use rocksdb::{ErrorKind, ReadOptions, ReadTier};

use super::RocksEngine;
use protocol::storage::{KeyRange, Outline, Source, SourceError, Table, Visit};

/// Reads that never touch a file. They fail if a file would be needed.
pub(super) struct InMemory<'a> {
    engine: &'a RocksEngine,
    needs_file: Cell<bool>,
}

impl<'a> InMemory<'a> {
    pub(super) fn new(engine: &'a RocksEngine) -> Self {
        Self {
            engine,
            needs_file: Cell::new(false),
        }
    }

    /// Whether some read has needed a file.
    pub(super) fn needs_file(&self) -> bool {
        self.needs_file.get()
    }

    fn failed(&self, error: &rocksdb::Error) -> SourceError {
        if error.kind() == ErrorKind::Incomplete {
            self.needs_file.set(true);
        }
        self.engine.unreadable(error)
    }
}

impl Source for InMemory<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        let family = self.engine.database.family(table)?;
        self.engine.rows.get_from(table, key, || {
            self.engine.count_lookup();
            let value = self.engine.database.db.get_cf_opt(family, key, &options());
            value.map_err(|error| self.failed(&error))
        })
    }

    fn outline(&self, key: &[u8]) -> Option<Outline> {
        self.engine.outline(key)
    }

    fn scan_range(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        let family = self.engine.database.family(table)?;
        self.engine
            .scan_cached(table, range, visit, &|range, visit| {
                let scanned = self.engine.scan(family, options(), range, visit);
                scanned.map_err(|error| self.failed(&error))
            })
    }
}

fn options() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_read_tier(ReadTier::BlockCache);
    options
}
