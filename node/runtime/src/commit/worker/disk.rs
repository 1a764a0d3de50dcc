//! How the committer handles a full disk, a failing disk and any other failed batch.
//!
//! ```text
//!   once a second   free space ──> RoomGauge ──> VnodeManager::set_room: growth is refused in time
//!   a failed write  ──> stalled: every write is refused, reads and pulls by other owners go on
//!   space again, or some seconds later
//!                   ──> one shard opens the store again and syncs it, and the vnodes of all
//!                       shards restart from it
//! ```
//!
//! After a log that it could not write, RocksDB accepts no more writes until it is reopened. A
//! single refused file descriptor is enough. So the node reopens it by itself.
//!
//! While the store is stalled, nothing is written and no barrier is raised: the store shows batches
//! that its log lacks, and none of them may be promised to anybody.

use std::sync::Arc;
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use super::{CHECK_EVERY, Worker};
use crate::commit::Queued;
use protocol::disk_space::{Room, RoomGauge};
use protocol::messages::{PeerReply, Refusal};
use protocol::storage::SourceError;
use protocol::time::Time;
use protocol::vnode::Rejected;
use protocol::vnode_manager::{Input, Output, WriteError};
use store::{FailedSyncNote, StoreError};
use wire::Durability;

/// Measures the free space of a disk.
pub(crate) type Probe = Box<dyn FnMut() -> std::io::Result<u64> + Send>;

/// What the committer needs to watch the disk under the store.
pub(crate) struct DiskParts {
    /// Measures the free space.
    pub(crate) probe: Probe,
    /// Bytes that must stay free.
    pub(crate) reserve: u64,
    /// Where to note a failed sync.
    pub(crate) failed_sync: Option<FailedSyncNote>,
}

/// The committer's state of the disk under its store.
pub(super) struct Disk {
    probe: Probe,
    failed_sync: Option<FailedSyncNote>,
    gauge: RoomGauge,
    checked: Option<Time>,
    free: Option<u64>,
    /// The bytes written since the last check.
    written: u64,
    /// Why the store takes no writes until it is opened again.
    stall: Option<Stall>,
    /// When to try to reopen the store. An exhausted quota does not show in the free space.
    retry_at: Time,
    /// How often in a row the store has failed soon after it was opened.
    failures: u32,
    /// When the store was last reopened.
    reopened: Option<Time>,
    /// The newest topology that is not in the store yet.
    held: Option<Input>,
}

impl Disk {
    pub(super) fn new(parts: DiskParts) -> Self {
        Self {
            probe: parts.probe,
            failed_sync: parts.failed_sync,
            gauge: RoomGauge::new(parts.reserve),
            checked: None,
            free: None,
            written: 0,
            stall: None,
            retry_at: Time::default(),
            failures: 0,
            reopened: None,
            held: None,
        }
    }

    fn failed_sync(&self) -> Option<&FailedSyncNote> {
        self.failed_sync.as_ref()
    }

    pub(super) fn stall(&self) -> Option<Stall> {
        self.stall
    }

    /// Whether to open the stalled store again.
    fn may_reopen(&self, now: Time, has_room: bool) -> bool {
        match self.stall {
            Some(Stall::Full) => has_room && now >= self.retry_at,
            Some(Stall::Failed) => now >= self.retry_at,
            None => false,
        }
    }

    /// The store has failed. The pause before it is reopened grows with each failure in a row,
    /// because the vnodes restart each time, and their clocks grow by an actor.
    fn handle_failure(&mut self, now: Time, is_full: bool) {
        let is_lasting = self.reopened.is_some_and(|at| now.since(at) < LASTING);
        self.failures = if is_lasting { self.failures + 1 } else { 0 };
        let wait = CHECK_EVERY * (1 << self.failures.min(MOST_DOUBLINGS));
        self.retry_at = now.after(wait);
        self.stall = Some(if is_full { Stall::Full } else { Stall::Failed });
    }

    /// The free bytes, if they are known.
    pub(super) fn free(&self) -> Option<u64> {
        self.free
    }

    /// The free space, as shown to operators.
    pub(super) fn shown_room(&self) -> Room {
        match self.stall {
            Some(Stall::Full) => Room::Spent,
            Some(Stall::Failed) | None => self.gauge.room(),
        }
    }

