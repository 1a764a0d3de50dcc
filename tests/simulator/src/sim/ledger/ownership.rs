//! Promises of nodes that get or leave vnodes.

use super::{Crash, Ledger};
use crate::sim::queue::Instant;
use crate::sim::record::vnode_of;
use crdt::Dot;
use ring::VnodeId;
use wire::Durability;

impl Ledger {
    /// Releases a node that was removed from the cluster from all its promises, for good.
    pub(crate) fn remove_node(&mut self, node: usize) {
        self.removed.insert(node);
        self.crash(node, Crash::Disk);
    }

    /// Notes that a node owns a vnode again, or for the first time.
    pub(crate) fn get_vnode(&mut self, node: usize, vnode: VnodeId, now: Instant) {
        self.left.remove(&(node, vnode));
        self.got.insert((node, vnode), now);
    }

    pub(super) fn has_left(&self, node: usize, dot: Dot) -> bool {
        let vnode = self.vnode_of(dot).filter(|_| !self.left.is_empty());
        vnode.is_some_and(|vnode| self.left.contains(&(node, vnode)))
    }

    /// Returns whether a node got the vnode of an event after `time`. Other nodes may then still
    /// report the contents of the node's earlier copy.
    pub(crate) fn has_got_since(&self, node: usize, dot: Dot, time: Instant) -> bool {
        let got = self
            .vnode_of(dot)
            .and_then(|vnode| self.got.get(&(node, vnode)));
        got.is_some_and(|&got| got > time)
    }

    pub(crate) fn vnode_of(&self, dot: Dot) -> Option<VnodeId> {
        vnode_of(self.plan.bits, &self.entry(dot)?.event.row)
    }

    /// Releases a node from its promises for a vnode that it does not own any more.
    pub(crate) fn leave_vnode(&mut self, node: usize, vnode: VnodeId) {
        self.left.insert((node, vnode));
        for dot in self.promised_of(node, vnode) {
            if let Some(holders) = self.promises.get_mut(&dot) {
                holders.remove(&node);
            }
        }
    }

    /// Returns the events of a vnode that a node has promised to keep.
    pub(crate) fn promised_of(&self, node: usize, vnode: VnodeId) -> Vec<Dot> {
        let is_of = |dot: &Dot| self.vnode_of(*dot) == Some(vnode);
        let promised = self.promised_by(node).map(|(dot, _)| dot);
        promised.filter(is_of).collect()
    }

    /// Transfers the promises for these events to a node that has taken over their vnode.
    pub(crate) fn promise_all(&mut self, dots: &[Dot], node: usize, now: Instant) {
        for &dot in dots {
            self.promise(dot, node, Durability::Synced, now);
        }
    }
}
