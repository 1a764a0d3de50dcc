//! The work of the committer: it gathers inputs, commits them, and returns the outputs.

mod backlog;
mod disk;
mod statistics;
mod syncer;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::Duration;

use super::{CommitterParts, Queued, Shared, past_keys};
use backlog::Watch;
use disk::{BatchError, Disk};
use protocol::server::CommitQueue;
use protocol::storage::Table;
use protocol::time::Time;
use protocol::vnode_manager::{Commit, Input, Output, Past};
use store::{Engine, StoreError};
use wire::Durability;

pub(crate) use disk::{DiskParts, Probe};
pub(super) use syncer::Syncer;

/// The state of a committer.
pub(super) struct Worker {
    parts: CommitterParts,
    inputs: Receiver<Vec<Queued>>,
    shared: Arc<Shared>,
    syncer: Syncer,
    queue: CommitQueue,
    /// Which opening of the store the vnodes have started from.
    opening: u64,
    watch: Watch,
    /// Some vnode was catching up when its view was published last.
    catching_up: bool,
    /// Why a batch failed. Cleared by the next successful batch, unless vnodes were lost.
    failure: Option<String>,
    /// A failed batch has left vnodes that cannot be recovered.
    damaged: bool,
    published: Option<Time>,
    /// The [`Past::passed_ms`] that was written last.
    stored_passed_ms: u64,
    /// When the committer thread wakes by itself.
    wakes_at: Time,
    /// Why an inline commit has failed. Nothing is committed until the vnodes have restarted.
    unrecovered: Option<BatchError>,
    /// `None` if the store is in memory.
    disk: Option<Disk>,
}

impl Worker {
    pub(super) fn new(
        mut parts: CommitterParts,
        inputs: Receiver<Vec<Queued>>,
        shared: Arc<Shared>,
        syncer: Syncer,
    ) -> Self {
        let disk = parts.disk.take();
        Self {
            disk: disk.map(Disk::new),
            parts,
            inputs,
            shared,
            syncer,
            queue: CommitQueue::default(),
            opening: 0,
            watch: Watch::default(),
            catching_up: true,
            failure: None,
            damaged: false,
            published: None,
            stored_passed_ms: 0,
            wakes_at: Time::default(),
            unrecovered: None,
        }
    }

    /// Runs one turn of the committer thread: the due timers, and one batch. Returns the outputs,
    /// or `None` when the node stops and no input is left.
    pub(super) fn turn(&mut self) -> Option<Vec<Output>> {
        if let Some(error) = self.unrecovered.take() {
            return Some(self.recover(error));
        }
        if !self.gather() && self.queue.is_empty() {
            return None;
        }
        let acknowledgements = self.check_sync();
        if !acknowledgements.is_empty() {
            // Clients wait for these, so they leave before the next batch.
            return Some(acknowledgements);
        }
        let mut outputs = self.check_disk();
        self.check_backlog();
        let now = self.parts.clock.time();
        let next_tick = self.parts.manager.poll_timeout();
        let tick = next_tick.filter(|time| *time <= now).map(|_| Input::Tick);
        let committed = self.commit(tick);
        outputs.extend(committed.unwrap_or_else(|error| self.recover(error)));
        Some(outputs)
    }

    /// Commits the waiting inputs for the network thread, unless they may take long. Timeouts and
    /// errors are left to the committer thread.
    pub(super) fn commit_inline(&mut self) -> Vec<Output> {
        self.gather();
        // Leave the inputs to the committer thread once it is due, so that inline commits cannot
        // starve it of the lock.
        let is_thread_due = self.wakes_at <= self.parts.clock.time();
        if is_thread_due || self.unrecovered.is_some() || !self.queue.is_quick() {
            return Vec::new();
        }
        self.check_backlog();
        self.commit(None).unwrap_or_else(|error| {
            self.unrecovered = Some(error);
            Vec::new()
        })
    }

