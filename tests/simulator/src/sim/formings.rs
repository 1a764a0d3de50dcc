//! Forms the cluster, and simulates nodes that have formed another cluster by accident.

use std::collections::{BTreeMap, BTreeSet};

use super::access::rules_of_programs;
use super::buckets::program_buckets;
use super::control::member;
use super::features::Feature;
use super::plan::Plan;
use super::queue::{MS, SECOND};
use super::simulation::{CLUSTER, SimEvent, Simulation};
use crate::invariants::Observation;
use protocol::cluster::{
    BucketStamp, ClusterState, Gate, InitGate, InitMember, InitPlan, Introduction, Secret, Shape,
    founders,
};
use protocol::control::StoredState;
use ring::NodeId;
use ring::change::Progress;

impl Simulation {
    /// Puts the first state on the disks of the initial nodes, with the buckets and rights of the
    /// programs, or lets them form the cluster. The other nodes join later.
    pub(crate) fn create_cluster(&mut self) {
        if self.plan.has(Feature::SelfForming) {
            return self.queue.at(0, SimEvent::SeedsAreAsked);
        }
        let ids = (1..).map(NodeId).take(self.plan.initial_nodes);
        let members = ids.map(|id| member(&self.plan, id)).collect();
        let mut stored = first_state(&init_plan(&self.plan, members, SECRET));
        let stamp = BucketStamp {
            wall_ms: 0,
            node: NodeId(1),
        };
        for (name, properties) in program_buckets(&self.plan) {
            let created = stored.state.buckets.create(&name, properties, stamp);
            created.expect("a valid bucket");
        }
        for change in rules_of_programs(&self.plan) {
            let applied = stored.state.access.apply(&change, stamp.node, 0);
            applied.expect("a valid rule");
        }
        self.observe_buckets(&stored.state);
        for node in &mut self.nodes[..self.plan.initial_nodes] {
            node.state_file = Some(stored.clone());
        }
    }

    /// The first node asks the others, and sends them the plan if all of them are empty.
    pub(crate) fn ask_seeds(&mut self) {
        let seeds = 0..self.plan.initial_nodes;
        if seeds
            .clone()
            .any(|node| self.nodes[node].state_file.is_some())
        {
            return self.coverage.count("the nodes formed a cluster");
        }
        self.queue.after(300 * MS, SimEvent::SeedsAreAsked);
        let introduce = |node: usize| Introduction {
            member: member(&self.plan, self.nodes[node].id),
            is_empty: self.state_of(node).is_none(),
            shape: Shape {
                nodes: u8::try_from(seeds.len()).unwrap_or(u8::MAX),
                n: self.plan.n.into(),
                partition_bits: self.plan.bits.into(),
                enforces_access: self.plan.has(Feature::AccessRules),
            },
            found: self.seeds_found_by(node),
        };
        let found = self.seeds_found_by(0).into_iter();
        let answers: BTreeMap<_, _> = found.map(|id| (id, introduce(self.index_of(id)))).collect();
        if let Ok(members) = founders(self.nodes[0].id, &answers) {
            // With one secret for all attempts, a plan that arrives late makes no second cluster.
            let plan = init_plan(&self.plan, members, SECRET);
            seeds.for_each(|node| self.send_plan(node, plan.clone()));
        }
    }

    fn seeds_found_by(&self, node: usize) -> BTreeSet<NodeId> {
        let seeds = (0..self.plan.initial_nodes).filter(|&seed| self.can_talk(node, seed));
        seeds.map(|seed| self.nodes[seed].id).collect()
    }

    /// A node loses its disk, and comes back as a cluster of its own.
    pub(crate) fn form_alone(&mut self, node: usize) {
        let has_foreign_node = self.nodes.iter().any(|node| node.is_foreign);
        if has_foreign_node || self.stack(node).is_none() || !self.may_lose_disk(node) {
            return;
        }
        self.replace_disk(node, None);
        let here = &mut self.nodes[node];
        let secret = self.random.u128(..).to_le_bytes();
        let plan = init_plan(&self.plan, vec![member(&self.plan, here.id)], secret);
        here.state_file = Some(first_state(&plan));
        here.is_foreign = true;
        let delay = 2 * SECOND + self.up_to(8 * SECOND);
        self.queue.after(delay, SimEvent::ForeignNodeIsWiped);
    }

    /// An operator wipes the node of another forming, so that it joins again.
    pub(crate) fn wipe_foreign_node(&mut self) {
        let Some(node) = self.nodes.iter().position(|node| node.is_foreign) else {
            return;
        };
        let id = self.nodes[node].id;
        let now = self.queue.now();
        let is_met = (0..self.nodes.len()).any(|other| {
            let time = self.nodes[other].moment(now).time;
            self.stack(other)
                .is_some_and(|stack| stack.control().is_foreign(time, id))
        });
        self.coverage
            .add("a node of another forming was met", is_met.into());
        if !self.is_removed(node) {
            self.replace_disk(node, None);
        }
    }

    /// Checks that a node has admitted only a process of its own forming.
    pub(crate) fn observe_admission(&mut self, node: usize, peer: NodeId, run_id: u64) {
        let peer = self.index_of(peer);
        if self.stack(peer).is_some_and(|stack| stack.run_id == run_id) {
            let is_foreign = self.nodes[node].is_foreign != self.nodes[peer].is_foreign;
            self.ledger.check(&Observation::Admitted {
                node,
                peer,
                is_foreign,
            });
        }
    }
}

fn init_plan(run: &Plan, members: Vec<InitMember>, secret: [u8; 16]) -> InitPlan {
    InitPlan {
        cluster: CLUSTER,
        secret: Secret::new(secret),
        members,
        q_bits: run.bits,
        n: run.n,
        gate: InitGate {
            format: if run.has(Feature::Upgrade) {
                LOWER_FORMAT
            } else {
                Gate::SUPPORTED
            },
            enforces_access: run.has(Feature::AccessRules),
        },
    }
}

fn first_state(plan: &InitPlan) -> StoredState {
    let state = ClusterState::from_plan(plan).expect("a valid plan");
    let ring = state.ring.as_ref().expect("a plan makes a ring");
    StoredState {
        progress: Progress::done(ring.newest().id()),
        state,
        voter: None,
    }
}

/// The format of the previous release, in which the owners take turns.
pub(super) const LOWER_FORMAT: u8 = Gate::SUPPORTED - 1;
const SECRET: [u8; 16] = [7; 16];
