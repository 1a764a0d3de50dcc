//! When leases and strong keys end.

use std::time::Duration;

use protocol::mutants::{Mutant, assert_catches};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::{ClusterId, NodeId, QBits, ReplicaCount};
use simulator::rings::of_equal_nodes;
use simulator::step_cluster::StepCluster;
use wire::{LeaseAction, Precondition, StrongAction, StrongResponse, StrongTtl};

struct Owners {
    cluster: StepCluster,
    first: NodeId,
    sequence: u64,
}

impl Owners {
    fn new() -> Self {
        let ring = of_equal_nodes(
            ClusterId(1),
            3,
            QBits::new(0).unwrap(),
            ReplicaCount::DEFAULT,
        );
        let mut cluster = StepCluster::with_strong_keys(3, ring, VnodeManagerConfig::default());
        cluster.advance(3);
        let [first, _, _] = cluster.nodes();
        Self {
            cluster,
            first,
            sequence: 100,
        }
    }

    fn send_as(&mut self, id: u64, action: StrongAction) -> StrongResponse {
        let ticket = self.cluster.send_strong(self.first, "k", id, action);
        self.cluster.await_strong(ticket).unwrap()
    }

    fn send(&mut self, action: StrongAction) -> StrongResponse {
        self.sequence += 1;
        self.send_as(self.sequence, action)
    }

    fn put(&mut self, ttl: StrongTtl) {
        let mut write = StrongAction::Write {
            value: Some(vec![1].into()),
            condition: Precondition::None,
            ttl_ms: None,
            extended_ttl: None,
        };
        write.set_ttl(ttl);
        self.send(write);
    }

    /// Returns the version of the key, and the milliseconds that it has left.
    fn get(&mut self) -> (u64, Option<u64>) {
        let entry = self.send(StrongAction::Get);
        let StrongResponse::Entry { version, .. } = entry else {
            panic!("{entry:?}")
        };
        (version, entry.ttl_ms())
    }

    /// Asks for a lease of ten minutes. Returns whether this acquisition has it.
    fn acquire(&mut self, id: u64, wait: Option<Duration>) -> bool {
        let acquire = LeaseAction::Acquire {
            ttl_ms: 600_000,
            note: String::new(),
            wait_ms: wait.map(|wait| wait.as_millis().try_into().unwrap()),
        };
        let response = self.send_as(id, StrongAction::Lease(acquire));
        response.own_token().is_some()
    }

    /// Returns owners whose lease is free, with a waiter that has gone.
    fn with_silent_waiter() -> Self {
        let mut owners = Self::new();
        assert!(owners.acquire(1, None) && !owners.acquire(2, Some(A_MOMENT)));
        owners.send_as(1, StrongAction::Lease(LeaseAction::Release));
        owners
    }
}

const A_MOMENT: Duration = Duration::from_millis(100);

#[test]
fn a_waiter_that_has_gone_loses_its_place_within_seconds_and_a_holder_does_not() {
    let mut owners = Owners::with_silent_waiter();
    assert!(!owners.acquire(3, Some(A_MOMENT)), "it waits for its turn");
    owners.cluster.advance(9);
    assert!(owners.acquire(3, Some(A_MOMENT)));
    owners.cluster.advance(500);
    assert!(!owners.acquire(4, None));
}

#[test]
fn a_client_that_cannot_wait_gets_a_lease_that_nobody_holds() {
    for wait in [None, Some(Duration::ZERO)] {
        let mut owners = Owners::with_silent_waiter();
        let shown = owners.send(StrongAction::Lease(LeaseAction::Show));
        assert!(matches!(shown, StrongResponse::Lease { holder: None, .. }));
        assert!(owners.acquire(3, wait));
        assert!(!owners.acquire(2, wait), "the waiter comes too late");
    }
}

/// Returns whether an attempt to acquire takes the lease at a new proposer, after its release.
fn late_attempt_takes_the_lease(was_held: bool) -> bool {
    let mut owners = Owners::new();
    assert!(!was_held || owners.acquire(1, None));
    owners.send_as(1, StrongAction::Lease(LeaseAction::Release));
    owners.cluster.advance(60);
    owners.cluster.cut(owners.first);
    owners.first = owners.cluster.nodes::<3>()[1];
    owners.send(StrongAction::Get);
    owners.acquire(1, Some(A_MOMENT)) || !owners.acquire(2, None)
}

#[test]
fn an_attempt_that_arrives_after_its_release_does_not_take_the_lease() {
    for was_held in [false, true] {
        assert_catches(Mutant::ReleaseUnrecorded, || {
            !late_attempt_takes_the_lease(was_held)
        });
    }
}

#[test]
fn writes_that_keep_the_time_to_live_do_not_move_the_end() {
    let mut owners = Owners::new();
    let end_ms = |owners: &mut Owners| owners.get().1.unwrap() + owners.cluster.now().wall_ms;
    owners.put(StrongTtl::After(20_000));
    let first_ms = end_ms(&mut owners);
    for _ in 0..200 {
        owners.cluster.advance_in_steps(1, 7);
        owners.put(StrongTtl::Keep);
    }
    assert_eq!(end_ms(&mut owners), first_ms);
    owners.cluster.advance(20);
    owners.put(StrongTtl::Keep);
    assert_eq!(owners.get().1, None, "a new key has no time to keep");
}

#[test]
fn restarts_do_not_begin_the_time_to_live_again() {
    let mut owners = Owners::new();
    owners.put(StrongTtl::After(1_000_000));
    let (version, _) = owners.get();
    for _ in 0..3 {
        owners.cluster.advance(300);
        for owner in owners.cluster.nodes::<3>() {
            owners.cluster.restart(owner);
        }
    }
    owners.cluster.advance(3);
    let (same, left_ms) = owners.get();
    assert_eq!(same, version);
    let left_ms = left_ms.unwrap();
    assert!((96_000..400_000).contains(&left_ms), "{left_ms}");
}

#[test]
fn a_key_can_live_for_a_year() {
    let mut owners = Owners::new();
    owners.put(StrongTtl::After(wire::MAX_LONG_STRONG_TTL_MS));
    let left_ms = owners.get().1.unwrap();
    assert!(wire::MAX_LONG_STRONG_TTL_MS - left_ms < 1_000);
}

#[test]
fn a_waiter_does_not_spend_its_wait_on_a_hung_proposer() {
    assert_catches(Mutant::WaitHidesDeadProposer, || {
        let mut owners = Owners::new();
        owners.put(StrongTtl::Keep);
        let [proposer, follower, _] = owners.cluster.nodes();
        owners.cluster.freeze(proposer);
        owners.first = follower;
        let began = owners.cluster.now().time;
        let acquire = LeaseAction::Acquire {
            ttl_ms: 600_000,
            note: String::new(),
            wait_ms: Some(600),
        };
        let ticket =
            (owners.cluster).send_strong(follower, "lease", 1, StrongAction::Lease(acquire));
        drop(owners.cluster.await_strong(ticket));
        owners.cluster.now().time.since(began) < Duration::from_millis(600)
    });
}
