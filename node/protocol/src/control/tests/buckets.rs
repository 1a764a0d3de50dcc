//! When a new bucket is acknowledged.

use super::{BUCKET, Disk, TestCluster, create};
use wire::{FailureKind, Kind, Outcome};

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
fn a_node_that_cannot_write_a_bucket_does_not_count_for_it() {
    for failing in [[1, 2], [2, 3]] {
        let mut cluster = TestCluster::new(3, 0);
        for id in failing {
            cluster.set_disk(id, Disk::Fails);
        }
        let ticket = cluster.ask(1, create(Kind::Set));
        assert_eq!(cluster.failure(ticket).outcome, Outcome::MaybeApplied);
    }
}

#[test]
fn a_repeated_creation_succeeds_when_the_disks_work_again() {
    let mut cluster = TestCluster::new(1, 0);
    cluster.set_disk(1, Disk::Fails);
    let ticket = cluster.ask(1, create(Kind::Set));
    assert_eq!(cluster.failure(ticket).kind, FailureKind::QuorumNotReached);
    cluster.set_disk(1, Disk::Works);
    let ticket = cluster.ask(1, create(Kind::Set));
    assert!(cluster.has_succeeded(ticket));
    cluster.start(1);
    assert!(cluster.state(1).buckets.of_name(BUCKET).is_some());
}

#[test]
fn nodes_without_data_do_not_make_a_majority() {
    let mut cluster = TestCluster::new(3, 2);
    cluster.node(2).is_silent = true;
    cluster.node(3).is_silent = true;
    let ticket = cluster.ask(4, create(Kind::Set));
    cluster.pass(1);
    assert!(cluster.is_waiting(ticket));
    cluster.pass(1);
    assert_eq!(cluster.failure(ticket).outcome, Outcome::MaybeApplied);
    assert!(cluster.state(5).buckets.of_name(BUCKET).is_some());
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
    assert!(tickets[..256].iter().all(|it| cluster.has_succeeded(*it)));
}
