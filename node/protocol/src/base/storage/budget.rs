//! How much a pass over rows reads at a time. All such bounds are here.
//!
//! A row has a few bytes or megabytes, and a store reads the value of every key that a scan meets,
//! needed or not. So a number of rows bounds neither the time of a step nor its memory, and every
//! pass counts stored bytes too. It stops after the entry that spends its budget, so it always
//! makes progress, and reads nothing that it does not use.

/// The entries and stored bytes that a pass may still read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Budget {
    entries: usize,
    bytes: usize,
}

impl Budget {
    /// For a step of a pass that looks at one entry at a time: so many entries, or 1 MiB.
    #[must_use]
    pub fn step(entries: usize) -> Self {
        let bytes = STEP_BYTES;
        Self { entries, bytes }
    }

    /// For a step whose entries are in memory together: so many entries, and fewer if they have
    /// more than 2 KiB on average.
    #[must_use]
    pub fn batch(entries: usize) -> Self {
        let bytes = entries.saturating_mul(BYTES_PER_ENTRY).min(MOST_BYTES);
        Self { entries, bytes }
    }

    /// Returns the entries of the largest [batch](Self::batch) that has no more than these bytes.
    #[must_use]
    pub fn entries_in(bytes: usize) -> usize {
        bytes / BYTES_PER_ENTRY
    }

    /// For a pass that cannot be continued, and has to do without its result if the budget is
    /// spent: so many entries, or 64 MiB.
    #[must_use]
    pub fn whole(entries: usize) -> Self {
        let bytes = MOST_BYTES;
        Self { entries, bytes }
    }

    /// Lowers the bytes to what fits into a message.
    #[must_use]
    pub fn within(mut self, bytes: usize) -> Self {
        self.bytes = self.bytes.min(bytes);
        self
    }

    /// The bytes that are left.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts an entry that was read.
    pub fn spend(&mut self, key: &[u8], value: &[u8]) {
        self.entries = self.entries.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(key.len() + value.len());
    }

    /// Whether the pass has to stop.
    #[must_use]
    pub fn is_spent(&self) -> bool {
        self.entries == 0 || self.bytes == 0
    }
}

/// About a millisecond of reading.
const STEP_BYTES: usize = 1 << 20;
const BYTES_PER_ENTRY: usize = 2 << 10;
const MOST_BYTES: usize = 64 << 20;

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use super::Budget;
    use crate::base::storage::empty::EmptyStore;
    use crate::base::storage::{Source, Stage, Table};

    /// Returns where a pass over ten entries of this length stops.
    fn last_read(mut budget: Budget, length: usize) -> Option<Vec<u8>> {
        let mut stage = Stage::new(&EmptyStore);
        (0..10).for_each(|key| stage.put(Table::Data, vec![key], vec![0; length]));
        let mut visit = |_: &[u8], _: &[u8]| Ok(ControlFlow::Continue(()));
        let passed = stage.pass(Table::Data, &[0], &[10], &mut budget, &mut visit);
        passed.unwrap()
    }

    #[test]
    fn a_pass_ends_after_so_many_entries_or_bytes_and_reads_at_least_one() {
        assert_eq!(last_read(Budget::step(100), 1), None);
        assert_eq!(last_read(Budget::step(3), 1), Some(vec![2]));
        assert_eq!(last_read(Budget::step(100), 600 << 10), Some(vec![1]));
        assert_eq!(last_read(Budget::batch(100), 600 << 10), Some(vec![0]));
        assert_eq!(last_read(Budget::whole(100), 600 << 10), None);
        assert_eq!(last_read(Budget::step(0), 1), Some(vec![0]));
    }
}
