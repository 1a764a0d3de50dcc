//! Bugs that the simulator found, each as a minimal sequence of steps. The comment of each test
//! describes the bug.

use bytes::Bytes;

use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Context, Dot, Hlc, OpId};
use protocol::keys::KeyPrefix;
use protocol::messages::{Change, Pull};
use protocol::storage::{Stage, Table};
use protocol::time::{Moment, Time};
use protocol::vnode::{
    Action, Command, Conditions, Limits, Sending, Vnode, VnodeSetup, mark_all_catching_up,
};
use protocol::vnode_manager::{Input, Past, VnodeManager, VnodeManagerConfig};
use ring::{BucketId, ClusterId, NodeId, PartitionId, QBits, ReplicaCount, Ring, Token, VnodeId};
use simulator::rings::of_equal_nodes;
use store::{Engine, MemoryEngine};
use wire::Durability;

/// A vnode that started without reachable peers waited for nobody, and counted for reads at once.
#[test]
fn a_vnode_that_lost_data_waits_for_the_other_owners() {
    let engine = MemoryEngine::new();
    assert!(
        started(&engine, true, 1)
            .vnodes()
            .all(Vnode::is_catching_up)
    );
}

/// The next process did not know that the vnode was incomplete.
#[test]
fn a_crash_while_catching_up_does_not_end_the_catching_up() {
    let engine = MemoryEngine::new();
    started(&engine, true, 1);
    engine.crash_process();
    assert!(
        started(&engine, false, 2)
            .vnodes()
            .all(Vnode::is_catching_up)
    );
}

/// The process ended before its first batch, which would have stored that the vnode is incomplete.
#[test]
fn a_crash_before_the_first_batch_does_not_end_the_catching_up() {
    let engine = MemoryEngine::new();
    let disk = &engine;
    let recover = || Vnode::recover(id(), setup(1), disk).expect("the disk has no errors");
    let mut stage = Stage::new(disk);
    recover().checkpoint(&mut stage);
    engine
        .write(&stage.into_changes())
        .expect("no fault is injected");
    assert!(!recover().is_catching_up());
    let marks = mark_all_catching_up(disk).expect("the disk has no errors");
    engine.write(&marks).expect("no fault is injected");
    assert!(recover().is_catching_up());
}

/// The only disk with the winning copy may be lost, so a cancellation must bring that copy along.
#[test]
fn a_duplicate_increment_is_cancelled_at_once_and_pulled_with_the_winning_copy() {
    let mut winner = TestVnode::begin(1);
    let mut loser = TestVnode::begin(2);
    let first = winner.write(1, Action::Increment(5), Context::default());
    let duplicate = loser.write(1, Action::Increment(5), Context::default());
    winner.receive(&duplicate);
    let mut want = winner.vnode.clock().dots().difference(&dots(&duplicate));
    want = want.difference(&dots(&first));
    let cancellation = want.iter().next().expect("it is cancelled at once");
    let pull = Pull {
        vnode: id(),
        incarnation: 2,
        want: [cancellation].into_iter().collect(),
        have: loser.vnode.clock().clone(),
        need: None,
    };
    let stage = Stage::new(&winner.engine);
    let pulled = winner.vnode.answer_pull(&pull, &Limits::default(), &stage);
    let events = pulled.expect("the disk has no errors").bundle.events;
    assert!(events.contains(&first[0].event));
}

/// A removal that is transferred without its event stays in effect even if the event is lost.
#[test]
fn a_pulled_row_comes_with_every_event_that_changed_it() {
    let mut source = TestVnode::begin(1);
    let first = source.write(1, Action::Put("old".into()), Context::default());
    let seen = Context::of(dots(&first));
    let removal = source.write(2, Action::Clear(Some(Leaf::Value)), seen);
    let second = source.write(3, Action::Put("new".into()), Context::default());
    let mut have = crdt::Clock::default();
    have.insert(first[0].event.dot);
    let pull = Pull {
        vnode: id(),
        incarnation: 2,
        want: dots(&second),
        have,
        need: None,
    };
    let disk = &source.engine;
    let pulled = source
        .vnode
        .answer_pull(&pull, &Limits::default(), &Stage::new(disk));
    let events = pulled.expect("the disk has no errors").bundle.events;
    assert!(events.iter().any(|event| event.dot == removal[0].event.dot));
}

/// A counter share is a running total. Without its earlier increments, a retry of one of them
/// counted twice.
#[test]
fn a_counter_share_is_not_applied_without_the_earlier_increments_it_includes() {
    let mut source = TestVnode::begin(1);
    let mut other = TestVnode::begin(2);
    let first = source.write(1, Action::Increment(5), Context::default());
    let second = source.write(2, Action::Increment(7), Context::default());
    assert!(other.lacks(&second));
    assert!(!other.lacks(&first));
    other.receive(&first);
    assert!(!other.lacks(&second));
}

