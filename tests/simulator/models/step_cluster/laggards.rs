//! A node that does not keep up sends clients to the other owners, as long as those do.

use bytes::Bytes;

use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use protocol::coordinator::{ClientOperation, OperationError, OperationResult, WriteOperation};
use protocol::disk_space::Room;
use protocol::time::Time;
use protocol::vnode::{Action, Command};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, command, put};

/// Returns a cluster whose first owners have missed a write for ten seconds.
fn with_full_disks(full: usize) -> (StepCluster, [NodeId; 3]) {
    let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
    cluster.advance(3);
    let owners: [NodeId; 3] = cluster.nodes();
    owners[..full]
        .iter()
        .for_each(|&owner| cluster.set_room(owner, Room::Scarce));
    cluster.coordinate(owners[2], put(1), 1, 0, false).unwrap();
    cluster.advance(15);
    (cluster, owners)
}

fn steps_back(cluster: &mut StepCluster, owner: NodeId, w: u8) -> bool {
    matches!(
        cluster.coordinate(owner, put(2), w, 0, false),
        Err(OperationError::Lagging)
    )
}

#[test]
fn a_lagging_owner_refuses_what_the_others_can_do_until_it_has_caught_up() {
    let (mut cluster, [sick, healthy, _]) = with_full_disks(1);
    assert!(steps_back(&mut cluster, sick, 2));
    assert!(!steps_back(&mut cluster, sick, 3));
    assert!(!steps_back(&mut cluster, healthy, 2));
    cluster.set_room(sick, Room::Ample);
    cluster.advance(15);
    assert!(!steps_back(&mut cluster, sick, 2));
}

#[test]
fn nobody_is_excluded_when_most_owners_lag() {
    let (mut cluster, owners) = with_full_disks(2);
    assert!(
        owners
            .iter()
            .all(|&owner| !steps_back(&mut cluster, owner, 2))
    );
}

#[test]
fn a_lagging_owner_serves_again_when_another_one_fails() {
    let (mut cluster, [sick, failed, _]) = with_full_disks(1);
    cluster.cut(failed);
    cluster.advance(5);
    assert!(!steps_back(&mut cluster, sick, 2));
}

/// Returns a write with `events` events.
fn add(sequence: u64, events: u64) -> Command {
    let elements = (0..events).map(|number| Bytes::from(format!("{sequence}.{number}")));
    let add = Action::each(Leaf::Element, elements.collect(), &Update::Add);
    command(sequence, add)
}

/// Returns a write that begins with a clock query.
fn delete() -> Command {
    command(100, Action::Clear(Some(Leaf::Element)))
}

/// Returns a cluster whose first owner has just returned, and has missed `events` events.
fn after_absence(events: u64) -> (StepCluster, [NodeId; 3]) {
    let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
    cluster.advance(3);
    let owners @ [returned, writer, _] = cluster.nodes();
    cluster.cut(returned);
    let missed = add(1, events);
    cluster.coordinate(writer, missed, 2, 0, false).unwrap();
    cluster.advance(2);
    cluster.heal();
    (cluster, owners)
}

#[test]
fn a_returned_owner_with_clients_pulls_one_part_of_its_backlog_at_a_time() {
    let steps_to_catch_up = |has_clients: bool| {
        let (mut cluster, [returned, writer, _]) = after_absence(1);
        cluster.cut(returned);
        for sequence in 2..22 {
            let missed = add(sequence, 500);
            cluster.coordinate(writer, missed, 2, 0, false).unwrap();
        }
        cluster.heal();
        let before = cluster.clock(returned);
        let mut steps = 0;
        for _ in 0..400 {
            if has_clients {
                cluster.read(writer, "other").unwrap();
                cluster.read(returned, "other").unwrap();
            }
            cluster.advance_in_steps(1, 10);
            steps += usize::from(cluster.clock(returned) != before);
            if cluster.clock(returned) == cluster.clock(writer) {
                return steps;
            }
        }
        panic!("the owner has not caught up");
    };
    assert_eq!(steps_to_catch_up(false), 1);
    assert!(steps_to_catch_up(true) >= 4);
}

