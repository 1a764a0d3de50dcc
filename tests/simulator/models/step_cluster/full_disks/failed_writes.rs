//! So many owners are full that a write cannot reach its quorum.

use super::{count, count_monotonically, monotonic_read, write_strong};
use crate::step_cluster::five;
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use crdt::{Context, OpId};
use protocol::coordinator::{
    ClientOperation, OperationError, OperationResult, ReadOperation, WriteDone,
};
use protocol::disk_space::{Room, RoomGauge};
use protocol::repair::hints::HintConfig;
use protocol::vnode::{Action, Command, Rejected};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, increment};
use wire::StrongAction;

/// Returns two owners with a counter of 1. The disk of the second has just filled up.
fn pair() -> (StepCluster, [NodeId; 2]) {
    let mut cluster = StepCluster::new(2, 2, VnodeManagerConfig::default());
    cluster.advance(5);
    let [roomy, full] = cluster.nodes();
    write(&mut cluster, roomy, 1, Action::Increment(1)).unwrap();
    cluster.set_room(full, Room::Scarce);
    (cluster, [roomy, full])
}

fn write(
    cluster: &mut StepCluster,
    at: NodeId,
    sequence: u64,
    action: Action,
) -> Result<WriteDone, OperationError> {
    cluster.coordinate(at, of_k(cluster, sequence, action), 2, 0, false)
}

/// Returns an operation on the key `k`, which has two replicas.
fn of_k(cluster: &StepCluster, sequence: u64, action: Action) -> Command {
    let operation = OpId {
        client: 1,
        sequence,
    };
    Command::single(cluster.prefix("k"), action, Context::default(), operation)
}

fn is_refused(result: &Result<WriteDone, OperationError>) -> bool {
    matches!(result, Err(OperationError::Rejected(Rejected::OwnersFull)))
}

#[test]
fn a_write_is_stored_nowhere_while_full_owners_rule_out_its_quorum() {
    let (mut cluster, [roomy, full]) = pair();
    cluster.advance(3);
    let clock = cluster.clock(roomy);
    let result = write(&mut cluster, roomy, 2, Action::Increment(1));
    assert!(is_refused(&result), "{result:?}");
    assert_eq!(cluster.clock(roomy), clock);
    write(&mut cluster, roomy, 3, Action::Clear(None)).unwrap();
    cluster.set_room(full, Room::Ample);
    cluster.advance(2);
    write(&mut cluster, roomy, 2, Action::Increment(1)).unwrap();
}

#[test]
fn a_node_reports_its_full_disk_until_its_peers_send_it_writes_again() {
    let (mut cluster, [roomy, full]) = pair();
    cluster.advance(3);
    cluster.set_room(full, Room::Ample);
    while cluster.report(full).disk_problem().is_some() {
        cluster.advance_in_steps(1, 100);
    }
    write(&mut cluster, roomy, 2, Action::Increment(1)).unwrap();
}

#[test]
fn a_reconnected_owner_does_not_count_as_full() {
    let (mut cluster, [roomy, full]) = pair();
    cluster.advance(3);
    cluster.cut(full);
    cluster.set_room(full, Room::Ample);
    cluster.reconnect(full);
    write(&mut cluster, roomy, 2, Action::Increment(1)).unwrap();
}

#[test]
fn the_retry_of_an_applied_write_succeeds_beside_full_owners() {
    let (mut cluster, [roomy, _]) = pair();
    cluster.advance(3);
    let retry = write(&mut cluster, roomy, 1, Action::Increment(1));
    assert!(retry.unwrap().repeated);
}

#[test]
fn stand_ins_make_up_for_full_owners() {
    let mut cluster = five(HintConfig::default());
    let [roomy, second, third, ..] = cluster.nodes::<5>();
    cluster.set_room(second, Room::Scarce);
    cluster.set_room(third, Room::Scarce);
    cluster.advance(3);
    let mut write = |sequence, w, pw, sloppy| {
        let command = increment(sequence);
        cluster.coordinate(roomy, command, w, pw, sloppy)
    };
    assert!(is_refused(&write(1, 2, 0, false)));
    assert!(is_refused(&write(2, 2, 2, true)));
    assert_eq!(write(3, 2, 0, true).unwrap().stand_ins, 1);
    write(4, 1, 0, false).unwrap();
}

