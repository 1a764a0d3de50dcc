//! Tests of a vnode's view of the other owners.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Owners;
use crate::base::messages::Difference;
use crate::vnode::owners::CatchUp;
use common::time::Time;
use crdt::{Actor, Clock, Dot};
use ring::{NodeId, PartitionId, ReplicaCount, VnodeId};

const PEER: NodeId = NodeId(2);
const DELAY: Duration = Duration::from_millis(200);

fn clock(counters: &[u64]) -> Clock {
    let mut clock = Clock::default();
    counters
        .iter()
        .for_each(|&counter| clock.insert(dot(counter)));
    clock
}

fn dot(counter: u64) -> Dot {
    Dot::new(Actor { node: 1, nonce: 1 }, counter)
}

fn at(ms: u64) -> Time {
    Time::at(Duration::from_millis(ms))
}

/// The owners of a vnode that holds the first two events durably.
fn owners(is_catching_up: bool) -> Owners {
    let mut owners = Owners::new(clock(&[1, 2]), CatchUp::new(is_catching_up, false));
    owners.set_peers(&BTreeSet::from([PEER, NodeId(3)]));
    owners
}

fn difference(seen: &[u64], durable: &[u64]) -> Difference {
    Difference {
        vnode: VnodeId {
            n: ReplicaCount::DEFAULT,
            partition: PartitionId(0),
        },
        incarnation: 7,
        clock: clock(seen),
        durable: clock(durable),
        whole: true,
        archive: None,
        is_catching_up: false,
    }
}

#[test]
fn an_incarnation_that_has_overtaken_its_predecessor_does_not_stay_ended() {
    let mut owners = owners(false);
    let here = clock(&[1]);
    owners.observe_incarnation(PEER, 7);
    owners.begin_comparison(PEER);
    owners.observe_incarnation(PEER, 6);
    owners.handle_difference(at(0), PEER, difference(&[1, 2], &[]), &here);
    assert!(owners.has_restarted(PEER, 7), "that answer may be older");
    owners.begin_comparison(PEER);
    owners.handle_difference(at(0), PEER, difference(&[1, 2], &[]), &here);
    assert!(!owners.has_restarted(PEER, 7) && owners.has_restarted(PEER, 6));
}

#[test]
fn events_are_pulled_once_they_have_been_missing_for_a_while() {
    let mut owners = owners(false);
    let here = clock(&[1]);
    owners.handle_difference(at(0), PEER, difference(&[1, 2], &[]), &here);
    assert_eq!(owners.due_from(PEER, at(100), DELAY, &here), None);
    // A newer missing event does not postpone the pull of the older event.
    owners.handle_difference(at(150), PEER, difference(&[1, 2, 3], &[]), &here);
    let due = owners.due_from(PEER, at(200), DELAY, &here);
    assert_eq!(due, Some(clock(&[2]).dots().clone()));
    let arrived = clock(&[1, 2]);
    assert_eq!(owners.due_from(PEER, at(200), DELAY, &arrived), None);
}

#[test]
fn an_event_is_durable_everywhere_when_every_owner_has_said_so() {
    let mut owners = owners(false);
    let here = clock(&[1, 2]);
    owners.handle_difference(at(0), PEER, difference(&[1, 2], &[1, 2]), &here);
    assert!(owners.durable_everywhere().is_empty());
    owners.handle_difference(at(0), NodeId(3), difference(&[1, 2], &[1]), &here);
    assert_eq!(&owners.durable_everywhere(), clock(&[1]).dots());
    assert!(owners.is_durable_everywhere(dot(1)) && !owners.is_durable_everywhere(dot(2)));
    assert_eq!(owners.durable_holders(&[dot(1), dot(2)]), [PEER]);
}

#[test]
fn a_vnode_has_caught_up_when_it_has_seen_what_each_other_owner_had() {
    let mut owners = owners(true);
    let here = clock(&[1]);
    owners.handle_difference(at(0), PEER, difference(&[1, 2], &[]), &here);
    owners.handle_equal(NodeId(3), &here);
    assert!(owners.catch_up().is_under_way());
    owners.handle_pulled(PEER, false, &clock(&[1, 2]));
    assert!(!owners.catch_up().is_under_way());
}

#[test]
fn a_new_owner_has_no_overdue_events_until_fully_synced() {
    let mut owners = owners(false);
    let new = NodeId(4);
    owners.set_peers(&BTreeSet::from([PEER, new]));
    let here = clock(&[1, 2]);
    owners.record_clock(at(0), &here);
    owners.record_clock(at(60_000), &here);
    let overdue = |owners: &Owners, node: NodeId| {
        let mut lags = owners.lags(at(60_000), &here);
        let lag = lags.find(|(peer, _)| *peer == node);
        lag.map_or(0, |(_, lag)| lag.overdue_there)
    };
    assert_eq!(overdue(&owners, PEER), 2);
    assert_eq!(overdue(&owners, new), 0);
    owners.handle_difference(at(60_000), new, difference(&[1], &[]), &here);
    assert_eq!(overdue(&owners, new), 1);
}