/// Writes a batch at `writer`, which has not reached `behind` yet. No time passes.
fn write_ahead_of(cluster: &mut StepCluster, behind: NodeId, writer: NodeId, sequence: u64) {
    cluster.cut(behind);
    let batch = add(sequence, 1_000);
    cluster.coordinate(writer, batch, 2, 0, false).unwrap();
    cluster.heal();
    assert_ne!(cluster.clock(behind), cluster.clock(writer));
}

#[test]
fn an_owner_that_is_one_batch_behind_keeps_its_writes() {
    let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
    cluster.advance(3);
    let [first, writer, _] = cluster.nodes();
    write_ahead_of(&mut cluster, first, writer, 1);
    cluster.coordinate(first, delete(), 2, 0, false).unwrap();
}

#[test]
fn an_owner_that_lacks_more_than_it_may_pull_asks_for_patience() {
    let mut config = VnodeManagerConfig::default();
    config.limits.rows_per_operation = 1_500;
    let mut cluster = StepCluster::new(3, 3, config);
    cluster.advance(3);
    let [first, writer, _] = cluster.nodes();
    (1..=2).for_each(|sequence| write_ahead_of(&mut cluster, first, writer, sequence));
    let refused = cluster.coordinate(first, delete(), 2, 0, false);
    assert_eq!(refused, Err(OperationError::Overloaded));
}

#[test]
fn a_returned_owner_that_has_been_level_keeps_its_writes_behind_a_batch() {
    let (mut cluster, [returned, writer, _]) = after_absence(100);
    let early = command(99, Action::Clear(Some(Leaf::Element)));
    cluster.coordinate(returned, early, 2, 0, false).unwrap();
    write_ahead_of(&mut cluster, returned, writer, 2);
    cluster.coordinate(returned, delete(), 2, 0, false).unwrap();
}

#[test]
fn an_absence_long_ago_makes_no_batch_a_backlog() {
    let (mut cluster, [returned, writer, _]) = after_absence(1_000);
    cluster.advance(15);
    write_ahead_of(&mut cluster, returned, writer, 2);
    cluster.coordinate(returned, delete(), 2, 0, false).unwrap();
}

#[test]
fn a_returned_owner_does_not_pull_a_backlog_for_a_write_that_others_can_serve() {
    let (mut cluster, [returned, healthy, _]) = after_absence(1_000);
    let refused = cluster.coordinate(returned, delete(), 2, 0, false);
    assert_eq!(refused, Err(OperationError::Lagging));
    assert!(cluster.clock(returned).unwrap().dots().is_empty());
    cluster.coordinate(healthy, delete(), 2, 0, false).unwrap();
}

#[test]
fn a_returned_owner_pulls_a_few_events() {
    let (mut cluster, [returned, ..]) = after_absence(100);
    cluster.coordinate(returned, delete(), 2, 0, false).unwrap();
}

#[test]
fn a_returned_owner_pulls_a_backlog_if_the_quorum_needs_that_owner() {
    let (mut cluster, [returned, ..]) = after_absence(1_000);
    cluster.coordinate(returned, delete(), 3, 0, false).unwrap();
}

#[test]
fn a_returned_owner_pulls_a_backlog_for_a_client_that_insists() {
    let (mut cluster, [returned, ..]) = after_absence(1_000);
    let write = ClientOperation::Write(WriteOperation {
        vnode: cluster.vnode(),
        command: delete(),
        w: 2,
        pw: 0,
        scope: wire::Scope::Local,
        sloppy: false,
        durability: wire::Durability::Wal,
        session: None,
        insists: true,
        deadline: Time::NEVER,
    });
    let result = cluster.operate(returned, write);
    assert!(matches!(result, OperationResult::Written(Ok(_))));
}

#[test]
fn owners_that_lack_each_others_events_do_not_all_step_back() {
    for index in 0..3 {
        let (mut cluster, owners @ [returned, ..]) = after_absence(1_000);
        cluster.cut(returned);
        let unshared = add(2, 1_000);
        cluster.coordinate(returned, unshared, 1, 0, false).unwrap();
        cluster.heal();
        let owner = owners[index];
        cluster.coordinate(owner, delete(), 2, 0, false).unwrap();
    }
}
