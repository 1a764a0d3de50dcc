//! Increments that two owners have applied. An overloaded cluster has many, because clients retry.

use std::ops::Range;

use protocol::keys::KeyPrefix;
use protocol::vnode::{Command, Target};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::{BucketId, Token};
use simulator::step_cluster::{StepCluster, increment};

#[test]
fn a_new_counter_does_not_pay_for_the_duplicates_of_other_counters() {
    let rows_read = |duplicates: u64| {
        let mut cluster = with_duplicates((1..=duplicates).map(|key| key..key + 1));
        let [owner, _, _] = cluster.nodes();
        cluster.take_costs();
        cluster
            .coordinate(owner, batch(10_000..10_001), 3, 0, false)
            .unwrap();
        cluster.take_costs().rows_read
    };
    // At both sizes, the bucket is too large for a bucket index, which would cost a lookup.
    assert_eq!(rows_read(2_000), rows_read(200));
}

#[test]
fn a_duplicate_batch_costs_in_proportion_to_its_counters() {
    let rows_read = |counters: u64| {
        let mut cluster = with_duplicates(std::iter::once(1..counters + 1));
        cluster.take_costs().rows_read
    };
    let (small, large) = (rows_read(20), rows_read(200));
    assert!(3 * large <= 4 * 10 * small, "{small} and {large} rows");
}

/// Applies each batch on both sides of a network partition, and heals the partition.
fn with_duplicates(batches: impl Iterator<Item = Range<u64>>) -> StepCluster {
    let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
    cluster.advance(3);
    let [first, second, _] = cluster.nodes();
    cluster.cut(first);
    cluster.take_costs();
    for keys in batches {
        cluster.write_at(first, batch(keys.clone()), false).unwrap();
        cluster
            .coordinate(second, batch(keys), 2, 0, false)
            .unwrap();
    }
    cluster.heal();
    cluster.advance(60);
    assert_eq!(cluster.rows(first), cluster.rows(second));
    cluster
}

/// Returns one operation that increments a counter for each of these sort keys.
fn batch(keys: Range<u64>) -> Command {
    let mut command = increment(keys.start);
    let target = |key: u64| Target {
        prefix: KeyPrefix::new(3, Token(1), BucketId(1), b"k", &key.to_be_bytes()),
        ..command.targets[0].clone()
    };
    command.targets = keys.map(target).collect();
    command
}
