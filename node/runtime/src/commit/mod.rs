//! The committer: it owns the [`VnodeManager`] and writes the store, by group commit. Each shard
//! has one.
//!
//! ```text
//!   event loop ─Vec<Queued>──> the waiting inputs of one lane, up to a cost
//!                                 │ VnodeManager::handle_batch
//!                                 │ views odd · one engine.write · views even
//!                                 │ one engine.barrier
//!                                 │ VnodeManager::handle_committed
//!   event loop <─Vec<Output>──────┘ one message
//! ```
//!
//! Inputs gather while a batch is being written, so batches grow with the load. Nothing is
//! acknowledged before it is as durable as its request asked. A thread of its own syncs meanwhile:
//! as long as acknowledgements wait, and otherwise about once a second.
//!
//! The committer has a thread. While that sleeps, the network thread may commit small writes in its
//! place: see [`NetworkThread`](crate::shard::NetworkThread).
//!
//! If a batch cannot be written, nothing in it is acknowledged, and the vnodes restart from the
//! store.
//!
//! The event loop answers reads from memory, and hands the others to reader threads. A read of many
//! bytes uses a snapshot there, so no write makes it start again. The readers also read the rows
//! that a write will change, unless they are in memory, because all writes wait while the committer
//! waits for a disk.

mod barriers;
mod readers;
mod shared_store;
mod view;
mod worker;

use std::sync::atomic::{AtomicU8, AtomicU16, AtomicUsize, Ordering};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::{self, JoinHandle, Thread};
use std::{fmt, io};

use crate::clock::Clock;
use crate::http::{Metrics, SharedStatistics};
use protocol::shards::{MAX_SHARDS, Shard};
use protocol::storage::{SourceError, Table};
use protocol::vnode_manager::{Input, Output, Past, VnodeManager};
use store::{Engine, StoreError};
use worker::{Syncer, Worker};

pub(crate) use protocol::server::Queued;
pub(crate) use readers::{Finished, FinishedRead, PendingRead, ReaderParts, Readers};
pub(crate) use shared_store::SharedStore;
pub(crate) use view::Views;
pub(crate) use worker::{DiskParts, Probe};

/// Everything that the committer thread needs.
pub(crate) struct CommitterParts {
    /// All vnodes of the node.
    pub(crate) manager: VnodeManager,
    /// The store, synced to the disk.
    pub(crate) store: SharedStore,
    /// The disk under the store; `None` for a store in memory.
    pub(crate) disk: Option<DiskParts>,
    /// The threads that read ahead for the vnode manager.
    pub(crate) readers: Arc<Readers>,
    /// Where other threads find the clocks of the vnodes.
    pub(crate) views: Arc<Views>,
    /// The node's clocks.
    pub(crate) clock: Clock,
    /// The node's counters.
    pub(crate) metrics: Arc<Metrics>,
    /// Where to publish statistics of the vnodes.
    pub(crate) statistics: SharedStatistics,
}

/// The handle of a committer.
pub(crate) struct Committer {
    sender: Sender<Vec<Queued>>,
    shared: Arc<Shared>,
    /// The thread that holds the lock commits.
    worker: Arc<Mutex<Worker>>,
    thread: JoinHandle<()>,
}

/// State that the thread shares with its [`Committer`].
#[derive(Debug, Default)]
struct Shared {
    /// The number of waiting inputs.
    waiting: AtomicUsize,
    /// The memory of the waiting inputs.
    memory: AtomicUsize,
    /// See [`Committer::pressure`].
    pressure: AtomicU16,
    compaction_lag: AtomicU8,
    /// The committer thread, for the syncer to wake.
    thread: OnceLock<Thread>,
}

impl Shared {
    fn add_waiting(&self, inputs: &[Queued]) {
        let memory = inputs.iter().map(|queued| queued.cost().memory()).sum();
        self.memory.fetch_add(memory, Ordering::Relaxed);
        self.waiting.fetch_add(inputs.len(), Ordering::Relaxed);
    }
}

