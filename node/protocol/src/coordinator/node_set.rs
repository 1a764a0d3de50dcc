//! A small set of nodes, stored inline because every operation has several such sets.

use smallvec::SmallVec;

use ring::NodeId;

/// Some owners of one key.
#[derive(Debug, Clone, Default)]
pub(super) struct NodeSet(SmallVec<[NodeId; 4]>);

impl NodeSet {
    pub(super) fn insert(&mut self, node: NodeId) {
        if !self.contains(node) {
            self.0.push(node);
        }
    }

    /// Removes `node`, and returns true if the node was present.
    pub(super) fn remove(&mut self, node: NodeId) -> bool {
        let place = self.iter().position(|other| other == node);
        place.map(|place| self.0.swap_remove(place)).is_some()
    }

    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.0.contains(&node)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = NodeId> {
        self.0.iter().copied()
    }
}

impl FromIterator<NodeId> for NodeSet {
    fn from_iter<I: IntoIterator<Item = NodeId>>(nodes: I) -> Self {
        let mut set = Self::default();
        nodes.into_iter().for_each(|node| set.insert(node));
        set
    }
}
