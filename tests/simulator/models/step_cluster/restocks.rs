//! What is added to a bounded counter soon belongs to all owners, and is sold only once.

use std::time::Duration;

use protocol::vnode::Action;
use protocol::vnode_manager::VnodeManagerConfig;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, command};

#[test]
fn a_restock_can_be_sold_if_its_first_owner_dies_three_seconds_later() {
    // Syncs, comparisons and housekeeping each have a period, so the moment of the restock matters.
    for start_ms in (5_000..9_000).step_by(130) {
        assert_eq!(sold(start_ms, 3_000), 20, "restocked at {start_ms} ms");
    }
}

#[test]
fn a_restock_is_not_oversold_whenever_its_first_owner_dies() {
    for lives_ms in (0..3_000).step_by(100) {
        let sold = sold(5_000, lives_ms);
        assert!([0, 20].contains(&sold), "{sold} after {lives_ms} ms");
    }
}

/// Adds 30 at the first owner, which dies after `lives_ms`. Returns what the others sell without
/// it, and checks that exactly the rest is sold when it is back.
fn sold(start_ms: u64, lives_ms: u64) -> usize {
    let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
    let [first, second, third] = cluster.nodes();
    pass(&mut cluster, start_ms);
    let restock = cluster.coordinate(first, command(1, Action::Bounded(30)), 2, 0, false);
    restock.expect("all owners run");
    pass(&mut cluster, lives_ms);
    cluster.cut(first);
    let without = sell(&mut cluster, [second, third], 100);
    cluster.restart(first);
    cluster.heal();
    cluster.advance(20);
    assert_eq!(without + sell(&mut cluster, [first, second], 200), 30);
    without
}

/// Tries to sell 40 items, one at a time. Returns how many were sold.
fn sell(cluster: &mut StepCluster, sellers: [NodeId; 2], sequence: u64) -> usize {
    let orders = (sequence..sequence + 40).zip(sellers.into_iter().cycle());
    let sales = orders.filter(|&(sequence, seller)| {
        let spend = command(sequence, Action::Bounded(-1));
        cluster.coordinate(seller, spend, 2, 0, false).is_ok()
    });
    sales.count()
}

/// Lets time pass, with ticks only when a replica asks for one.
fn pass(cluster: &mut StepCluster, ms: u64) {
    let end = cluster.now().time.after(Duration::from_millis(ms));
    while cluster.now().time < end {
        let nodes: [NodeId; 3] = cluster.nodes();
        let ticks = nodes.map(|node| cluster.manager(node).poll_timeout());
        let next = ticks.into_iter().flatten().fold(end, Ord::min);
        let step = next.since(cluster.now().time).as_millis().max(1);
        cluster.advance_in_steps(1, u64::try_from(step).expect("a short time"));
    }
}
