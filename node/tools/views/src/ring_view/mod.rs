//! The ring as operators see it: one node's answer, decoded.

mod waiting;

use crate::report::{ClusterReport, decode};
use common::harm::{Harms, Survey};
use common::health::{BucketGroup, Conditions, MemberReport, MemberReports};
use common::shell::shell_word;
use ring::change::Moves;
use ring::{Layout, NodeId, NodeRole, ReplicaCount, RingState, Roles};
use starling::wire::{RingNode, RingReport};
pub use waiting::{Waiting, explain, under_way, wait_for_change, waiting};

/// The ring, the plan for it, and the nodes.
#[derive(Debug)]
pub struct RingView<'a> {
    /// The live layouts, and the roles.
    pub ring: RingState,
    /// The changes that are not applied yet.
    pub staged: Roles,
    /// The answer of the node.
    pub report: RingReport,
    /// The buckets, grouped by their quorums.
    pub buckets: &'a [BucketGroup],
    /// What the nodes report of their disks and vnodes.
    pub members: &'a MemberReports,
    /// The answers of the other nodes.
    others: &'a [RingReport],
}

impl<'a> RingView<'a> {
    /// Returns the ring as it was when the nodes reported.
    pub fn of(cluster: &'a ClusterReport) -> anyhow::Result<Self> {
        Self::new(cluster.plan.clone(), cluster)
    }

    /// Combines the answer of one node with what all nodes have reported.
    pub fn new(report: RingReport, cluster: &'a ClusterReport) -> anyhow::Result<Self> {
        let staged: Vec<(NodeId, NodeRole)> = decode(&report.staged)?;
        Ok(Self {
            ring: decode(&report.ring)?,
            staged: staged.into_iter().collect(),
            report,
            buckets: &cluster.buckets,
            members: &cluster.reports,
            others: &cluster.other_plans,
        })
    }

    /// Returns whether an applied plan is unfinished. A removal can wait without a copy to move.
    pub fn has_unfinished_plan(&self) -> bool {
        let Self { ring, report, .. } = self;
        !ring.is_single() || ring.wants_change() || !report.retiring.is_empty() || self.is_behind()
    }

    /// Returns whether another node knows of a change that the answering node has not heard of.
    fn is_behind(&self) -> bool {
        self.others.iter().any(|other| {
            decode::<RingState>(&other.ring).is_ok_and(|ring| {
                let is_news = |node| !self.report.retiring.contains(node);
                // The removal of a node that has already left need not change any role.
                let has_removal = ring == self.ring && other.retiring.iter().any(is_news);
                has_removal || self.ring.clone().join(&ring)
            })
        })
    }

    /// Returns whether a node hands over its data if it is removed now.
    pub fn hands_over(&self, node: NodeId) -> bool {
        self.members.contains_key(&node.0)
    }

    /// Returns the harm that the staged changes would do now.
    pub fn harms(&self) -> Harms {
        let members = self.members.iter();
        let conditions = members.map(|(&node, report)| (NodeId(node), report.condition()));
        let mut conditions: Conditions = conditions.collect();
        conditions.retain(|node, _| !self.staged.is_removed(*node) || self.hands_over(*node));
        let asked = self.members.get(&self.report.node);
        let survey = Survey {
            layout: asked.map_or_else(|| &**self.ring.oldest(), |report| report.reads(&self.ring)),
            buckets: self.buckets,
            conditions: &conditions,
            is_up: &|node| self.is_up(node),
            name_of: &|node| self.name(node),
        };
        survey.harms_of_plan(self.ring.roles(), &self.staged)
    }

    /// Returns the roles that count when the plan is applied.
    pub fn pending_roles(&self) -> Roles {
        let mut roles = self.ring.roles().clone();
        roles.join(&self.staged);
        roles
    }

    /// Returns the layout that the wanted roles lead to, and with `staged` the staged ones too.
    pub fn target(&self, staged: bool) -> anyhow::Result<Layout> {
        let roles = if staged {
            self.pending_roles()
        } else {
            self.ring.roles().clone()
        };
        Ok(self.ring.newest().next(&roles)?)
    }

    /// Returns what moves until the ring has reached a layout, including the step under way.
    pub fn moves_to(&self, target: &Layout) -> Moves {
        Moves::for_counts(self.ring.oldest(), target, &self.counts())
    }

    /// Returns every n that a bucket has. Without buckets, the cluster's default.
    pub fn counts(&self) -> Vec<ReplicaCount> {
        let mut counts: Vec<ReplicaCount> = self.buckets.iter().map(|group| group.n).collect();
        counts.dedup();
        if counts.is_empty() {
            counts.push(self.ring.newest().n());
        }
        counts
    }

    /// Estimates the size of one copy of a partition, in bytes.
    pub fn bytes_per_copy(&self) -> u64 {
        let layout = self.ring.oldest();
        let of_n = |n| {
            layout
                .regions()
                .filter_map(move |region| layout.width_in(region, n))
        };
        let owners: usize = self.counts().into_iter().flat_map(of_n).sum();
        let copies = owners * layout.q_bits().partition_count() as usize;
        let members = self.members.values().filter_map(MemberReport::own);
        let bytes: u64 = members.map(|member| member.disk_bytes).sum();
        bytes / u64::try_from(copies).unwrap_or(u64::MAX).max(1)
    }

    /// Returns a node and its reachability, as the answering node sees them.
    pub fn node(&self, node: NodeId) -> Option<&RingNode> {
        self.report.nodes.iter().find(|known| known.node == node.0)
    }

    /// Returns whether a node is known and can be reached.
    pub fn is_up(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(|node| node.is_up)
    }

    /// Returns the name of a node, or its id if it has none.
    pub fn name(&self, node: NodeId) -> String {
        let known = self.node(node);
        known.map_or_else(|| node.to_string(), |node| node.name.clone())
    }

    /// Returns what to type for a node: its name, or its id if another node has the same name.
    pub fn argument(&self, node: NodeId) -> String {
        let name = self.name(node);
        let namesakes = self.report.nodes.iter().filter(|node| node.name == name);
        let mut others = namesakes
            .map(|namesake| NodeId(namesake.node))
            .filter(|id| *id != node);
        if others.all(|other| self.ring.roles().is_removed(other)) {
            shell_word(&name)
        } else {
            node.to_string()
        }
    }
}
