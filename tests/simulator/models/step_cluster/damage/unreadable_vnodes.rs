//! Unreadable data of one vnode, in each table. Only requests for that vnode may fail, and no other
//! vnode may be affected.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::step_cluster::five;
use crdt::{Actor, Context, OpId};
use protocol::keys::{checkpoint_key, vnode_end, vnode_prefix};
use protocol::messages::Refusal;
use protocol::repair::hints::HintConfig;
use protocol::storage::Table;
use protocol::vnode::{Action, Command};
use protocol::vnode_manager::{VnodeManagerConfig, WriteError};
use ring::{NodeId, VnodeId};
use simulator::step_cluster::StepCluster;

const REFUSED: Result<(), WriteError> = Err(WriteError::Refused(Refusal::Storage));

#[test]
fn expiry_skips_unreadable_rows() {
    let (mut cluster, first) = filled();
    make_row_unreadable(&cluster, first, "k5");
    // After a restart a vnode searches all of its rows for expired versions.
    cluster.restart(first);
    let before = actors(&cluster, first);
    cluster.advance(5);
    assert_eq!(actors(&cluster, first), before, "a vnode restarted");
    assert_eq!(cluster.read(first, "k5"), Err(Refusal::Storage));
    assert!(cluster.read(first, "k6").is_ok());
    cluster.engine(first).heal();
    cluster.advance(60);
    assert!(cluster.read(first, "k5").is_ok());
    assert_eq!(failures(&cluster, first), (0, 0));
}

#[test]
fn permanently_unreadable_rows_are_found_by_the_scrub_pass_even_if_they_can_expire() {
    let (mut cluster, first) = filled();
    make_row_unreadable(&cluster, first, "k5");
    cluster.restart(first);
    cluster.advance(120);
    assert_eq!(failures(&cluster, first), (1, 1));
    assert_eq!(cluster.read(first, "k6"), Err(Refusal::Quarantined));
}

#[test]
fn a_write_to_an_unreadable_row_is_refused_and_has_no_effect() {
    let (mut cluster, first) = filled();
    make_row_unreadable(&cluster, first, "k5");
    let before = actors(&cluster, first);
    assert_eq!(cluster.put(first, "k5"), REFUSED);
    assert_eq!(cluster.put(first, "k6"), Ok(()));
    assert_eq!(cluster.put(first, "k5"), REFUSED);
    assert_eq!(
        cluster.put(first, "k6"),
        REFUSED,
        "a vnode restarts at most twice a second"
    );
    cluster.advance(1);
    assert_eq!(
        others(actors(&cluster, first), &cluster),
        others(before, &cluster)
    );
    assert_eq!(cluster.put(first, "k6"), Ok(()));
    cluster.engine(first).heal();
    assert_eq!(cluster.put(first, "k5"), Ok(()));
    cluster.advance(10);
    check_equal(&cluster);
    assert_eq!(failures(&cluster, first), (0, 0));
}

#[test]
fn a_vnode_recovers_after_a_temporary_read_error_in_its_dotlog() {
    let (mut cluster, first) = filled_with_dotlog();
    make_table_unreadable(&cluster, first, Table::Dotlog);
    let before = actors(&cluster, first);
    cluster.heal();
    // A few entries are trimmed after about five seconds.
    cluster.advance(8);
    assert_eq!(cluster.put(first, "k6"), REFUSED, "the vnode was recovered");
    let unreadable: Vec<VnodeId> = cluster
        .manager(first)
        .unreadable()
        .map(|(id, _)| id)
        .collect();
    assert_eq!(unreadable, [cluster.vnode()]);
    assert_eq!(
        others(actors(&cluster, first), &cluster),
        others(before, &cluster)
    );
    cluster.engine(first).heal();
    cluster.advance(10);
    assert_eq!(cluster.manager(first).unreadable().count(), 0);
    assert_eq!(cluster.put(first, "k6"), Ok(()));
    cluster.advance(10);
    check_equal(&cluster);
    assert_eq!(failures(&cluster, first), (0, 0));
}

