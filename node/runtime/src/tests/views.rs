//! Rows and clocks that are read beside the committer always belong together.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{iter, thread};

use bytes::Bytes;
use serde_bytes::ByteBuf;

use super::committer::{VNODE, committer, one_node_ring};
use super::support::eventually;
use crate::commit::{Queued, Views};
use crdt::kinds::Leaf;
use crdt::{Context, OpId};
use protocol::keys::KeyPrefix;
use protocol::messages::{Range, ReadRows, Selection};
use protocol::server::RowsWithClock;
use protocol::storage::{KeyRange, Source, SourceError, Stage, Table, Visit, WriteBatch};
use protocol::time::Time;
use protocol::vnode::{Action, Command, Limits};
use protocol::vnode_manager::{Input, Output};
use ring::{BucketId, PartitionId, ReplicaCount, Token, VnodeId};
use store::{Backlog, Engine, EngineStatistics, MemoryEngine, Reader, StoreError};
use wire::Durability;

#[test]
fn pairs_of_row_and_clock_are_never_torn() {
    let engine = Arc::new(MemoryEngine::new());
    let (sender, outputs) = mpsc::channel();
    let (committer, views) = committer(Arc::clone(&engine), sender);
    committer.submit(vec![Queued {
        input: one_node_ring(),
        bytes: 0,
    }]);
    let vnode = VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(0),
    };
    let prefix = KeyPrefix::new(3, Token(0), BucketId(1), b"k", b"");
    let stop = Arc::new(AtomicBool::new(false));
    let selection = Selection::Row(prefix.row(Leaf::Value, b""));
    let read = ReadRows {
        vnode,
        selection,
        whole_clock: false,
        durable: None,
        bodies_up_to: None,
        archive: None,
        with_windows: false,
        shown_at_ms: None,
    };
    let stopped = Arc::clone(&stop);
    let reader = thread::spawn(move || read_until(&stopped, &read, &views, &engine));
    let mut context = Context::default();
    for sequence in 1..=WRITES {
        let action = Action::Put(Bytes::from_static(b"value"));
        let operation = OpId {
            client: 1,
            sequence,
        };
        let command = Command::single(prefix.clone(), action, context.clone(), operation);
        let durability = Durability::Memory;
        let input = Input::Write {
            ticket: sequence,
            vnode,
            command,
            durability,
            stands_in: false,
            until: Time::NEVER,
        };
        committer.submit(vec![Queued { input, bytes: 0 }]);
        context = written(&outputs);
    }
    stop.store(true, Ordering::Relaxed);
    let seen = reader.join().expect("no pair was torn");
    assert!(seen > 0 && seen <= WRITES, "{seen}");
    committer.stop().expect("an orderly end");
}

#[test]
fn a_monotonic_read_does_without_the_committer_only_if_the_log_has_what_it_shows() {
    let engine = Arc::new(MemoryEngine::new());
    let (sender, outputs) = mpsc::channel();
    let (committer, views) = committer(Arc::clone(&engine), sender);
    committer.submit(vec![Queued::small(one_node_ring())]);
    let prefix = KeyPrefix::new(3, Token(0), BucketId(1), b"k", b"");
    let read = ReadRows {
        vnode: VNODE,
        selection: Selection::Key(prefix.clone()),
        whole_clock: true,
        durable: Some(Durability::Wal),
        bodies_up_to: None,
        archive: None,
        with_windows: false,
        shown_at_ms: None,
    };
    let write = |sequence, durability| {
        let action = Action::Put(Bytes::from_static(b"value"));
        let operation = OpId {
            client: 1,
            sequence,
        };
        committer.submit(vec![Queued::small(Input::Write {
            ticket: sequence,
            vnode: VNODE,
            command: Command::single(prefix.clone(), action, Context::default(), operation),
            durability,
            stands_in: false,
            until: Time::NEVER,
        })]);
        written(&outputs);
    };
    let limits = Limits::default();
    let versions = |rows: Option<RowsWithClock>| {
        let rows = rows?
            .expect("a store that reads")
            .expect("a small key")
            .rows;
        Some(rows.iter().map(|keyed| keyed.row.versions().len()).sum())
    };
    let mut sequence = 0;
    // Housekeeping may have written another batch since.
    eventually("a view answers", || {
        sequence += 1;
        write(sequence, Durability::Wal);
        versions(views.read(&read, &limits, &*engine)).is_some()
    });
    write(sequence + 1, Durability::Memory);
    let at_once = versions(views.read(&read, &limits, &*engine));
    let shown = at_once.max(versions(views.read_waiting(&read, &limits, &*engine)));
    engine.crash_process();
    let row = prefix.row(Leaf::Value, b"");
    let kept = Stage::new(&*engine).row(&row).expect("a row");
    assert!(shown.unwrap_or(0) <= kept.versions().len(), "{shown:?}");
    committer.stop().expect("an orderly end");
}

