//! The machines lose power while their disks are full, so every vnode has to catch up.

use super::{count, count_monotonically, diverged, fill, read, write_strong};
use protocol::disk_space::Room;
use protocol::vnode::{Action, Vnode};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::{ClusterId, NodeId, QBits, Region, ReplicaCount, Zone};
use simulator::rings::of_zones;
use simulator::step_cluster::{StepCluster, command, increment};

/// Returns full owners after a power failure. The counter is 4, and each owner lacks 2 of that.
fn restarted(backlog: usize, room: Room) -> (StepCluster, [NodeId; 3]) {
    let (mut cluster, owners) = diverged(backlog);
    for owner in owners {
        let own = increment(1_000_000 + owner.0);
        cluster.write_at(owner, own, false).unwrap();
    }
    fill(&mut cluster, room);
    owners.iter().for_each(|&owner| cluster.lose_power(owner));
    cluster.advance(3);
    (cluster, owners)
}

fn is_catching_up(cluster: &StepCluster, node: NodeId) -> bool {
    cluster.manager(node).vnodes().any(Vnode::is_catching_up)
}

#[test]
fn a_short_catch_up_uses_the_reserve() {
    let (mut cluster, [a, b, c]) = restarted(3, Room::Scarce);
    assert!(![a, b, c].iter().any(|&it| is_catching_up(&cluster, it)));
    cluster.cut(c);
    assert_eq!(count_monotonically(&mut cluster, a), 4);
}

#[test]
fn a_catch_up_leaves_the_last_space_to_deletes() {
    let (mut cluster, owners) = diverged(3);
    fill(&mut cluster, Room::Scarce);
    let clock = cluster.clock(owners[0]);
    cluster.lose_power(owners[0]);
    cluster.set_room_for_reads(owners[0], false);
    cluster.advance(5);
    assert_eq!(cluster.clock(owners[0]), clock);
    cluster.set_room_for_reads(owners[0], true);
    cluster.advance(5);
    assert!(!is_catching_up(&cluster, owners[0]));
}

#[test]
fn keys_are_read_and_deleted_although_the_catch_up_does_not_fit() {
    let (mut cluster, owners) = restarted(30, Room::Scarce);
    for owner in owners {
        let read = read(&cluster);
        assert_eq!(count(&mut cluster, owner, read), Some(4));
        assert_eq!(count_monotonically(&mut cluster, owner), 4);
    }
    let delete = command(2_000_000, Action::Clear(None));
    cluster.coordinate(owners[0], delete, 2, 0, false).unwrap();
    for owner in owners {
        assert_eq!(count_monotonically(&mut cluster, owner), 0);
        assert!(is_catching_up(&cluster, owner) && cluster.rows(owner).len() < 35);
    }
}

#[test]
fn owners_that_cannot_catch_up_count_only_if_all_owners_answer() {
    let (mut cluster, owners @ [a, _, c]) = diverged(30);
    fill(&mut cluster, Room::Spent);
    owners.iter().for_each(|&owner| cluster.lose_power(owner));
    cluster.advance(3);
    let whole = read(&cluster);
    assert_eq!(count(&mut cluster, a, whole), Some(1));
    cluster.cut(c);
    let without_one = read(&cluster);
    assert_eq!(count(&mut cluster, a, without_one), None);
}

#[test]
fn a_read_fails_if_no_owner_can_confirm_the_increments_of_another() {
    let (mut cluster, [a, ..]) = restarted(30, Room::Spent);
    let read = read(&cluster);
    assert_eq!(count(&mut cluster, a, read), None);
}

#[test]
fn a_region_that_cannot_catch_up_reads_and_deletes_with_the_other_region() {
    let zone = |name| Zone::default().in_region(Region::new(name).unwrap());
    let zones = ["a", "a", "a", "b", "b", "b"].map(zone).into_iter();
    let bits = QBits::new(0).unwrap();
    let ring = of_zones(ClusterId(1), zones, bits, ReplicaCount::DEFAULT);
    let mut cluster = StepCluster::on_ring(6, ring, vec![ReplicaCount::DEFAULT]);
    cluster.advance(10);
    let full = [1, 2, 3].map(NodeId);
    for node in full {
        cluster.set_room(node, Room::Scarce);
    }
    cluster
        .coordinate(NodeId(4), increment(1), 2, 0, false)
        .unwrap();
    for node in full {
        cluster.lose_power(node);
        cluster.set_room_for_reads(node, false);
    }
    cluster.advance(5);
    assert!(full.iter().all(|&node| is_catching_up(&cluster, node)));
    let before = read(&cluster);
    assert_eq!(count(&mut cluster, full[0], before), Some(1));
    let delete = command(2, Action::Clear(None));
    cluster.coordinate(full[0], delete, 2, 0, false).unwrap();
    let after = read(&cluster);
    assert_eq!(count(&mut cluster, full[1], after), Some(0));
}

#[test]
fn a_strong_key_is_deleted_after_a_short_catch_up() {
    let config = VnodeManagerConfig::default;
    let ring = StepCluster::new(3, 3, config()).ring().clone();
    let mut cluster = StepCluster::with_strong_keys(3, ring, config());
    let owners @ [a, b, c] = cluster.nodes();
    cluster.advance(10);
    cluster.set_room(c, Room::Scarce);
    assert!(write_strong(&mut cluster, a.0, 1, Some(b"missed")));
    cluster.set_room(b, Room::Scarce);
    cluster.put(a, "only here").unwrap();
    fill(&mut cluster, Room::Scarce);
    owners.iter().for_each(|&owner| cluster.lose_power(owner));
    cluster.advance(10);
    assert!(write_strong(&mut cluster, a.0, 2, None));
}