    /// The free space, as it limits the writes of the vnode manager.
    fn room(&self) -> Room {
        if self.stall.is_some() {
            Room::Spent
        } else {
            self.gauge.room()
        }
    }

    /// Counts the bytes of a written batch.
    pub(super) fn handle_written(&mut self, bytes: usize) {
        self.written += u64::try_from(bytes).unwrap_or(0);
    }

    /// When to check the disk next. Fast writes could use up a small reserve within a second.
    pub(super) fn next_check(&self) -> Option<Time> {
        let is_outdated = self.free.is_some_and(|free| self.written > free / 8);
        let pause = if is_outdated {
            Duration::ZERO
        } else {
            CHECK_EVERY
        };
        self.checked.map(|checked| checked.after(pause))
    }
}

impl Worker {
    /// Checks the disk once a second. Returns the answers to requests that cannot be carried out
    /// any more.
    pub(super) fn check_disk(&mut self) -> Vec<Output> {
        let now = self.parts.clock.time();
        let is_first = self.parts.manager.shard().is_first();
        let Some(disk) = &mut self.disk else {
            return Vec::new();
        };
        if disk.next_check().is_some_and(|next| now < next) {
            return Vec::new();
        }
        disk.checked = Some(now);
        disk.written = 0;
        let before = disk.gauge.room();
        let mut has_room = false;
        match (disk.probe)() {
            Ok(free) => {
                disk.free = Some(free);
                disk.gauge.handle_free(free);
                let manager = &mut self.parts.manager;
                manager.handle_free(free);
                manager.set_room_for_reads(disk.gauge.has_room_for_reads(manager.free_for_reads()));
                let log_bytes = || self.parts.store.borrow().statistics().log_bytes;
                has_room = disk.stall.is_some() && disk.gauge.allows_reopening(free, log_bytes());
            }
            // The last measurement stays valid: an unknown size is no reason to refuse writes.
            Err(error) => tracing::warn!(%error, "the free disk space cannot be measured"),
        }
        let room = disk.gauge.room();
        let free_bytes = disk.free.unwrap_or_default();
        if room != before {
            if is_first {
                log_room(room, free_bytes);
            }
            self.published = None;
        }
        let outputs = if disk.may_reopen(now, has_room) {
            self.resume()
        } else if is_first && disk.stall.is_none() {
            let maintained = self.parts.store.borrow().maintain(room);
            maintained.map_or_else(
                |error| self.handle_failed_write(&error, false),
                |()| Vec::new(),
            )
        } else {
            Vec::new()
        };
        self.show_room();
        outputs
    }

    /// Tells the vnode manager how much free space there is.
    pub(super) fn show_room(&mut self) {
        if let Some(disk) = &self.disk {
            // Another shard may have found the disk full up to a second before this one measures
            // it. Once the node reports that, none of its shards may take a write.
            let reported = self.parts.statistics.latest().room;
            self.parts.manager.set_room(disk.room().max(reported));
        }
    }

    /// Stalls the store after a failed write, and returns the answers to the current batch. The
    /// vnodes restart from the store's contents, but treat as durable only the part that was
    /// durable before.
    fn stall(&mut self, error: &StoreError) -> Vec<Output> {
        tracing::error!(
            %error,
            "the store could not write: until it is reopened, writes are refused, but reads still \
             work"
        );
        self.parts.metrics.failed_commits.inc();
        if error.is_corruption() {
            self.parts.metrics.corruptions.inc();
        }
        let mut outputs = Vec::new();
        if let Some(sync) = self.syncer.wait() {
            if let Err(error) = &sync
                && error.must_abort()
            {
                self.abort(error);
            }
            outputs = self.finish_sync(&sync);
        }
        let now = self.parts.clock.time();
        if let Some(disk) = &mut self.disk {
            disk.handle_failure(now, error.is_disk_full());
        }
        if !error.is_disk_full() {
            self.failure = Some(error.to_string());
        }
        self.show_room();
        outputs.extend(self.restart_vnodes(refusal_of(error)));
        outputs
    }

