//! The way of inputs to the committers and of their outputs back, and the reads beside them.
//!
//! ```text
//!   a read    in memory                            ──> answered at once
//!             background work beside live traffic  ──> reader threads
//!             a file is needed, or very many rows  ──> reader threads
//!             a write came between, many bytes     ──> reader threads
//!             a write came between, a small row    ──> committer
//!   a write   in memory                            ──> committer
//!             a file is needed                     ──> reader threads ──> committer
//! ```

use super::quick_source::QuickSource;
use super::{HandlerState, RequestHandler};
use crate::commit::{FinishedRead, PendingRead, Queued, SharedStore, Views};
use protocol::messages::Selection;
use protocol::server::{ReadList, RowCache, RowsWithClock};
use protocol::storage::Source;
use protocol::time::{Moment, Time};
use protocol::vnode::Limits;
use protocol::vnode_manager::{Input, Output, ReadAhead};

/// Whether it pays to look for uncached rows in the blocks that the store has in memory. A search
/// that fails, or finds too many rows, is repeated by a reader thread.
#[derive(Debug, Default)]
pub(super) struct Probes {
    /// Rises with each failure, and falls with each success.
    failures: u8,
    turn: u8,
}

impl Probes {
    /// Runs a probe, which fails with `None`, unless the probe is skipped.
    fn run<T>(&mut self, probe: impl FnOnce() -> Option<T>) -> Option<T> {
        if self.skips() {
            return None;
        }
        let found = probe();
        self.record(found.is_some());
        found
    }

    /// Returns whether to skip this probe. While most probes fail, only one in sixteen runs, to
    /// notice when they succeed again.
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
    /// Queues an input, once the first rows that it changes or copies are in memory.
    pub(super) fn submit(&mut self, now: Time, queued: Queued) {
        let input = &queued.input;
        match *input {
            Input::Write { ticket, .. } | Input::Strong { ticket, .. } => {
                self.trace_begin(now, ticket, None);
            }
            Input::Request { .. } if input.as_read().is_none() => {}
            Input::Find { .. } => {}
            Input::Hold { ticket, .. } => {
                self.trace_begin(now, ticket, None);
                return self.queue(queued);
            }
            Input::Repair { .. } => {
                self.metrics.repairs.inc();
                return self.queue(queued);
            }
            _ => return self.queue(queued),
        }
        let ring = self.server.ring();
        let range = ring.and_then(|ring| input.range_to_read(ring.layout().q_bits()));
        let is_in_memory = match (input, &range) {
            (_, None) => self.is_in_memory(input),
            (Input::Find { .. }, Some(range)) => self
                .store
                .try_borrow()
                .is_none_or(|engine| engine.read_memory(&mut |source| drop(range.run(source)))),
            (_, Some(_)) => false,
        };
        if is_in_memory {
            self.queue(queued);
        } else {
            self.read_from_disk(queued, range);
        }
    }

    /// Handles the outputs of a shard's vnode manager.
    pub(super) fn handle_outputs(&mut self, shard: usize, outputs: Vec<Output>) {
        let now = self.clock.now();
        for output in outputs {
            if let Some(output) = self.state.dispatcher.collect(shard, output) {
                self.handle_output(now, output);
            }
        }
    }

    /// Begins a read, and finishes it if everything is in memory. Returns the time afterwards.
    pub(super) fn read(&mut self, now: Moment, input: Input) -> Moment {
        if let Input::Read { ticket, .. } = input {
            self.trace_begin(now.time, ticket, None);
            // A read that ends at once escapes the scheduler's limit on the work in flight, so
            // hundreds of them would run in one turn while live requests wait.
            if self.server.gives_way(ticket) {
                self.submit_to_readers(Queued::small(input), None);
                return now;
            }
        }
        // A coordinator that waits long for its own page asks all owners for theirs, which would
        // multiply the work just when the readers cannot keep up.
        let is_own_page = matches!(&input, Input::Read { read, .. } if read.selection.is_page());
        let reach = match is_own_page && self.readers.is_behind() {
            true => Reach::AllRows,
            false => Reach::FewRows,
        };
        let read_memory = || read_memory(&self.store, &self.views, &self.limits, &input, reach);
        let rows = match input.as_read().map(|read| &read.selection) {
            Some(Selection::Row(row)) if self.store.lacks(row) => {
                self.state.read_probes.run(read_memory)
            }
            Some(page)
                if reach == Reach::FewRows && page.is_page() && !self.store.has_small(page) =>
            {
                self.state.page_probes.run(read_memory)
            }
            _ => read_memory(),
        };
        let now = self.clock.now();
        let queued = Queued::small(input);
        match rows {
            Some(rows) => self.finish_read(now, FinishedRead { queued, rows }),
            None => self.read_from_disk(queued, None),
        }
        now
    }

