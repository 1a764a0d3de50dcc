//! Replicas that catch up: the amount of data must depend on the difference, not on the size of the
//! replicas.

use protocol::replica::ReplicaConfig;
use protocol::vnode::Vnode;
use ring::{NodeId, ReplicaCount};
use simulator::step_cluster::StepCluster;

#[test]
fn fetching_one_missing_row_among_a_hundred_thousand_takes_a_few_kilobytes() {
    let (mut cluster, [writer, lagging, _]) = lagging_by(1);
    let bytes = bytes_to_catch_up(&mut cluster, writer, lagging);
    println!("one missing row: {bytes} bytes");
    assert!(bytes < 16 << 10, "{bytes} bytes");
}

#[test]
fn fetching_a_thousand_missing_rows_takes_as_many_bytes_as_the_rows() {
    let (mut cluster, [writer, lagging, _]) = lagging_by(1_000);
    let bytes = bytes_to_catch_up(&mut cluster, writer, lagging);
    println!("a thousand missing rows: {bytes} bytes");
    assert!(bytes < 1_000 * 512, "{bytes} bytes");
}

/// If the node counted for reads earlier, they would miss what only the slow owner holds.
#[test]
fn a_node_with_an_empty_disk_does_not_count_for_reads_while_an_owner_is_only_slow() {
    let (mut cluster, [new, busy, other]) = with_unshared_write();
    cluster.freeze(busy);
    cluster.replace_disk(new);
    cluster.advance(30);
    assert!(is_catching_up(&cluster, new));
    assert_eq!(cluster.clock(new), cluster.clock(other));
    cluster.heal();
    cluster.advance(5);
    assert!(!is_catching_up(&cluster, new));
    assert_eq!(cluster.clock(new), cluster.clock(busy));
}

#[test]
fn a_node_with_an_empty_disk_stops_waiting_for_unreachable_and_then_for_silent_owners() {
    let (mut cluster, [new, unreachable, _]) = with_unshared_write();
    cluster.cut(unreachable);
    cluster.replace_disk(new);
    cluster.advance(15);
    assert!(!is_catching_up(&cluster, new));

    let (mut cluster, [new, silent, _]) = with_unshared_write();
    cluster.freeze(silent);
    cluster.replace_disk(new);
    cluster.advance(90);
    assert!(!is_catching_up(&cluster, new));
}

#[test]
fn the_vnodes_of_a_new_n_count_for_reads_at_once_although_an_owner_is_silent() {
    let mut cluster = StepCluster::new(3, 3, ReplicaConfig::default());
    cluster.advance(5);
    let [node, _, silent] = cluster.nodes();
    cluster.freeze(silent);
    let n = ReplicaCount::new(5).unwrap();
    cluster.add_count(node, n);
    let vnodes = || cluster.replica(node).vnodes();
    assert!(vnodes().any(|vnode| vnode.id().n == n));
    assert!(!vnodes().any(Vnode::is_catching_up));
}

/// Returns three owners. The second one has a write that the third one lacks.
fn with_unshared_write() -> (StepCluster, [NodeId; 3]) {
    let mut cluster = StepCluster::new(3, 3, ReplicaConfig::default());
    cluster.advance(5);
    let [new, busy, other] = cluster.nodes();
    cluster.cut_link(busy, other);
    cluster.cut_link(busy, new);
    assert_eq!(cluster.put(busy, "k"), Ok(()));
    cluster.heal();
    (cluster, [new, busy, other])
}

fn is_catching_up(cluster: &StepCluster, node: NodeId) -> bool {
    let vnode = cluster.replica(node).vnode(cluster.vnode());
    vnode.is_none_or(Vnode::is_catching_up)
}

/// Returns three owners of 100,000 rows, or `STARLING_ROWS`. One of them lacks `rows` additional
/// rows.
fn lagging_by(rows: usize) -> (StepCluster, [NodeId; 3]) {
    let mut cluster = StepCluster::with_rows(3, 3, ReplicaConfig::default(), super::rows());
    cluster.advance(5);
    let [writer, other, lagging] = cluster.nodes();
    cluster.cut(lagging);
    for row in 0..rows {
        assert_eq!(cluster.put(writer, &format!("new-{row}")), Ok(()));
    }
    cluster.advance(5);
    assert_eq!(cluster.clock(writer), cluster.clock(other));
    (cluster, [writer, lagging, other])
}

/// Returns how many bytes all nodes send until the lagging one has caught up, including those of
/// scrubs.
fn bytes_to_catch_up(cluster: &mut StepCluster, writer: NodeId, lagging: NodeId) -> usize {
    cluster.heal();
    cluster.take_bytes();
    for _ in 0..60 {
        cluster.advance(1);
        if cluster.clock(lagging) == cluster.clock(writer) {
            assert_eq!(cluster.rows(lagging), cluster.rows(writer));
            return cluster.take_bytes();
        }
    }
    panic!("the node has not caught up within a minute")
}
