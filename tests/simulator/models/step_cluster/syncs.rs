//! Writes with the durability `synced`, beside disks whose syncs hang or fail.

use std::time::Duration;

use crdt::kinds::Leaf;
use protocol::coordinator::{ClientOperation, OperationError, OperationResult, ReadOperation};
use protocol::messages::{Refusal, Selection};
use protocol::mutants::{Mutant, assert_catches};
use protocol::vnode::{Action, Command};
use protocol::vnode_manager::{Output, VnodeManagerConfig};
use ring::{ClusterId, NodeId, QBits, Region, ReplicaCount, Zone};
use simulator::rings::of_zones;
use simulator::step_cluster::{StepCluster, command, put};
use wire::{Durability, Scope};

#[test]
fn any_two_synced_owners_acknowledge_and_one_does_not() {
    for slow in 0..3 {
        let mut cluster = owners_and_stand_ins();
        let nodes = cluster.nodes::<5>();
        cluster.stall_disk(nodes[slow]);
        assert_eq!(write(&mut cluster, 1, Scope::Local, false), Ok(2));
        cluster.stall_disk(nodes[(slow + 1) % 3]);
        assert!(is_short(write(&mut cluster, 2, Scope::Local, false)));
        let retry = write(&mut cluster, 2, Scope::Local, false);
        assert!(is_short(retry), "a retry waits for syncs too");
        cluster.resume_disk(nodes[slow]);
        assert_eq!(write(&mut cluster, 2, Scope::Local, false), Ok(2));
    }
}

#[test]
fn a_second_delete_waits_for_the_sync_of_the_first() {
    assert_catches(Mutant::UnchangedAcknowledgedAtOnce, || {
        let mut cluster = owners_and_stand_ins();
        let nodes = cluster.nodes::<5>();
        let send = |cluster: &mut StepCluster, sequence, action| {
            coordinate(cluster, command(sequence, action), Scope::Local, false)
        };
        assert!(send(&mut cluster, 1, Action::Increment(5)).is_ok());
        nodes.iter().for_each(|&node| cluster.stall_disk(node));
        let delete = Action::Clear(Some(Leaf::Share));
        assert!(send(&mut cluster, 2, delete.clone()).is_err());
        let early = send(&mut cluster, 3, delete.clone());
        cluster.resume_disk(nodes[0]);
        let with_one = send(&mut cluster, 4, delete.clone());
        cluster.resume_disk(nodes[2]);
        early.is_err() && with_one.is_err() && send(&mut cluster, 5, delete).is_ok()
    });
}

#[test]
fn a_stand_in_acknowledges_only_what_it_has_synced() {
    let mut cluster = owners_and_stand_ins();
    let [_, second, third, one, other] = cluster.nodes();
    cluster.cut(second);
    cluster.cut(third);
    cluster.stall_disk(one);
    cluster.stall_disk(other);
    assert!(is_short(write(&mut cluster, 1, Scope::Local, true)));
    cluster.resume_disk(one);
    assert_eq!(write(&mut cluster, 2, Scope::Local, true), Ok(2));
}

#[test]
fn a_relay_counts_only_synced_owners_and_need_not_be_one_of_them() {
    for slow in 0..3 {
        let zones = ["east", "east", "east", "west", "west", "west"].into_iter();
        let zones = zones.map(|name| Zone::default().in_region(Region::new(name).unwrap()));
        let n = ReplicaCount::DEFAULT;
        let ring = of_zones(ClusterId(1), zones, QBits::new(0).unwrap(), n);
        let mut cluster = StepCluster::on_ring(6, ring, vec![n]);
        cluster.advance(3);
        cluster.stall_disk(NodeId(4 + slow));
        assert!(write(&mut cluster, 1, Scope::Each, false).is_ok());
        cluster.stall_disk(NodeId(4 + (slow + 1) % 3));
        let short = write(&mut cluster, 2, Scope::Each, false);
        assert!(matches!(short, Err(OperationError::BelowQuorum { .. })));
    }
}

