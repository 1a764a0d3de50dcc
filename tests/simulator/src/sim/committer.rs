//! The committer of a simulated node: take a batch, handle it, write it, sync it, release its
//! outputs. Each step is an event of its own, so that a crash can happen between any two of them.

use std::collections::BTreeSet;

use super::ledger::Crash;
use super::node::InFlight;
use super::queue::{Instant, MS};
use super::simulation::{SimEvent, Simulation, Step};
use protocol::messages::Refusal;
use protocol::server::{Queued, RowsWithClock};
use protocol::storage::Stage;
use protocol::vnode::{Limits, Vnode};
use protocol::vnode_manager::Certainty;
use protocol::vnode_manager::{Commit, Input, Output};
use store::{Engine, StoreError};
use wire::Durability;

impl Simulation {
    /// Schedules a step of a node's process.
    pub(crate) fn schedule_step(&mut self, node: usize, delay: Instant, step: Step) {
        let incarnation = self.nodes[node].incarnation;
        self.queue.after(
            delay,
            SimEvent::ProcessStep {
                node,
                incarnation,
                step,
            },
        );
    }

    /// Passes an input to the committer.
    pub(crate) fn submit_input(&mut self, node: usize, queued: Queued) {
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        process.inbox.extend([queued]);
        if !process.is_busy {
            process.is_busy = true;
            let delay = self.up_to(MS / 2);
            self.schedule_step(node, delay, Step::TakeBatch);
        }
    }

    /// Marks the ledger's events from index `first` on as wrongly timed, if the node's clock is
    /// wrong and the node has no other clock to compare it with.
    fn record_wrong_times(&mut self, node: usize, first: usize) {
        let here = &self.nodes[node];
        let (_, certainty) = here.corrected_moment(self.queue.now());
        if here.wall_ahead != 0 && certainty == Certainty::Alone {
            let entries = self.ledger.entries()[first..].iter();
            let dots = Vec::from_iter(entries.map(|entry| entry.event.dot));
            self.ledger.wrongly_timed.extend(dots);
        }
    }

    /// Handles the inputs that the queue releases as one batch.
    pub(crate) fn take_batch(&mut self, node: usize) {
        let process = self.nodes[node].process.as_mut();
        if let Some(synced) = process.and_then(|process| process.synced.take()) {
            let has_failed = synced.is_err();
            self.finish_sync(node, synced);
            if has_failed {
                return;
            }
        }
        let now = self.queue.now();
        let moment = self.nodes[node].moment(now);
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        let (inputs, _memory) = process.inbox.take(moment.time);
        let is_overtaking = !process.inbox.is_empty();
        self.coverage
            .add("the committer left an input waiting", is_overtaking.into());
        let known = self.known_operations(node, &inputs);
        self.measure_disk(node);
        self.note_lacking_events(node, &inputs);
        let here = &mut self.nodes[node];
        here.batch_wall_ahead = here.wall_ahead;
        let Some(process) = &mut here.process else {
            return;
        };
        process.has_tick &= !inputs.iter().any(|input| matches!(input, Input::Tick));
        process.has_topology |= inputs
            .iter()
            .any(|input| matches!(input, Input::Topology { .. }));
        self.trace
            .note(now, format_args!("n{node} takes {} inputs", inputs.len()));
        let expired = process.manager.expired();
        let actors: Vec<_> = process.manager.vnodes().map(Vnode::actor).collect();
        let handled = process.manager.handle_batch(moment, inputs, &here.engine);
        let commit = match handled {
            Ok(commit) => commit,
            Err(_unreadable) => {
                self.handle_store_failure(node, Refusal::Storage);
                return;
            }
        };
        let expired = self.expired(node) - expired;
        self.coverage.add("an expired request was refused", expired);
        self.record_quarantines(node);
        let Commit {
            changes,
            barrier,
            outputs,
            touched,
            ..
        } = commit;
        let recorded = self.ledger.entries().len();
        let (events, rows) = self.record_batch(node, &actors, &outputs, &changes);
        self.record_wrong_times(node, recorded);
        self.observe_writes(node, &outputs, &known);
        self.observe_deadlines(node, &outputs);
        self.observe_space(node, &outputs);
        self.trigger_by_batch(node, &outputs, &events);
        let batch = changes;
        let in_flight = InFlight {
            batch,
            barrier,
            outputs,
            touched,
            events,
            rows,
        };
        if let Some(process) = &mut self.nodes[node].process {
            process.batch = Some(in_flight);
        }
        self.schedule_disk_step(node, Step::WriteBatch);
    }

