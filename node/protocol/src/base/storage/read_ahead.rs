//! What the replica will read soon. All writes wait while it waits for a disk. So its driver reads
//! this before that, in other threads, and the replica finds it in memory.

use std::ops::ControlFlow;

use crate::base::keys::KeyPrefix;
use crate::base::storage::Source;
use crate::base::storage::budget::Budget;
use crate::base::storage::error::SourceError;
use crate::base::storage::table::Table;
use crate::base::storage::write_batch::Keys;

/// The first entries of a range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadAhead {
    pub(crate) table: Table,
    pub(crate) keys: Keys,
    /// This many of them, or as many bytes as one step reads.
    pub(crate) entries: usize,
}

impl ReadAhead {
    /// Returns the first rows of a key, with its windows.
    pub(crate) fn of_key(key: &KeyPrefix) -> Self {
        Self {
            table: Table::Data,
            keys: key.as_bytes().to_vec()..key.end(),
            entries: ROWS_OF_KEY,
        }
    }

    /// Is it about as quick as the read of one row?
    #[must_use]
    pub fn is_short(&self) -> bool {
        self.entries <= ROWS_OF_KEY
    }

    /// Reads the entries, which brings them into memory.
    ///
    /// # Errors
    /// When the store cannot be read. The replica will find that, too.
    pub fn run(&self, source: &dyn Source) -> Result<(), SourceError> {
        let Keys { start, end } = &self.keys;
        let mut budget = Budget::step(self.entries);
        let mut read = |_: &[u8], _: &[u8]| Ok(ControlFlow::Continue(()));
        source
            .pass(self.table, start, end, &mut budget, &mut read)
            .map(drop)
    }
}

const ROWS_OF_KEY: usize = 8;
