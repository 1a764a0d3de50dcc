//! When the creation or the drop of a bucket is acknowledged.

use super::{BUCKET, Disk, TestCluster, create};
use crate::service::api::NodeTask;
use wire::{BucketChange, FailureKind, Kind, OperationId, Outcome};

fn drop_bucket() -> NodeTask {
    let client = (1, 2);
    let sequence = 3;
    NodeTask::ChangeBucket {
        name: BUCKET.to_owned(),
        change: BucketChange::Drop(OperationId { client, sequence }),
    }
}

fn with_bucket() -> TestCluster {
    let mut cluster = TestCluster::new(3, 0);
    cluster.ask(1, create(Kind::Set));
    cluster
}

#[test]
fn a_drop_that_fails_on_the_smaller_side_never_takes_effect() {
    let mut cluster = with_bucket();
    cluster.node(3).is_silent = true;
    let ticket = cluster.ask(3, drop_bucket());
    cluster.pass(2);
    assert_eq!(cluster.failure(ticket).outcome, Outcome::NotApplied);
    cluster.reconnect(3);
    assert_eq!(cluster.state(1).buckets.len(), 1);
}

#[test]
fn a_node_that_has_missed_a_drop_creates_a_new_bucket_and_does_not_confirm_the_old_one() {
    let mut cluster = with_bucket();
    cluster.node(3).is_silent = true;
    let ticket = cluster.ask(1, drop_bucket());
    cluster.pass(2);
    assert!(cluster.has_succeeded(ticket));
    cluster.node(3).is_silent = false;
    assert_eq!(cluster.state(3).buckets.len(), 1);
    let ticket = cluster.ask(3, create(Kind::Set));
    assert!(cluster.has_succeeded(ticket));
    assert!((1..=3).all(|id| cluster.state(id).buckets.len() == 1));
}

#[test]
fn rows_are_deleted_only_when_the_drop_is_on_the_disk_and_again_after_a_start() {
    let mut cluster = with_bucket();
    let ticket = cluster.begin(1, drop_bucket());
    cluster.run_until(|cluster| cluster.bucket(1).is_none());
    cluster.node(2).disk = Disk::Hangs;
    cluster.node(3).disk = Disk::Fails;
    cluster.pass(2);
    assert_eq!(cluster.failure(ticket).outcome, Outcome::MaybeApplied);
    let purges = |cluster: &mut TestCluster| [1, 2, 3].map(|id| cluster.node(id).purges);
    assert_eq!(purges(&mut cluster), [true, false, false]);
    cluster.set_disk(2, Disk::Works);
    cluster.set_disk(3, Disk::Works);
    cluster.node(1).purges = false;
    cluster.start(1);
    cluster.pass(2);
    assert_eq!(purges(&mut cluster), [true; 3]);
}

#[test]
fn a_bucket_is_acknowledged_when_a_majority_has_it_on_disk() {
    let mut cluster = TestCluster::new(5, 0);
    (1..=5).for_each(|id| cluster.set_disk(id, Disk::Hangs));
    let ticket = cluster.ask(1, create(Kind::Set));
    for id in [4, 1, 2] {
        assert!(cluster.is_waiting(ticket), "before node {id} has written");
        cluster.set_disk(id, Disk::Works);
    }
    assert!(cluster.has_succeeded(ticket));
}

#[test]
fn a_repeated_creation_succeeds_when_the_disks_work_again() {
    let mut cluster = TestCluster::new(1, 0);
    cluster.set_disk(1, Disk::Fails);
    let ticket = cluster.ask(1, create(Kind::Set));
    assert_eq!(cluster.failure(ticket).kind, FailureKind::Unavailable);
    cluster.set_disk(1, Disk::Works);
    let ticket = cluster.ask(1, create(Kind::Set));
    assert!(cluster.has_succeeded(ticket));
    cluster.start(1);
    assert!(cluster.state(1).buckets.of_name(BUCKET).is_some());
}

#[test]
fn of_two_simultaneous_buckets_with_one_name_only_the_one_that_stays_is_acknowledged() {
    let mut cluster = TestCluster::new(3, 0);
    let first = cluster.begin(1, create(Kind::Set));
    let second = cluster.begin(2, create(Kind::Counter));
    cluster.run();
    assert!(cluster.has_succeeded(first));
    assert_eq!(cluster.failure(second).kind, FailureKind::WrongKind);
}

#[test]
fn a_new_bucket_is_shown_with_its_default_quorums() {
    let mut cluster = TestCluster::new(3, 0);
    let ticket = cluster.ask(1, create(Kind::Set));
    let Some(wire::Response::Bucket(bucket)) = &cluster.answers[&ticket] else {
        panic!("no bucket");
    };
    assert_eq!((&bucket.name[..], bucket.r, bucket.w), (BUCKET, 2, 2));
}

#[test]
fn too_many_creations_at_a_time_are_refused() {
    let mut cluster = TestCluster::new(1, 0);
    cluster.set_disk(1, Disk::Hangs);
    let tickets: Vec<u64> = (0..257)
        .map(|_| cluster.ask(1, create(Kind::Set)))
        .collect();
    assert_eq!(cluster.failure(tickets[256]).kind, FailureKind::Overloaded);
    cluster.set_disk(1, Disk::Works);
    assert!(
        tickets[..256]
            .iter()
            .all(|ticket| cluster.has_succeeded(*ticket))
    );
}