#[test]
fn a_permanent_read_error_in_a_dotlog_quarantines_the_vnode_after_one_failed_batch() {
    let (mut cluster, first) = filled_with_dotlog();
    make_table_unreadable(&cluster, first, Table::Dotlog);
    cluster.heal();
    cluster.advance(120);
    assert_eq!(failures(&cluster, first), (1, 1));
    assert_eq!(cluster.read(first, "k6"), Err(Refusal::Quarantined));
}

#[test]
fn a_vnode_recovers_after_a_temporary_read_error_in_its_operation_records() {
    let (mut cluster, first) = filled();
    make_table_unreadable(&cluster, first, Table::Records);
    let before = actors(&cluster, first);
    cluster.advance(3);
    assert_eq!(put_by_name(&mut cluster, first), REFUSED);
    assert_eq!(
        others(actors(&cluster, first), &cluster),
        others(before, &cluster)
    );
    cluster.engine(first).heal();
    cluster.advance(10);
    assert_eq!(put_by_name(&mut cluster, first), Ok(()));
    assert_eq!(failures(&cluster, first), (0, 0));
}

#[test]
fn a_permanent_read_error_in_operation_records_quarantines_the_vnode_after_one_failed_batch() {
    let (mut cluster, first) = filled();
    make_table_unreadable(&cluster, first, Table::Records);
    cluster.advance(120);
    assert_eq!(failures(&cluster, first), (1, 1));
    assert_eq!(cluster.read(first, "k6"), Err(Refusal::Quarantined));
}

#[test]
fn a_permanent_read_error_in_a_checkpoint_quarantines_a_vnode_that_was_in_use() {
    let (mut cluster, first) = filled();
    let key = checkpoint_key(cluster.vnode());
    make_unreadable(&cluster, first, Table::Meta, &key);
    make_row_unreadable(&cluster, first, "k5");
    assert_eq!(cluster.put(first, "k5"), REFUSED);
    cluster.engine(first).heal();
    make_unreadable(&cluster, first, Table::Meta, &key);
    cluster.advance(5);
    let unreadable: Vec<VnodeId> = cluster
        .manager(first)
        .unreadable()
        .map(|(id, _)| id)
        .collect();
    assert_eq!(unreadable, [cluster.vnode()], "the vnode was recovered");
    cluster.advance(60);
    assert_eq!(failures(&cluster, first), (1, 1));
    assert_eq!(cluster.read(first, "k6"), Err(Refusal::Quarantined));
    // After a restart the checkpoint is readable, and the vnode catches up from the other owners.
    cluster.engine(first).heal();
    cluster.restart(first);
    cluster.advance(20);
    assert!(cluster.read(first, "k6").is_ok());
    check_equal(&cluster);
}

#[test]
fn a_vnode_with_repeated_read_errors_restarts_less_and_less_often() {
    let config = VnodeManagerConfig {
        // Without a scrub pass the vnode is never quarantined.
        verify_rows: 0,
        ..VnodeManagerConfig::default()
    };
    let mut cluster = StepCluster::new(5, 3, config);
    let [first, _, _, _, _] = cluster.nodes();
    assert_eq!(cluster.put(first, "k5"), Ok(()));
    cluster.advance(5);
    make_row_unreadable(&cluster, first, "k5");
    let mut actors = BTreeSet::new();
    for _ in 0..240 {
        assert_eq!(cluster.put(first, "k5"), REFUSED);
        let vnode = cluster.manager(first).vnode(cluster.vnode());
        actors.extend(vnode.map(|vnode| vnode.actor()));
        cluster.advance_in_steps(1, 500);
    }
    assert!(
        actors.len() <= 10,
        "{} restarts in two minutes",
        actors.len()
    );
    cluster.engine(first).heal();
    cluster.advance(130);
    assert_eq!(cluster.put(first, "k5"), Ok(()));
    // After ten minutes without an error the delay between restarts is short again.
    cluster.advance(600);
    make_row_unreadable(&cluster, first, "k5");
    assert_eq!(cluster.put(first, "k5"), REFUSED);
    assert_eq!(cluster.put(first, "k6"), Ok(()));
}

