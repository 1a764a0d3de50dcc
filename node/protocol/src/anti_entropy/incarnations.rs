//! Which incarnations of another owner's vnode have compared clocks with this one. What an earlier
//! incarnation has sent may still arrive, and must be recognised.

use std::collections::VecDeque;

use crate::messages::Fingerprint;
use crate::vnode::Vnode;
use ring::NodeId;

/// The incarnations under which another owner's vnode compared clocks.
#[derive(Debug, Clone, Default)]
pub(crate) struct Incarnations {
    latest: Option<u64>,
    ended: VecDeque<u64>,
}

impl Incarnations {
    /// Returns the latest one.
    pub(crate) fn latest(&self) -> Option<u64> {
        self.latest
    }

    /// Records the incarnation that sent a comparison, and returns whether it is new. A late
    /// message from an earlier incarnation is ignored.
    fn observe(&mut self, incarnation: u64) -> bool {
        if self.latest == Some(incarnation) || self.ended.contains(&incarnation) {
            return false;
        }
        self.ended.extend(self.latest.replace(incarnation));
        if self.ended.len() > MAX_ENDED {
            self.ended.pop_front();
        }
        true
    }
}

impl Vnode {
    /// Records the incarnation of a peer that compares clocks. If the peer has restarted, what its
    /// earlier incarnation held durably does not count any more until the new one tells its clock.
    pub fn observe_incarnation(&mut self, peer: NodeId, fingerprint: &Fingerprint) {
        let incarnation = fingerprint.incarnation;
        if let Some(view) = self.owners.peer_mut(peer)
            && view.incarnations.observe(incarnation)
            && view.incarnation != incarnation
        {
            view.forget_durable();
        }
    }

    /// Takes over which incarnations of the peers are known, from the vnode that this one replaces
    /// within one process: messages to that one may still arrive.
    pub(crate) fn keep_incarnations_of(&mut self, before: &Self) {
        for (node, before) in before.owners.peers() {
            if let Some(view) = self.owners.peer_mut(node) {
                view.incarnations = before.incarnations.clone();
            }
        }
    }
}

/// Ended incarnations of one peer that are remembered. Messages of older ones do not arrive any
/// more.
const MAX_ENDED: usize = 64;

#[cfg(test)]
mod tests {
    use super::Incarnations;

    #[test]
    fn a_late_message_of_an_earlier_incarnation_does_not_bring_it_back() {
        let mut incarnations = Incarnations::default();
        assert!(incarnations.observe(1) && !incarnations.observe(1));
        assert!(incarnations.observe(2) && !incarnations.observe(1));
        assert_eq!(incarnations.latest(), Some(2));
    }
}
