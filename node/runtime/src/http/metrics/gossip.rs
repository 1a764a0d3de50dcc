//! The metrics of gossip: its traffic, and what this node has found out about the members.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::register::register;
use protocol::control::MemberGauge;
use ring::{MemberState, NodeId};

/// The metrics of one node's gossip.
#[derive(Debug, Default)]
pub(crate) struct GossipMetrics {
    phi: Family<PeerLabels, Gauge<f64, AtomicU64>>,
    state: Family<PeerLabels, Gauge>,
    sent_messages: Counter,
    sent_bytes: Counter,
    received_messages: Counter,
    received_bytes: Counter,
    /// The messages that were dropped because the event loop's queue was full.
    pub(crate) dropped: Counter,
    /// How often a member was considered down.
    pub(crate) verdicts: Counter,
    /// How often this node was suspected and refuted it.
    pub(crate) refutations: Counter,
    /// How often this process was paused.
    pub(crate) pauses: Counter,
    /// How much this node distrusts its own observations, from 0 to 8.
    pub(crate) health: Gauge,
}

/// The number and the name of a peer.
type PeerLabels = [(&'static str, String); 2];

impl GossipMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let phi = "How suspicious a peer's silence is: normally near 0. At 3 other nodes probe it, \
                   and at 8 it is suspected";
        registry.register("phi", phi, self.phi.clone());
        let state = "The state of a peer: 0 up, 1 suspected, 2 down, 3 removed";
        registry.register("member_state", state, self.state.clone());
        let health = "How much this node distrusts its own observations, from 0 to 8. The higher \
                      it is, the longer the node waits before suspecting others";
        registry.register("gossip_local_health", health, self.health.clone());
        let counters = [
            (
                "gossip_sent_messages",
                "Gossip messages sent: 5 to 17 per second when idle",
                &self.sent_messages,
            ),
            (
                "gossip_sent_bytes",
                "Bytes of gossip sent",
                &self.sent_bytes,
            ),
            (
                "gossip_received_messages",
                "Gossip messages received",
                &self.received_messages,
            ),
            (
                "gossip_received_bytes",
                "Bytes of gossip received",
                &self.received_bytes,
            ),
            (
                "gossip_dropped_messages",
                "Gossip messages dropped because the queue was full. Their content is sent again",
                &self.dropped,
            ),
            (
                "members_down",
                "How often this node has marked a member down",
                &self.verdicts,
            ),
            (
                "refutations",
                "How often this node has refuted a suspicion against it",
                &self.refutations,
            ),
            (
                "pauses",
                "How often this process was paused for half a second or longer. If it grows, check \
                 CPU, memory and disk",
                &self.pauses,
            ),
        ];
        register(registry, counters);
    }

    /// Counts a message that was sent.
    pub(crate) fn count_sent(&self, bytes: usize) {
        self.sent_messages.inc();
        self.sent_bytes
            .inc_by(u64::try_from(bytes).unwrap_or(u64::MAX));
    }

    /// Counts a message that has arrived.
    pub(crate) fn count_received(&self, bytes: usize) {
        self.received_messages.inc();
        self.received_bytes
            .inc_by(u64::try_from(bytes).unwrap_or(u64::MAX));
    }

    /// Shows the current state of a member, or forgets a former one.
    pub(crate) fn show(&self, member: &MemberGauge) {
        let labels = labels(member.id, &member.name);
        if member.is_former {
            self.phi.remove(&labels);
            self.state.remove(&labels);
            return;
        }
        self.phi.get_or_create(&labels).set(member.phi);
        self.state
            .get_or_create(&labels)
            .set(number_of(member.state));
    }
}

fn labels(id: NodeId, name: &str) -> [(&'static str, String); 2] {
    [("peer", id.to_string()), ("name", name.to_owned())]
}

fn number_of(state: MemberState) -> i64 {
    match state {
        MemberState::Alive => 0,
        MemberState::Suspect => 1,
        MemberState::Down => 2,
        MemberState::Removed => 3,
    }
}

#[cfg(test)]
mod tests {
    use super::{GossipMetrics, MemberGauge, MemberState, NodeId, Registry};

    #[test]
    fn a_members_metrics_have_its_number_and_name() {
        let metrics = GossipMetrics::default();
        let mut registry = Registry::with_prefix("starling");
        metrics.register(&mut registry);
        metrics.show(&MemberGauge {
            id: NodeId(0xab),
            name: "kv-1".to_owned(),
            state: MemberState::Down,
            phi: 12.5,
            is_former: false,
            other_region: None,
        });
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).expect("text");
        for line in [
            "starling_phi{peer=\"00000000000000ab\",name=\"kv-1\"} 12.5",
            "starling_member_state{peer=\"00000000000000ab\",name=\"kv-1\"} 2",
        ] {
            assert!(text.contains(line), "{text}");
        }
    }
}
