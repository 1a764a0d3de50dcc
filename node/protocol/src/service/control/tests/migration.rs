//! What nodes do with the states that releases before 0.7.0 have stored.

use super::{BUCKET, TestCluster, join};
use crate::service::api::NodeTask;
use crate::service::cluster::{BucketProperties, BucketStamp, Decisions, Gate, RingPlan};
use crate::service::control::StoredState;
use ring::{NodeId, ReplicaCount};
use wire::{Kind, RingRequest};

impl TestCluster {
    /// Returns what a node would have stored in a format without ballots, after it had created a
    /// bucket.
    fn stored_in(&mut self, id: u64, format: u8, kind: Kind, wall_ms: u64) -> StoredState {
        let mut stored = self.node(id).stored.clone().unwrap();
        stored.voter = None;
        stored.state.gate = Gate::of_format(format);
        stored.state.decisions = Decisions::default();
        let node = NodeId(id);
        let properties = BucketProperties::new(kind, ReplicaCount::DEFAULT);
        let buckets = &mut stored.state.buckets;
        buckets
            .create(BUCKET, properties, BucketStamp { wall_ms, node })
            .unwrap();
        stored
    }
}

fn raised(mut stored: StoredState, id: u64) -> StoredState {
    StoredState::decode(&stored.raise(NodeId(id)).unwrap()).unwrap()
}

#[test]
fn raising_a_state_changes_only_its_format() {
    let mut cluster = TestCluster::new(3, 0);
    let mut stored = cluster.node(1).stored.clone().unwrap();
    assert!(stored.voter.is_some());
    stored.state.gate = Gate {
        format: 8,
        opened_ms: 5,
    };
    let raised = raised(stored.clone(), 1);
    assert!(stored.has_retired_format() && !raised.has_retired_format());
    stored.state.gate.format = Gate::OLDEST;
    assert_eq!(raised, stored);
}

#[test]
fn a_node_without_a_role_forgets_what_it_has_changed_without_rules_or_ballots() {
    let mut cluster = TestCluster::new(2, 1);
    cluster.ask(3, NodeTask::Ring(RingRequest::Stage(vec![join(3)])));
    cluster.pass(5);
    for (id, format, kept) in [
        (1, 2, (true, true)),
        (3, 2, (false, false)),
        (3, 3, (false, true)),
        (3, 4, (true, true)),
    ] {
        let state = raised(cluster.stored_in(id, format, Kind::Set, 1), id).state;
        let found = (!state.buckets.is_empty(), state.plan != RingPlan::default());
        assert_eq!(found, kept, "node {id} in format {format}");
    }
}

#[test]
fn buckets_from_before_ballots_are_decided_and_a_late_node_does_not_displace_them() {
    let mut cluster = TestCluster::new(3, 0);
    cluster.silence(&[1, 2, 3]);
    let mut restart = |id, kind, wall_ms| {
        let stored = raised(cluster.stored_in(id, 3, kind, wall_ms), id);
        cluster.node(id).stored = Some(stored);
        cluster.reconnect(id);
        cluster.bucket(id).unwrap().is_decided
    };
    assert!(!restart(1, Kind::Counter, 2));
    assert!(restart(2, Kind::Counter, 2));
    restart(3, Kind::Set, 1);
    assert!((1..=3).all(|id| cluster.bucket(id).unwrap().kind == Kind::Counter));
}