/// The vnode started with the clock that the store still had, and the same batch removed its rows.
#[test]
fn a_vnode_that_one_batch_drops_and_gives_back_starts_empty() {
    let n = ReplicaCount::new(4).expect("a valid number of replicas");
    let id = VnodeId { n, ..id() };
    let topology = |nodes: u64| Input::Topology {
        new_counts: Vec::new(),
        ring: Box::new(of_equal_nodes(
            ClusterId(1),
            nodes,
            bits(),
            ReplicaCount::DEFAULT,
        )),
        counts: vec![n],
    };
    let engine = MemoryEngine::new();
    let config = VnodeManagerConfig::default();
    let mut replica = VnodeManager::new(NodeId(4), config, false, 1, Past::default());
    let mut handle = |inputs: Vec<Input>| {
        let commit = replica.handle_batch(Moment::default(), inputs, &engine);
        let commit = commit.expect("the disk has no errors");
        engine.write(&commit.changes).expect("no fault is injected");
        let vnode = replica.vnode(id).expect("this node owns it");
        let rows = engine.statistics().rows[Table::Data.index()];
        (vnode.clock() == &crdt::Clock::default(), rows)
    };
    let prefix = KeyPrefix::new(4, Token(1), BucketId(1), b"k", b"");
    let operation = OpId {
        client: 1,
        sequence: 1,
    };
    let put = Input::Write {
        ticket: 1,
        vnode: id,
        command: Command::single(
            prefix,
            Action::Put("value".into()),
            Context::default(),
            operation,
        ),
        durability: Durability::Wal,
        stands_in: false,
        until: Time::NEVER,
    };
    assert_eq!(handle(vec![topology(4), put]), (false, 1));
    assert_eq!(handle(vec![topology(3), topology(4)]), (true, 0));
}

/// A vnode with its own disk.
struct TestVnode {
    engine: MemoryEngine,
    vnode: Vnode,
}

impl TestVnode {
    fn begin(node: u64) -> Self {
        let engine = MemoryEngine::new();
        let recovered = Vnode::recover(id(), setup(node), &engine);
        let vnode = recovered.expect("the disk has no errors");
        Self { engine, vnode }
    }

    fn write(&mut self, sequence: u64, action: Action, context: Context) -> Vec<Change> {
        let operation = OpId {
            client: 1,
            sequence,
        };
        let command = Command::single(prefix(), action, context, operation);
        let written = self.commit(|vnode, stage| {
            vnode.write(
                Hlc::at(sequence),
                &command,
                &Limits::default(),
                &Conditions::default(),
                stage,
            )
        });
        let written = written
            .expect("the disk has no errors")
            .expect("the write is accepted");
        let Sending::Changes(changes) = written.sending else {
            panic!("{written:?} is a retry")
        };
        changes
    }

    fn lacks(&self, changes: &[Change]) -> bool {
        self.vnode.lacks_increments(changes).is_some()
    }

    fn receive(&mut self, changes: &[Change]) {
        let received = self.commit(|vnode, stage| vnode.receive(Hlc::at(1), changes, stage));
        received.expect("the disk has no errors");
    }

    fn commit<T>(&mut self, work: impl FnOnce(&mut Vnode, &mut Stage<'_>) -> T) -> T {
        let disk = &self.engine;
        let mut stage = Stage::new(disk);
        let done = work(&mut self.vnode, &mut stage);
        self.engine
            .write(&stage.into_changes())
            .expect("no fault is injected");
        done
    }
}

fn setup(node: u64) -> VnodeSetup {
    VnodeSetup {
        node: NodeId(node),
        bits: bits(),
        nonce: node,
        may_lack_writes: false,
    }
}

/// Starts one of three nodes and commits its first batch.
fn started(engine: &MemoryEngine, behind: bool, seed: u64) -> VnodeManager {
    let config = VnodeManagerConfig::default();
    let mut replica = VnodeManager::new(NodeId(1), config, behind, seed, Past::default());
    let topology = Input::Topology {
        ring: Box::new(ring()),
        counts: vec![ReplicaCount::DEFAULT],
        new_counts: Vec::new(),
    };
    let commit = replica.handle_batch(Moment::default(), vec![topology], engine);
    let commit = commit.expect("the disk has no errors");
    engine.write(&commit.changes).expect("no fault is injected");
    let barrier = if commit.barrier == Durability::Memory {
        Durability::Memory
    } else {
        Durability::Wal
    };
    engine.barrier(barrier).expect("no fault is injected");
    replica
}

fn ring() -> Ring {
    of_equal_nodes(ClusterId(1), 3, bits(), ReplicaCount::DEFAULT)
}

fn dots(changes: &[Change]) -> DotSet {
    let mut dots = DotSet::default();
    changes
        .iter()
        .map(|change| change.event.dot)
        .for_each(|dot: Dot| dots.insert(dot));
    dots
}

fn bits() -> QBits {
    QBits::new(0).expect("a ring may have one partition")
}

fn id() -> VnodeId {
    VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(0),
    }
}

fn prefix() -> KeyPrefix {
    KeyPrefix::new(3, Token(1), BucketId(1), &Bytes::from_static(b"k"), b"")
}
