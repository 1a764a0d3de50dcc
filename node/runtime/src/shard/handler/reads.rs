//! Reads of this node's rows, for clients and peers, and before a write.
//!
//! ```text
//!   a read    in memory                            ──> answered at once
//!             a file is needed                     ──> reader threads
//!             a write came between, many bytes     ──> reader threads
//!             a write came between, a small row    ──> committer
//!   a write   in memory                            ──> committer
//!             a file is needed                     ──> reader threads ──> committer
//! ```

use super::RequestHandler;
use crate::commit::{FinishedRead, PendingRead, Queued, RowsWithClock};
use protocol::messages::{Refusal, Selection};
use protocol::replica::{Input, ReadAhead};
use protocol::storage::{SourceError, Table};

/// Whether it pays to look for uncached rows in the blocks that the store has in memory. A search
/// that fails costs nearly as much as the read of a reader thread, which repeats it.
#[derive(Debug, Default)]
pub(super) struct Probes {
    /// Rises with each failure, and falls with each success.
    failures: u8,
    turn: u8,
}

impl Probes {
    /// While most fail, only one in sixteen is made, to notice when that ends.
    fn skips(&mut self) -> bool {
        self.turn = self.turn.wrapping_add(1);
        self.failures > 16 && !self.turn.is_multiple_of(16)
    }

    fn record(&mut self, has_succeeded: bool) {
        self.failures = if has_succeeded {
            self.failures.saturating_sub(2)
        } else {
            (self.failures + 1).min(32)
        };
    }
}

impl RequestHandler {
    /// Begins a read, and finishes it if everything is in memory.
    pub(super) fn begin_read(&mut self, input: Input) {
        // The committer refuses a read that is past its deadline, and counts it.
        let now = self.clock.time();
        if input.is_overdue(now) {
            return self.queue(Queued::small(input));
        }
        // This node has confirmed the drop, and a busy committer may still show the rows.
        let bucket = input.as_read().and_then(|read| read.selection.bucket());
        if bucket.is_some_and(|bucket| self.state.dropped.contains(bucket))
            && let Some(refusal) = input.read_output(Err(Refusal::Dropped))
        {
            return self.handle_output(refusal);
        }
        self.state.served = Some(now);
        let is_uncached = input
            .as_read()
            .is_some_and(|read| self.is_uncached(&read.selection));
        if is_uncached && self.state.probes.skips() {
            return self.read_from_disk(Queued::small(input), None);
        }
        let rows = self.read_memory(&input);
        if is_uncached {
            self.state.probes.record(rows.is_some());
        }
        match rows {
            Some(rows) => {
                let queued = Queued::small(input);
                self.finish_read(FinishedRead { queued, rows });
            }
            None => self.read_from_disk(Queued::small(input), None),
        }
    }

    /// Whether a read selects one row, of which the cache of rows has nothing.
    pub(super) fn is_uncached(&self, selection: &Selection) -> bool {
        let (Selection::Row(key), Some(engine)) = (selection, self.store.try_borrow()) else {
            return false;
        };
        !engine.has_in_memory(key.as_bytes()) && engine.outline(key.as_bytes()).is_none()
    }

    /// Queues a write or a request of another replica, once the first rows that it needs are in
    /// memory.
    pub(super) fn queue_with_rows(&mut self, queued: Queued) {
        let range = self.range_to_read(&queued.input);
        if range.is_none() && self.is_in_memory(&queued.input) {
            self.queue(queued);
        } else {
            self.read_from_disk(queued, range);
        }
    }

    /// Returns whether the rows that an input changes are in memory.
    fn is_in_memory(&self, input: &Input) -> bool {
        // While the store is being reopened, committers wait for it.
        let Some(engine) = self.store.try_borrow() else {
            return true;
        };
        let mut is_cached = true;
        input.visit_written_rows(|row, overwrites| {
            is_cached &= engine.has_in_memory(row) || engine.overwritten(row, overwrites).is_some();
        });
        is_cached
            || engine.read_memory(&mut |source| {
                input.visit_written_rows(|row, _| drop(source.get(Table::Data, row)));
            })
    }

    fn range_to_read(&self, input: &Input) -> Option<ReadAhead> {
        let ring = self.state.ring.as_ref()?;
        input.range_to_read(ring.layout().q_bits())
    }

    fn read_from_disk(&mut self, queued: Queued, range: Option<ReadAhead>) {
        self.metrics.disk_reads.inc();
        if let Some(refusal) = self.readers.submit(PendingRead { queued, range }) {
            self.handle_output(refusal);
        }
    }

    /// Answers a read, or leaves the input to the committer.
    pub(super) fn finish_read(&mut self, read: FinishedRead) {
        let FinishedRead { queued, rows } = read;
        let input = &queued.input;
        let result = match rows {
            None => return self.queue(queued),
            Some(Ok(result)) => {
                self.metrics.inline_reads.inc();
                result
            }
            Some(Err(error)) => {
                tracing::error!(%error, "a row could not be read; the other owners are asked");
                match error {
                    // The committer finds the damage too, and puts the vnode into quarantine.
                    SourceError::Corrupt { .. } => return self.queue(queued),
                    // The error may be transient. The committer scrubs this vnode next, in the
                    // background.
                    SourceError::Unreadable { .. } => {
                        let vnode = input.as_read().map(|read| read.vnode);
                        vnode
                            .into_iter()
                            .for_each(|id| self.queue(Queued::small(Input::Unreadable(id))));
                    }
                    SourceError::Senseless { .. } => {}
                }
                Err(Refusal::Storage)
            }
        };
        if let Some(output) = input.read_output(result) {
            self.handle_output(output);
        }
    }

    /// Reads without a file. The outer `None` means that a reader thread has to read, the inner one
    /// that the committer has to.
    #[expect(clippy::option_option, reason = "two places can take over")]
    fn read_memory(&self, input: &Input) -> Option<Option<RowsWithClock>> {
        let Some(read) = input.as_read() else {
            return Some(None);
        };
        let mut rows = None;
        let engine = self.store.try_borrow()?;
        let is_complete = engine.read_memory(&mut |source| {
            rows = self.views.read(read, &self.limits, source);
        });
        let is_for_readers = rows.is_none() && self.views.is_worth_waiting(read, &*engine);
        (is_complete && !is_for_readers).then_some(rows)
    }
}

#[cfg(test)]
mod tests {
    use super::Probes;

    #[test]
    fn probes_become_rare_while_they_fail_and_return_when_they_succeed() {
        let mut probes = Probes::default();
        let mut made = |succeed| {
            (0..1_600)
                .filter(|_| (!probes.skips()).then(|| probes.record(succeed)).is_some())
                .count()
        };
        assert!((100..120).contains(&made(false)));
        assert!(made(true) > 1_400);
    }
}
