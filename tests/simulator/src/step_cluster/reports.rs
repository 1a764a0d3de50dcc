//! What a node reports for the health of the cluster, read from its replica and its coordinator.

use std::collections::BTreeMap;

use super::StepCluster;
use protocol::health::{Impairment, MemberReport, codes};
use ring::{NodeId, VnodeId};
use wire::{MemberStatus, Reason, Status};

impl StepCluster {
    /// Returns the report of a node.
    #[must_use]
    pub fn report(&self, id: NodeId) -> MemberReport {
        let node = &self.nodes[&id];
        let member = |&other: &NodeId| MemberStatus {
            node: other.0,
            reachable: other == id || node.coordinator.is_reachable(other),
            ..MemberStatus::default()
        };
        let catching_up = node.replica.vnodes().filter(|vnode| vnode.is_catching_up());
        let catching_up = catching_up.map(|vnode| (vnode.id(), Impairment::CatchingUp));
        let damaged = node.replica.quarantined();
        let damaged = damaged.map(|(vnode, _)| (vnode, Impairment::Damaged));
        let impaired: BTreeMap<VnodeId, Impairment> = catching_up.chain(damaged).collect();
        let has = |impairment| impaired.values().any(|found| *found == impairment);
        let reasons = [
            (!node.room.takes_growth()).then(|| reason("disk_full", true)),
            has(Impairment::Damaged).then(|| reason(codes::DAMAGED, false)),
            has(Impairment::CatchingUp).then(|| reason(codes::CATCHING_UP, false)),
        ];
        let lags = node.replica.lags(self.now().time).into_iter();
        MemberReport {
            formats: None,
            enforces_access: false,
            vitals: None,
            status: Status {
                cluster: Vec::new().into(),
                node: id.0,
                layout: self.ring.layout().id().to_string(),
                partitions: self.bits.partition_count(),
                members: self.nodes.keys().map(member).collect(),
            },
            ready: None,
            reasons: reasons.into_iter().flatten().collect(),
            overdue: Some(
                lags.map(|(peer, lag)| (peer.0, lag.overdue_there))
                    .collect(),
            ),
            impaired: Some(impaired),
        }
    }
}

fn reason(code: &str, refuses_writes: bool) -> Reason {
    Reason {
        code: code.to_owned(),
        what: String::new(),
        next: String::new(),
        refuses_writes,
    }
}
