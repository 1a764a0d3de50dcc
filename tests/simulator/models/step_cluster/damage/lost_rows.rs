//! Rows that a disk has lost silently. A scrub must find them by comparing contents, and restore
//! them.

use std::time::Duration;

use super::NODES;
use protocol::mutants::{Mutant, assert_catches};
use protocol::storage::Table;
use protocol::vnode::Action;
use protocol::vnode_manager::{ScrubCounts, VnodeManagerConfig};
use ring::{ClusterId, NodeId, QBits};
use simulator::rings::of_equal_nodes;
use simulator::step_cluster::{StepCluster, command};

#[test]
fn a_row_that_one_owner_lost_is_restored() {
    let mut cluster = super::filled();
    let whole = cluster.rows(NODES[0]);
    cluster.store(NODES[0], Table::Data, &whole[4].0, None);
    cluster.advance(10);
    assert_eq!(cluster.rows(NODES[0]), whole);
    assert_eq!(restored(&cluster), [1, 0, 0]);
    assert_eq!(alarms(&cluster), [0, 0, 0]);
    cluster.advance(10);
    let agreed = NODES.map(|node| cluster.manager(node).agreed(cluster.vnode()));
    assert!(agreed.iter().all(Option::is_some));
}

/// The message limit is so small that each answer contains one row.
#[test]
fn a_lost_row_is_restored_even_if_a_message_holds_only_one_row() {
    let mut config = VnodeManagerConfig::default();
    config.limits.message_bytes = 1;
    let mut cluster = StepCluster::with_rows(3, 3, config, 100);
    cluster.advance(2);
    let whole = cluster.rows(NODES[0]);
    cluster.store(NODES[0], Table::Data, &whole[50].0, None);
    cluster.advance(20);
    assert_eq!(cluster.rows(NODES[0]), whole);
    assert_eq!(restored(&cluster), [1, 0, 0]);
    assert_eq!(alarms(&cluster), [0, 0, 0]);
}

#[test]
fn a_row_that_two_of_three_owners_lost_raises_an_alarm_and_is_not_changed() {
    let mut cluster = super::filled();
    let whole = cluster.rows(NODES[0]);
    for node in [NODES[0], NODES[1]] {
        cluster.store(node, Table::Data, &whole[4].0, None);
    }
    let agreed = cluster.manager(NODES[0]).agreed(cluster.vnode());
    cluster.advance(20);
    assert_eq!(restored(&cluster), [0, 0, 0]);
    assert!(alarms(&cluster).iter().all(|&alarms| alarms > 0));
    assert_eq!(cluster.rows(NODES[0]).len() + 1, whole.len());
    assert_eq!(cluster.rows(NODES[2]), whole);
    assert_eq!(cluster.manager(NODES[0]).agreed(cluster.vnode()), agreed);
}

/// Reads correct the rights of a former owner that has left its duplicate behind.
#[test]
fn a_scrub_neither_stores_nor_reports_what_reads_correct_in_a_bounded_counter() {
    assert_catches(Mutant::ScrubComparesCorrectedRights, || {
        let mut cluster = StepCluster::new(4, 4, VnodeManagerConfig::default());
        let (first, leaver) = (NodeId(1), NodeId(4));
        cluster.advance(5);
        cluster.cut(first);
        for owner in [first, leaver] {
            let mut restock = command(1, Action::Bounded(3));
            restock.targets[0].prefix = cluster.prefix("k");
            cluster.write_at(owner, restock, false).unwrap();
        }
        cluster.advance(3);
        cluster.cut(leaver);
        cluster.reconnect(first);
        let (bits, n) = (QBits::new(0).unwrap(), cluster.vnode().n);
        cluster.set_ring(of_equal_nodes(ClusterId(1), 3, bits, n));
        cluster.advance(20);
        let whole = cluster.rows(first);
        let (leavers_rights, _) = whole.last().unwrap();
        cluster.store(first, Table::Data, leavers_rights, None);
        cluster.advance(20);
        let is_unaltered = cluster.rows(first).iter().all(|row| whole.contains(row));
        is_unaltered && alarms(&cluster) == [0, 0, 0]
    });
}

