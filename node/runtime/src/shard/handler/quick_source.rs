//! Ends a read on the network thread before it delays the other requests noticeably.

use std::cell::RefCell;
use std::ops::ControlFlow;

use protocol::storage::{Budget, KeyRange, Outline, Source, SourceError, Table, Visit};

/// A source whose scans end early once they have visited many rows or bytes together.
pub(super) struct QuickSource<'a> {
    source: &'a dyn Source,
    budget: RefCell<Budget>,
}

impl<'a> QuickSource<'a> {
    /// Runs `read`. Returns `None` if a scan may have ended early, which makes the result wrong.
    pub(super) fn run<T>(source: &'a dyn Source, read: impl FnOnce(&dyn Source) -> T) -> Option<T> {
        let budget = RefCell::new(Budget::step(MOST_ROWS).within(MOST_BYTES));
        let quick = Self { source, budget };
        let result = read(&quick);
        (!quick.budget.into_inner().is_spent()).then_some(result)
    }
}

impl Source for QuickSource<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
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
            self.budget.borrow_mut().spend(key, value);
            if self.budget.borrow().is_spent() {
                return ControlFlow::Break(());
            }
            visit(key, value)
        })
    }
}

/// About 200 µs of work, which a reader thread repeats.
const MOST_ROWS: usize = 320;
const MOST_BYTES: usize = 256 << 10;

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use super::{KeyRange, MOST_BYTES, MOST_ROWS, QuickSource, Table};
    use protocol::storage::WriteBatch;
    use store::{Engine, MemoryEngine};

    #[test]
    fn a_long_scan_ends_early_and_gives_no_result() {
        let cases = [
            (MOST_ROWS - 1, 1, true),
            (10 * MOST_ROWS, 1, false),
            (2, MOST_BYTES, false),
        ];
        for (rows, length, is_whole) in cases {
            let (engine, mut batch) = (MemoryEngine::new(), WriteBatch::default());
            (0..rows).for_each(|key| batch.put(Table::Data, key.to_be_bytes(), vec![0; length]));
            engine.write(&batch).unwrap();
            let mut visited = 0;
            let result = QuickSource::run(&engine, |source| {
                source.scan_range(Table::Data, KeyRange::ALL, &mut |_, _| {
                    visited += 1;
                    ControlFlow::Continue(())
                })
            });
            assert_eq!((result.is_some(), visited == rows), (is_whole, is_whole));
            assert!(visited < MOST_ROWS);
        }
    }
}
