//! The stand-ins of one write: nodes outside of the preference list that keep the write until the
//! owners have it.

use std::collections::{BTreeSet, VecDeque};

use crate::coordinator::routes::count;
use ring::NodeId;

/// The stand-ins that a write may ask, has asked and has got an ack from.
#[derive(Debug, Default)]
pub(crate) struct StandIns {
    /// The nodes that have not been asked, best first.
    not_asked: VecDeque<NodeId>,
    asked: BTreeSet<NodeId>,
    acked: BTreeSet<NodeId>,
}

impl StandIns {
    /// Creates the list of nodes that may stand in, best first.
    pub(crate) fn new(nodes: Vec<NodeId>) -> Self {
        Self {
            not_asked: nodes.into(),
            ..Self::default()
        }
    }

    /// Takes the next node to ask.
    pub(crate) fn ask_next(&mut self) -> Option<NodeId> {
        let next = self.not_asked.pop_front()?;
        self.asked.insert(next);
        Some(next)
    }

    /// Records that this node itself stands in, and has yet to sync the write.
    pub(crate) fn expect(&mut self, here: NodeId) {
        self.asked.insert(here);
    }

    /// Records that a node keeps the write.
    pub(crate) fn ack(&mut self, node: NodeId) {
        self.asked.remove(&node);
        self.acked.insert(node);
    }

    /// Records that a node does not keep the write.
    pub(crate) fn fail(&mut self, node: NodeId) {
        debug_assert!(self.is_asked(node), "only an outstanding request can fail");
        self.asked.remove(&node);
    }

    /// Returns whether a node was asked and has not answered.
    pub(crate) fn is_asked(&self, node: NodeId) -> bool {
        self.asked.contains(&node)
    }

    /// Returns how many nodes keep the write.
    pub(crate) fn acks(&self) -> u8 {
        count(self.acked.len())
    }

    /// Returns how many stand-ins have acknowledged or have a request outstanding.
    pub(crate) fn expected(&self) -> u8 {
        count(self.acked.len() + self.asked.len())
    }

    /// Returns how many nodes keep the write, may still answer, or can still be asked.
    pub(crate) fn possible(&self) -> u8 {
        count(self.acked.len() + self.asked.len() + self.not_asked.len())
    }

    /// Returns whether there is no node left to ask.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.not_asked.is_empty()
    }
}