    /// Returns how long the committer thread may sleep.
    pub(super) fn begin_sleep(&mut self) -> Duration {
        // A wait for the syncer may have used up the wake-up that came with new inputs.
        if !self.gather() {
            return Duration::ZERO;
        }
        self.wakes_at = self.next_turn();
        self.parts.clock.until(self.wakes_at)
    }

    /// Is the committer thread needed before it wakes by itself?
    pub(super) fn needs_thread(&self) -> bool {
        self.next_turn() < self.wakes_at
    }

    fn next_turn(&self) -> Time {
        let now = self.parts.clock.time();
        if self.unrecovered.is_some() {
            return now;
        }
        let timeouts = [
            self.queue.poll_timeout(now),
            self.parts.manager.poll_timeout(),
            self.disk.as_ref().and_then(Disk::next_check),
            self.watch.next_check(),
            self.syncer.next_check(),
        ];
        let timeouts = timeouts.into_iter().flatten();
        timeouts.fold(now.after(LONGEST_SLEEP), Time::min)
    }

    /// Ends the syncer thread and syncs the store.
    pub(super) fn finish(mut self) -> Result<(), StoreError> {
        let synced = self.syncer.wait().unwrap_or(Ok(()));
        self.syncer.stop();
        synced.and_then(|()| self.parts.store.borrow().barrier(Durability::Synced))
    }

    /// Queues all submitted inputs. Returns false when the node stops.
    fn gather(&mut self) -> bool {
        loop {
            match self.inputs.try_recv() {
                Ok(queued) => self.queue.extend(queued),
                Err(error) => return error == TryRecvError::Empty,
            }
        }
    }

    /// Takes, handles and writes one batch. Returns its outputs.
    fn commit(&mut self, tick: Option<Input>) -> Result<Vec<Output>, BatchError> {
        let store = self.parts.store.clone();
        // Until the batch is written, no other shard can reopen the store.
        let engine = store.borrow();
        if engine.opening() != Some(self.opening) {
            return Err(BatchError::Reopened);
        }
        let (mut inputs, memory) = self.queue.take(self.parts.clock.time());
        self.shared
            .waiting
            .fetch_sub(inputs.len(), Ordering::Relaxed);
        self.shared.memory.fetch_sub(memory, Ordering::Relaxed);
        inputs.extend(tick);
        self.hold_topology(&mut inputs);
        if inputs.is_empty() {
            return Ok(Vec::new());
        }
        self.commit_to(&*engine, inputs)
    }

    /// Handles and writes one batch.
    fn commit_to(
        &mut self,
        engine: &dyn Engine,
        inputs: Vec<Input>,
    ) -> Result<Vec<Output>, BatchError> {
        let is_topology = |input: &Input| matches!(input, Input::Topology { .. });
        let reshapes = inputs.iter().any(is_topology);
        let count = inputs.len();
        self.count_known(&inputs);
        self.show_room();
        let now = self.parts.clock.own();
        let expired = self.parts.manager.expired();
        let handled = self.parts.manager.handle_batch(now, inputs, engine);
        let expired = self.parts.manager.expired() - expired;
        self.parts.metrics.expired_requests.inc_by(expired);
        self.log_read_error();
        if self.parts.manager.keeps_time() {
            let ahead_ms = self.parts.manager.wall_ahead_ms();
            self.parts.clock.correct(now, ahead_ms);
            self.parts.clock.confirm(self.parts.manager.certainty());
        }
        let mut commit = handled.map_err(|error| BatchError::Read { error, reshapes })?;
        let stall = self.disk.as_ref().and_then(Disk::stall);
        if let Some(stall) = stall {
            // Every write was refused, and so is every request that waits for a sync.
            commit.barrier = Durability::Memory;
            stall.explain(&mut commit.outputs);
        }
        self.write(engine, &mut commit)
            .map_err(|error| BatchError::Write { error, reshapes })?;
        self.succeed(count, &commit);
        if commit.sync && stall.is_some() {
            commit.outputs.extend(self.parts.manager.handle_sync(false));
        } else if commit.sync {
            self.syncer.begin(self.parts.clock.time());
        }
        let read_ahead = commit.read_ahead.into_iter();
        read_ahead.for_each(|range| self.parts.readers.read_ahead(range));
        Ok(commit.outputs)
    }

