//! Reports of imagined clusters, for the tests of this crate and of those that show its verdict.

#![expect(
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    reason = "only tests call this"
)]

use super::{BucketGroup, MemberReport, MemberReports};
use ring::{Layout, MemberState, NodeId, NodeRole, QBits, ReplicaCount, RingState, Zone};
use wire::{MemberStatus, Status};

/// Creates a member without problems, reachable or not.
pub fn member(node: u64, reachable: bool) -> MemberStatus {
    MemberStatus {
        node,
        name: format!("n{node}"),
        zone: "z".to_owned(),
        address: format!("h{node}:7401"),
        reachable,
        vnodes: 16,
        ..MemberStatus::default()
    }
}

/// Creates the view of a node in a cluster without problems.
pub fn status(node: u64, nodes: u64) -> Status {
    Status {
        cluster: vec![7; 16].into(),
        node,
        layout: "1:00000000".to_owned(),
        partitions: 16,
        members: (1..=nodes).map(|node| member(node, true)).collect(),
    }
}

/// Creates the reports of some nodes of a cluster without problems.
pub fn reports(of: &[u64], nodes: u64) -> MemberReports {
    let report = |&node: &u64| {
        let report = MemberReport {
            formats: None,
            enforces_access: false,
            vitals: None,
            status: status(node, nodes),
            ready: true,
            reasons: Vec::new(),
            overdue: [].into(),
            impaired: Some([].into()),
        };
        (node, report)
    };
    of.iter().map(report).collect()
}

/// Creates the reports of a cluster in which some nodes have ended, as all others know.
pub fn without(gone: &[u64], nodes: u64) -> MemberReports {
    let running: Vec<u64> = (1..=nodes).filter(|node| !gone.contains(node)).collect();
    let mut reports = reports(&running, nodes);
    see(&mut reports, gone, false, MemberState::Alive);
    reports
}

/// Creates a ring of 16 partitions, with each node in a zone of its own.
pub fn ring_of(nodes: u64) -> RingState {
    let roles = (1..=nodes).map(|node| (NodeId(node), role(node))).collect();
    let layout = Layout::first(roles, QBits::new(4).unwrap(), ReplicaCount::DEFAULT);
    RingState::new(layout.unwrap())
}

/// Creates a bucket for each n. That with n = 3 is called `b3`.
pub fn buckets(counts: &[u8]) -> Vec<BucketGroup> {
    let group = |&n: &u8| BucketGroup {
        names: vec![format!("b{n}")],
        ..BucketGroup::empty(ReplicaCount::new(n).unwrap())
    };
    counts.iter().map(group).collect()
}

pub(super) fn role(node: u64) -> NodeRole {
    NodeRole::first(NodeId(1), 100, Zone::new(format!("z{node}")).unwrap())
}

/// Sets how every node that answers sees some members.
pub(super) fn see(reports: &mut MemberReports, nodes: &[u64], reachable: bool, state: MemberState) {
    for report in reports.values_mut() {
        let members = report.status.members.iter_mut();
        for member in members.filter(|member| nodes.contains(&member.node)) {
            member.reachable = reachable;
            member.view.state = state;
        }
    }
}
