//! What the nodes report about themselves and about each other.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::condition::{Condition, Impairment};
use ring::{Layout, MemberState, NodeId, RingState, VnodeId};
use wire::{ForeignNode, Formats, MemberStatus, NodeStatus, Reason, Status, Vitals};

/// The codes of the problems that affect the verdict in a way of their own.
pub mod codes {
    /// The node is stopping, or was drained.
    pub const STOPPING: &str = "stopping";
    /// Another process has the node's certificate.
    pub const DUPLICATE: &str = "duplicate";
    /// The node does not know by which layout to read.
    pub const AWAITING_LAYOUT: &str = "awaiting_layout";
    /// The node was removed for good.
    pub const REMOVED: &str = "removed";
    /// The node has no role.
    pub const GUEST: &str = "guest";
    /// The node has handed over its data.
    pub const LEFT: &str = "left";
    /// The node has a role, but no vnode yet.
    pub const NO_VNODES: &str = "no_vnodes";
    /// The node has started, and waits for its peers. It serves requests meanwhile.
    pub const STARTING: &str = "starting";
    /// Some vnodes do not count for reads yet.
    pub const CATCHING_UP: &str = "catching_up";
    /// Some vnodes do not vote on strong keys yet.
    pub const RECOVERS_VOTES: &str = "recovers_votes";
    /// Some vnodes are out of use.
    pub const DAMAGED: &str = "damaged";
    /// A certificate expires soon. That does no harm yet.
    pub const CERTIFICATE_ENDS: &str = "certificate_ends";
    /// The event log grows because another owner lags. That does this node no harm.
    pub const LONG_EVENT_LOG: &str = "long_event_log";
    /// The space for operation ids fills up because a node is away.
    pub const ID_SPACE_FILLS: &str = "id_space_fills";
    /// Expired keys stay because another owner lags.
    pub const SWEEP_WAITS: &str = "sweep_waits";
    /// Vnodes were refilled from too few intact owners. They serve requests again.
    pub const POSSIBLE_LOSS: &str = "possible_loss";
}

/// The reports of the nodes that answered, by node id.
pub type MemberReports = BTreeMap<u64, MemberReport>;

/// The report of one node.
#[derive(Debug, Clone)]
pub struct MemberReport {
    /// The node's view of the cluster.
    pub status: Status,
    /// Whether clients should be sent to the node.
    pub ready: bool,
    /// The node's formats. `None` while the node has no cluster.
    pub formats: Option<Formats>,
    /// Whether it enforces the access rules.
    pub enforces_access: bool,
    /// The node's version, certificates and traffic.
    pub vitals: Option<Vitals>,
    /// The node's own problems, the worst first.
    pub reasons: Vec<Reason>,
    /// For each member, how many writes it lacks that this node has had for long.
    pub overdue: BTreeMap<u64, u64>,
    /// As in [`Condition::impaired`].
    pub impaired: Option<BTreeMap<VnodeId, Impairment>>,
}

impl From<NodeStatus> for MemberReport {
    /// The status does not say which vnodes are impaired, so none is.
    fn from(answer: NodeStatus) -> Self {
        let overdue = answer.overdue.iter().map(|one| (one.node, one.events));
        Self {
            overdue: overdue.collect(),
            ready: answer.ready,
            formats: answer.formats,
            enforces_access: answer.enforces_access,
            vitals: answer.vitals,
            reasons: answer.reasons,
            status: answer.status,
            impaired: Some(BTreeMap::new()),
        }
    }
}

impl MemberReport {
    /// Returns the node's own numbers.
    pub fn own(&self) -> Option<&MemberStatus> {
        self.member(self.status.node)
    }

    /// Returns the node's view of a member.
    pub fn member(&self, node: u64) -> Option<&MemberStatus> {
        let mut members = self.status.members.iter();
        members.find(|member| member.node == node)
    }

    /// Whether the node does not reach a member, or does not receive its heartbeats.
    pub fn suspects(&self, node: u64) -> bool {
        self.member(node)
            .is_none_or(|member| !member.reachable || member.view.state != MemberState::Alive)
    }

