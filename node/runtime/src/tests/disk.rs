//! The committer over a disk that runs full.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use bytes::Bytes;

use super::committer::{VNODE, one_node_ring, readers};
use super::support::eventually;
use crate::clock::Clock;
use crate::commit::{Committer, CommitterParts, DiskParts, Probe, Queued, SharedStore, Views};
use crate::http::{Metrics, SharedStatistics};
use crdt::{Context, OpId};
use protocol::disk_space::{Room, RoomGauge};
use protocol::keys::KeyPrefix;
use protocol::messages::{ReadRows, Refusal, Selection};
use protocol::server::Statistics;
use protocol::time::Time;
use protocol::vnode::{Action, Command, Rejected};
use protocol::vnode_manager::{Input, Output, Past, VnodeManager, VnodeManagerConfig, WriteError};
use ring::{BucketId, NodeId, Token};
use store::{Backlog, Engine, Fault, MemoryEngine, StoreError};
use wire::Durability;

/// A committer, and a disk whose free space is what a test says.
struct Case {
    committer: Committer,
    outputs: Receiver<Vec<Output>>,
    engine: Arc<MemoryEngine>,
    free: Arc<AtomicU64>,
    /// How often the store was opened again. The first time the disk is still full.
    openings: Arc<AtomicUsize>,
    statistics: SharedStatistics,
    tickets: u64,
}

impl Case {
    fn new() -> Self {
        let engine = Arc::new(MemoryEngine::new());
        let free = Arc::new(AtomicU64::new(ROOMY));
        let openings = Arc::default();
        let measured = Arc::clone(&free);
        let probe: Probe = Box::new(move || match measured.load(Ordering::Relaxed) {
            NOT_KNOWN => Err(std::io::ErrorKind::Other.into()),
            free => Ok(free),
        });
        let statistics = SharedStatistics::new(2);
        statistics.publish(OTHER_SHARD, Statistics::default());
        let store = store(&engine, &openings);
        let parts = CommitterParts {
            manager: VnodeManager::new(
                NodeId(1),
                VnodeManagerConfig::default(),
                false,
                7,
                Past::default(),
            ),
            readers: readers(&store),
            store,
            disk: Some(DiskParts {
                probe,
                reserve: RoomGauge::LEAST,
                failed_sync: None,
            }),
            views: Arc::new(Views::default()),
            clock: Clock::start(),
            metrics: Arc::new(Metrics::new()),
            statistics: statistics.clone(),
        };
        let (sender, outputs) = mpsc::channel();
        // The test may have ended.
        let committer = Committer::start(parts, move |written| drop(sender.send(written)));
        let case = Self {
            committer: committer.expect("a thread"),
            outputs,
            engine,
            free,
            openings,
            statistics,
            tickets: 0,
        };
        let input = one_node_ring();
        case.committer.submit(vec![Queued { input, bytes: 0 }]);
        case
    }

    fn set_free(&self, bytes: u64) {
        self.free.store(bytes, Ordering::Relaxed);
    }

    fn wait_for(&self, room: Room) {
        eventually("the disk is looked at", || {
            self.statistics.latest().room == room
        });
    }

    fn write(&mut self, action: Action) -> Result<(), WriteError> {
        self.tickets += 1;
        let ticket = self.tickets;
        let operation = OpId {
            client: 1,
            sequence: ticket,
        };
        let input = Input::Write {
            ticket,
            vnode: VNODE,
            command: Command::single(prefix(), action, Context::default(), operation),
            durability: Durability::Wal,
            stands_in: false,
            until: Time::NEVER,
        };
        self.committer.submit(vec![Queued { input, bytes: 0 }]);
        self.answer(|output| match output {
            Output::Written { ticket: of, result } if of == ticket => Some(result.map(|_| ())),
            _ => None,
        })
    }

    /// How many rows a read of the key finds.
    fn read(&mut self) -> Result<usize, Refusal> {
        self.tickets += 1;
        let ticket = self.tickets;
        let read = ReadRows {
            vnode: VNODE,
            selection: Selection::Key(prefix()),
            whole_clock: false,
            durable: None,
            bodies_up_to: None,
            archive: None,
            with_windows: false,
            shown_at_ms: None,
        };
        let until = Time::NEVER;
        let input = Input::Read {
            ticket,
            read,
            until,
        };
        self.committer.submit(vec![Queued { input, bytes: 0 }]);
        self.answer(|output| match output {
            Output::RowsRead { ticket: of, result } if of == ticket => {
                Some(result.map(|read| read.rows.len()))
            }
            _ => None,
        })
    }

    fn answer<T>(&self, of: impl Fn(Output) -> Option<T>) -> T {
        loop {
            let outputs = self.outputs.recv_timeout(Duration::from_secs(10));
            let found = outputs.expect("an answer").into_iter().find_map(&of);
            if let Some(found) = found {
                return found;
            }
        }
    }
}

