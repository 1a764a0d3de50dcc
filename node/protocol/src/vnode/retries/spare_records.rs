//! Spare records: expired records that stay because an absent node may hold another attempt.
//!
//! To cancel a duplicate, the owners need the records of both attempts (*recorded*). The side of
//! the first attempt cannot know that there was a retry, so every operation is suspect unless its
//! client has reported it as finished.
//!
//! The space is limited, and goes to the records that expire first. Most retries happen at the
//! start of an absence, before the clients have learnt to avoid the node.
//!
//! A node's spare records may take half of `limits.event_log`. Each vnode gets at least
//! `least_spare_records`, and at most half of its limit of records.
//!
//! A write that is first sent after the space is full can count twice if it is retried, and if it
//! is sloppy, has w = 1, spends from a bounded counter, or loses the disk of its coordinator. A
//! bounded counter is still never oversold. Other writes rely on the records that a cut keeps
//! (`vnode/core/cap.rs`).

use crate::vnode::retries::Record;
use crdt::dots::DotSet;

/// Chooses the spare records of a vnode.
///
/// The choice is not stored. After a restart, the records expire again, and are chosen again.
#[derive(Debug, Default)]
pub(crate) struct SpareRecords {
    /// The events of each actor up to its last spare record. Unlike the exact dots, these ranges
    /// take no memory per record.
    events: DotSet,
    kept_by_this_sweep: u64,
    kept_by_last_sweep: u64,
}

impl SpareRecords {
    pub(super) fn begin_sweep(&mut self) {
        self.kept_by_last_sweep = std::mem::take(&mut self.kept_by_this_sweep);
    }

    /// Returns true if an expired record is to stay. A later record never displaces an earlier one,
    /// so the records that expire in the same sweep as the last one may exceed `limit`.
    pub(crate) fn keep(&mut self, record: &Record, limit: u64) -> bool {
        if self.kept_by_this_sweep.max(self.kept_by_last_sweep) < limit {
            for (first, last) in record.applied.spans() {
                self.events.insert_range(first.actor, 1, last);
            }
        }
        let mut spans = record.applied.spans();
        let is_kept = spans.any(|(first, _)| self.events.contains(first));
        self.kept_by_this_sweep += u64::from(is_kept);
        is_kept
    }

    /// Releases all records but those of the given events.
    pub(crate) fn retain(&mut self, events: &DotSet) {
        self.events = self.events.intersection(events);
    }
}