    /// Returns whether the node reports a problem with one of these [`codes`].
    pub fn has(&self, codes: &[&str]) -> bool {
        let mut reasons = self.reasons.iter();
        reasons.any(|reason| codes.contains(&reason.code.as_str()))
    }

    /// Returns the nodes of other formings that the node has met.
    pub fn foreign_nodes(&self) -> &[ForeignNode] {
        self.vitals
            .as_ref()
            .map_or(&[], |vitals| &vitals.foreign_nodes)
    }

    /// Returns the problem of its disk for which the node refuses writes.
    pub fn disk_problem(&self) -> Option<&Reason> {
        // A node without vnodes has nothing to write to, but it would take writes.
        let has_no_share = [codes::GUEST, codes::LEFT, codes::NO_VNODES];
        let mut reasons = self.reasons.iter();
        reasons
            .find(|reason| reason.refuses_writes && !has_no_share.contains(&reason.code.as_str()))
    }

    /// Returns what the node can do.
    pub fn condition(&self) -> Condition {
        let is_starting = self.has(&[codes::NO_VNODES]);
        Condition {
            coordinates: !self.has(&[codes::STOPPING, codes::DUPLICATE, codes::AWAITING_LAYOUT]),
            is_drained: self.has(&[codes::STOPPING]),
            takes_writes: self.disk_problem().is_none(),
            keeps_hints: self.own().is_some_and(|own| !own.hints.is_empty()),
            impaired: self.impaired.clone().filter(|_| !is_starting),
        }
    }

    /// Returns the live layout by which the node reads.
    pub fn reads<'a>(&self, ring: &'a RingState) -> &'a Layout {
        let mut layouts = ring.layouts();
        let reads = layouts.find(|layout| layout.id().to_string() == self.status.layout);
        reads.unwrap_or_else(|| ring.oldest())
    }

    /// Returns whether the node receives vnodes in a change of the ring, and all others are intact.
    pub fn only_receives(&self, ring: &RingState) -> bool {
        let node = NodeId(self.status.node);
        let reads = self.reads(ring);
        let is_new = |(vnode, impairment): (&VnodeId, &Impairment)| {
            let owners = reads.owners(vnode.n, vnode.partition);
            *impairment != Impairment::Damaged && owners.is_none_or(|owners| !owners.contains(node))
        };
        let impaired = self.impaired.as_ref();
        impaired.is_some_and(|impaired| !impaired.is_empty() && impaired.iter().all(is_new))
    }
}

/// Returns whether a problem does harm now.
pub fn is_urgent(reason: &Reason) -> bool {
    ![
        codes::CERTIFICATE_ENDS,
        codes::LONG_EVENT_LOG,
        codes::ID_SPACE_FILLS,
        codes::SWEEP_WAITS,
        codes::POSSIBLE_LOSS,
    ]
    .contains(&reason.code.as_str())
}

/// Returns how many writes a member lacks that another has had for long, according to the other
/// that reports most.
pub fn overdue(reports: &MemberReports, node: u64) -> u64 {
    let reported = reports
        .values()
        .filter_map(|report| report.overdue.get(&node));
    reported.max().copied().unwrap_or_default()
}

/// Returns the members that have answered although another node does not reach them, each with one
/// such node. Of the two ends of a broken link, this is the one that fewer nodes reach.
pub fn unreached_members(reports: &MemberReports) -> BTreeMap<u64, u64> {
    let unreached_by = |node: u64| {
        let others = reports.iter().filter(move |(_, report)| {
            let member = report.member(node);
            member.is_some_and(|member| !member.reachable)
        });
        others.map(|(&by, _)| by).collect()
    };
    let mut unreached: BTreeMap<u64, BTreeSet<u64>> = reports
        .keys()
        .map(|&node| (node, unreached_by(node)))
        .collect();
    let mut members = BTreeMap::new();
    while let Some((&node, by)) = unreached
        .iter()
        .max_by_key(|&(&node, by)| (by.len(), Reverse(node)))
        && let Some(&by) = by.first()
    {
        members.insert(node, by);
        unreached.remove(&node);
        for by in unreached.values_mut() {
            by.remove(&node);
        }
    }
    members
}
