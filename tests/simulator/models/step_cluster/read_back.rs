//! Writes that return the key's state.

use bytes::Bytes;

use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use crdt::kinds::rules::Update;
use protocol::coordinator::{ClientOperation, OperationResult, WriteDone, WriteOperation};
use protocol::messages::Selection;
use protocol::time::Time;
use protocol::vnode::{Action, Command};
use protocol::vnode_manager::VnodeManagerConfig;
use simulator::step_cluster::{StepCluster, command};
use wire::{Durability, Scope};

const MESSAGE_BYTES: usize = 1_000;

/// Returns a write that returns the state of its key.
fn returning(cluster: &StepCluster, sequence: u64, action: Action) -> ClientOperation {
    ClientOperation::Write(WriteOperation {
        vnode: cluster.vnode(),
        command: Command {
            read_back: Some(Box::new(Selection::Key(cluster.prefix("k")))),
            ..command(sequence, action)
        },
        w: 3,
        pw: 0,
        scope: Scope::Local,
        sloppy: false,
        durability: Durability::Wal,
        session: None,
        insists: false,
        deadline: Time::NEVER,
    })
}

fn done(result: OperationResult) -> WriteDone {
    match result {
        OperationResult::Written(Ok(done)) => done,
        other => panic!("{other:?}"),
    }
}

/// Adds an element that takes up most of a message.
fn add_element(cluster: &mut StepCluster, sequence: u64) -> WriteDone {
    let [first, ..] = cluster.nodes::<3>();
    let element = Bytes::from(sequence.to_string().repeat(MESSAGE_BYTES * 2 / 3));
    let add = Action::each(Leaf::Element, vec![element], &Update::Add);
    let write = returning(cluster, sequence, add);
    done(cluster.operate(first, write))
}

#[test]
fn concurrent_increments_each_return_the_count_after_their_own() {
    let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
    cluster.advance(3);
    let [first, ..] = cluster.nodes::<3>();
    let increment = |sequence| returning(&cluster, sequence, Action::Increment(1));
    let increments = (1..=40).map(increment).collect();
    let count = |result| {
        let rows = done(result).rows.unwrap();
        let shares = rows.values().map(|row| Share::of(row).unwrap());
        shares.map(|share| share.added().total).sum()
    };
    let results = cluster.operate_all(first, increments).into_iter();
    let counts: Vec<i128> = results.map(count).collect();
    assert_eq!(counts, Vec::from_iter(1..=40));
}

#[test]
fn a_write_succeeds_at_once_without_a_state_that_is_too_large() {
    let mut config = VnodeManagerConfig::default();
    config.limits.message_bytes = MESSAGE_BYTES;
    let mut cluster = StepCluster::new(3, 3, config);
    cluster.advance(3);
    assert!(add_element(&mut cluster, 1).rows.is_some());
    let done = add_element(&mut cluster, 2);
    assert_eq!((done.acks, done.rows), (3, None));
}