#[test]
fn with_only_two_owners_a_scrub_changes_nothing() {
    let mut cluster = StepCluster::new(2, 2, VnodeManagerConfig::default());
    let owners: [_; 2] = cluster.nodes();
    for key in 0..10 {
        assert_eq!(cluster.put(owners[0], &format!("k{key}")), Ok(()));
    }
    cluster.advance(10);
    let whole = cluster.rows(owners[0]);
    assert_eq!(whole.len(), 10);
    cluster.store(owners[0], Table::Data, &whole[4].0, None);
    cluster.advance(20);
    assert_eq!(cluster.rows(owners[0]).len(), 9);
    assert_eq!(cluster.rows(owners[1]), whole);
    assert!(cluster.manager(owners[0]).scrub_counts().alarms > 0);
}

#[test]
fn finding_one_lost_row_among_a_hundred_thousand_takes_a_few_kilobytes() {
    let config = VnodeManagerConfig {
        scrub_rows: 32_768,
        ..VnodeManagerConfig::default()
    };
    let mut cluster = StepCluster::with_rows(3, 3, config, crate::step_cluster::rows());
    cluster.advance(2);
    let whole = cluster.rows(NODES[0]);
    cluster.store(NODES[0], Table::Data, &whole[54_321].0, None);
    cluster.take_bytes();
    let walked = cluster.manager(NODES[0]).scrub_counts().walked;
    while restored(&cluster) != [1, 0, 0] {
        cluster.advance_only(NODES[0], 1);
        assert!(cluster.manager(NODES[0]).scrub_counts().walked < walked + 3);
    }
    assert_eq!(cluster.rows(NODES[0]), whole);
    let bytes = cluster.take_bytes();
    println!("finding and restoring one lost row: {bytes} bytes");
    assert!(bytes < 16 << 10, "{bytes} bytes");
}

#[test]
fn a_requested_scrub_starts_immediately() {
    let day = Duration::from_secs(86_400);
    let config = VnodeManagerConfig {
        scrub_every: day,
        scrub_rows: 4,
        ..VnodeManagerConfig::default()
    };
    let mut cluster = StepCluster::with_rows(3, 3, config, 100);
    cluster.advance(2);
    let whole = cluster.rows(NODES[0]);
    cluster.store(NODES[0], Table::Data, &whole[50].0, None);
    cluster.advance(100);
    assert_eq!(restored(&cluster), [0, 0, 0]);
    // The pass takes 25 steps, one for each tick of half a second.
    cluster.scrub(NODES[0]);
    cluster.advance(15);
    assert_eq!(cluster.rows(NODES[0]), whole);
    assert_eq!(restored(&cluster), [1, 0, 0]);
    assert_eq!(counts(&cluster).map(|counts| counts.walked), [1, 0, 0]);
    // The first pass found a difference, so only the next one reports agreement.
    let agreed = |cluster: &StepCluster| cluster.manager(NODES[0]).agreed(cluster.vnode());
    assert_eq!(agreed(&cluster), None);
    cluster.scrub(NODES[0]);
    cluster.advance(100);
    assert!(agreed(&cluster).is_some());
    assert_eq!(counts(&cluster).map(|counts| counts.walked), [2, 0, 0]);
}

fn restored(cluster: &StepCluster) -> [u64; 3] {
    counts(cluster).map(|counts| counts.restored)
}

fn alarms(cluster: &StepCluster) -> [u64; 3] {
    counts(cluster).map(|counts| counts.alarms)
}

fn counts(cluster: &StepCluster) -> [ScrubCounts; 3] {
    NODES.map(|node| cluster.manager(node).scrub_counts())
}
