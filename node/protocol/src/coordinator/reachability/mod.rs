//! Decides which owners an operation asks, and in which order. The order depends on this node's own
//! calls and on the cluster's failure detector.
//!
//! A peer whose calls fail here is avoided at once, whatever the other members report. A peer that
//! is considered down is avoided too, although its connection may look alive for up to five
//! seconds. A peer that is suspected, or that went down too often recently, is asked last. So is a
//! peer that leaves this node's reads unanswered, that has refused a knock, or that lags. The
//! faster of the other peers come first. Peers in other regions come after all local peers.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use super::ClientOperation;
use super::absence::Absence;
use crate::mutants::{Mutant, is_active};
use common::quorum::{LiveOwners, MOST_STAND_INS, Quorum};
use ring::latency::PeerRank;
use ring::{NodeId, PreferenceList, Ring, VnodeId};
use wire::KnockResult;

/// The health of a peer as the members report it, ordered from best to worst.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerHealth {
    /// No member suspects the peer.
    #[default]
    Good,
    /// The peer is suspected or has been flapping, and is asked last.
    Suspect,
    /// The peer is considered down or was removed, and counts as unreachable.
    Down,
}

/// The reachability of all peers.
#[derive(Debug, Default)]
pub(crate) struct Reachability {
    connected: BTreeSet<NodeId>,
    /// The connected peers whose port has refused the last knock.
    refusing: BTreeSet<NodeId>,
    /// The peers whose health is not good.
    health: BTreeMap<NodeId, PeerHealth>,
    /// For each peer, the vnodes that lag far behind the local replicas.
    lagging: BTreeMap<NodeId, BTreeSet<VnodeId>>,
    /// The peers agree that this node lags.
    pub(super) lags_here: bool,
    /// Whether this node was itself out of reach.
    pub(super) absence: Absence,
}

impl Reachability {
    /// Records whether this node's calls reach a peer.
    pub(crate) fn set_connected(&mut self, peer: NodeId, connected: bool) {
        self.refusing.remove(&peer);
        if connected {
            self.connected.insert(peer);
        } else {
            self.connected.remove(&peer);
        }
    }

    /// Records the result of a knock. The connection to a killed process looks alive for seconds.
    pub(crate) fn handle_knock(&mut self, peer: NodeId, result: KnockResult) {
        match result {
            KnockResult::Refused if self.connected.contains(&peer) => {
                self.refusing.insert(peer);
            }
            KnockResult::Answered => _ = self.refusing.remove(&peer),
            KnockResult::Refused | KnockResult::Unanswered => {}
        }
    }

    /// Records what the members report of a peer.
    pub(crate) fn set_health(&mut self, peer: NodeId, health: PeerHealth) {
        match health {
            PeerHealth::Good => self.health.remove(&peer),
            PeerHealth::Suspect | PeerHealth::Down => self.health.insert(peer, health),
        };
    }

    /// Records which of a peer's vnodes lag far behind the local replicas.
    pub(crate) fn set_lagging(&mut self, peer: NodeId, vnodes: BTreeSet<VnodeId>) {
        if vnodes.is_empty() {
            self.lagging.remove(&peer);
        } else {
            self.lagging.insert(peer, vnodes);
        }
    }

    /// Returns whether a peer counts as reachable.
    pub(crate) fn is_reachable(&self, peer: NodeId) -> bool {
        self.connected.contains(&peer) && self.health_of(peer) != PeerHealth::Down
    }

    /// Returns the reachable owners of a vnode, best first: this node comes first, slow peers last.
    pub(crate) fn sort_owners(
        &self,
        here: NodeId,
        vnode: VnodeId,
        owners: impl Iterator<Item = NodeId>,
        rank: impl Fn(NodeId) -> (bool, PeerRank),
    ) -> Vec<NodeId> {
        let is_reachable = |node: &NodeId| *node == here || self.is_reachable(*node);
        let mut reachable: Vec<NodeId> = owners.filter(is_reachable).collect();
        let is_lagging = |node| {
            self.lagging
                .get(&node)
                .is_some_and(|of| of.contains(&vnode))
        };
        reachable.sort_by_cached_key(|&node| {
            let (is_distant, rank) = rank(node);
            let health = self.health_of(node);
            let is_slow = rank.is_stalled() || self.refusing.contains(&node);
            // Ties go to the next node id after this node's. A node's reads then share packets,
            // while the cluster's reads are still spread evenly.
            let distance = node.0.wrapping_sub(here.0);
            (
                node != here,
                is_distant,
                is_slow,
                health,
                is_lagging(node),
                rank,
                distance,
            )
        });
        reachable
    }

    /// Returns true if the client should use another coordinator: this node lags, and the other
    /// owners suffice.
    pub(super) fn steps_back(&self, owners: &LiveOwners, operation: &ClientOperation) -> bool {
        if !self.lags_here {
            return false;
        }
        let required = match operation {
            ClientOperation::Read(read) if read.r > 1 => read.r,
            ClientOperation::Write(write) => write.w.max(write.pw),
            ClientOperation::Poll(operation) => operation.poll.r,
            ClientOperation::Strong(_) => owners.majority(),
            ClientOperation::ReadMany(many) if many.first().r > 1 => many.first().r,
            ClientOperation::Read(_)
            | ClientOperation::ReadMany(_)
            | ClientOperation::Inspect(_) => return false,
        };
        self.do_others_suffice(owners, required)
    }

    /// Returns true if healthy peers can form both the quorum and a majority without this node.
    pub(super) fn do_others_suffice(&self, owners: &LiveOwners, required: u8) -> bool {
        let is_healthy =
            |node| self.connected.contains(&node) && self.health_of(node) == PeerHealth::Good;
        let required = required.max(owners.majority());
        owners.count(Quorum::Write(required), is_healthy) >= required
    }

    /// Returns whether this node may coordinate a sloppy write in place of these owners. A node
    /// that owns nothing may not: nobody keeps the records of operations while it is away.
    pub(super) fn may_stand_in(&self, ring: &Ring, here: NodeId, owners: &PreferenceList) -> bool {
        let owns_data = || ring.newest().owning_nodes().any(|node| node == here);
        !owners.iter().any(|owner| self.is_reachable(owner))
            && (owns_data() || is_active(Mutant::GuestStandsIn))
    }

    /// Returns the reachable nodes that may stand in for the owners of a vnode, best first.
    pub(crate) fn stand_ins(&self, ring: &Ring, here: NodeId, vnode: VnodeId) -> Vec<NodeId> {
        let (token, _) = vnode.partition.range(ring.layout().q_bits());
        let mut nodes = ring.stand_ins_in(ring.region_of(here), vnode.n, token, MOST_STAND_INS);
        nodes.retain(|&node| self.is_reachable(node));
        nodes.sort_by_key(|&node| self.health_of(node));
        nodes
    }

    fn health_of(&self, peer: NodeId) -> PeerHealth {
        self.health.get(&peer).copied().unwrap_or_default()
    }
}
