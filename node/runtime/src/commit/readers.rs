//! The pool of threads that read from the disk for a shard.
//!
//! The event loop reads only what is in memory. Reads that need a file run here, so a disk that
//! hangs delays only them, and no heartbeat.
//!
//! While the committer waits for the disk, all writes wait. So the pool also preloads what the
//! committer will need: the rows that a write changes or another node copies, and the ranges that
//! background work reads next. Such a range goes first, because it is useless once the committer
//! has got to it. But ranges take only one thread at a time, and leave the others to clients.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::Queued;
use super::shared_store::SharedStore;
use super::view::Views;
use crate::clock::Clock;
use protocol::server::{ReadList, RowsWithClock};
use protocol::shards::Shard;
use protocol::vnode::Limits;
use protocol::vnode_manager::{Output, ReadAhead};

/// An input for which rows are read.
#[derive(Debug)]
pub(crate) struct PendingRead {
    pub(crate) queued: Queued,
    /// A range of rows that the committer will read for the input.
    pub(crate) range: Option<ReadAhead>,
}

/// A read that the threads have finished.
#[derive(Debug)]
pub(crate) struct FinishedRead {
    /// The input that needs the read.
    pub(crate) queued: Queued,
    /// The answer to the input. `None` if the committer has to handle it.
    pub(crate) rows: Option<RowsWithClock>,
}

/// Work that the threads have finished.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a box would cost each read an allocation"
)]
pub(crate) enum Finished {
    Read(FinishedRead),
    List(ReadList),
}

#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a box would cost each read an allocation"
)]
enum Pending {
    Read(PendingRead),
    List(ReadList),
}

/// The dependencies of the reader threads.
#[derive(Debug, Clone)]
pub(crate) struct ReaderParts {
    pub(crate) store: SharedStore,
    pub(crate) views: Arc<Views>,
    pub(crate) limits: Limits,
    pub(crate) clock: Clock,
}

/// The handle of the threads. Dropping it finishes the waiting reads and ends the threads.
#[derive(Debug)]
pub(crate) struct Readers {
    pool: Arc<Pool>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Pool {
    jobs: Mutex<Jobs>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Jobs {
    reads: VecDeque<Pending>,
    ranges: VecDeque<ReadAhead>,
    /// The last read took as long as one from a disk.
    has_waited: bool,
    is_reading_ahead: bool,
    is_stopped: bool,
}

impl Readers {
    /// Starts the threads of a shard. They hand each finished read to `finish`.
    pub(crate) fn start(
        parts: &ReaderParts,
        shard: Shard,
        finish: impl Fn(Finished) + Clone + Send + 'static,
    ) -> io::Result<Self> {
        let mut readers = Self {
            pool: Arc::default(),
            threads: Vec::new(),
        };
        // One extra thread, so that one is left for clients while another reads ahead.
        for _ in 0..=shard.part_of(READERS) {
            let parts = parts.clone();
            let pool = Arc::clone(&readers.pool);
            let finish = finish.clone();
            let thread = thread::Builder::new().name("reader".to_owned());
            readers
                .threads
                .push(thread.spawn(move || pool.work(&parts, finish))?);
        }
        Ok(readers)
    }

    /// Queues a read for [`Readers::wake`]. Returns its refusal if too many reads are already
    /// waiting.
    pub(crate) fn submit(&self, read: PendingRead) -> Option<Output> {
        let mut jobs = self.pool.lock();
        if jobs.reads.len() >= MAX_WAITING {
            return read.queued.input.refused();
        }
        jobs.reads.push_back(Pending::Read(read));
        None
    }

    /// Queues the rest of a list likewise. Returns the list if too many reads are waiting.
    pub(crate) fn submit_list(&self, list: ReadList) -> Option<ReadList> {
        let mut jobs = self.pool.lock();
        if jobs.reads.len() >= MAX_WAITING_BEFORE_LIST {
            return Some(list);
        }
        jobs.reads.push_back(Pending::List(list));
        None
    }

    /// Returns true if a further read would wait behind several others.
    pub(crate) fn is_behind(&self) -> bool {
        self.pool.lock().reads.len() >= BEHIND
    }

    /// Wakes threads for the queued reads. Reading a row from the page cache is faster than waking
    /// a thread, so one thread reads all such rows. Reads that wait for the disk get a thread each.
    pub(crate) fn wake(&self) {
        let jobs = self.pool.lock();
        let most = if jobs.has_waited {
            self.threads.len()
        } else {
            1
        };
        let count = jobs.reads.len().min(most);
        drop(jobs);
        (0..count).for_each(|_| self.pool.changed.notify_one());
    }

    /// Preloads a range for background work, unless the disk is so slow that several are waiting.
    pub(super) fn read_ahead(&self, range: ReadAhead) {
        let mut jobs = self.pool.lock();
        let most = if range.is_short() {
            MAX_WAITING
        } else {
            MAX_WAITING_RANGES
        };
        if jobs.ranges.len() < most {
            jobs.ranges.push_back(range);
            drop(jobs);
            self.pool.changed.notify_one();
        }
    }
}

impl Drop for Readers {
    fn drop(&mut self) {
        self.pool.lock().is_stopped = true;
        self.pool.changed.notify_all();
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a reader thread has panicked");
            }
        }
    }
}

