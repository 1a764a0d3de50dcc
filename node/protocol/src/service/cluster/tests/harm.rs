//! Which plans and drains are refused, and how a node that still answers is removed.

use std::collections::BTreeSet;

use crate::service::cluster::tests::{node, plan};
use crate::service::cluster::{
    Asked, ClusterState, RingError, RingPlan, Survey, apply, retire, stage,
};
use common::health::fixtures::{buckets, ring_of};
use common::health::{BucketGroup, Condition, Conditions};
use ring::{MemberMap, NodeId, NodeState, ReplicaCount, RingState};
use wire::{AcceptedHarm, RoleChange};

/// Six running nodes, of which the first ones own data.
struct Cluster {
    ring: RingState,
    plan: RingPlan,
    members: MemberMap,
    buckets: Vec<BucketGroup>,
    conditions: Conditions,
    /// The nodes that send heartbeats although they do not answer.
    slow: BTreeSet<NodeId>,
}

impl Cluster {
    fn new(owners: u64, counts: &[u8]) -> Self {
        Self {
            ring: ring_of(owners),
            plan: RingPlan::default(),
            members: ClusterState::from_plan(&plan(1..=6)).unwrap().members,
            buckets: buckets(counts),
            conditions: (1..=6).map(|id| (node(id), Condition::SOUND)).collect(),
            slow: BTreeSet::new(),
        }
    }

    fn kill(&mut self, id: u64) {
        self.conditions.remove(&node(id));
    }

    fn condition(&mut self, id: u64) -> &mut Condition {
        self.conditions.get_mut(&node(id)).unwrap()
    }

    fn survey<T>(
        &mut self,
        act: impl FnOnce(&mut RingState, &mut RingPlan, Asked<'_>, &Survey<'_>) -> T,
    ) -> T {
        let asked = Asked {
            operator: &wire::Role::Node(NodeId(1)),
            here: node(1),
            members: &self.members,
            wall_ms: 5,
        };
        let survey = Survey {
            layout: &self.ring.oldest().clone(),
            buckets: &self.buckets,
            conditions: &self.conditions,
            is_up: &|node| self.slow.contains(&node),
            name_of: &|node| format!("n{}", node.0),
        };
        act(&mut self.ring, &mut self.plan, asked, &survey)
    }

    /// Stages changes and applies them. Returns why that is refused; nothing is staged then.
    fn change(&mut self, changes: &[RoleChange], accepted: AcceptedHarm) -> Option<String> {
        let before = self.ring.clone();
        let result: Result<(), RingError> = self.survey(|ring, plan, asked, survey| {
            stage(ring.roles(), plan, asked, changes)?;
            apply(ring, plan, asked, survey, accepted)
        });
        assert_eq!(result.is_err(), self.ring == before);
        self.plan.revert(self.ring.roles(), node(1));
        result.err().map(|error| error.to_string())
    }

    fn retire(&mut self, gone: &[u64]) {
        let is_gone = |node: NodeId| gone.contains(&node.0);
        self.survey(|ring, plan, _, survey| retire(ring, plan, survey, is_gone));
    }

    /// Takes one step of the ring, and leaves both layouts live.
    fn step(&mut self, most: usize) {
        let next = self.ring.next_layout(&[ReplicaCount::DEFAULT], most);
        self.ring.add(next.unwrap());
    }

    fn settle(&mut self) {
        while self.ring.wants_change() {
            self.step(16);
            self.ring.forget_before(self.ring.newest().id());
        }
    }

    fn state(&self, id: u64) -> NodeState {
        self.ring.roles().role(node(id)).unwrap().state
    }
}

#[test]
fn nodes_that_answer_are_removed_only_when_they_have_handed_over_data_and_hints() {
    let mut cluster = Cluster::new(3, &[1, 3]);
    let replace = [1, 2, 3].map(|lost| RoleChange::Replace {
        lost,
        new: lost + 3,
    });
    assert_eq!(cluster.change(&replace, NOTHING), None);
    cluster.retire(&[]);
    assert_eq!(
        [1, 2, 3].map(|id| cluster.state(id)),
        [NodeState::Draining; 3]
    );
    cluster.settle();
    cluster.condition(2).keeps_hints = true;
    cluster.retire(&[]);
    let expected = [NodeState::Removed, NodeState::Draining, NodeState::Removed];
    assert_eq!([1, 2, 3].map(|id| cluster.state(id)), expected);
    cluster.condition(2).keeps_hints = false;
    cluster.retire(&[]);
    assert_eq!(cluster.state(2), NodeState::Removed);
}

