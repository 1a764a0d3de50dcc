//! An empty store for tests, so that a stage holds only the test's own writes.

use crate::base::storage::{KeyRange, Source, SourceError, Table, Visit};

pub(crate) struct EmptyStore;

impl Source for EmptyStore {
    fn get(&self, _: Table, _: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        Ok(None)
    }

    fn scan_range(&self, _: Table, _: KeyRange<'_>, _: &mut Visit<'_>) -> Result<(), SourceError> {
        Ok(())
    }
}