impl Pool {
    fn work(&self, parts: &ReaderParts, finish: impl Fn(Finished)) {
        let mut jobs = self.lock();
        loop {
            if !jobs.is_reading_ahead
                && let Some(range) = jobs.ranges.pop_front()
            {
                jobs.is_reading_ahead = true;
                drop(jobs);
                // The vnode manager will run into the same error, and handle it.
                range.run(&*parts.store.borrow()).ok();
                jobs = self.lock();
                jobs.is_reading_ahead = false;
            } else if let Some(read) = jobs.reads.pop_front() {
                drop(jobs);
                let begun = parts.clock.time();
                let finished = match read {
                    Pending::Read(read) => Finished::Read(FinishedRead {
                        rows: parts.read(&read),
                        queued: read.queued,
                    }),
                    Pending::List(list) => Finished::List(parts.read_list(list)),
                };
                let has_waited = parts.clock.time().since(begun) > FROM_DISK;
                finish(finished);
                jobs = self.lock();
                jobs.has_waited = has_waited;
                if has_waited && jobs.reads.len() > 1 {
                    self.changed.notify_one();
                }
            } else if jobs.is_stopped {
                return;
            } else {
                jobs = self
                    .changed
                    .wait(jobs)
                    .unwrap_or_else(PoisonError::into_inner);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Jobs> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ReaderParts {
    fn read_list(&self, mut list: ReadList) -> ReadList {
        while let Some(read) = list.next_read(self.clock.time()) {
            // A store that must be reopened waits for one read, not for the whole list.
            let store = self.store.borrow();
            let rows = self.views.read_waiting(read, &self.limits, &*store);
            list.handle_rows(rows);
        }
        list
    }

    fn read(&self, PendingRead { queued, range }: &PendingRead) -> Option<RowsWithClock> {
        // The committer refuses a request that is past its deadline, and counts it.
        if queued.input.is_overdue(self.clock.time()) {
            return None;
        }
        let store = self.store.borrow();
        let Some(read) = queued.input.as_read() else {
            // The committer will run into the same error, and handle it.
            let source = &*store;
            queued.input.read_ahead(source);
            range.iter().for_each(|range| drop(range.run(source)));
            return None;
        };
        self.views.read_waiting(read, &self.limits, &*store)
    }
}

/// Enough threads to keep a fast disk busy. The shards divide them among themselves.
const READERS: u64 = 8;
/// So many long reads take a good part of the time that a coordinator waits for an owner.
const BEHIND: usize = 2;
/// The most reads that wait for the disk. More are refused as overload, and other owners are asked.
const MAX_WAITING: usize = 4_096;
/// A list holds many reads, and the rows that it has so far.
const MAX_WAITING_BEFORE_LIST: usize = 256;
/// A read that takes longer has probably waited for the disk.
const FROM_DISK: Duration = Duration::from_micros(100);
const MAX_WAITING_RANGES: usize = 4;

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use serde_bytes::ByteBuf;

    use super::{
        Arc, Clock, Limits, PendingRead, Queued, ReaderParts, Readers, Shard, SharedStore,
    };
    use protocol::messages::{Examine, PeerRequest};
    use protocol::time::Time;
    use protocol::vnode_manager::Input;
    use ring::{NodeId, PartitionId, QBits, ReplicaCount, VnodeId};
    use store::MemoryEngine;

    #[test]
    fn ranges_that_hang_leave_a_thread_for_other_reads() {
        let parts = ReaderParts {
            store: SharedStore::fixed(Arc::new(MemoryEngine::new())),
            views: Arc::default(),
            limits: Limits::default(),
            clock: Clock::start(),
        };
        let (sender, finished) = mpsc::channel();
        let smallest = Shard::all(8).next().unwrap();
        let readers = Readers::start(&parts, smallest, move |read| drop(sender.send(read)));
        let readers = readers.unwrap();
        let examine = Examine {
            vnode: VnodeId {
                n: ReplicaCount::DEFAULT,
                partition: PartitionId(0),
            },
            bounds: vec![ByteBuf::from("a"), ByteBuf::from("b")],
        };
        // The request is overdue, so it finishes without the store.
        let input = Input::Request {
            from: NodeId(1),
            call: 1,
            request: PeerRequest::Examine(examine),
            until: Time::default(),
        };
        // While the store is being reopened, everything that uses it hangs.
        let reopened = parts.store.reopen(0, || {
            for _ in 0..10 {
                readers.read_ahead(input.range_to_read(QBits::DEMO).unwrap());
            }
            let queued = Queued::small(input);
            let range = None;
            assert!(readers.submit(PendingRead { queued, range }).is_none());
            readers.wake();
            assert!(finished.recv_timeout(Duration::from_secs(60)).is_ok());
        });
        assert_eq!(reopened, Ok(()));
    }
}
