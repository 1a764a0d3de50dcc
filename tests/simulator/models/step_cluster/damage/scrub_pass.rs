//! The scrub pass over stored data must find damage in every table. If two owners are damaged, each
//! must report that it waits for the other.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use super::NODES;
use protocol::storage::{KeyRange, Source, Table};
use simulator::step_cluster::{StepCluster, StoredEntry};

#[test]
fn a_scrub_pass_finds_a_damaged_event() {
    let mut cluster = super::filled();
    // An event that an owner has not seen stays in the dotlog.
    cluster.cut(NODES[2]);
    assert_eq!(cluster.put(NODES[0], "logged"), Ok(()));
    cluster.advance(5);
    let (key, mut event) = first(&cluster, Table::Dotlog);
    event[1] ^= 0x40;
    check_is_found(&mut cluster, Table::Dotlog, &key, &event);
}

#[test]
fn a_scrub_pass_finds_a_damaged_operation_record() {
    let mut cluster = super::filled();
    let (key, mut record) = first(&cluster, Table::Records);
    record[0] ^= 0x40;
    check_is_found(&mut cluster, Table::Records, &key, &record);
}

#[test]
fn two_damaged_owners_wait_for_each_other_until_one_disk_is_replaced() {
    let mut cluster = super::filled();
    cluster.cut(NODES[2]);
    assert_eq!(cluster.put(NODES[0], "late"), Ok(()));
    cluster.advance(5);
    cluster.damage(NODES[0], "k3");
    cluster.damage(NODES[1], "k4");
    let damaged = [cluster.rows(NODES[0]), cluster.rows(NODES[1])];
    cluster.advance(5);
    cluster.heal();
    cluster.advance(60);
    // The third owner lacks a write of the two, and damaged owners do not answer.
    for (node, other) in [(NODES[0], NODES[1]), (NODES[1], NODES[0])] {
        let (_, kept) = cluster
            .manager(node)
            .quarantined()
            .next()
            .expect("the vnode is quarantined");
        assert!(!kept.is_emptying());
        assert_eq!(kept.unused_at(), &BTreeSet::from([other]));
    }
    assert_eq!([cluster.rows(NODES[0]), cluster.rows(NODES[1])], damaged);
    cluster.replace_disk(NODES[0]);
    cluster.advance(20);
    for node in NODES {
        assert_eq!(cluster.manager(node).quarantined().count(), 0);
        assert_eq!(cluster.rows(node), cluster.rows(NODES[2]));
    }
}

/// Returns the first entry in a table of the first node.
fn first(cluster: &StepCluster, table: Table) -> StoredEntry {
    let mut found = None;
    let mut visit = |key: &[u8], value: &[u8]| {
        found = Some((key.to_vec(), value.to_vec()));
        ControlFlow::Break(())
    };
    let engine = cluster.engine(NODES[0]);
    engine
        .scan_range(table, KeyRange::ALL, &mut visit)
        .expect("no fault is injected");
    found.expect("the table is not empty")
}

/// Damages an entry of the first node. The node must find it without any request, with one failed
/// batch, and be restored.
fn check_is_found(cluster: &mut StepCluster, table: Table, key: &[u8], damaged: &[u8]) {
    cluster.store(NODES[0], table, key, Some(damaged));
    cluster.advance(5);
    assert_eq!(
        (cluster.failures(), cluster.manager(NODES[0]).quarantines()),
        (1, 1)
    );
    cluster.heal();
    cluster.advance(20);
    for node in NODES {
        assert_eq!(cluster.manager(node).quarantined().count(), 0);
        assert_eq!(cluster.rows(node), cluster.rows(NODES[2]));
    }
}
