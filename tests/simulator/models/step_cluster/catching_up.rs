//! Replicas that catch up: the amount of data must depend on the difference, not on the size of the
//! replicas.

use protocol::vnode::Vnode;
use protocol::vnode_manager::VnodeManagerConfig;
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
fn a_node_with_an_empty_disk_waits_for_an_absent_owner_even_across_restarts() {
    for make_absent in [StepCluster::cut, StepCluster::freeze] {
        let (mut cluster, [new, absent, _]) = with_unshared_write();
        make_absent(&mut cluster, absent);
        cluster.replace_disk(new);
        for restart in [StepCluster::restart, StepCluster::lose_power] {
            cluster.advance(10);
            restart(&mut cluster, new);
            cluster.advance(90);
            assert!(is_catching_up(&cluster, new));
            assert_eq!(cluster.manager(new).needed_owners(), [absent].into());
        }
        cluster.heal();
        cluster.advance(10);
        assert!(!is_catching_up(&cluster, new));
    }
}

#[test]
fn a_node_that_learns_of_a_lost_disk_late_stops_counting_until_it_has_caught_up() {
    let (mut cluster, [new, absent, _]) = with_unshared_write();
    cluster.cut(absent);
    cluster.advance(30);
    cluster.notice_disk_loss(new);
    cluster.advance(30);
    assert!(is_catching_up(&cluster, new));
    cluster.lose_power(new);
    cluster.advance(30);
    assert!(is_catching_up(&cluster, new));
    cluster.heal();
    cluster.advance(10);
    assert!(!is_catching_up(&cluster, new));
    assert_eq!(cluster.clock(new), cluster.clock(absent));
}

#[test]
fn of_five_owners_an_empty_disk_does_without_one_but_not_without_two() {
    for absent in [1, 2] {
        let mut cluster = StepCluster::new(5, 5, VnodeManagerConfig::default());
        cluster.advance(5);
        let [new, others @ ..] = cluster.nodes::<5>();
        others[..absent]
            .iter()
            .for_each(|&owner| cluster.cut(owner));
        cluster.replace_disk(new);
        cluster.advance(15);
        assert_eq!(is_catching_up(&cluster, new), absent == 2);
    }
}

#[test]
fn after_a_power_failure_a_node_stops_waiting_for_an_unreachable_owner() {
    let (mut cluster, [restarted, unreachable, _]) = with_unshared_write();
    cluster.cut(unreachable);
    cluster.lose_power(restarted);
    cluster.advance(15);
    assert!(!is_catching_up(&cluster, restarted));
}

#[test]
fn a_failed_batch_does_not_repeat_the_catch_up_after_a_power_failure() {
    let (mut cluster, [restarted, silent, _]) = with_unshared_write();
    cluster.freeze(silent);
    cluster.lose_power(restarted);
    cluster.fail_batch(restarted);
    assert!(is_catching_up(&cluster, restarted));
    cluster.heal();
    cluster.advance(15);
    assert!(!is_catching_up(&cluster, restarted));
    cluster.freeze(silent);
    cluster.fail_batch(restarted);
    assert!(!is_catching_up(&cluster, restarted));
}

#[test]
fn the_vnodes_of_a_new_n_count_for_reads_at_once_although_an_owner_is_silent() {
    let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
    cluster.advance(5);
    let [node, _, silent] = cluster.nodes();
    cluster.freeze(silent);
    let n = ReplicaCount::new(5).unwrap();
    cluster.add_count(node, n);
    let vnodes = || cluster.manager(node).vnodes();
    assert!(vnodes().any(|vnode| vnode.id().n == n));
    assert!(!vnodes().any(Vnode::is_catching_up));
}

/// Returns three owners. The second one has a write that the third one lacks.
fn with_unshared_write() -> (StepCluster, [NodeId; 3]) {
    let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
    cluster.advance(5);
    let [new, busy, other] = cluster.nodes();
    cluster.cut_link(busy, other);
    cluster.cut_link(busy, new);
    assert_eq!(cluster.put(busy, "k"), Ok(()));
    cluster.heal();
    (cluster, [new, busy, other])
}

fn is_catching_up(cluster: &StepCluster, node: NodeId) -> bool {
    let vnode = cluster.manager(node).vnode(cluster.vnode());
    vnode.is_none_or(Vnode::is_catching_up)
}

/// Returns three owners of 100,000 rows, or `STARLING_ROWS`. One of them lacks `rows` additional
/// rows.
fn lagging_by(rows: usize) -> (StepCluster, [NodeId; 3]) {
    let mut cluster = StepCluster::with_rows(3, 3, VnodeManagerConfig::default(), super::rows());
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