    /// Returns the tickets of the writes of whose operation this node already holds events.
    fn known_operations(&self, node: usize, inputs: &[Input]) -> BTreeSet<u64> {
        let known = inputs.iter().filter_map(|input| {
            let manager = &self.nodes[node].process.as_ref()?.manager;
            let Input::Write { ticket, vnode, .. } = input else {
                return None;
            };
            let operation = self.attempts.get(ticket)?.operation;
            let clock = manager.vnode(*vnode)?.clock();
            let mut dots = self.ledger.dots_of(operation);
            dots.any(|dot| clock.contains(dot)).then_some(*ticket)
        });
        known.collect()
    }

    /// Writes the batch. Its outputs are still held back.
    pub(crate) fn write_batch(&mut self, node: usize) {
        let here = &self.nodes[node];
        let batch = here
            .process
            .as_ref()
            .and_then(|process| process.batch.as_ref());
        match batch.map(|in_flight| here.engine.write(&in_flight.batch)) {
            Some(Ok(())) => self.schedule_disk_step(node, Step::SyncBatch),
            Some(Err(error)) => self.handle_store_failure(node, refusal_of(&error)),
            None => {}
        }
    }

    /// Makes the batch as durable as it has to be.
    pub(crate) fn sync_batch(&mut self, node: usize) {
        let here = &self.nodes[node];
        let batch = here
            .process
            .as_ref()
            .and_then(|process| process.batch.as_ref());
        let Some(barrier) = batch.map(|in_flight| in_flight.barrier) else {
            return;
        };
        match here.engine.barrier(barrier) {
            Ok(()) => self.schedule_disk_step(node, Step::ReleaseOutputs),
            // The real node aborts here, because it is unknown what a failed sync has written.
            Err(error) if error.must_abort() => self.crash(node, Crash::Process),
            Err(error) => self.handle_store_failure(node, refusal_of(&error)),
        }
    }

    /// Releases the outputs of the batch, which is now as durable as promised.
    pub(crate) fn release_batch(&mut self, node: usize) {
        let now = self.queue.now();
        let here = &mut self.nodes[node];
        let moment = here.moment(now);
        let Some(process) = &mut here.process else {
            return;
        };
        let Some(batch) = process.batch.take() else {
            return;
        };
        process.manager.handle_committed(moment.time, batch.barrier);
        process.inbox.handle_committed(moment.time);
        let rows = batch.rows.len();
        let events = batch.events.len();
        self.trace.note(
            now,
            format_args!("n{node} wrote {rows} vnodes, {events} with events"),
        );
        self.begin_sync(node);
        self.observe_commit(node, &batch.events, &batch.rows);
        self.observe_start(node);
        self.continue_committer(node);
        for output in batch.outputs {
            self.release_output(node, output);
        }
        self.schedule_timeout(node);
    }

    /// Begins to sync everything written so far, if a shard asks for that, while the committer
    /// continues. The disk syncs either now or at the end of the step, so writes in between may or
    /// may not be synced.
    fn begin_sync(&mut self, node: usize) {
        let now = self.moment_at(node).time;
        let process = self.nodes[node].process.as_mut();
        if !process.is_some_and(|process| process.manager.poll_sync(now)) {
            return;
        }
        let is_done = self.random.bool() && self.sync(node).is_ok();
        self.schedule_disk_step(node, Step::EndSync { is_done });
    }

    /// Ends a sync in the background. The committer notices it between two batches.
    pub(crate) fn end_sync(&mut self, node: usize, is_done: bool) {
        let synced = if is_done { Ok(()) } else { self.sync(node) };
        match &mut self.nodes[node].process {
            Some(_) if synced.as_ref().is_err_and(StoreError::must_abort) => {
                self.crash(node, Crash::Process);
            }
            Some(process) if process.is_busy => process.synced = Some(synced),
            Some(_) => self.finish_sync(node, synced),
            None => {}
        }
    }

    fn finish_sync(&mut self, node: usize, synced: Result<(), StoreError>) {
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        let outputs = process.manager.handle_sync(synced.is_ok());
        if let Err(error) = synced {
            self.handle_store_failure(node, refusal_of(&error));
        }
        self.begin_sync(node);
        for output in outputs {
            self.release_output(node, output);
        }
        self.schedule_timeout(node);
    }

    fn sync(&self, node: usize) -> Result<(), StoreError> {
        self.nodes[node].engine.barrier(Durability::Synced)
    }

