//! Reads of the database as it was at one moment.

use rocksdb::ReadOptions;

use super::RocksEngine;
use protocol::storage::{KeyRange, Source, SourceError, Table, Visit};

/// Shows no later write. So it cannot use the cache of rows.
pub(super) struct Snapshot<'a> {
    engine: &'a RocksEngine,
    snapshot: rocksdb::Snapshot<'a>,
}

impl<'a> Snapshot<'a> {
    pub(super) fn new(engine: &'a RocksEngine) -> Self {
        let snapshot = engine.database.db.snapshot();
        Self { engine, snapshot }
    }
}

impl Source for Snapshot<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        let family = self.engine.database.family(table)?;
        self.engine.count_lookup();
        let value = self.snapshot.get_cf(family, key);
        value.map_err(|error| self.engine.unreadable(&error))
    }

    fn scan_range(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        let mut options = ReadOptions::default();
        options.set_snapshot(&self.snapshot);
        let family = self.engine.database.family(table)?;
        let scanned = self.engine.scan(family, options, range, visit);
        scanned.map_err(|error| self.engine.unreadable(&error))
    }
}