    /// Checks whether the background sync has ended. Returns the answers that waited for it.
    fn check_sync(&mut self) -> Vec<Output> {
        let Some(result) = self.syncer.poll(self.parts.clock.time()) else {
            return Vec::new();
        };
        let mut outputs = self.finish_sync(&result);
        let now = self.parts.clock.time();
        match result {
            Ok(()) if self.parts.manager.poll_sync(now) => self.syncer.begin(now),
            Ok(()) => {}
            Err(error) => outputs.extend(self.handle_failed_write(&error, false)),
        }
        outputs
    }

    /// Tells the vnode manager how a background sync has ended. The sync counts as failed if
    /// another shard has reopened the store meanwhile, because earlier writes may be lost.
    fn finish_sync(&mut self, result: &Result<(), StoreError>) -> Vec<Output> {
        let is_same = self.parts.store.borrow().opening() == Some(self.opening);
        self.parts.manager.handle_sync(result.is_ok() && is_same)
    }

    fn log_read_error(&mut self) {
        if let Some(reason) = self.parts.manager.take_read_error() {
            tracing::error!(
                reason,
                "stored data could not be read: requests for it are refused, and the read is tried \
                 again; check the disk"
            );
        }
    }

    fn succeed(&mut self, inputs: usize, commit: &Commit) {
        let now = self.parts.clock.time();
        self.parts.manager.handle_committed(now, commit.barrier);
        self.queue.handle_committed(now);
        self.release_topology();
        self.refresh_views();
        if !commit.changes.is_empty() {
            let bytes = commit.changes.bytes();
            self.parts.metrics.count_commit(inputs, bytes);
            if let Some(disk) = &mut self.disk {
                disk.handle_written(bytes);
            }
            self.count_trimmed(commit);
            if !self.damaged {
                self.failure = None;
            }
        }
    }

    fn write(&mut self, engine: &dyn Engine, commit: &mut Commit) -> Result<(), StoreError> {
        let CommitterParts { views, manager, .. } = &self.parts;
        if !commit.changes.is_empty() {
            let Past { stamp, passed_ms } = manager.past();
            let [stamp_key, passed_key] = past_keys(manager.shard());
            let changes = &mut commit.changes;
            changes.put(Table::Meta, stamp_key, stamp.to_bits().to_be_bytes());
            // The stored time is only a lower bound, so most batches need not update it.
            let since_ms = passed_ms.checked_sub(self.stored_passed_ms);
            if since_ms.is_none_or(|since_ms| since_ms >= PASSED_EVERY_MS) {
                self.stored_passed_ms = passed_ms;
                changes.put(Table::Meta, passed_key, passed_ms.to_be_bytes());
            }
            views.begin(&commit.touched);
            engine.write(&commit.changes)?;
            views.barriers.count_batch();
        }
        for vnode in commit.touched.iter().filter_map(|&id| manager.vnode(id)) {
            views.publish(vnode);
            self.catching_up |= vnode.is_catching_up();
        }
        (views.barriers).raise(commit.barrier, |level| engine.barrier(level))
    }

    /// Updates the views of vnodes that are catching up. They can finish without a write.
    fn refresh_views(&mut self) {
        if self.catching_up {
            let views = &self.parts.views;
            let refresh = |still, vnode| views.refresh(vnode) | still;
            self.catching_up = self.parts.manager.vnodes().fold(false, refresh);
            if !self.catching_up {
                // Publish at once, so that `status` does not call the node degraded after its ring
                // change has ended.
                self.published = None;
            }
        }
    }
}

/// How far the stored [`Past::passed_ms`] may lag.
const PASSED_EVERY_MS: u64 = 100;
/// The committer thread wakes at least this often, so that an idle node still publishes its
/// statistics. A much shorter sleep would only cost idle CPU time.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);
/// The time between two checks of the free disk space.
const CHECK_EVERY: Duration = Duration::from_secs(1);