    /// Keeps the newest topology until a batch with it is written, so that it is not lost with a
    /// failed batch. While the store is stalled, topologies are taken out of the inputs.
    pub(super) fn hold_topology(&mut self, inputs: &mut Vec<Input>) {
        let Some(disk) = &mut self.disk else { return };
        let is_topology = |input: &Input| matches!(input, Input::Topology { .. });
        if let Some(newest) = inputs.iter().rfind(|input| is_topology(input)) {
            disk.held = Some(newest.clone());
        }
        if disk.stall.is_some() {
            inputs.retain(|input| !is_topology(input));
        }
    }

    /// A batch was written, and the topology with it.
    pub(super) fn release_topology(&mut self) {
        if let Some(disk) = self.disk.as_mut().filter(|disk| disk.stall.is_none()) {
            disk.held = None;
        }
    }

    /// Opens the store again, unless another shard has done that, and goes on. Returns the answers
    /// to requests that waited in the vnodes.
    fn resume(&mut self) -> Vec<Output> {
        let store = self.parts.store.clone();
        let views = Arc::clone(&self.parts.views);
        loop {
            let opened = store.reopen(self.opening, || views.begin_all());
            match opened.and_then(|()| store.borrow().barrier(Durability::Synced)) {
                Ok(()) => break,
                Err(error) if error.must_abort() => self.abort(&error),
                Err(error) => {
                    tracing::error!(%error, "the store cannot be reopened yet; retrying");
                }
            }
            if !self.pause() {
                return Vec::new();
            }
        }
        let outputs = self.restart_vnodes(Refusal::Storage);
        let now = self.parts.clock.time();
        self.parts.manager.handle_committed(now, Durability::Synced);
        if let Some(disk) = &mut self.disk {
            disk.stall = None;
            disk.reopened = Some(now);
            let held = disk.held.take();
            let queued = held.map(|input| Queued { input, bytes: 0 });
            self.shared.add_waiting(queued.as_slice());
            self.queue.extend(queued);
        }
        self.failure = None;
        tracing::info!("the store was reopened and accepts writes");
        outputs
    }

    /// Waits a second while inputs gather. Returns false when the node stops.
    fn pause(&mut self) -> bool {
        let until = self.parts.clock.time().after(CHECK_EVERY);
        loop {
            match self.inputs.recv_timeout(self.parts.clock.until(until)) {
                Ok(queued) => self.queue.extend(queued),
                Err(RecvTimeoutError::Timeout) => return true,
                Err(RecvTimeoutError::Disconnected) => return false,
            }
        }
    }

    /// Restarts all vnodes from the store.
    fn restart_vnodes(&mut self, refusal: Refusal) -> Vec<Output> {
        let store = self.parts.store.clone();
        // Another shard may be reopening the store.
        while store.borrow().opening().is_none() {
            if !self.pause() {
                return Vec::new();
            }
        }
        let engine = store.borrow();
        self.opening = engine.opening().unwrap_or(self.opening);
        let source = &*engine;
        let before = self.parts.manager.owned();
        let outputs = self.parts.manager.handle_failure(refusal, source);
        self.parts.views.replace(&self.parts.manager);
        self.damaged |= self.parts.manager.owned() < before;
        self.catching_up = true;
        self.published = None;
        outputs
    }
}

fn log_room(room: Room, free_bytes: u64) {
    match room {
        Room::Ample => tracing::info!(free_bytes, "the disk has free space again"),
        Room::Scarce => tracing::warn!(
            free_bytes,
            "the disk is nearly full: writes that grow the store are refused, everything else \
             still works"
        ),
        Room::Spent => tracing::error!(
            free_bytes,
            "the disk is full: all writes are refused, but reads still work; add space"
        ),
    }
}

/// Why a store takes no writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stall {
    /// The disk is full, or its quota is used up.
    Full,
    /// Something else failed. Reopening the store may help.
    Failed,
}

impl Stall {
    /// While the store is stalled, the vnode manager refuses writes as it does on a full disk.
    /// Corrects the reason if the disk is not full.
    pub(super) fn explain(self, outputs: &mut [Output]) {
        if self == Self::Full {
            return;
        }
        for output in outputs {
            match output {
                Output::Written { result, .. }
                    if matches!(result, Err(WriteError::Rejected(Rejected::DiskFull))) =>
                {
                    *result = Err(WriteError::Refused(Refusal::Storage));
                }
                Output::RowsRead { result, .. } if *result == Err(Refusal::DiskFull) => {
                    *result = Err(Refusal::Storage);
                }
                Output::Answer { reply, .. }
                    if matches!(reply, PeerReply::Refused(Refusal::DiskFull)) =>
                {
                    *reply = PeerReply::Refused(Refusal::Storage);
                }
                _ => {}
            }
        }
    }
}

