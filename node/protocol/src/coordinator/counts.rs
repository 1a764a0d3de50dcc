//! What a coordinator tells of its peers and its operations.

use super::Coordinator;
use ring::NodeId;

impl Coordinator {
    /// Returns whether a peer counts as reachable: calls to it succeed, and it is not considered
    /// down.
    #[must_use]
    pub fn is_reachable(&self, peer: NodeId) -> bool {
        self.peers.is_reachable(peer)
    }

    /// Returns the number of operations in flight.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns the number of reads that were hedged.
    #[must_use]
    pub fn hedged(&self) -> u64 {
        self.outbox.hedged
    }

    /// Returns how often an owner was asked for values that it had left out.
    #[must_use]
    pub fn values_fetched(&self) -> u64 {
        self.outbox.values_fetched
    }

    /// Returns the operation that a call in flight belongs to.
    #[must_use]
    pub fn operation_of(&self, call: u64) -> Option<u64> {
        self.outbox.operation_of(call)
    }
}
