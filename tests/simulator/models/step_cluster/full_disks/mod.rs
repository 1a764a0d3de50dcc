//! All disks are full, and each owner has writes that the others cannot pull.

mod failed_writes;
mod power_failures;

use std::time::Duration;

use crdt::kinds::counter;
use protocol::coordinator::{ClientOperation, OperationResult, ReadOperation};
use protocol::disk_space::Room;
use protocol::messages::Selection;
use protocol::mutants::{Mutant, assert_catches};
use protocol::vnode::Action;
use protocol::vnode_manager::VnodeManagerConfig;
use ring::{ClusterId, NodeId, QBits, Region, ReplicaCount, Zone};
use simulator::rings::of_zones;
use simulator::step_cluster::{StepCluster, command, increment};
use wire::{Durability, Precondition, StrongAction};

/// Returns owners that share a counter of 1, and have `backlog` other keys each.
fn diverged(backlog: usize) -> (StepCluster, [NodeId; 3]) {
    let mut config = VnodeManagerConfig::default();
    config.limits.events_per_pull = 8;
    let mut cluster = StepCluster::new(3, 3, config);
    cluster.advance(3);
    let owners: [NodeId; 3] = cluster.nodes();
    cluster
        .coordinate(owners[0], increment(1_000_000), 3, 0, false)
        .unwrap();
    for owner in owners {
        cluster.cut(owner);
        for number in 0..backlog {
            cluster.put(owner, &format!("{owner}-{number}")).unwrap();
        }
    }
    (cluster, owners)
}

fn fill(cluster: &mut StepCluster, room: Room) {
    cluster.advance(3);
    for owner in cluster.nodes::<3>() {
        cluster.set_room(owner, room);
    }
    cluster.heal();
    cluster.advance(3);
}

/// Returns a read of the counter `k` from two owners.
fn read(cluster: &StepCluster) -> ReadOperation {
    let key = Selection::Key(cluster.prefix("k"));
    let deadline = cluster.now().time.after(Duration::from_secs(1));
    ReadOperation::new(cluster.vnode(), key, 2, deadline)
}

fn monotonic_read(cluster: &StepCluster) -> ReadOperation {
    ReadOperation {
        monotonic: Some(Durability::Wal),
        ..read(cluster)
    }
}

/// Returns the value of the counter; `None` if the read fails.
fn count(cluster: &mut StepCluster, at: NodeId, read: ReadOperation) -> Option<i128> {
    match cluster.operate(at, ClientOperation::Read(read)) {
        OperationResult::Read(done) => counter::value(done.ok()?.rows.values()).ok(),
        other => panic!("{other:?}"),
    }
}

fn count_monotonically(cluster: &mut StepCluster, at: NodeId) -> i128 {
    let read = monotonic_read(cluster);
    count(cluster, at, read).unwrap()
}

#[test]
fn a_monotonic_read_pulls_no_other_key() {
    for (backlog, room) in [(3, Room::Scarce), (30, Room::Scarce), (30, Room::Spent)] {
        let (mut cluster, owners) = diverged(backlog);
        fill(&mut cluster, room);
        let clocks = owners.map(|owner| cluster.clock(owner));
        assert_eq!(
            owners.map(|owner| count_monotonically(&mut cluster, owner)),
            [1; 3]
        );
        assert_eq!(owners.map(|owner| cluster.clock(owner)), clocks);
    }
}

#[test]
fn a_counter_is_deleted_although_each_owner_lacks_increments() {
    for backlog in [3, 30] {
        let (mut cluster, owners) = diverged(backlog);
        for owner in owners {
            cluster
                .write_at(owner, increment(1_000_000 + owner.0), false)
                .unwrap();
        }
        fill(&mut cluster, Room::Scarce);
        let delete = command(2_000_000, Action::Clear(None));
        cluster.coordinate(owners[0], delete, 3, 0, false).unwrap();
        for owner in owners {
            assert_eq!(count_monotonically(&mut cluster, owner), 0);
            assert!(cluster.rows(owner).len() < backlog + 5);
        }
    }
}

#[test]
fn a_full_region_deletes_a_strong_key_through_another_region() {
    let zone = |name| Zone::default().in_region(Region::new(name).unwrap());
    let zones = ["a", "a", "a", "b", "b", "b", "c", "c", "c"].map(zone);
    let ring = of_zones(
        ClusterId(1),
        zones.into_iter(),
        QBits::new(0).unwrap(),
        ReplicaCount::DEFAULT,
    );
    let mut cluster = StepCluster::with_strong_keys(9, ring, VnodeManagerConfig::default());
    cluster.advance(10);
    assert!(write_strong(&mut cluster, 1, 1, Some(b"old")));
    (1..=3).for_each(|node| cluster.set_room(NodeId(node), Room::Scarce));
    cluster.advance(10);
    assert!(write_strong(&mut cluster, 2, 2, None));
    assert!(write_strong(&mut cluster, 9, 3, Some(b"new")));
}

#[test]
fn a_full_owner_votes_for_the_delete_of_a_value_that_it_has_missed() {
    let config = VnodeManagerConfig::default;
    let ring = StepCluster::new(3, 3, config()).ring().clone();
    let mut cluster = StepCluster::with_strong_keys(3, ring, config());
    let [a, b, c] = cluster.nodes();
    cluster.advance(10);
    cluster.set_room(c, Room::Scarce);
    cluster.advance(10);
    assert!(write_strong(&mut cluster, a.0, 1, Some(b"missed")));
    cluster.cut(b);
    cluster.advance(10);
    assert!(write_strong(&mut cluster, a.0, 2, None));
    assert!(!write_strong(&mut cluster, a.0, 3, Some(b"needs space")));
}

#[test]
fn a_full_owner_that_has_missed_a_write_takes_over_for_a_delete() {
    assert_catches(Mutant::FullOwnerStaysBehind, || {
        let config = VnodeManagerConfig::default;
        let ring = StepCluster::new(3, 3, config()).ring().clone();
        let mut cluster = StepCluster::with_strong_keys(3, ring, config());
        let [proposer, behind, current] = cluster.nodes();
        cluster.advance(10);
        cluster.set_room(behind, Room::Scarce);
        cluster.advance(10);
        assert!(write_strong(&mut cluster, proposer.0, 1, Some(b"missed")));
        cluster.set_room(current, Room::Scarce);
        cluster.cut(proposer);
        cluster.advance(10);
        write_strong(&mut cluster, behind.0, 2, None)
    });
}

/// Writes or deletes a strong key. Returns whether that has succeeded.
fn write_strong(cluster: &mut StepCluster, node: u64, sequence: u64, value: Option<&[u8]>) -> bool {
    let write = StrongAction::Write {
        value: value.map(|value| value.to_vec().into()),
        condition: Precondition::None,
        ttl_ms: None,
        extended_ttl: None,
    };
    let ticket = cluster.send_strong(NodeId(node), "k", sequence, write);
    cluster.await_strong(ticket).is_ok()
}
