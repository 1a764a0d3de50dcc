//! A store without keys, for tests: a stage over it holds only what the test has staged.

use crate::base::storage::{KeyRange, Source, SourceError, Table, Visit};

/// A store without keys.
pub(crate) struct EmptyStore;

impl Source for EmptyStore {
    fn get(&self, _: Table, _: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        Ok(None)
    }

    fn scan_range(&self, _: Table, _: KeyRange<'_>, _: &mut Visit<'_>) -> Result<(), SourceError> {
        Ok(())
    }
}
