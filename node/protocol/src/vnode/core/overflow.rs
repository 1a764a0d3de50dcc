//! The expiring rows of watched buckets for which a vnode's queues have no room.
//!
//! The queues of versions (`expiry`) and of lifetimes (`lifetimes`) are short, and take an entry
//! for each write. Heartbeats fill them with stale entries. The sweep could find the rows that drop
//! out, but takes a minute for a million rows, while watchers wait. So these rows are kept here,
//! with one entry each, however often they are renewed. When an entry is due, its row is read and
//! queued again. An entry may therefore be too early, but is never too late.
//!
//! At [`OVERFLOW_BYTES`] the entries that are due last are dropped, and a search finds them again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::base::keys::RowKey;

/// A due time for each of many rows.
#[derive(Debug, Default)]
pub(crate) struct Overflow {
    by_row: BTreeMap<Arc<RowKey>, u64>,
    by_time: BTreeSet<(u64, Arc<RowKey>)>,
    bytes: usize,
}

impl Overflow {
    /// Returns the approximate memory of all entries.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the earliest due time.
    pub(super) fn first_ms(&self) -> Option<u64> {
        self.by_time.first().map(|&(at_ms, _)| at_ms)
    }

    /// Returns the latest due time.
    pub(crate) fn last_ms(&self) -> Option<u64> {
        self.by_time.last().map(|&(at_ms, _)| at_ms)
    }

    /// Sets the due time of a row, in place of any other.
    pub(super) fn set(&mut self, at_ms: u64, key: RowKey) {
        if self.by_row.get(&key) == Some(&at_ms) {
            return;
        }
        self.remove(&key);
        self.bytes += bytes_of(&key);
        let key = Arc::new(key);
        self.by_row.insert(Arc::clone(&key), at_ms);
        self.by_time.insert((at_ms, key));
    }

    pub(super) fn remove(&mut self, key: &RowKey) {
        if let Some((key, at_ms)) = self.by_row.remove_entry(key) {
            self.bytes -= bytes_of(&key);
            self.by_time.remove(&(at_ms, key));
        }
    }

    /// Removes and returns the first row, if it is due at `now_ms`.
    pub(super) fn pop_due(&mut self, now_ms: u64) -> Option<Arc<RowKey>> {
        let (_, key) = self.by_time.first().filter(|(at_ms, _)| *at_ms <= now_ms)?;
        let key = Arc::clone(key);
        self.remove(&key);
        Some(key)
    }

    /// Drops the entries that are due last, until at most `bytes` are left.
    pub(super) fn shrink_to(&mut self, bytes: usize) {
        while self.bytes > bytes
            && let Some((_, key)) = self.by_time.last().cloned()
        {
            self.remove(&key);
        }
    }
}

fn bytes_of(key: &RowKey) -> usize {
    key.as_bytes().len() + ENTRY_BYTES
}

/// The most memory of the overflows of a shard, and so of each: about 160,000 rows with short keys.
pub(crate) const OVERFLOW_BYTES: usize = 32 << 20;
/// The memory of an entry beside the bytes of its key: two allocations, and a slot in each tree.
const ENTRY_BYTES: usize = 160;
