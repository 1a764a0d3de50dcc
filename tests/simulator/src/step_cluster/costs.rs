//! Counts the work of all nodes, for tests of how that work grows.

use std::cell::Cell;

use super::StepCluster;
use protocol::storage::{KeyRange, Outline, Source, SourceError, Table, Visit};

/// The work of all nodes together.
#[derive(Debug, Clone, Copy, Default)]
pub struct Costs {
    /// The entries that replicas have looked up or scanned, in any table.
    pub rows_read: usize,
    /// The bytes of the keys and values in all write batches.
    pub bytes_written: usize,
    /// The bytes of all messages between nodes.
    pub bytes_sent: usize,
    /// The bytes of the largest of those messages.
    pub largest_message: usize,
}

impl StepCluster {
    /// Returns the work since the last call.
    pub fn take_costs(&mut self) -> Costs {
        std::mem::take(&mut self.costs)
    }
}

/// A store that counts the entries that are read from it.
pub(super) struct CountedSource<'a> {
    pub(super) source: &'a dyn Source,
    pub(super) reads: Cell<usize>,
}

impl Source for CountedSource<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        self.reads.update(|reads| reads + 1);
        self.source.get(table, key)
    }

    fn outline(&self, key: &[u8]) -> Option<Outline> {
        self.source.outline(key)
    }

    fn scan_range(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        self.source.scan_range(table, range, &mut |key, value| {
            self.reads.update(|reads| reads + 1);
            visit(key, value)
        })
    }
}
