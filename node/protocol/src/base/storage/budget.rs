//! How much a pass over rows reads at a time. All such bounds are here.
//!
//! A row may have a few bytes or megabytes, and a scan reads the value of every key, needed or not.
//! A row count therefore bounds neither the time nor the memory of a step, so every pass also
//! counts stored bytes. A pass stops after the entry that exhausts the budget, which guarantees
//! progress and wastes no read.

/// The entries and stored bytes that a pass may still read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Budget {
    entries: usize,
    bytes: usize,
}

impl Budget {
    /// A budget for a step that handles one entry at a time: `entries` entries or 1 MiB.
    pub fn step(entries: usize) -> Self {
        let bytes = STEP_BYTES;
        Self { entries, bytes }
    }

    /// A budget for a step that holds all entries in memory: `entries` entries, or fewer if the
    /// average size exceeds 2 KiB.
    pub fn batch(entries: usize) -> Self {
        let bytes = entries.saturating_mul(BYTES_PER_ENTRY).min(MOST_BYTES);
        Self { entries, bytes }
    }

    /// Returns the number of entries in the largest [batch](Self::batch) that fits in `bytes`.
    pub fn entries_in(bytes: usize) -> usize {
        bytes / BYTES_PER_ENTRY
    }

    /// A budget for a pass that cannot be resumed, and gives up when the budget is spent: `entries`
    /// entries or 64 MiB.
    pub fn whole(entries: usize) -> Self {
        let bytes = MOST_BYTES;
        Self { entries, bytes }
    }

    /// Caps the budget at `bytes`, so that the result fits in a message.
    #[must_use]
    pub fn within(mut self, bytes: usize) -> Self {
        self.bytes = self.bytes.min(bytes);
        self
    }

    /// The bytes that are left.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts an entry that was read.
    pub fn spend(&mut self, key: &[u8], value: &[u8]) {
        self.spend_bytes(key.len() + value.len());
    }

    /// Counts an entry with this many bytes.
    pub fn spend_bytes(&mut self, bytes: usize) {
        self.entries = self.entries.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    /// Whether the pass has to stop.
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
