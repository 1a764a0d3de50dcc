//! Writes that return the key's state.

use bytes::Bytes;

use protocol::coordinator::{ClientOperation, OperationResult, WriteDone, WriteOperation};
use protocol::messages::Selection;
use protocol::replica::ReplicaConfig;
use protocol::time::Time;
use protocol::vnode::Action;
use simulator::step_cluster::{StepCluster, command};
use wire::{Durability, Scope};

const MESSAGE_BYTES: usize = 1_000;

/// Adds a sibling that takes up most of a message.
fn add_sibling(cluster: &mut StepCluster, sequence: u64) -> WriteDone {
    let [first, ..] = cluster.nodes::<3>();
    let value = Bytes::from(vec![7; MESSAGE_BYTES * 2 / 3]);
    let write = WriteOperation {
        vnode: cluster.vnode(),
        command: command(sequence, Action::Put(value)),
        w: 3,
        pw: 0,
        scope: Scope::Local,
        sloppy: false,
        durability: Durability::Wal,
        read_back: Some(Selection::Key(cluster.prefix("k"))),
        session: None,
        deadline: Time::NEVER,
    };
    match cluster.operate(first, sequence, ClientOperation::Write(write)) {
        OperationResult::Written(Ok(done)) => done,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_write_succeeds_at_once_without_a_state_that_is_too_large() {
    let mut config = ReplicaConfig::default();
    config.limits.message_bytes = MESSAGE_BYTES;
    let mut cluster = StepCluster::new(3, 3, config);
    assert!(add_sibling(&mut cluster, 1).rows.is_some());
    let done = add_sibling(&mut cluster, 2);
    assert_eq!((done.acks, done.rows), (3, None));
}
