//! The storage interface, which keeps the protocol independent of any engine.
//!
//! The committer hands a [`Stage`] over the store to the machine. Reads see the writes of the batch
//! so far, then the store. When all inputs of the batch are handled, the committer writes the
//! resulting [`WriteBatch`] atomically, and only then sends the answers.

mod budget;
#[cfg(test)]
pub(crate) mod empty;
mod error;
mod outline;
mod read_ahead;
mod rows;
mod stage;
mod table;
mod table_changes;
mod write_batch;

use std::ops::ControlFlow;

use crdt::{Dot, Row};

pub use budget::Budget;
pub(crate) use error::PERMANENT_AFTER;
pub use error::SourceError;
pub use outline::Outline;
pub use read_ahead::ReadAhead;
pub(crate) use rows::versions_of;
pub use rows::{decode_keyed, decode_row, encode_row};
pub use stage::{Stage, Step};
pub use table::Table;
pub use write_batch::{Keys, WriteBatch, is_in};

/// The keys `from <= key < to` of a table; none when `to <= from`.
#[derive(Debug, Clone, Copy)]
pub struct KeyRange<'a> {
    /// The first key of the range.
    pub from: &'a [u8],
    /// The first key after the range.
    pub to: &'a [u8],
    /// Scans from the last key to the first.
    pub reverse: bool,
}

impl KeyRange<'_> {
    /// Every key of a table.
    pub const ALL: Self = Self {
        from: &[],
        // No key in any table begins with 32 bytes of 0xff.
        to: &[u8::MAX; 32],
        reverse: false,
    };
}

/// Receives each key and value of a scan, and says whether to continue.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// A fallible [`Visit`].
pub type TryVisit<'a> = dyn FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, SourceError> + 'a;

/// Tells whether a write overwrites the version with a dot.
pub type Overwrites<'a> = dyn Fn(Dot) -> bool + 'a;

/// Ordered keys and values to read from.
pub trait Source {
    /// Reads the value of a key.
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError>;

    /// Returns the outline of a row, if the outline is cached in memory.
    fn outline(&self, _key: &[u8]) -> Option<Outline> {
        None
    }

    /// Returns the outline of a row if a write overwrites all of its versions. Such a write needs
    /// none of the bodies, so a large value is replaced without being read.
    fn overwritten(&self, key: &[u8], overwrites: &Overwrites<'_>) -> Option<Row> {
        let outline = self.outline(key)?.row;
        let is_overwritten = outline.versions().keys().all(|&dot| overwrites(dot));
        is_overwritten.then_some(outline)
    }

    /// Visits the keys of a range until the visitor breaks. A scan sees a consistent snapshot, even
    /// during concurrent writes.
    ///
    /// # Errors
    /// When the store cannot be read. The entries visited so far were right.
    fn scan_range(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError>;

    /// Visits the keys `from <= key < to` in order, until the visitor breaks.
    fn scan(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        let reverse = false;
        self.scan_range(table, KeyRange { from, to, reverse }, visit)
    }

    /// Visits keys until the visitor breaks or the budget is spent. The first key is visited even
    /// with an empty budget. Returns the last key visited if the budget ended the pass.
    fn pass(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        budget: &mut Budget,
        visit: &mut TryVisit<'_>,
    ) -> Result<Option<Vec<u8>>, SourceError> {
        let mut last = None;
        self.try_scan(table, from, to, &mut |key, value| {
            budget.spend(key, value);
            let flow = visit(key, value)?;
            if flow.is_continue() && budget.is_spent() {
                last = Some(key.to_vec());
                return Ok(ControlFlow::Break(()));
            }
            Ok(flow)
        })?;
        Ok(last)
    }

    /// Like [`Source::scan`], with a fallible visitor. The scan is unbounded, so use
    /// [`Source::pass`] wherever users control the size of the range.
    fn try_scan(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        visit: &mut TryVisit<'_>,
    ) -> Result<(), SourceError> {
        let reverse = false;
        self.try_scan_range(table, KeyRange { from, to, reverse }, visit)
    }

    /// Like [`Source::try_scan`], in either direction.
    fn try_scan_range(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut TryVisit<'_>,
    ) -> Result<(), SourceError> {
        let mut failed = None;
        self.scan_range(table, range, &mut |key, value| {
            visit(key, value).unwrap_or_else(|error| {
                failed = Some(error);
                ControlFlow::Break(())
            })
        })?;
        failed.map_or(Ok(()), Err)
    }
}
