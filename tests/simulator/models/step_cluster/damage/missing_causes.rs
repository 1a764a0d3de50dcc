//! Rows that show the effects of events whose own data is missing, because a full sync was
//! incomplete. If no owner has such an event any more, the vnode takes a new dot for its rows, so
//! that the other owners fetch them.

use super::NODES;
use crdt::codec::Encoder;
use crdt::dots::DotSet;
use crdt::{Actor, Dot};
use protocol::keys::missing_causes_key;
use protocol::messages::Refusal;
use protocol::storage::{Source, Table};
use simulator::step_cluster::StepCluster;

#[test]
fn rows_with_a_permanently_missing_cause_are_sent_to_all_owners() {
    let mut cluster = with_missing_cause();
    let before = cluster.clock(NODES[1]);
    cluster.advance(30);
    assert_ne!(
        cluster.clock(NODES[0]),
        before,
        "the vnode has taken no dot"
    );
    for node in NODES {
        assert_eq!(cluster.clock(node), cluster.clock(NODES[0]));
    }
    assert_eq!(
        stored_causes(&cluster),
        None,
        "the missing cause is still stored"
    );
    assert_eq!(cluster.failures(), 0);
}

#[test]
fn a_vnode_damaged_before_it_has_sent_such_rows_is_restored_from_other_owners() {
    let mut cluster = with_missing_cause();
    // Time passes only at the first node. The others answer it.
    cluster.advance_only(NODES[0], 3);
    assert_ne!(cluster.clock(NODES[0]), cluster.clock(NODES[1]));
    cluster.damage(NODES[0], "k3");
    assert_eq!(cluster.read(NODES[0], "k3"), Err(Refusal::Storage));
    cluster.advance(30);
    assert_eq!(cluster.manager(NODES[0]).quarantined().count(), 0);
    assert_eq!(cluster.rows(NODES[0]), cluster.rows(NODES[1]));
    assert_eq!(cluster.clock(NODES[0]), cluster.clock(NODES[1]));
}

#[test]
fn the_missing_causes_of_a_damaged_vnode_are_deleted_with_its_rows() {
    let mut cluster = with_missing_cause();
    let before = cluster.clock(NODES[1]);
    cluster.damage(NODES[0], "k3");
    assert_eq!(cluster.read(NODES[0], "k3"), Err(Refusal::Storage));
    cluster.advance(30);
    assert_eq!(cluster.manager(NODES[0]).quarantined().count(), 0);
    for node in NODES {
        assert_eq!(cluster.clock(node), before, "a vnode has taken a dot");
    }
    assert_eq!(stored_causes(&cluster), None);
}

/// Returns three owners of the same rows. The first one has stored a missing cause that no owner
/// has.
fn with_missing_cause() -> StepCluster {
    let mut cluster = super::filled();
    let mut lost = DotSet::default();
    lost.insert(Dot::new(Actor { node: 9, nonce: 9 }, 1));
    let mut encoder = Encoder::with_capacity(64);
    lost.encode(&mut encoder);
    let key = missing_causes_key(cluster.vnode());
    cluster.store(NODES[0], Table::Meta, &key, Some(&encoder.finish()));
    cluster.restart(NODES[0]);
    cluster
}

/// Returns the missing causes that the first node has stored.
fn stored_causes(cluster: &StepCluster) -> Option<Vec<u8>> {
    let causes = cluster
        .engine(NODES[0])
        .get(Table::Meta, &missing_causes_key(cluster.vnode()));
    causes.expect("no fault is injected")
}