#[test]
fn a_monotonic_read_shows_only_what_a_majority_has_synced() {
    let mut cluster = owners_and_stand_ins();
    let [first, second, third, _, _] = cluster.nodes();
    cluster.stall_disk(second);
    cluster.stall_disk(third);
    assert!(is_short(write(&mut cluster, 1, Scope::Local, false)));
    let read = |cluster: &mut StepCluster, durability| {
        let selection = Selection::Key(cluster.prefix("k"));
        let deadline = cluster.now().time.after(Duration::from_secs(1));
        let read = ReadOperation {
            monotonic: Some(durability),
            ..ReadOperation::new(cluster.vnode(), selection, 2, deadline)
        };
        let result = cluster.operate(first, ClientOperation::Read(read));
        matches!(result, OperationResult::Read(Ok(_)))
    };
    assert!(read(&mut cluster, Durability::Wal));
    assert!(!read(&mut cluster, Durability::Synced));
    cluster.resume_disk(second);
    assert!(read(&mut cluster, Durability::Synced));
}

#[test]
fn a_sync_acknowledges_only_the_batches_from_before_its_start() {
    assert_catches(Mutant::LaterBatchesAcknowledged, || {
        let (mut cluster, node) = two_writes_during_one_sync();
        cluster.end_sync(node, true) == [synced(1, Ok(()))]
            && cluster.end_sync(node, true) == [synced(2, Ok(()))]
    });
}

#[test]
fn a_failed_sync_acknowledges_nothing() {
    assert_catches(Mutant::FailedSyncAcknowledged, || {
        let (mut cluster, node) = two_writes_during_one_sync();
        cluster.end_sync(node, false) == [1, 2].map(|it| synced(it, Err(Refusal::Storage)))
    });
}

#[test]
fn a_vnode_that_restarts_during_a_sync_acknowledges_nothing() {
    let (mut cluster, node) = two_writes_during_one_sync();
    cluster.fail_batch(node);
    assert_eq!(cluster.end_sync(node, true), []);
    assert_eq!(cluster.end_sync(node, true), []);
}

#[test]
fn a_vnode_that_restarts_during_a_sync_trims_its_log_without_a_further_write() {
    assert_catches(Mutant::RestartedVnodeStaysUnsynced, || {
        let mut cluster = StepCluster::new(1, 1, VnodeManagerConfig::default());
        let [node] = cluster.nodes();
        cluster.advance(3);
        cluster.stall_disk(node);
        cluster.write_at(node, put(1), false).unwrap();
        cluster.fail_batch(node);
        cluster.resume_disk(node);
        cluster.advance(30);
        let vnode = cluster.manager(node).vnode(cluster.vnode()).unwrap();
        vnode.logged_events() == 0
    });
}

fn owners_and_stand_ins() -> StepCluster {
    let mut cluster = StepCluster::new(5, 3, VnodeManagerConfig::default());
    cluster.advance(3);
    cluster
}

/// The first write begins a sync that hangs, and the second one is written meanwhile.
fn two_writes_during_one_sync() -> (StepCluster, NodeId) {
    let mut cluster = owners_and_stand_ins();
    let [node, ..] = cluster.nodes::<5>();
    cluster.stall_disk(node);
    for sequence in [1, 2] {
        assert!(cluster.write_at(node, put(sequence), false).is_ok());
    }
    (cluster, node)
}

fn synced(ticket: u64, result: Result<(), Refusal>) -> Output {
    Output::Synced { ticket, result }
}

/// Puts a key with w = 2 through the first owner, or with regions through an owner in the east.
/// Returns how many nodes have acknowledged.
fn write(
    cluster: &mut StepCluster,
    sequence: u64,
    scope: Scope,
    sloppy: bool,
) -> Result<u8, OperationError> {
    coordinate(cluster, put(sequence), scope, sloppy)
}

fn coordinate(
    cluster: &mut StepCluster,
    command: Command,
    scope: Scope,
    sloppy: bool,
) -> Result<u8, OperationError> {
    let mut operation = cluster.operation(command, 2, 0, sloppy);
    if let ClientOperation::Write(write) = &mut operation {
        write.durability = Durability::Synced;
        write.scope = scope;
    }
    let first = match scope {
        Scope::Local => cluster.nodes::<5>()[0],
        Scope::Each => NodeId(1),
    };
    match cluster.operate(first, operation) {
        OperationResult::Written(done) => done.map(|done| done.acks),
        other => panic!("{other:?}"),
    }
}

fn is_short(result: Result<u8, OperationError>) -> bool {
    matches!(result, Err(OperationError::BelowQuorum { acks: 1, .. }))
}
