//! The committer over a store that fails.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use bytes::Bytes;

use super::support::eventually;
use crate::clock::Clock;
use crate::commit::{
    Committer, CommitterParts, Queued, ReaderParts, Readers, SharedStore, Views, past,
};
use crate::http::{Metrics, SharedStatistics};
use crdt::{Context, Hlc, OpId};
use protocol::keys::KeyPrefix;
use protocol::messages::{ReadRows, Refusal, Selection};
use protocol::shards::Shard;
use protocol::time::Time;
use protocol::vnode::{Action, Command, Limits};
use protocol::vnode_manager::{Input, Output, Past, VnodeManager, VnodeManagerConfig, WriteError};
use ring::{
    BucketId, ClusterId, Layout, NodeId, NodeRole, NodeState, PartitionId, QBits, ReplicaCount,
    Ring, RoleStamp, Roles, Token, VnodeId, Zone,
};
use store::{Engine, Fault, MemoryEngine};
use wire::{Durability, Siblings};

const NODE: NodeId = NodeId(1);
/// A vnode of it.
pub(super) const VNODE: VnodeId = VnodeId {
    n: ReplicaCount::DEFAULT,
    partition: PartitionId(0),
};

/// A committer of one node, and its views.
pub(super) fn committer(
    engine: Arc<MemoryEngine>,
    outputs: Sender<Vec<Output>>,
) -> (Committer, Arc<Views>) {
    committer_over(
        SharedStore::fixed(engine),
        SharedStatistics::new(1),
        outputs,
    )
}

fn committer_over(
    store: SharedStore,
    statistics: SharedStatistics,
    outputs: Sender<Vec<Output>>,
) -> (Committer, Arc<Views>) {
    let views = Arc::new(Views::default());
    let parts = CommitterParts {
        manager: VnodeManager::new(
            NODE,
            VnodeManagerConfig::default(),
            false,
            7,
            Past::default(),
        ),
        readers: readers(&store),
        store,
        disk: None,
        views: Arc::clone(&views),
        clock: Clock::start(),
        metrics: Arc::new(Metrics::new()),
        statistics,
    };
    // The test may have ended.
    let committer = Committer::start(parts, move |written| drop(outputs.send(written)));
    (committer.expect("a thread"), views)
}

/// Readers that only read ahead.
pub(super) fn readers(store: &SharedStore) -> Arc<Readers> {
    let parts = ReaderParts {
        store: store.clone(),
        views: Arc::default(),
        limits: Limits::default(),
        clock: Clock::start(),
    };
    Arc::new(Readers::start(&parts, Shard::ONLY, drop).expect("threads"))
}

/// A ring that this node owns alone.
pub(super) fn one_node_ring() -> Input {
    ring_of(&[NODE])
}

fn ring_of(nodes: &[NodeId]) -> Input {
    let role = NodeRole {
        stamp: RoleStamp {
            counter: 1,
            author: NODE,
        },
        state: NodeState::Normal,
        weight: 100,
        zone: Zone::new("z").expect("a zone"),
    };
    let roles: Roles = nodes.iter().map(|&node| (node, role.clone())).collect();
    let bits = QBits::new(2).expect("four partitions");
    let layout = Layout::first(roles, bits, ReplicaCount::DEFAULT).expect("a layout");
    let ring = Box::new(Ring::new(ClusterId(1), layout));
    Input::Topology {
        ring,
        counts: vec![ReplicaCount::DEFAULT],
        new_counts: Vec::new(),
    }
}

fn prefix() -> KeyPrefix {
    KeyPrefix::new(3, Token(0), BucketId(1), b"k", b"")
}

fn put(ticket: u64) -> Queued {
    let action = Action::Put(Bytes::from_static(b"value"));
    let operation = OpId {
        client: 1,
        sequence: ticket,
    };
    let command = Command::single(prefix(), action, Context::default(), operation);
    let input = Input::Write {
        ticket,
        vnode: VNODE,
        command,
        durability: Durability::Wal,
        stands_in: false,
        until: Time::NEVER,
    };
    Queued { input, bytes: 0 }
}