impl Committer {
    /// Starts the thread. `outputs` must not block.
    pub(crate) fn start(
        parts: CommitterParts,
        outputs: impl FnMut(Vec<Output>) + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, inputs) = mpsc::channel();
        let shared = Arc::new(Shared::default());
        let woken = Arc::clone(&shared);
        let wake = move || woken.thread.get().into_iter().for_each(Thread::unpark);
        let syncer = Syncer::start(parts.store.clone(), Arc::clone(&parts.views), wake)?;
        let worker = Worker::new(parts, inputs, Arc::clone(&shared), syncer);
        let worker = Arc::new(Mutex::new(worker));
        let locked = Arc::clone(&worker);
        let thread = thread::Builder::new().name("committer".to_owned());
        let thread = thread.spawn(move || run(&locked, outputs))?;
        shared.thread.get_or_init(|| thread.thread().clone());
        Ok(Self {
            sender,
            shared,
            worker,
            thread,
        })
    }

    /// Queues inputs as [`Committer::enqueue`] does, and has the committer thread handle them.
    pub(crate) fn submit(&self, queued: Vec<Queued>) -> Vec<Output> {
        let refused = self.enqueue(queued);
        self.thread.thread().unpark();
        refused
    }

    /// Commits the queued inputs on the calling thread, if they are small writes and the committer
    /// thread sleeps. Otherwise that thread handles them. `send` is called before the next batch
    /// begins, so that outputs stay in order.
    pub(crate) fn commit_inline(&self, send: impl FnOnce(Vec<Output>)) {
        let is_done = self.worker.try_lock().is_ok_and(|mut worker| {
            let outputs = worker.commit_inline();
            if !outputs.is_empty() {
                send(outputs);
            }
            !worker.needs_thread()
        });
        if !is_done {
            self.thread.thread().unpark();
        }
    }

    /// Queues inputs. While the queue is full, reads, writes and requests are refused as overload,
    /// and the refusals are returned. Repairs and reports of unreadable rows are dropped. All other
    /// inputs are always accepted: their number is bounded by this node's calls in flight.
    pub(crate) fn enqueue(&self, mut queued: Vec<Queued>) -> Vec<Output> {
        let mut refused = Vec::new();
        let memory = self.shared.memory.load(Ordering::Relaxed);
        let is_full =
            self.shared.waiting.load(Ordering::Relaxed) > MAX_WAITING || memory > MAX_MEMORY;
        // Large client writes are refused earlier, to leave room for copies and small requests.
        let is_large_write = |queued: &Queued| {
            matches!(queued.input, Input::Write { .. } | Input::Strong { .. })
                && !queued.cost().is_cheap()
        };
        if is_full || memory > MAX_MEMORY / 3 {
            queued.retain(|queued| match queued.input.refused() {
                _ if !is_full && !is_large_write(queued) => true,
                Some(output) => {
                    refused.push(output);
                    false
                }
                None => !queued.input.is_dispensable(),
            });
        }
        if !queued.is_empty() {
            self.shared.add_waiting(&queued);
            // If the thread has failed, the event loop notices it and ends.
            self.sender.send(queued).ok();
        }
        refused
    }

    /// The share of its clients' writes that the node should refuse because the store lags behind,
    /// in thousandths. Updated ten times a second.
    pub(crate) fn pressure(&self) -> u16 {
        self.shared.pressure.load(Ordering::Relaxed)
    }

    /// Returns the store's [level of lag](store::Backlog::lag).
    pub(crate) fn compaction_lag(&self) -> u8 {
        self.shared.compaction_lag.load(Ordering::Relaxed)
    }

    /// Whether the thread has ended. Without [`Committer::stop`] it ends only when it fails.
    pub(crate) fn is_gone(&self) -> bool {
        self.thread.is_finished()
    }

    /// Writes all waiting inputs, syncs the store and ends the thread.
    ///
    /// # Errors
    /// When the last sync failed: the shutdown was not clean.
    pub(crate) fn stop(self) -> Result<(), StoreError> {
        drop(self.sender);
        self.thread.thread().unpark();
        let worker = self
            .thread
            .join()
            .ok()
            .and_then(|()| Arc::into_inner(self.worker));
        match worker.and_then(|worker| worker.into_inner().ok()) {
            Some(worker) => worker.finish(),
            None => Err(StoreError::Io {
                action: "finish writing to",
                path: "the store".into(),
                detail: "the committer thread has panicked".to_owned(),
            }),
        }
    }
}

impl fmt::Debug for Committer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Committer").finish_non_exhaustive()
    }
}

/// The committer thread. It runs until the node stops, or until an inline commit has panicked.
fn run(worker: &Mutex<Worker>, mut send: impl FnMut(Vec<Output>)) {
    while let Ok(mut worker) = worker.lock()
        && let Some(outputs) = worker.turn()
    {
        if !outputs.is_empty() {
            send(outputs);
        }
        worker.publish_statistics();
        let sleep = worker.begin_sleep();
        drop(worker);
        if !sleep.is_zero() {
            thread::park_timeout(sleep);
        }
    }
}

/// Reads the timestamps that the node stored before its restart. With them, the node repeats no
/// earlier timestamps and no value expires early, even if the wall clock is wrong now.
pub(crate) fn past(engine: &dyn Engine) -> Result<Past, SourceError> {
    let number = |key: &[u8]| -> Result<u64, SourceError> {
        let stored = engine.get(Table::Meta, key)?;
        let number = stored.and_then(|bytes| bytes.try_into().ok());
        Ok(number.map_or(0, u64::from_be_bytes))
    };
    let mut past = Past::default();
    for [stamp, passed] in Shard::all(MAX_SHARDS).map(past_keys) {
        past.stamp = past.stamp.max(crdt::Hlc::from_bits(number(&stamp)?));
        past.passed_ms = past.passed_ms.max(number(&passed)?);
    }
    Ok(past)
}

/// Returns the keys under which a shard stores what it knows of time: the greatest timestamp that
/// it has given or received, and a time that has certainly passed.
fn past_keys(shard: Shard) -> [Vec<u8>; 2] {
    // The first shard's keys have no suffix: most nodes, and all nodes of the first release, have
    // only that shard.
    let number = u8::try_from(shard.index()).ok().filter(|&index| index > 0);
    [&b"hlc"[..], b"surely"].map(|key| key.iter().copied().chain(number).collect())
}

/// The most waiting inputs: about half a second of work, at 20 microseconds each.
const MAX_WAITING: usize = 32_768;
/// Inputs stay queued after their deadline, so the budget of writes in flight does not bound them.
const MAX_MEMORY: usize = 96 << 20;