/// Why a batch was not written. `reshapes` says whether it would have created vnodes.
pub(super) enum BatchError {
    /// Another shard has reopened the store. The inputs still wait.
    Reopened,
    Read {
        error: SourceError,
        reshapes: bool,
    },
    Write {
        error: StoreError,
        reshapes: bool,
    },
}

impl Worker {
    /// Restarts the vnodes after an error, which may take long. Returns the answers to the batch.
    pub(super) fn recover(&mut self, error: BatchError) -> Vec<Output> {
        match error {
            BatchError::Reopened => self.resume(),
            BatchError::Read { error, reshapes } => {
                let corrupt = matches!(error, SourceError::Corrupt { .. });
                self.fail(&Failure::new(&error, corrupt, reshapes), Refusal::Storage)
            }
            BatchError::Write { error, reshapes } => self.handle_failed_write(&error, reshapes),
        }
    }

    /// Handles an error of the store. `reshapes` says whether the batch at hand would have created
    /// vnodes. Returns the answers to this batch.
    pub(super) fn handle_failed_write(
        &mut self,
        error: &StoreError,
        reshapes: bool,
    ) -> Vec<Output> {
        if error.must_abort() {
            self.abort(error);
        }
        if self.disk.is_some() {
            return self.stall(error);
        }
        let failure = Failure::new(error, error.is_corruption(), reshapes);
        self.fail(&failure, refusal_of(error))
    }

    /// Ends the process after a failed sync, because no state in memory can be trusted to be on
    /// disk.
    fn abort(&self, error: &StoreError) -> ! {
        tracing::error!(%error, "the node is stopping immediately");
        let note = self.disk.as_ref().and_then(Disk::failed_sync);
        if let Some(Err(error)) = note.map(FailedSyncNote::write) {
            tracing::error!(
                %error,
                "the failed sync could not be recorded: before the next start, mount the file \
                 system again, so that this node compares its data with the other owners"
            );
        }
        crate::LogQueue::drain();
        std::process::abort()
    }

    /// Handles a failed batch. Returns its answers. The vnodes restart from the store, which is
    /// synced first, because a vnode considers everything that it finds there durable.
    fn fail(&mut self, failure: &Failure, refusal: Refusal) -> Vec<Output> {
        tracing::error!(error = %failure.reason, "a batch failed; the vnodes restart");
        self.parts.metrics.failed_commits.inc();
        if failure.corrupt {
            self.parts.metrics.corruptions.inc();
        }
        let synced = self.parts.store.borrow().barrier(Durability::Synced);
        if let Err(error) = synced {
            if error.must_abort() {
                self.abort(&error);
            }
            if self.disk.is_some() {
                return self.stall(&error);
            }
            tracing::error!(%error, "the store could not be synced after a failure");
        }
        let outputs = self.restart_vnodes(refusal);
        self.damaged |= failure.reshapes;
        self.failure = Some(failure.reason.clone());
        outputs
    }
}

/// A failed batch, for the log and the status.
struct Failure {
    reason: String,
    /// Stored data is damaged.
    corrupt: bool,
    /// The batch would have created vnodes.
    reshapes: bool,
}

impl Failure {
    fn new(error: &impl ToString, corrupt: bool, reshapes: bool) -> Self {
        Self {
            reason: error.to_string(),
            corrupt,
            reshapes,
        }
    }
}

fn refusal_of(error: &StoreError) -> Refusal {
    if error.is_disk_full() {
        Refusal::DiskFull
    } else {
        Refusal::Storage
    }
}

/// A store that fails again this soon after it was reopened has a lasting problem.
const LASTING: Duration = Duration::from_secs(60);
/// With a lasting problem, the pause before the store is reopened doubles, up to 64 s.
const MOST_DOUBLINGS: u32 = 6;
