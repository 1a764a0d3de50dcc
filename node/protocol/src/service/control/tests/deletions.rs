//! A bucket is emptied or dropped once, and only with enough owners of every partition.

use super::ballots::change;
use super::{TestCluster, create, member, plan};
use crate::mutants::{Mutant, assert_catches};
use crate::service::cluster::{ClusterRequest, InitMember, InitPlan};
use ring::{NodeId, Region, ReplicaCount, Zone};
use wire::{BucketChange, Kind, OperationId, Outcome};

fn id(sequence: u64) -> OperationId {
    let client = (1, 2);
    OperationId { client, sequence }
}

/// Returns five nodes with a bucket, and two of them that are a majority of some keys' owners.
fn five_with_bucket() -> (TestCluster, [u64; 2]) {
    let mut cluster = TestCluster::new(5, 0);
    cluster.ask(1, create(Kind::Set));
    let layout = cluster.ring(1).newest();
    let partition = layout.q_bits().partitions().next().unwrap();
    let owners = layout.owners(ReplicaCount::DEFAULT, partition).unwrap();
    let mut others = owners.iter().map(|owner| owner.0).filter(|&id| id != 1);
    let pair = [others.next().unwrap(), others.next().unwrap()];
    (cluster, pair)
}

#[test]
fn keys_are_not_deleted_while_a_majority_of_their_owners_is_missing() {
    for deletion in [BucketChange::Empty(id(1)), BucketChange::Drop(id(1))] {
        assert_catches(Mutant::DeletionCountsNodes, || {
            let (mut cluster, pair) = five_with_bucket();
            let before = cluster.bucket(1).cloned();
            cluster.silence(&pair);
            let ticket = cluster.finish(1, change(deletion.clone()));
            if cluster.has_succeeded(ticket) {
                return false;
            }
            let failure = cluster.failure(ticket).clone();
            assert_eq!(failure.outcome, Outcome::NotApplied);
            assert!(failure.message.contains(&format!("node-{}", pair[0])));
            cluster.reconnect(pair[0]);
            (1..=5).all(|id| cluster.bucket(id) == before.as_ref())
        });
    }
}

#[test]
fn keys_are_deleted_without_a_minority_of_their_owners_or_if_the_request_accepts_more() {
    let (mut cluster, pair) = five_with_bucket();
    cluster.silence(&pair[..1]);
    let emptied = cluster.finish(1, change(BucketChange::Empty(id(1))));
    cluster.silence(&pair);
    let dropped = cluster.finish(1, change(BucketChange::DropAcceptingMissingOwners(id(2))));
    assert!(cluster.has_succeeded(emptied) && cluster.has_succeeded(dropped));
    assert_eq!(cluster.bucket(1), None);
}

#[test]
fn a_deletion_whose_owners_are_lost_midway_may_be_applied_and_so_may_its_retry() {
    let (mut cluster, pair) = five_with_bucket();
    let drop_bucket = || change(BucketChange::Drop(id(1)));
    let ticket = cluster.begin(1, drop_bucket());
    cluster.run_until(|cluster| {
        let exchange = &cluster.nodes[&NodeId(1)].control.exchange;
        exchange.voter().awaits_decision()
    });
    cluster.silence(&pair);
    cluster.pass(3);
    let retry = cluster.finish(1, drop_bucket());
    for ticket in [ticket, retry] {
        assert_eq!(cluster.failure(ticket).outcome, Outcome::MaybeApplied);
    }
    cluster.reconnect(pair[0]);
    let retry = cluster.finish(1, drop_bucket());
    assert!(cluster.has_succeeded(retry));
}

#[test]
fn a_majority_of_all_nodes_deletes_no_keys_that_another_region_still_serves() {
    let mut cluster = TestCluster::blank(6);
    let in_region = |id| InitMember {
        zone: Zone::default()
            .in_region(Region::new(if id <= 3 { "east" } else { "west" }).unwrap()),
        ..member(id)
    };
    let members = (1..=6).map(in_region).collect();
    cluster.request(1, ClusterRequest::Init(InitPlan { members, ..plan(6) }));
    cluster.finish(1, create(Kind::Set));
    cluster.silence(&[5, 6]);
    let ticket = cluster.finish(1, change(BucketChange::Empty(id(1))));
    assert!(cluster.failure(ticket).message.contains("(node-5, node-6)"));
}

#[test]
fn a_retry_does_not_empty_a_bucket_again_after_another_request_has() {
    let mut cluster = TestCluster::new(3, 0);
    cluster.ask(1, create(Kind::Set));
    cluster.ask(1, change(BucketChange::Empty(id(1))));
    cluster.ask(2, change(BucketChange::Empty(id(2))));
    let before = cluster.bucket(3).cloned();
    let retry = cluster.ask(3, change(BucketChange::Empty(id(1))));
    assert!(cluster.has_succeeded(retry));
    assert_eq!(cluster.bucket(3), before.as_ref());
}