/// Reads until told to stop; gives the last dot's counter.
fn read_until(stop: &AtomicBool, read: &ReadRows, views: &Views, engine: &MemoryEngine) -> u64 {
    let mut seen = 0;
    let limits = Limits::default();
    let mut of_key = read.clone();
    if let Selection::Row(key) = &read.selection {
        of_key.selection = Selection::Key(key.prefix());
    }
    let at_once = iter::repeat_with(|| views.read(read, &limits, engine));
    let pairs = at_once.flat_map(|pair| [pair, views.read_waiting(&of_key, &limits, engine)]);
    for pair in pairs
        .take_while(|_| !stop.load(Ordering::Relaxed))
        .flatten()
    {
        let pair = pair.expect("a store that reads").expect("a small row");
        for dot in pair.rows.iter().flat_map(|row| row.row.versions().keys()) {
            // Every write goes to this row and covers the one before, so the clock that belongs to
            // a version ends with its dot.
            assert_eq!(pair.clock.base(dot.actor), dot.counter);
            seen = seen.max(dot.counter);
        }
    }
    seen
}

/// An empty store in whose vnode a commit begins during each scan.
#[derive(Debug)]
struct Disturbed {
    views: Arc<Views>,
    scans: AtomicUsize,
}

impl Source for Disturbed {
    fn get(&self, _: Table, _: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        Ok(None)
    }

    fn scan_range(&self, _: Table, _: KeyRange<'_>, _: &mut Visit<'_>) -> Result<(), SourceError> {
        self.scans.fetch_add(1, Ordering::Relaxed);
        self.views.begin(&[VNODE]);
        Ok(())
    }
}

impl Engine for Disturbed {
    fn read_memory(&self, _: &mut Reader<'_>) -> bool {
        false
    }

    fn read_snapshot(&self, read: &mut Reader<'_>) {
        read(self);
    }

    fn has_in_memory(&self, _: &[u8]) -> bool {
        false
    }

    fn write(&self, _: &WriteBatch) -> Result<(), StoreError> {
        Ok(())
    }

    fn barrier(&self, _: Durability) -> Result<(), StoreError> {
        Ok(())
    }

    fn statistics(&self) -> EngineStatistics {
        EngineStatistics::default()
    }

    fn backlog(&self) -> Backlog {
        Backlog::default()
    }
}

#[test]
fn a_listing_that_meets_a_write_is_neither_repeated_nor_left_to_the_committer() {
    let (sender, _outputs) = mpsc::channel();
    let (committer, views) = committer(Arc::new(MemoryEngine::new()), sender);
    committer.submit(vec![Queued::small(one_node_ring())]);
    let range = Range {
        from: ByteBuf::new(),
        to: ByteBuf::from([u8::MAX]),
        reverse: false,
        limit: None,
    };
    let bucket = BucketId(1);
    let read = ReadRows {
        vnode: VNODE,
        selection: Selection::Keys { bucket, range },
        whole_clock: false,
        durable: None,
        bodies_up_to: None,
        archive: None,
        with_windows: false,
        shown_at_ms: None,
    };
    let scans = AtomicUsize::new(0);
    let store = Disturbed { views, scans };
    eventually("the vnode has a view", || {
        store.views.is_worth_waiting(&read, &store)
    });
    committer.stop().expect("an orderly end");
    let rows = store.views.read_waiting(&read, &Limits::default(), &store);
    assert!(matches!(rows, Some(Ok(Ok(_)))), "{rows:?}");
    assert_eq!(store.scans.into_inner(), 1);
}

fn written(outputs: &mpsc::Receiver<Vec<Output>>) -> Context {
    loop {
        let outputs = outputs
            .recv_timeout(Duration::from_secs(10))
            .expect("an answer");
        for output in outputs {
            if let Output::Written { result, .. } = output {
                return result.expect("a write that is entered").contexts.remove(0);
            }
        }
    }
}

const WRITES: u64 = 5_000;