#[test]
fn a_write_that_fails_before_the_full_disk_is_known_leaves_its_key_usable() {
    let (mut cluster, [roomy, full]) = pair();
    let result = write(&mut cluster, roomy, 2, Action::Increment(1));
    assert!(matches!(result, Err(OperationError::BelowQuorum { .. })));
    cluster.advance(3);
    cluster.set_room_for_reads(full, false);
    let read = monotonic_read(&cluster);
    assert_eq!(count(&mut cluster, roomy, read), None);
    let before_removal = ReadOperation {
        precedes_removal: true,
        ..monotonic_read(&cluster)
    };
    assert_eq!(count(&mut cluster, roomy, before_removal), Some(2));
    write(&mut cluster, roomy, 3, Action::Clear(None)).unwrap();
    assert_eq!(count_monotonically(&mut cluster, full), 0);
}

#[test]
fn reads_use_at_most_half_of_the_space_that_they_find() {
    let (mut cluster, [roomy, full]) = pair();
    let gauge = RoomGauge::new(RoomGauge::LEAST);
    let has_room =
        |cluster: &StepCluster| gauge.has_room_for_reads(cluster.manager(full).free_for_reads());
    // Other files have taken half of the reserve at once.
    let free = RoomGauge::LEAST / 2;
    cluster.set_free_bytes(full, free);
    assert!(has_room(&cluster));
    let mut fetched = 0;
    while has_room(&cluster) {
        let value = Update::Assign(vec![7; 100_000].into());
        fetched += 100_000;
        cluster
            .write_at(
                roomy,
                of_k(&cluster, fetched, Action::one(Leaf::Register, value)),
                false,
            )
            .unwrap();
        let read = ClientOperation::Read(monotonic_read(&cluster));
        assert!(matches!(
            cluster.operate(roomy, read),
            OperationResult::Read(Ok(_))
        ));
        cluster.set_free_bytes(full, free - fetched);
    }
    assert!(
        fetched.abs_diff(RoomGauge::LEAST / 16) < 100_000,
        "{fetched}"
    );
    cluster.set_room(full, Room::Ample);
    cluster.advance(1);
    assert!(has_room(&cluster));
}

/// Returns two owners with a strong key. The disk of the second has just filled up.
fn strong_pair() -> (StepCluster, [NodeId; 2]) {
    let config = VnodeManagerConfig::default;
    let ring = StepCluster::new(2, 2, config()).ring().clone();
    let mut cluster = StepCluster::with_strong_keys(2, ring, config());
    cluster.advance(10);
    let [roomy, full] = cluster.nodes();
    assert!(write_strong(&mut cluster, roomy.0, 1, Some(b"old")));
    cluster.set_room(full, Room::Scarce);
    (cluster, [roomy, full])
}

#[test]
fn a_strong_write_is_not_proposed_while_full_owners_rule_out_a_majority() {
    let (mut cluster, [roomy, _]) = strong_pair();
    cluster.advance(3);
    let rows = cluster.user_rows(roomy);
    assert!(!write_strong(&mut cluster, roomy.0, 2, Some(b"new")));
    assert_eq!(cluster.user_rows(roomy), rows);
    assert!(write_strong(&mut cluster, roomy.0, 3, None));
}

#[test]
fn a_strong_write_that_fails_before_the_full_disk_is_known_leaves_its_key_usable() {
    let (mut cluster, [roomy, _]) = strong_pair();
    assert!(!write_strong(&mut cluster, roomy.0, 2, Some(b"new")));
    cluster.advance(3);
    let read = cluster.send_strong(roomy, "k", 3, StrongAction::Get);
    cluster.await_strong(read).unwrap();
    assert!(write_strong(&mut cluster, roomy.0, 4, None));
}