/// A store that meets a full disk the first time that it is opened again.
fn store(engine: &Arc<MemoryEngine>, openings: &Arc<AtomicUsize>) -> SharedStore {
    let same = Arc::clone(engine);
    let count = Arc::clone(openings);
    let open = move || -> Result<Arc<dyn Engine>, StoreError> {
        if count.fetch_add(1, Ordering::Relaxed) == 0 {
            let database = "/db".into();
            let detail = String::new();
            return Err(StoreError::DiskFull { database, detail });
        }
        same.heal();
        Ok(Arc::clone(&same) as Arc<dyn Engine>)
    };
    SharedStore::new(Arc::clone(engine) as Arc<dyn Engine>, Arc::new(open))
}

#[test]
fn growth_is_refused_before_the_disk_is_full_and_goes_on_by_itself() {
    let mut case = Case::new();
    assert_eq!(case.write(put()), Ok(()));
    case.set_free(RoomGauge::LEAST / 2);
    case.wait_for(Room::Scarce);
    assert_eq!(
        case.write(put()),
        Err(WriteError::Rejected(Rejected::DiskFull))
    );
    assert_eq!(case.read(), Ok(1));
    assert_eq!(case.write(Action::Clear(None)), Ok(()), "a delete goes on");
    assert_eq!(case.read(), Ok(0));
    case.set_free(RoomGauge::LEAST / 8);
    case.wait_for(Room::Spent);
    let refused = Err(WriteError::Rejected(Rejected::DiskFull));
    assert_eq!(case.write(Action::Clear(None)), refused);
    assert_eq!(case.read(), Ok(0));
    case.set_free(ROOMY);
    case.wait_for(Room::Ample);
    assert_eq!(case.write(put()), Ok(()));
    assert_eq!(case.openings.load(Ordering::Relaxed), 0);
    case.committer.stop().expect("an orderly end");
}

#[test]
fn a_shard_refuses_writes_as_soon_as_another_one_has_found_the_disk_full() {
    let mut case = Case::new();
    assert_eq!(case.write(put()), Ok(()));
    eventually("both shards have published", || {
        case.statistics.latest().vnodes > 0
    });
    let refused = Err(WriteError::Rejected(Rejected::DiskFull));
    for (room, expected) in [
        (Room::Scarce, refused),
        (Room::Spent, refused),
        (Room::Ample, Ok(())),
    ] {
        let statistics = Statistics {
            room,
            ..Statistics::default()
        };
        case.statistics.publish(OTHER_SHARD, statistics);
        assert_eq!(case.write(put()), expected, "{room:?}");
    }
    case.committer.stop().expect("an orderly end");
}

#[test]
fn a_store_that_met_a_full_disk_answers_reads_and_is_opened_again() {
    let mut case = Case::new();
    assert_eq!(case.write(put()), Ok(()));
    // Simulates the time between two checks of the disk.
    case.set_free(NOT_KNOWN);
    case.engine.inject(Fault::DiskFull, u32::MAX);
    let may_be_there = Err(WriteError::Refused(Refusal::DiskFull));
    assert_eq!(case.write(put()), may_be_there);
    let refused = Err(WriteError::Rejected(Rejected::DiskFull));
    assert_eq!(case.write(Action::Clear(None)), refused);
    assert_eq!(case.read(), Ok(1));
    case.set_free(ROOMY);
    eventually("the store is opened again", || {
        case.write(Action::Clear(None)).is_ok()
    });
    assert_eq!(case.openings.load(Ordering::Relaxed), 2);
    assert_eq!(case.read(), Ok(0));
    case.committer.stop().expect("an orderly end");
}

#[test]
fn a_store_that_failed_for_a_moment_answers_reads_and_takes_writes_again() {
    let mut case = Case::new();
    assert_eq!(case.write(put()), Ok(()));
    case.engine.inject(Fault::WriteError, u32::MAX);
    let refused = Err(WriteError::Refused(Refusal::Storage));
    assert_eq!(case.write(put()), refused);
    assert_eq!(
        case.write(Action::Clear(None)),
        refused,
        "the disk is not full"
    );
    assert_eq!(case.read(), Ok(1));
    eventually("the store is opened again", || {
        case.write(Action::Clear(None)).is_ok()
    });
    assert_eq!(case.read(), Ok(0));
    eventually("nothing is wrong any more", || {
        case.statistics.latest().failure.is_none()
    });
    case.committer.stop().expect("an orderly end");
}

#[test]
fn fewer_writes_are_taken_on_while_the_store_is_behind_and_all_again_without_any_that_asks() {
    let mut case = Case::new();
    case.engine.set_backlog(Backlog {
        files: 18,
        ..Backlog::default()
    });
    eventually("the store is looked at", || {
        case.write(put()).is_ok() && case.committer.pressure() == 500
    });
    eventually("the metrics show it", || {
        case.statistics.latest().unsorted_files == 18
    });
    assert!(case.committer.compaction_lag() > 0);
    case.engine.set_backlog(Backlog::default());
    eventually("it keeps up again", || case.committer.pressure() == 0);
    case.committer.stop().expect("an orderly end");
}

fn prefix() -> KeyPrefix {
    KeyPrefix::new(3, Token(0), BucketId(1), b"k", b"")
}

fn put() -> Action {
    Action::Put(Bytes::from_static(b"value"))
}

const OTHER_SHARD: usize = 1;
const ROOMY: u64 = 1 << 40;
const NOT_KNOWN: u64 = u64::MAX;