    /// Handles a batch that could not be created or written: the replica refuses its inputs and
    /// recovers its vnodes from the store.
    fn handle_store_failure(&mut self, node: usize, refusal: Refusal) {
        let now = self.queue.now();
        self.coverage.count("a store failed");
        self.trace
            .note(now, format_args!("n{node}'s store failed: {refusal:?}"));
        let here = &mut self.nodes[node];
        let Some(process) = &mut here.process else {
            return;
        };
        process.batch = None;
        let outputs = process.manager.handle_failure(refusal, &here.engine);
        let state = process.stack.control().state();
        let counts = state.map_or_else(Vec::new, |state| state.buckets.counts());
        let owned = self.rings[node].ring.vnodes_of(here.id, &counts).len();
        let known = process.manager.owned();
        self.record_quarantines(node);
        if known < owned {
            // The layout was not applied, so the node has to restart.
            self.crash(node, Crash::Process);
            return;
        }
        self.continue_committer(node);
        for output in outputs {
            self.release_output(node, output);
        }
        self.schedule_timeout(node);
    }

    /// Lets the committer take the next batch if inputs are waiting.
    fn continue_committer(&mut self, node: usize) {
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        process.is_busy = !process.inbox.is_empty();
        if process.is_busy {
            let delay = self.up_to(MS / 2);
            self.schedule_step(node, delay, Step::TakeBatch);
        } else if let Some(synced) = process.synced.take() {
            self.finish_sync(node, synced);
        }
    }

    fn release_output(&mut self, node: usize, output: Output) {
        match &output {
            Output::Written {
                ticket,
                result: Ok(written),
            } => {
                self.note_attempt(*ticket);
                self.promise_written(node, *ticket, &written.sending);
            }
            Output::Synced {
                ticket,
                result: Ok(()),
            } => self.promise_synced(node, *ticket),
            Output::RowsRead {
                ticket,
                result: Ok(rows),
            } => self.promise_own_rows(node, *ticket, rows),
            Output::Behind { .. } => self.coverage.count("a peer was reported as far behind"),
            Output::Archives { archives, .. } if archives.used().is_some() => {
                self.coverage.count("an archive was used");
            }
            _ => {}
        }
        self.drive(node, |stack, now| stack.server.handle_output(now, output));
    }

    /// Reads without the committer, unless the committer is changing the vnode: rows and clocks
    /// must match.
    pub(crate) fn read_inline(&mut self, node: usize, input: &Input) -> Option<RowsWithClock> {
        let here = &self.nodes[node];
        let process = here.process.as_ref()?;
        let read = input.as_read().filter(|read| read.durable.is_none())?;
        if (process.batch.iter()).any(|batch| batch.touched.contains(&read.vnode)) {
            return None;
        }
        let vnode = process.manager.vnode(read.vnode)?;
        Some(vnode.read(read, &Limits::default(), &Stage::new(&here.engine)))
    }

    fn schedule_disk_step(&mut self, node: usize, step: Step) {
        let delay = if self.has_faults() {
            self.plan.slow_disk
        } else {
            MS
        };
        let delay = self.up_to(delay);
        self.schedule_step(node, delay, step);
    }

    /// Schedules the next timeout of the node's machines.
    pub(crate) fn schedule_timeout(&mut self, node: usize) {
        let now = self.queue.now();
        let here = &mut self.nodes[node];
        let Some(process) = &here.process else { return };
        let tick = process.manager.poll_timeout().filter(|_| !process.has_tick);
        let timeouts = [
            tick,
            process.stack.server.poll_timeout(here.moment(now).time),
        ];
        let next = timeouts
            .into_iter()
            .flatten()
            .min()
            .map(|time| here.virtual_time(time));
        let Some(next) = next.map(|next| next.max(now + 1)) else {
            return;
        };
        let Some(process) = &mut here.process else {
            return;
        };
        if process.wake_at.is_none_or(|at| next < at || at <= now) {
            process.wake_at = Some(next);
            self.schedule_step(node, next - now, Step::HandleTimeout);
        }
    }

    /// Handles a timeout of the node's machines.
    pub(crate) fn handle_timeout(&mut self, node: usize) {
        let now = self.queue.now();
        let moment = self.moment_at(node);
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        if process.wake_at.is_some_and(|at| at <= now) {
            process.wake_at = None;
        }
        let is_due = process
            .manager
            .poll_timeout()
            .is_some_and(|at| at <= moment.time);
        let ticks = is_due && !process.has_tick && process.has_recovered;
        let server = &mut process.stack.server;
        if (server.poll_timeout(moment.time)).is_some_and(|at| at <= moment.time) {
            server.handle_timeout(moment);
        }
        if ticks {
            process.has_tick = true;
            self.submit_input(node, Queued::small(Input::Tick));
        }
        self.carry_out_effects(node);
    }
}

fn refusal_of(error: &StoreError) -> Refusal {
    if error.is_disk_full() {
        Refusal::DiskFull
    } else {
        Refusal::Storage
    }
}