#[test]
fn a_node_starts_without_a_vnode_whose_checkpoint_is_unreadable() {
    let (mut cluster, first) = filled();
    let key = checkpoint_key(cluster.vnode());
    make_unreadable(&cluster, first, Table::Meta, &key);
    let owned = cluster.manager(first).vnodes().count();
    cluster.restart(first);
    cluster.advance(120);
    assert_eq!(cluster.manager(first).vnodes().count(), owned - 1);
    assert_eq!(cluster.read(first, "k6"), Err(Refusal::Storage));
    cluster.engine(first).heal();
    // The node retries about once a minute by now.
    cluster.advance(70);
    assert_eq!(cluster.manager(first).vnodes().count(), owned);
    assert!(cluster.read(first, "k6").is_ok());
    check_equal(&cluster);
    assert_eq!(failures(&cluster, first), (0, 0));
}

/// Returns a cluster of five nodes whose owners hold the same rows, one with an expiry, and the
/// first owner.
fn filled() -> (StepCluster, NodeId) {
    let mut cluster = five(HintConfig::default());
    let [first, second, third, _, _] = cluster.nodes();
    for key in 0..10 {
        let owner = [first, second, third][key % 3];
        assert_eq!(cluster.put(owner, &format!("k{key}")), Ok(()));
    }
    let operation = OpId {
        client: 3,
        sequence: 1,
    };
    let value = Action::Put(Bytes::from_static(b"short"));
    let mut command = Command::single(cluster.prefix("k5x"), value, Context::default(), operation);
    command.ttl_ms = Some(1_000);
    // The nodes compare their clocks first.
    cluster.advance(1);
    cluster
        .write_at(first, command, false)
        .expect("the write is accepted");
    cluster.advance(10);
    (cluster, first)
}

/// Writes with an idempotency key: the vnode looks whether there is a record of it.
fn put_by_name(cluster: &mut StepCluster, node: NodeId) -> Result<(), WriteError> {
    let operation = OpId {
        client: 4,
        sequence: 0,
    };
    let value = Action::Put(Bytes::from_static(b"named"));
    let command = Command::single(cluster.prefix("k6"), value, Context::default(), operation);
    cluster.write_at(node, command, false).map(|_| ())
}

/// Returns the same cluster, with an event that one owner has not seen, so that the others keep it
/// in their dotlogs.
fn filled_with_dotlog() -> (StepCluster, NodeId) {
    let (mut cluster, first) = filled();
    let [_, _, third, _, _] = cluster.nodes();
    cluster.cut(third);
    assert_eq!(cluster.put(first, "k4"), Ok(()));
    cluster.advance(2);
    (cluster, first)
}

fn make_unreadable(cluster: &StepCluster, node: NodeId, table: Table, key: &[u8]) {
    let end = [key, &[0]].concat();
    cluster.engine(node).spoil(table, key, &end);
}

fn make_row_unreadable(cluster: &StepCluster, node: NodeId, key: &str) {
    let (key, _) = cluster.row(node, key);
    make_unreadable(cluster, node, Table::Data, &key);
}

/// Makes all data of the vnode in a table unreadable.
fn make_table_unreadable(cluster: &StepCluster, node: NodeId, table: Table) {
    let from = vnode_prefix(cluster.vnode());
    let to = vnode_end(cluster.vnode());
    cluster.engine(node).spoil(table, &from, &to);
}

/// Returns the actor of each vnode of a node. It changes when a vnode restarts.
fn actors(cluster: &StepCluster, node: NodeId) -> Vec<(VnodeId, Actor)> {
    let vnodes = cluster.manager(node).vnodes();
    vnodes.map(|vnode| (vnode.id(), vnode.actor())).collect()
}

fn others(mut actors: Vec<(VnodeId, Actor)>, cluster: &StepCluster) -> Vec<(VnodeId, Actor)> {
    actors.retain(|(id, _)| *id != cluster.vnode());
    assert!(!actors.is_empty(), "the node owns no other vnode");
    actors
}

/// Returns the number of failed batches at all nodes, and how many vnodes this node has
/// quarantined.
fn failures(cluster: &StepCluster, node: NodeId) -> (usize, u64) {
    (cluster.failures(), cluster.manager(node).quarantines())
}

/// Checks that all owners hold the same data.
fn check_equal(cluster: &StepCluster) {
    let [first, others @ .., _, _] = cluster.nodes::<5>();
    for other in others {
        assert_eq!(cluster.clock(first), cluster.clock(other));
        assert_eq!(cluster.rows(first), cluster.rows(other));
    }
}
