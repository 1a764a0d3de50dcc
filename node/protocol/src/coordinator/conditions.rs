//! Updates the coordinator's view of the health of its peers and of this node.

use super::{Coordinator, PeerHealth};
use common::time::Time;
use ring::NodeId;
use wire::KnockResult;

impl Coordinator {
    /// Records whether this node's calls reach a peer. The calls in flight still end with a reply
    /// of their own.
    pub fn handle_reachable(&mut self, peer: NodeId, reachable: bool) {
        if !reachable && self.is_reachable(peer) {
            self.interrupt_polls();
        }
        if !reachable {
            self.full_disks.handle_unreachable(peer);
        }
        self.peers.set_connected(peer, reachable);
    }

    /// Records what the members report of a peer. Before the first report its health is
    /// [`PeerHealth::Good`].
    pub fn handle_health(&mut self, peer: NodeId, health: PeerHealth) {
        if health == PeerHealth::Down && self.is_reachable(peer) {
            self.interrupt_polls();
        }
        self.peers.set_health(peer, health);
    }

    /// Handles the result of a knock at a peer.
    pub(crate) fn handle_knock(&mut self, peer: NodeId, result: KnockResult) {
        self.peers.handle_knock(peer, result);
    }

    /// Makes all clients resend their polls, because earlier checks may be out of date: access
    /// rights, the bucket, the owners, or whether this node still receives all changes.
    pub fn interrupt_polls(&mut self) {
        self.polls.interrupt(&mut self.outbox);
    }

    /// Sets the share of the writes that this node must refuse because its store lags, in
    /// thousandths: 1,000 for all of them.
    pub fn set_pressure(&mut self, thousandths: u16) {
        self.admission.set_pressure(thousandths);
    }

    /// Records whether the peers agree that this node lags. Clients are then sent to other owners.
    pub(crate) fn set_lags(&mut self, lags: bool) {
        if lags && !self.peers.lags_here {
            self.interrupt_polls();
        }
        self.peers.lags_here = lags;
    }

    /// Returns whether this node's replicas fall behind, because they lag or the disk is full.
    pub(crate) fn misses_writes(&self, now: Time) -> bool {
        self.lags() || self.full_disks.at(now).contains(self.node)
    }

    /// Returns whether the peers agree that this node lags.
    pub fn lags(&self) -> bool {
        self.peers.lags_here
    }
}
