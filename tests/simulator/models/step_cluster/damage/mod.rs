//! Damaged data on the disk of a node. One vnode must go into quarantine and be restored from the
//! other owners. If they do not have all of its data, its bytes must stay untouched.

mod hint_store;
mod lost_rows;
mod missing_causes;
mod scrub_pass;
mod unreadable_rows;
mod unreadable_vnodes;

use protocol::keys::checkpoint_key;
use protocol::messages::Refusal;
use protocol::storage::Table;
use protocol::vnode_manager::{Quarantine, VnodeManagerConfig, WriteError};
use ring::NodeId;
use simulator::step_cluster::StepCluster;

/// The owners of all keys.
const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

#[test]
fn a_damaged_row_is_never_returned_and_is_restored_from_other_owners() {
    let mut cluster = filled();
    cluster.damage(NODES[0], "k3");
    assert_eq!(cluster.read(NODES[0], "k3"), Err(Refusal::Storage));
    // The vnode refuses all requests, but the other owners still serve them.
    assert_eq!(cluster.read(NODES[0], "k4"), Err(Refusal::Quarantined));
    let refused = Err(WriteError::Refused(Refusal::Quarantined));
    assert_eq!(cluster.put(NODES[0], "k10"), refused);
    assert_eq!(cluster.put(NODES[1], "k10"), Ok(()));
    cluster.advance(10);
    assert_eq!(quarantined(&cluster), [None, None, None]);
    assert_eq!(cluster.clock(NODES[0]), cluster.clock(NODES[1]));
    assert_eq!(cluster.rows(NODES[0]), cluster.rows(NODES[1]));
    for key in 0..=10 {
        let read = cluster.read(NODES[0], &format!("k{key}"));
        let shown = read.map(|read| read.rows.iter().map(|row| row.row.versions().len()).sum());
        assert_eq!(shown, Ok(1), "k{key}");
    }
}

#[test]
fn damage_is_found_without_a_read_request() {
    let mut cluster = filled();
    cluster.damage(NODES[1], "k0");
    cluster.advance(10);
    assert_eq!(cluster.manager(NODES[1]).quarantines(), 1);
    assert_eq!(quarantined(&cluster), [None, None, None]);
    assert_eq!(cluster.rows(NODES[1]), cluster.rows(NODES[2]));
}

#[test]
fn other_owners_do_not_pull_from_a_damaged_vnode() {
    let mut cluster = filled();
    cluster.cut(NODES[0]);
    assert_eq!(cluster.put(NODES[0], "mine"), Ok(()));
    cluster.damage(NODES[0], "k3");
    assert_eq!(cluster.read(NODES[0], "k3"), Err(Refusal::Storage));
    cluster.heal();
    cluster.advance(10);
    // Only the damaged vnode had this write, so it is lost.
    let rows = cluster.read(NODES[1], "mine").expect("the others serve");
    assert!(rows.rows.is_empty());
    assert_eq!(cluster.clock(NODES[0]), cluster.clock(NODES[1]));
}

#[test]
fn damaged_data_is_kept_until_another_owner_has_answered() {
    let mut cluster = filled();
    cluster.cut(NODES[0]);
    cluster.damage(NODES[0], "k3");
    let damaged = cluster.rows(NODES[0]);
    cluster.advance(60);
    assert!(matches!(&quarantined(&cluster)[0], Some(kept) if !kept.is_emptying()));
    assert_eq!(cluster.rows(NODES[0]), damaged);
    cluster.heal();
    cluster.advance(10);
    assert_eq!(quarantined(&cluster), [None, None, None]);
    assert_eq!(cluster.rows(NODES[0]), cluster.rows(NODES[1]));
}

#[test]
fn damaged_data_that_may_be_the_only_copy_is_kept_until_every_owner_has_answered() {
    let mut cluster = filled();
    cluster.cut(NODES[0]);
    assert_eq!(cluster.put(NODES[0], "mine"), Ok(()));
    cluster.damage(NODES[0], "k3");
    assert_eq!(cluster.read(NODES[0], "k3"), Err(Refusal::Storage));
    // One owner answers and lacks the write. The unreachable one may have it.
    cluster.heal();
    cluster.cut(NODES[2]);
    cluster.advance(20);
    assert!(matches!(&quarantined(&cluster)[0], Some(kept) if !kept.is_emptying()));
    cluster.heal();
    cluster.advance(10);
    assert_eq!(quarantined(&cluster), [None, None, None]);
}

#[test]
fn the_only_copy_of_damaged_data_is_never_deleted() {
    let mut cluster = StepCluster::new(1, 1, VnodeManagerConfig::default());
    let owner = cluster.nodes::<1>()[0];
    assert_eq!(cluster.put(owner, "k"), Ok(()));
    cluster.damage(owner, "k");
    let damaged = cluster.rows(owner);
    cluster.advance(60);
    assert_eq!(cluster.read(owner, "k"), Err(Refusal::Quarantined));
    cluster.restart(owner);
    cluster.advance(60);
    assert_eq!(cluster.read(owner, "k"), Err(Refusal::Quarantined));
    assert_eq!(cluster.rows(owner), damaged);
}

#[test]
fn a_quarantine_survives_a_restart() {
    let mut cluster = filled();
    cluster.cut(NODES[0]);
    cluster.damage(NODES[0], "k3");
    cluster.advance(5);
    cluster.restart(NODES[0]);
    assert_eq!(cluster.read(NODES[0], "k4"), Err(Refusal::Quarantined));
    cluster.heal();
    cluster.advance(10);
    assert_eq!(quarantined(&cluster), [None, None, None]);
    assert_eq!(cluster.rows(NODES[0]), cluster.rows(NODES[1]));
}

#[test]
fn a_damaged_checkpoint_quarantines_one_vnode_but_does_not_stop_the_node() {
    let mut cluster = filled();
    let key = checkpoint_key(cluster.vnode());
    cluster.store(NODES[0], Table::Meta, &key, Some(b"\xffdamaged"));
    cluster.restart(NODES[0]);
    assert_eq!(cluster.read(NODES[0], "k1"), Err(Refusal::Quarantined));
    cluster.advance(10);
    assert_eq!(quarantined(&cluster), [None, None, None]);
    assert_eq!(cluster.rows(NODES[0]), cluster.rows(NODES[1]));
}

/// Returns three owners of the same ten keys, whose dotlogs are already trimmed.
fn filled() -> StepCluster {
    let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
    for key in 0..10 {
        assert_eq!(cluster.put(NODES[key % 3], &format!("k{key}")), Ok(()));
    }
    cluster.advance(10);
    cluster
}

/// Returns the quarantined vnode of each node, if it has one.
fn quarantined(cluster: &StepCluster) -> [Option<Quarantine>; 3] {
    NODES.map(|node| {
        let damaged = cluster.manager(node).quarantined().next();
        damaged.map(|(_, damaged)| damaged.clone())
    })
}
