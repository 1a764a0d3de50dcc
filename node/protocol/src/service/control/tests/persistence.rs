//! Nothing is acknowledged before it is on the disk.

use super::{Disk, TestCluster, join, plan, stage};
use crate::service::api::NodeTask;
use crate::service::cluster::{ClusterReply, ClusterRequest};
use ring::NodeId;
use wire::{FailureKind, Outcome, RingRequest};

#[test]
fn a_peer_is_answered_when_the_state_is_on_the_disk() {
    let mut cluster = TestCluster::blank(1);
    cluster.set_disk(1, Disk::Hangs);
    let ticket = cluster.request(1, ClusterRequest::Init(plan(1)));
    cluster.pass(3);
    assert_eq!(cluster.replies.get(&ticket), None);
    cluster.set_disk(1, Disk::Works);
    let begun = ClusterReply::Initialised { already: false };
    assert_eq!(cluster.replies[&ticket], begun);
}

#[test]
fn a_peer_is_refused_as_long_as_the_state_cannot_be_written() {
    let mut cluster = TestCluster::blank(1);
    cluster.set_disk(1, Disk::Fails);
    for _ in 0..2 {
        let ticket = cluster.request(1, ClusterRequest::Init(plan(1)));
        assert!(matches!(cluster.replies[&ticket], ClusterReply::Refused(_)));
    }
    cluster.set_disk(1, Disk::Works);
    let ticket = cluster.request(1, ClusterRequest::Init(plan(1)));
    let known = ClusterReply::Initialised { already: true };
    assert_eq!(cluster.replies[&ticket], known);
    assert!(cluster.node(1).stored.is_some());
}

#[test]
fn an_operator_is_answered_when_the_change_is_on_the_disk() {
    let mut cluster = TestCluster::new(3, 1);
    cluster.set_disk(1, Disk::Hangs);
    let changed = cluster.ask(1, stage(join(4)));
    let shown = cluster.ask(1, NodeTask::Ring(RingRequest::Show));
    assert!(cluster.is_waiting(changed) && cluster.has_succeeded(shown));
    cluster.set_disk(1, Disk::Works);
    assert!(cluster.has_succeeded(changed));
}

#[test]
fn a_change_of_the_ring_that_is_not_on_the_disk_fails_also_when_it_is_repeated() {
    let mut cluster = TestCluster::new(3, 1);
    cluster.ask(1, stage(join(4)));
    cluster.set_disk(1, Disk::Fails);
    for _ in 0..2 {
        let ticket = cluster.ask(1, NodeTask::Ring(RingRequest::Revert));
        let failure = cluster.failure(ticket);
        assert_eq!(failure.kind, FailureKind::Storage);
        assert_eq!(failure.outcome, Outcome::MaybeApplied);
    }
}

#[test]
fn progress_is_announced_only_when_it_is_on_the_disk_and_a_failed_write_is_repeated() {
    for disk in [Disk::Hangs, Disk::Fails] {
        let mut cluster = TestCluster::new(3, 1);
        let mark_of_2 = |cluster: &TestCluster| {
            let members = &cluster.state(1).members;
            members.member(NodeId(2)).unwrap().mark()
        };
        let before = mark_of_2(&cluster);
        cluster.set_disk(2, disk);
        cluster.apply(join(4));
        cluster.pass(10);
        assert!(!cluster.ring(1).is_single());
        assert_eq!(mark_of_2(&cluster), before);
        cluster.set_disk(2, Disk::Works);
        cluster.pass(10);
        assert!(cluster.ring(1).is_single() && !cluster.ring(1).wants_change());
    }
}
