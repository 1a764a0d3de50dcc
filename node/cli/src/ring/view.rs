//! The ring as the `ring` commands see it: one node's answer, decoded.

use anyhow::{Context, bail};

use crate::exit::UsageError;
use crate::report::{ClusterReport, decode};
use protocol::cluster::{Harms, Survey};
use protocol::health::{BucketGroup, Conditions, MemberReport, MemberReports};
use ring::change::Moves;
use ring::{Layout, NodeId, NodeRole, ReplicaCount, RingState, Roles};
use starling::wire::{RingNode, RingReport};

/// The ring, the plan for it, and the nodes.
#[derive(Debug)]
pub(super) struct RingView<'a> {
    pub(super) ring: RingState,
    pub(super) staged: Roles,
    pub(super) report: RingReport,
    pub(super) buckets: &'a [BucketGroup],
    /// What the nodes report of their disks and vnodes.
    pub(super) members: &'a MemberReports,
}

/// Which of two nodes with the same name a command means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    /// One that has a role.
    Member,
    /// One that has none.
    Guest,
}

impl<'a> RingView<'a> {
    /// Returns the ring as it was when the nodes reported.
    pub(super) fn of(cluster: &'a ClusterReport) -> anyhow::Result<Self> {
        let plan = cluster.plan.clone();
        let plan = plan.context("these nodes cannot change their ring: upgrade all of them")?;
        Self::new(plan, cluster)
    }

    /// Combines the answer of one node with what all nodes have reported.
    pub(super) fn new(report: RingReport, cluster: &'a ClusterReport) -> anyhow::Result<Self> {
        let staged: Vec<(NodeId, NodeRole)> = decode(&report.staged)?;
        Ok(Self {
            ring: decode(&report.ring)?,
            staged: staged.into_iter().collect(),
            report,
            buckets: &cluster.buckets,
            members: &cluster.reports,
        })
    }

    /// Returns whether the answering node checks plans and lets nodes retire. Older ones do not.
    pub(super) fn is_guarded(&self) -> bool {
        self.report.buckets.is_some()
    }

    /// Returns whether a node hands over its data if it is removed now.
    pub(super) fn hands_over(&self, node: NodeId) -> bool {
        self.is_guarded() && self.members.contains_key(&node.0)
    }

    /// Returns the harm that the staged changes would do now.
    pub(super) fn harms(&self) -> Harms {
        let members = self.members.iter();
        let conditions = members.map(|(&node, report)| (NodeId(node), report.condition()));
        let mut conditions: Conditions = conditions.collect();
        conditions.retain(|node, _| !self.staged.is_removed(*node) || self.hands_over(*node));
        let asked = self.members.get(&self.report.node);
        let survey = Survey {
            layout: asked.map_or_else(|| &**self.ring.oldest(), |it| it.reads(&self.ring)),
            buckets: self.buckets,
            conditions: &conditions,
            is_up: &|node| self.is_up(node),
            name_of: &|node| self.name(node),
        };
        survey.harms_of_plan(self.ring.roles(), &self.staged)
    }

    /// Returns the roles that count when the plan is applied.
    pub(super) fn pending_roles(&self) -> Roles {
        let mut roles = self.ring.roles().clone();
        roles.join(&self.staged);
        roles
    }

    /// Returns the layout that the wanted roles lead to, and with `staged` the staged ones too.
    pub(super) fn target(&self, staged: bool) -> anyhow::Result<Layout> {
        let roles = if staged {
            self.pending_roles()
        } else {
            self.ring.roles().clone()
        };
        Ok(self.ring.newest().next(&roles)?)
    }

    /// Returns what moves until the ring has reached a layout, including the step under way.
    pub(super) fn moves_to(&self, target: &Layout) -> Moves {
        Moves::for_counts(self.ring.oldest(), target, &self.counts())
    }

    /// Returns every n that a bucket has. Without buckets, the cluster's default.
    pub(super) fn counts(&self) -> Vec<ReplicaCount> {
        let mut counts: Vec<ReplicaCount> = self.buckets.iter().map(|group| group.n).collect();
        counts.dedup();
        if counts.is_empty() {
            counts.push(self.ring.newest().n());
        }
        counts
    }

    /// Estimates the size of one copy of a partition, in bytes.
    pub(super) fn bytes_per_copy(&self) -> u64 {
        let layout = self.ring.oldest();
        let of_n = |n| {
            layout
                .regions()
                .filter_map(move |it| layout.width_in(it, n))
        };
        let owners: usize = self.counts().into_iter().flat_map(of_n).sum();
        let copies = owners * layout.q_bits().partition_count() as usize;
        let members = self.members.values().filter_map(MemberReport::own);
        let bytes: u64 = members.map(|member| member.disk_bytes).sum();
        bytes / u64::try_from(copies).unwrap_or(u64::MAX).max(1)
    }

    /// Returns a node and its reachability, as the answering node sees them.
    pub(super) fn node(&self, node: NodeId) -> Option<&RingNode> {
        self.report.nodes.iter().find(|known| known.node == node.0)
    }

    /// Returns whether a node is known and can be reached.
    pub(super) fn is_up(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(|node| node.is_up)
    }

    /// Returns the name of a node, or its id if it has none.
    pub(super) fn name(&self, node: NodeId) -> String {
        let known = self.node(node);
        known.map_or_else(|| node.to_string(), |node| node.name.clone())
    }

    /// Returns what to type for a node: its name, or its id if another node has the same name.
    pub(super) fn argument(&self, node: NodeId) -> String {
        let name = self.name(node);
        let namesakes = self.report.nodes.iter().filter(|it| it.name == name);
        let mut others = namesakes.map(|it| NodeId(it.node)).filter(|id| *id != node);
        if others.all(|other| self.ring.roles().is_removed(other)) {
            name
        } else {
            node.to_string()
        }
    }

    /// Finds a node by its name or the first digits of its id. Of two nodes with the name, the
    /// wanted one counts: a new machine often has the name of the lost one.
    pub(super) fn find(&self, text: &str, wanted: Wanted) -> anyhow::Result<NodeId> {
        let roles = self.pending_roles();
        let is_wanted = |node: NodeId| {
            let is_member = roles.role(node).is_some_and(NodeRole::may_own);
            is_member == (wanted == Wanted::Member)
        };
        let nodes = self.report.nodes.iter();
        let present = nodes.filter(|node| !self.ring.roles().is_removed(NodeId(node.node)));
        let present: Vec<&RingNode> = present.collect();
        let named = present.iter().filter(|node| node.name == text);
        let named: Vec<NodeId> = named.map(|node| NodeId(node.node)).collect();
        let best: Vec<NodeId> = named.iter().copied().filter(|id| is_wanted(*id)).collect();
        let nodes = present.iter().map(|node| NodeId(node.node));
        let has_prefix = |node: &NodeId| !text.is_empty() && node.to_string().starts_with(text);
        let by_id: Vec<NodeId> = nodes.filter(has_prefix).collect();
        match (&named[..], &best[..], &by_id[..]) {
            ([node], _, _) | (_, [node], _) | ([], _, [node]) => Ok(*node),
            ([], _, []) => {
                let names = present.iter().map(|node| node.name.as_str());
                let known = names.collect::<Vec<_>>().join(", ");
                bail!(UsageError(format!(
                    "there is no node {text}; nothing was changed: the nodes are {known}"
                )))
            }
            _ => bail!(UsageError(format!(
                "several nodes are called {text}; nothing was changed: give the first digits of an \
                 id, which `starling status` shows"
            ))),
        }
    }
}
