//! What a node reports for the health of the cluster.

use super::StepCluster;
use protocol::control::Standing;
use protocol::health::{Condition, MemberReport};
use protocol::server::{Health, Statistics};
use ring::NodeId;
use wire::{MemberStatus, Status};

impl StepCluster {
    /// Returns the report of a node. It has no control machine, so its view of the others is that
    /// of its coordinator.
    #[must_use]
    pub fn report(&self, id: NodeId) -> MemberReport {
        let node = &self.nodes[&id];
        let member = |&other: &NodeId| MemberStatus {
            node: other.0,
            reachable: other == id || node.server.coordinator().is_reachable(other),
            ..MemberStatus::default()
        };
        let statistics = Statistics::of(self.now().time, &node.manager);
        let mut health = Health::default();
        health.state.initialised = true;
        if node.manager.owned() == 0 {
            health.state.standing = Standing::Guest;
        }
        let readiness = health.readiness(&statistics, &[]);
        let lags = statistics.lags.iter();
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
            ready: readiness.is_ready,
            reasons: readiness.problems.iter().map(Into::into).collect(),
            overdue: lags
                .map(|(peer, lag)| (peer.0, lag.overdue_there))
                .collect(),
            impaired: statistics.condition(&Condition::SOUND).impaired,
        }
    }
}