#[test]
fn a_node_that_only_leaves_or_that_joins_again_is_not_removed() {
    let mut cluster = Cluster::new(5, &[3]);
    let changes = [RoleChange::Leave { node: 4 }, remove(5)];
    assert_eq!(cluster.change(&changes, NOTHING), None);
    cluster.settle();
    assert_eq!(cluster.change(&[join(5)], NOTHING), None);
    cluster.retire(&[]);
    let states = [4, 5].map(|id| cluster.state(id));
    assert_eq!(states, [NodeState::Draining, NodeState::Normal]);
}

#[test]
fn a_retiring_node_that_is_gone_is_removed_only_if_that_loses_nothing() {
    for (counts, state) in [([3], NodeState::Removed), ([1], NodeState::Draining)] {
        let mut cluster = Cluster::new(4, &counts);
        assert_eq!(cluster.change(&[remove(4)], NOTHING), None);
        cluster.kill(4);
        cluster.retire(&[]);
        assert_eq!(
            cluster.state(4),
            NodeState::Draining,
            "it may be restarting"
        );
        cluster.retire(&[4]);
        assert_eq!(cluster.state(4), state);
    }
}

#[test]
fn a_silent_node_is_removed_at_once_unless_it_sends_heartbeats() {
    for (is_slow, state) in [(false, NodeState::Removed), (true, NodeState::Draining)] {
        let mut cluster = Cluster::new(3, &[2, 3]);
        cluster.kill(3);
        cluster.slow.extend(is_slow.then_some(node(3)));
        assert_eq!(cluster.change(&[remove(3)], NOTHING), None);
        assert_eq!(cluster.state(3), state);
    }
}

#[test]
fn the_only_copy_of_a_key_is_given_up_only_with_the_flag_for_that() {
    let mut cluster = Cluster::new(4, &[1, 3]);
    cluster.kill(4);
    let refusal = cluster.change(&[remove(4)], FEWER_COPIES).unwrap();
    let lost = "lose 25.0 % of the keys of bucket b1 (n = 1), because n4 cannot";
    assert!(
        refusal.contains(lost) && !refusal.contains("b3"),
        "{refusal}"
    );
    assert!(refusal.contains("--accept-data-loss"), "{refusal}");
    assert_eq!(cluster.change(&[remove(4)], DATA_LOSS), None);
    assert_eq!(cluster.state(4), NodeState::Removed);
}

#[test]
fn owners_that_are_removed_silent_or_catching_up_do_not_keep_a_write() {
    let replace = [RoleChange::Replace { lost: 3, new: 4 }];
    let troubles: [fn(&mut Cluster); 3] = [
        |cluster| cluster.kill(2),
        |cluster| cluster.condition(2).impaired = None,
        |cluster| {
            cluster.kill(2);
            let replace = [RoleChange::Replace { lost: 2, new: 5 }];
            assert_eq!(cluster.change(&replace, NOTHING), None);
        },
    ];
    for trouble in troubles {
        let mut cluster = Cluster::new(3, &[3]);
        trouble(&mut cluster);
        cluster.kill(3);
        let refusal = cluster.change(&replace, NOTHING).unwrap();
        assert!(refusal.contains("latest writes to 100.0 %"), "{refusal}");
    }
}

#[test]
fn the_default_w_falls_only_with_the_flag_for_that() {
    let leave = |node| RoleChange::Leave { node };
    let mut cluster = Cluster::new(3, &[1, 3]);
    let refusal = cluster.change(&[leave(2), leave(3)], DATA_LOSS).unwrap();
    let fewer = "1 of 3 copies of every key of bucket b3 (n = 3), and lower the default w from 2";
    assert!(refusal.contains(fewer), "{refusal}");
    assert_eq!(cluster.change(&[leave(3)], NOTHING), None, "w stays 2");
    let no_weight = [RoleChange::Weight { node: 2, weight: 0 }];
    assert!(cluster.change(&no_weight, NOTHING).is_some());
    assert_eq!(cluster.change(&no_weight, FEWER_COPIES), None);
    let mut cluster = Cluster::new(3, &[3]);
    let swap = [leave(2), leave(3), join(4)];
    assert_eq!(cluster.change(&swap, NOTHING), None);
}

