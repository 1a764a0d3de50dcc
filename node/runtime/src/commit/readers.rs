//! Threads that read rows from files.
//!
//! The event loop reads only what is in memory. What a file is needed for is read here, so a disk
//! that hangs delays the reads that need it, and no heartbeat.
//!
//! The same goes for the rows that a write changes, and for those that another node copies. They
//! are read here first, so that the committer finds them in memory. While it waits for a disk, all
//! writes wait.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};

use super::Queued;
use super::shared_store::SharedStore;
use super::view::{RowsWithClock, Views};
use crate::clock::Clock;
use protocol::replica::{Output, ReadAhead};
use protocol::storage::Table;
use protocol::vnode::Limits;

/// An input for which rows are read.
#[derive(Debug)]
pub(crate) struct PendingRead {
    pub(crate) queued: Queued,
    /// A range of rows that the committer will read for it.
    pub(crate) range: Option<ReadAhead>,
}

/// A read that the threads have finished.
#[derive(Debug)]
pub(crate) struct FinishedRead {
    /// The input that needs it.
    pub(crate) queued: Queued,
    /// The answer to the input. `None` if the committer has to handle it.
    pub(crate) rows: Option<RowsWithClock>,
}

/// What the threads need.
#[derive(Debug, Clone)]
pub(crate) struct ReaderParts {
    pub(crate) store: SharedStore,
    pub(crate) views: Arc<Views>,
    pub(crate) limits: Limits,
    pub(crate) clock: Clock,
}

/// The handle of the threads.
#[derive(Debug)]
pub(crate) struct Readers {
    sender: Sender<PendingRead>,
    waiting: Arc<AtomicUsize>,
    threads: Vec<JoinHandle<()>>,
}

impl Readers {
    /// Starts so many threads. They hand each finished read to `finish`.
    ///
    /// # Errors
    /// When the system starts no thread.
    pub(crate) fn start(
        parts: &ReaderParts,
        threads: u64,
        finish: impl Fn(FinishedRead) + Clone + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, inputs) = mpsc::channel();
        let inputs = Arc::new(Mutex::new(inputs));
        let waiting = Arc::new(AtomicUsize::new(0));
        let threads = (0..threads).map(|_| {
            let (parts, finish) = (parts.clone(), finish.clone());
            let (inputs, waiting) = (Arc::clone(&inputs), Arc::clone(&waiting));
            let thread = thread::Builder::new().name("reader".to_owned());
            thread.spawn(move || {
                while let Some(read) = next(&inputs) {
                    let rows = parts.read(&read);
                    waiting.fetch_sub(1, Ordering::Relaxed);
                    let queued = read.queued;
                    finish(FinishedRead { queued, rows });
                }
            })
        });
        Ok(Self {
            threads: threads.collect::<io::Result<_>>()?,
            sender,
            waiting,
        })
    }

    /// Submits a read. Returns its refusal when too many reads wait already.
    pub(crate) fn submit(&self, read: PendingRead) -> Option<Output> {
        if self.waiting.load(Ordering::Relaxed) >= MAX_WAITING {
            return read.queued.input.refused();
        }
        self.waiting.fetch_add(1, Ordering::Relaxed);
        // The threads end only with this handle.
        self.sender.send(read).ok();
        None
    }

    /// Finishes the reads that wait, and ends the threads.
    pub(crate) fn stop(self) {
        drop(self.sender);
        for thread in self.threads {
            if thread.join().is_err() {
                tracing::error!("a reader thread had failed");
            }
        }
    }
}

impl ReaderParts {
    fn read(&self, PendingRead { queued, range }: &PendingRead) -> Option<RowsWithClock> {
        // The committer refuses a request that is past its deadline, and counts it.
        if queued.input.is_overdue(self.clock.time()) {
            return None;
        }
        let store = self.store.borrow();
        let Some(read) = queued.input.as_read() else {
            // If a row cannot be read, the committer finds that, too.
            let source = &*store;
            queued
                .input
                .visit_written_rows(|row, _| drop(source.get(Table::Data, row)));
            range.iter().for_each(|range| drop(range.run(source)));
            return None;
        };
        self.views.read_waiting(read, &self.limits, &*store)
    }
}

/// Waits for the next read. `None` when the node stops.
fn next(reads: &Mutex<Receiver<PendingRead>>) -> Option<PendingRead> {
    let reads = reads.lock().unwrap_or_else(PoisonError::into_inner);
    reads.recv().ok()
}

/// Enough of these threads to keep a fast disk busy.
pub(crate) const READERS: u64 = 8;
/// The most reads that wait for the disk. More are refused as overload, and other owners are asked.
const MAX_WAITING: usize = 4_096;