    /// Carries out a list of reads while the rows are in memory, and leaves the rest to a reader
    /// thread. Returns the time afterwards.
    pub(super) fn read_list(&mut self, now: Moment, mut list: ReadList) -> Moment {
        let gives_way = self.server.gives_way(list.ticket);
        if let Some(engine) = self.store.try_borrow().filter(|_| !gives_way) {
            while let Some(read) = list.next_read(now.time) {
                let mut rows = None;
                let reader = &mut |source: &dyn Source| {
                    rows = self.views.read(read, &self.limits, source);
                };
                if !engine.read_memory(reader) {
                    self.metrics.disk_reads.inc();
                    break;
                }
                list.handle_rows(rows);
            }
        }
        let ended = match list.next_read(now.time) {
            Some(_) => self.readers.submit_list(list),
            None => Some(list),
        };
        let now = self.clock.now();
        if let Some(list) = ended {
            self.server.handle_read_list(now, list);
        }
        now
    }

    /// Hands rows to the server. An input without any is left to the committer.
    pub(super) fn finish_read(&mut self, now: Moment, FinishedRead { queued, rows }: FinishedRead) {
        let Some(rows) = rows else {
            return self.queue(queued);
        };
        self.metrics.inline_reads.inc_by(rows.is_ok().into());
        if let Input::Read { ticket, .. } = queued.input {
            self.trace_end(now.time, ticket, None);
        }
        self.server.handle_rows(now, queued.input, rows);
    }

    fn handle_output(&mut self, now: Moment, output: Output) {
        if let Output::Written { ticket, .. }
        | Output::RowsRead { ticket, .. }
        | Output::Unheard { ticket, .. }
        | Output::Held { ticket, .. }
        | Output::Decided { ticket, .. } = output
        {
            self.trace_end(now.time, ticket, None);
        }
        self.server.handle_output(now, output);
    }

    /// Queues an input for the vnode managers that it concerns.
    fn queue(&mut self, Queued { input, bytes }: Queued) {
        let HandlerState {
            dispatcher, inputs, ..
        } = &mut self.state;
        dispatcher.dispatch(input, |shard, input| {
            inputs[shard].push(Queued { input, bytes });
        });
    }

    /// Returns whether the rows that an input changes or scans are in memory.
    fn is_in_memory(&mut self, input: &Input) -> bool {
        // While the store is being reopened, committers wait for it.
        let Some(engine) = self.store.try_borrow() else {
            return true;
        };
        let mut is_cached = true;
        input.visit_scanned_keys(|key| is_cached &= engine.has_in_memory(key.as_bytes()));
        input.visit_written_rows(|row, overwrites| {
            is_cached = is_cached
                && (engine.has_in_memory(row) || engine.overwritten(row, overwrites).is_some());
        });
        let probe = || (engine.read_memory(&mut |source| input.read_ahead(source))).then_some(());
        is_cached || self.state.write_probes.run(probe).is_some()
    }

    fn read_from_disk(&mut self, queued: Queued, range: Option<ReadAhead>) {
        self.metrics.disk_reads.inc();
        self.submit_to_readers(queued, range);
    }

    fn submit_to_readers(&mut self, queued: Queued, range: Option<ReadAhead>) {
        if let Some(refusal) = self.readers.submit(PendingRead { queued, range }) {
            self.handle_output(self.clock.now(), refusal);
        }
    }
}

/// How much a read may take on the network thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reach {
    FewRows,
    AllRows,
}

/// Reads from memory only. `None` means that a reader thread has to do the read, and `Some(None)`
/// that the committer has to.
#[expect(clippy::option_option, reason = "two places can take over")]
fn read_memory(
    store: &SharedStore,
    views: &Views,
    limits: &Limits,
    input: &Input,
    reach: Reach,
) -> Option<Option<RowsWithClock>> {
    let Some(read) = input.as_read() else {
        return Some(None);
    };
    let mut rows = None;
    let engine = store.try_borrow()?;
    let is_complete = engine.read_memory(&mut |source| {
        let read = |source: &dyn Source| views.read(read, limits, source);
        rows = match reach {
            Reach::FewRows => QuickSource::run(source, read),
            Reach::AllRows => Some(read(source)),
        };
    });
    rows.filter(|rows| is_complete && (rows.is_some() || !views.is_worth_waiting(read, &*engine)))
}

#[cfg(test)]
mod tests {
    use super::Probes;

    #[test]
    fn probes_become_rare_while_they_fail_and_return_when_they_succeed() {
        let mut probes = Probes::default();
        let mut made = |succeed| {
            let mut made = 0;
            for _ in 0..1_600 {
                probes.run(|| {
                    made += 1;
                    bool::then_some(succeed, ())
                });
            }
            made
        };
        assert!((100..120).contains(&made(false)));
        assert!(made(true) > 1_400);
    }
}