fn outcome(outputs: &Receiver<Vec<Output>>, of: u64) -> Result<(), WriteError> {
    loop {
        let outputs = outputs
            .recv_timeout(Duration::from_secs(10))
            .expect("an answer");
        for output in outputs {
            match output {
                Output::Written { ticket, result } if ticket == of => return result.map(|_| ()),
                _ => {}
            }
        }
    }
}

#[test]
fn a_full_disk_refuses_writes_until_there_is_space() {
    let engine = Arc::new(MemoryEngine::new());
    let (sender, outputs) = mpsc::channel();
    let (committer, _views) = committer(Arc::clone(&engine), sender);
    committer.submit(vec![
        Queued {
            input: one_node_ring(),
            bytes: 0,
        },
        put(1),
    ]);
    assert_eq!(outcome(&outputs, 1), Ok(()));
    engine.inject(Fault::DiskFull, 1);
    committer.submit(vec![put(2)]);
    assert_eq!(
        outcome(&outputs, 2),
        Err(WriteError::Refused(Refusal::DiskFull))
    );
    engine.heal();
    committer.submit(vec![put(3)]);
    assert_eq!(outcome(&outputs, 3), Ok(()));
    committer.stop().expect("an orderly end");
}

#[test]
fn a_store_that_cannot_be_read_fails_the_batch_and_not_the_node() {
    let engine = Arc::new(MemoryEngine::new());
    let (sender, outputs) = mpsc::channel();
    let (committer, _views) = committer(Arc::clone(&engine), sender);
    committer.submit(vec![
        Queued {
            input: one_node_ring(),
            bytes: 0,
        },
        put(1),
    ]);
    assert_eq!(outcome(&outputs, 1), Ok(()));
    engine.inject(Fault::ReadError, 1);
    committer.submit(vec![put(2)]);
    assert_eq!(
        outcome(&outputs, 2),
        Err(WriteError::Refused(Refusal::Storage))
    );
    committer.submit(vec![put(3)]);
    assert_eq!(outcome(&outputs, 3), Ok(()));
    committer.stop().expect("an orderly end");
}

#[test]
fn small_writes_are_committed_inline_and_failures_are_left_to_the_thread() {
    let engine = Arc::new(MemoryEngine::new());
    let (sender, outputs) = mpsc::channel();
    let (committer, _views) = committer(Arc::clone(&engine), sender.clone());
    committer.submit(vec![Queued::small(one_node_ring()), put(1)]);
    assert_eq!(outcome(&outputs, 1), Ok(()));
    let tickets = Cell::new(1);
    let write = |wanted| {
        tickets.update(|ticket| ticket + 1);
        let mut queued = put(tickets.get());
        let mut is_inline = false;
        if let Input::Write {
            durability,
            command,
            ..
        } = &mut queued.input
        {
            *durability = wanted;
            command.targets[0].siblings = Siblings::Latest;
        }
        committer.enqueue(vec![queued]);
        committer.commit_inline(|written| is_inline = sender.send(written).is_ok());
        (outcome(&outputs, tickets.get()), is_inline)
    };
    // While the committer thread is awake, it takes the write.
    let commits_inline = || write(Durability::Wal) == (Ok(()), true);
    eventually("an inline commit", commits_inline);
    engine.inject(Fault::WriteError, u32::MAX);
    let refused = Err(WriteError::Refused(Refusal::Storage));
    assert_eq!(write(Durability::Wal), (refused, false));
    engine.heal();
    eventually("an inline commit after the failure", commits_inline);
    eventually("an inline commit of a synced write", || {
        write(Durability::Synced) == (Ok(()), true)
    });
    let synced = Output::Synced {
        ticket: tickets.get(),
        result: Ok(()),
    };
    eventually("the sync of that write", || {
        outputs.try_iter().flatten().any(|output| output == synced)
    });
    committer.stop().expect("an orderly end");
}

