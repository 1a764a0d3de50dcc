//! Prefetching for the vnode manager. All writes stall while the manager waits for the disk, so the
//! driver first reads the required ranges into memory on other threads.

use std::ops::ControlFlow;

use crate::base::keys::KeyPrefix;
use crate::base::storage::budget::Budget;
use crate::base::storage::error::SourceError;
use crate::base::storage::table::Table;
use crate::base::storage::write_batch::Keys;
use crate::base::storage::{KeyRange, Source};

/// A request to prefetch the first entries of a range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadAhead {
    pub(crate) table: Table,
    pub(crate) keys: Keys,
    /// The maximum number of entries. The byte limit of [`Budget::step`] also applies.
    pub(crate) entries: usize,
    /// Reads from the last key to the first.
    pub(crate) reverse: bool,
}

impl ReadAhead {
    /// Prefetches the first rows of a key, including the lifetime rows.
    pub(crate) fn of_key(key: &KeyPrefix) -> Self {
        Self {
            table: Table::Data,
            keys: key.as_bytes().to_vec()..key.end(),
            entries: ROWS_OF_KEY,
            reverse: false,
        }
    }

    /// Returns true if the prefetch is about as quick as reading a single row.
    pub fn is_short(&self) -> bool {
        self.entries <= ROWS_OF_KEY
    }

    /// Reads and discards the entries, to warm the store's cache.
    ///
    /// # Errors
    /// When the store cannot be read. The vnode manager will meet the same error.
    pub fn run(&self, source: &dyn Source) -> Result<(), SourceError> {
        let mut budget = Budget::step(self.entries);
        let range = KeyRange {
            from: &self.keys.start,
            to: &self.keys.end,
            reverse: self.reverse,
        };
        source.scan_range(self.table, range, &mut |key, value| {
            budget.spend(key, value);
            match budget.is_spent() {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        })
    }
}

const ROWS_OF_KEY: usize = 8;
