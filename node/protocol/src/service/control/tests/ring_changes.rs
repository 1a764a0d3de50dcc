//! Who makes layouts and when, and how nodes retire.

use super::{BucketProperties, TestCluster, join};
use crate::mutants::{Mutant, assert_catches};
use crate::service::api::{NodeTask, ServingState};
use crate::service::control::Standing;
use ring::NodeId;
use ring::change::Waiting;
use wire::{Kind, RingRequest, RoleChange};

/// Returns the nodes that own data, if no change is under way.
fn owners(cluster: &TestCluster) -> Option<Vec<u64>> {
    let ring = Some(cluster.ring(1)).filter(|ring| ring.is_single() && !ring.wants_change())?;
    Some(ring.participants().iter().map(|node| node.0).collect())
}

#[test]
fn a_guest_that_is_given_a_role_becomes_an_owner() {
    let mut cluster = TestCluster::new(3, 1);
    assert_eq!(cluster.node(4).own.standing, Standing::Guest);
    cluster.apply(join(4));
    cluster.pass(10);
    assert_eq!(owners(&cluster), Some(vec![1, 2, 3, 4]));
    assert_eq!(cluster.node(4).own.standing, Standing::Member);
}

#[test]
fn one_node_makes_a_layout_while_the_machine_continues_and_it_follows_one_ring_only() {
    let mut cluster = TestCluster::new(3, 2);
    (1..=5).for_each(|id| cluster.node(id).jobs = Some(Vec::new()));
    let first = cluster.ring(1).newest().id();
    for joining in [4, 5] {
        cluster.apply(join(joining));
        cluster.pass(2);
    }
    let jobs = (1..=5).map(|id| cluster.node(id).jobs.replace(Vec::new()).unwrap());
    let mut jobs: Vec<_> = jobs.collect();
    let counts: Vec<usize> = jobs.iter().map(Vec::len).collect();
    assert_eq!(counts, [2, 0, 0, 0, 0], "one job for each ring");
    for (job, parent) in jobs.remove(0).into_iter().zip([None, Some(first)]) {
        let now = cluster.now;
        cluster.node(1).control.handle_layout(now, job.run());
        cluster.pass(1);
        assert_eq!(cluster.ring(1).newest().parent(), parent);
    }
}

#[test]
fn no_layout_is_made_while_the_change_is_paused() {
    let mut cluster = TestCluster::new(3, 1);
    let transfers = |is_paused| {
        NodeTask::Ring(RingRequest::Transfers {
            is_paused: Some(is_paused),
            bytes_per_second: None,
        })
    };
    cluster.ask(2, transfers(true));
    cluster.apply(join(4));
    cluster.pass(10);
    assert_eq!(cluster.ring(1).newest().parent(), None);
    cluster.ask(3, transfers(false));
    cluster.pass(10);
    assert_eq!(owners(&cluster), Some(vec![1, 2, 3, 4]));
}

#[test]
fn no_layout_is_added_while_one_of_its_owners_is_down() {
    let mut cluster = TestCluster::new(3, 1);
    cluster.node(3).is_silent = true;
    cluster.pass(10);
    cluster.apply(join(4));
    cluster.pass(10);
    assert!(cluster.ring(1).is_single() && cluster.ring(1).wants_change());
    cluster.node(3).is_silent = false;
    cluster.start(3);
    cluster.pass(10);
    assert_eq!(owners(&cluster), Some(vec![1, 2, 3, 4]));
}

#[test]
fn a_change_waits_for_operations_that_began_before_it() {
    let mut cluster = TestCluster::new(3, 1);
    cluster.node(2).is_busy = true;
    cluster.apply(join(4));
    cluster.pass(10);
    let control = &cluster.node(2).control;
    assert_eq!(control.waiting_for(), Some(&Waiting::Operations));
    assert_eq!(owners(&cluster), None);
    cluster.node(2).is_busy = false;
    cluster.pass(10);
    assert_eq!(owners(&cluster), Some(vec![1, 2, 3, 4]));
}

#[test]
fn a_node_that_loses_its_disk_during_a_change_serves_nobody_until_the_change_is_over() {
    let mut cluster = TestCluster::new(3, 1);
    cluster.node(2).is_busy = true;
    cluster.apply(join(4));
    cluster.pass(2);
    cluster.node(3).stored = None;
    cluster.start(3);
    cluster.pass(2);
    assert_eq!(cluster.node(3).serving, ServingState::AwaitingLayout);
    cluster.node(2).is_busy = false;
    cluster.pass(10);
    assert_eq!(cluster.node(3).serving, ServingState::Serving);
}

#[test]
fn a_running_node_is_removed_when_it_has_handed_over_its_data_and_its_hints() {
    let mut cluster = TestCluster::new(4, 0);
    cluster.node(4).keeps_hints = true;
    cluster.apply(RoleChange::Remove { node: 4 });
    cluster.pass(20);
    assert_eq!(owners(&cluster), Some(vec![1, 2, 3]));
    assert_eq!(cluster.node(4).own.standing, Standing::Left);
    cluster.node(4).keeps_hints = false;
    cluster.pass(5);
    assert!(cluster.ring(1).roles().is_removed(NodeId(4)));
    assert_eq!(cluster.node(4).own.standing, Standing::Removed);
}

#[test]
fn a_silent_node_is_removed_at_once_unless_that_may_lose_writes() {
    for (silent, is_removed) in [(&[4][..], true), (&[3, 4], false)] {
        let mut cluster = TestCluster::new(4, 0);
        cluster.ask(1, super::create(Kind::Set));
        for &id in silent {
            cluster.node(id).is_silent = true;
        }
        cluster.pass(10);
        let ticket = cluster.apply(RoleChange::Remove { node: 4 });
        assert!(cluster.is_waiting(ticket), "the survey waits for reports");
        cluster.pass(1);
        assert_eq!(cluster.has_succeeded(ticket), is_removed);
        assert_eq!(cluster.ring(1).roles().is_removed(NodeId(4)), is_removed);
    }
}

/// Returns whether node 1 serves clients if it starts from a copy and reaches no peer.
fn serves_alone_from_a_copy(owners: u64, n: u8) -> bool {
    let mut cluster = TestCluster::new(owners, 0);
    let properties = BucketProperties::new(Kind::Counter, n.try_into().unwrap());
    let name = "stock".to_owned();
    cluster.ask(1, NodeTask::CreateBucket { name, properties });
    cluster.pass(5);
    cluster.start_unheard(1, true);
    cluster.node(1).is_silent = true;
    cluster.pass(5);
    let serves = cluster.node(1).serving == ServingState::Serving;
    cluster.node(1).is_silent = false;
    (2..=owners).for_each(|peer| cluster.reconnect(peer));
    assert_eq!(cluster.node(1).serving, ServingState::Serving);
    serves
}

#[test]
fn a_restored_node_is_the_only_owner_of_a_key_only_when_a_peer_has_confirmed_its_ring() {
    assert_catches(Mutant::RestoredRingTrusted, || {
        !serves_alone_from_a_copy(3, 1)
    });
    assert!(serves_alone_from_a_copy(3, 3));
    assert!(serves_alone_from_a_copy(1, 1));
}