#[test]
fn what_waits_at_the_end_is_written_and_stamps_go_on() {
    let engine = Arc::new(MemoryEngine::new());
    let (sender, outputs) = mpsc::channel();
    let (committer, _views) = committer(Arc::clone(&engine), sender);
    let mut inputs = vec![Queued {
        input: one_node_ring(),
        bytes: 0,
    }];
    inputs.extend((1..=60).map(put));
    committer.submit(inputs);
    committer.stop().expect("an orderly end");
    let written = outputs.iter().flatten();
    let entered = written.filter(|output| matches!(output, Output::Written { result: Ok(_), .. }));
    assert_eq!(entered.count(), 60);
    let past = past(&*engine).expect("a store that reads");
    assert!(past.stamp > Hlc::default() && past.passed_ms > 0);
}

#[test]
fn vnodes_restart_when_another_shard_has_reopened_the_store() {
    let lost = MemoryEngine::new();
    let open = || Ok(Arc::new(MemoryEngine::new()) as Arc<dyn Engine>);
    let store = SharedStore::new(Arc::new(lost), Arc::new(open));
    let (sender, outputs) = mpsc::channel();
    let (committer, views) = committer_over(store.clone(), SharedStatistics::new(1), sender);
    let input = one_node_ring();
    committer.submit(vec![Queued { input, bytes: 0 }, put(1)]);
    assert_eq!(outcome(&outputs, 1), Ok(()));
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
    let shown = |store: &SharedStore| {
        let read = views.read(&read, &Limits::default(), &*store.borrow());
        read.map(|rows| rows.expect("a store that reads").expect("a small row"))
    };
    let before = shown(&store).expect("the view of the vnode");
    assert_ne!(before.clock, crdt::Clock::default());
    store.reopen(0, || views.begin_all()).expect("a new engine");
    // With the earlier clock, the lost value would look deleted.
    assert!(shown(&store).is_none_or(|rows| rows.clock == crdt::Clock::default()));
    eventually("the vnode restarts", || {
        committer.submit(vec![Queued::small(Input::Tick)]);
        shown(&store).is_some_and(|rows| rows.clock == crdt::Clock::default())
    });
    committer.submit(vec![put(2)]);
    assert_eq!(outcome(&outputs, 2), Ok(()));
    committer.stop().expect("an orderly end");
}

#[test]
fn writes_do_not_wait_for_the_sync_in_the_background() {
    let engine = Arc::new(MemoryEngine::new());
    let (sender, outputs) = mpsc::channel();
    let (committer, _views) = committer(Arc::clone(&engine), sender);
    let input = one_node_ring();
    committer.submit(vec![Queued { input, bytes: 0 }, put(1)]);
    assert_eq!(outcome(&outputs, 1), Ok(()));
    let held = engine.hold_syncs();
    let before = engine.counters().synced_barriers;
    committer.submit(vec![put(2)]);
    assert_eq!(outcome(&outputs, 2), Ok(()));
    eventually("a sync begins", || {
        engine.counters().synced_barriers > before
    });
    committer.submit(vec![put(3)]);
    assert_eq!(outcome(&outputs, 3), Ok(()));
    drop(held);
    committer.stop().expect("an orderly end");
}

#[test]
fn the_end_of_a_catch_up_is_shown_at_once() {
    let store = SharedStore::fixed(Arc::new(MemoryEngine::new()));
    let statistics = SharedStatistics::new(1);
    let (sender, outputs) = mpsc::channel();
    let (committer, _views) = committer_over(store, statistics.clone(), sender);
    committer.submit(vec![Queued::small(ring_of(&[NODE, NodeId(2)]))]);
    eventually("the vnodes wait for the other owner", || {
        statistics.latest().catching_up > 0
    });
    committer.submit(vec![Queued::small(one_node_ring()), put(1)]);
    assert_eq!(outcome(&outputs, 1), Ok(()));
    // The statistics of a batch are published before the next one begins.
    committer.submit(vec![put(2)]);
    assert_eq!(outcome(&outputs, 2), Ok(()));
    assert_eq!(statistics.latest().catching_up, 0);
    committer.stop().expect("an orderly end");
}