#[test]
fn fewer_owners_than_a_default_quorum_need_the_same_flag() {
    let leave = [RoleChange::Leave { node: 3 }];
    let mut cluster = Cluster::new(3, &[3]);
    cluster.buckets[0].w = Some(3);
    let refusal = cluster.change(&leave, NOTHING).unwrap();
    assert!(
        refusal.contains("too few for the default r or w"),
        "{refusal}"
    );
    assert_eq!(cluster.change(&leave, FEWER_COPIES), None);
}

#[test]
fn a_node_with_a_full_disk_gets_no_share() {
    let mut cluster = Cluster::new(3, &[3]);
    cluster.condition(4).takes_writes = false;
    let refusal = cluster.change(&[join(4)], DATA_LOSS).unwrap();
    assert!(refusal.contains("n4, whose disk refuses"), "{refusal}");
}

#[test]
fn keys_are_not_left_to_drained_nodes_alone() {
    let leave = [RoleChange::Leave { node: 3 }];
    let mut cluster = Cluster::new(3, &[3]);
    cluster.condition(1).is_drained = true;
    cluster.condition(2).is_drained = true;
    let refusal = cluster.change(&leave, NOTHING).unwrap();
    assert!(refusal.contains("the drain of n1, n2"), "{refusal}");
    cluster.condition(2).is_drained = false;
    assert_eq!(cluster.change(&leave, NOTHING), None);
    let mut cluster = Cluster::new(3, &[1]);
    cluster.condition(4).is_drained = true;
    assert!(cluster.change(&[join(4)], NOTHING).is_some());
}

#[test]
fn a_join_that_is_stuck_in_a_later_step_can_be_taken_back() {
    let mut cluster = Cluster::new(3, &[3]);
    assert_eq!(cluster.change(&[join(4)], NOTHING), None);
    cluster.step(4);
    cluster.ring.forget_before(cluster.ring.newest().id());
    cluster.step(6);
    assert!(!cluster.ring.is_urgent());
    let leave = [RoleChange::Leave { node: 4 }];
    assert_eq!(cluster.change(&leave, NOTHING), None);
    assert!(cluster.ring.is_urgent());
    cluster.step(1);
    assert!(!cluster.ring.is_urgent());
    let ring = cluster
        .ring
        .ring(ring::ClusterId(1), cluster.ring.oldest().id());
    let kept = ring.newest().vnodes_of(node(4), &[ReplicaCount::DEFAULT]);
    let to_fill = kept.filter(|id| ring.is_changing(id.n, id.partition));
    assert_eq!(to_fill.count(), 0);
}

#[test]
fn the_last_owner_that_serves_a_key_is_not_drained() {
    let drain = |cluster: &mut Cluster| {
        cluster.survey(|_, _, _, survey| survey.harms_of_drain(node(1)).to_string())
    };
    let refusal = drain(&mut Cluster::new(4, &[1, 3]));
    assert!(
        refusal.contains("25.0 % of the keys of bucket b1"),
        "{refusal}"
    );
    let mut cluster = Cluster::new(3, &[3]);
    cluster.kill(2);
    assert_eq!(drain(&mut cluster), "");
    cluster.condition(3).coordinates = false;
    assert!(drain(&mut cluster).contains("--accept-outage"));
}

fn remove(node: u64) -> RoleChange {
    RoleChange::Remove { node }
}

fn join(node: u64) -> RoleChange {
    RoleChange::Join {
        node,
        weight: None,
        zone: None,
    }
}

const NOTHING: AcceptedHarm = AcceptedHarm {
    data_loss: false,
    fewer_copies: false,
};
const DATA_LOSS: AcceptedHarm = AcceptedHarm {
    data_loss: true,
    ..NOTHING
};
const FEWER_COPIES: AcceptedHarm = AcceptedHarm {
    fewer_copies: true,
    ..NOTHING
};
