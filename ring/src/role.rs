//! Node roles: whether a node may own data, and how much. Operators assign them, not the nodes.
//!
//! Roles can be changed through any node, and two operators may change them at the same time. So
//! roles are joined: of two versions the one with the greater stamp wins, except that `Removed`
//! always wins. A removed node id is never used again.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::canonical::Canonical;
use crate::id::NodeId;
use crate::region::Region;
use crate::zone::Zone;

/// The role of one node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeRole {
    /// The position of this change in the order of all role changes.
    pub stamp: RoleStamp,
    /// Whether the node may own partitions.
    pub state: NodeState,
    /// The node's share of the data relative to the other nodes, for instance its disk space in
    /// GiB. A node with weight 0 owns nothing and is a gateway.
    pub weight: u32,
    /// The failure domain of the node.
    pub zone: Zone,
}

impl NodeRole {
    /// Returns whether a layout may assign partitions to this node.
    pub fn may_own(&self) -> bool {
        let chosen = match self.state {
            NodeState::Joining | NodeState::Normal => true,
            NodeState::Draining | NodeState::Removed => false,
        };
        chosen && self.weight > 0
    }

    /// Returns whether a new node has taken over this node's place and weight.
    pub fn is_replaced(&self) -> bool {
        matches!(self.state, NodeState::Draining | NodeState::Removed) && self.weight == 0
    }

    /// Joins `other` into this role. Returns whether anything changed.
    ///
    /// Two different roles with the same stamp are a mistake of their author. They are ordered by
    /// their content, so that all nodes choose the same one.
    pub fn join(&mut self, other: &Self) -> bool {
        let newer = self
            .rank()
            .cmp(&other.rank())
            .then_with(|| (*self).cmp(other));
        if newer == Ordering::Less {
            self.clone_from(other);
            return true;
        }
        false
    }

    /// Creates the first role of a node that owns its share of the data.
    pub fn first(author: NodeId, weight: u32, zone: Zone) -> Self {
        Self {
            stamp: RoleStamp { counter: 1, author },
            state: NodeState::Normal,
            weight,
            zone,
        }
    }

    fn rank(&self) -> (bool, RoleStamp) {
        (self.state == NodeState::Removed, self.stamp)
    }

    pub(crate) fn encode(&self, bytes: &mut Canonical) {
        bytes.u64(self.stamp.counter);
        bytes.u64(self.stamp.author.0);
        bytes.u8(match self.state {
            NodeState::Joining => 0,
            NodeState::Normal => 1,
            NodeState::Draining => 2,
            NodeState::Removed => 3,
        });
        bytes.u32(self.weight);
        bytes.text(&self.zone.full_name());
    }
}

/// Whether a node may own partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// The node is new and receives its first partitions.
    Joining,
    /// The node owns its share.
    Normal,
    /// The node hands over its partitions and gets no new ones.
    Draining,
    /// The node was removed for good. All other nodes refuse it.
    Removed,
}

/// The position of a change in the order of role changes. It is not a time, because clocks differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RoleStamp {
    /// One more than the greatest counter that the author had seen for this node.
    pub counter: u64,
    /// The node through which the change was made.
    pub author: NodeId,
}

/// The roles of all nodes, including removed ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roles(BTreeMap<NodeId, NodeRole>);

impl Roles {
    /// Creates an empty set of roles.
    pub fn new() -> Self {
        Self::default()
    }

    /// Joins one role. Returns whether anything changed.
    pub fn insert(&mut self, node: NodeId, role: &NodeRole) -> bool {
        if let Some(known) = self.0.get_mut(&node) {
            return known.join(role);
        }
        self.0.insert(node, role.clone());
        true
    }

    /// Joins all roles of `other`. Returns whether anything changed.
    pub fn join(&mut self, other: &Self) -> bool {
        other.iter().fold(false, |changed, (node, role)| {
            self.insert(node, role) || changed
        })
    }

    /// Returns the role of one node.
    pub fn role(&self, node: NodeId) -> Option<&NodeRole> {
        self.0.get(&node)
    }

    /// Returns whether a node was removed for good.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.role(node)
            .is_some_and(|role| role.state == NodeState::Removed)
    }

    /// Returns all roles by ascending node id.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &NodeRole)> {
        self.0.iter().map(|(node, role)| (*node, role))
    }

    /// Returns the regions with a node that may own partitions.
    pub fn regions(&self) -> BTreeSet<&Region> {
        let owners = self.0.values().filter(|role| role.may_own());
        owners.map(|role| role.zone.region()).collect()
    }

    /// Returns the roles of the nodes in one region.
    #[must_use]
    pub fn in_region(&self, region: &Region) -> Self {
        let inside = self.iter().filter(|(_, role)| role.zone.region() == region);
        Self(inside.map(|(node, role)| (node, role.clone())).collect())
    }

    /// Returns the number of nodes that have a role.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether no node has a role.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<(NodeId, NodeRole)> for Roles {
    fn from_iter<I: IntoIterator<Item = (NodeId, NodeRole)>>(roles: I) -> Self {
        let mut all = Self::new();
        for (node, role) in roles {
            all.insert(node, &role);
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{Strategy, prop_assert, prop_assert_eq, prop_oneof, proptest};
    use proptest::strategy::Just;

    use super::{NodeRole, NodeState, RoleStamp};
    use crate::id::NodeId;
    use crate::zone::Zone;

    fn any_role() -> impl Strategy<Value = NodeRole> {
        let state = prop_oneof![
            Just(NodeState::Joining),
            Just(NodeState::Normal),
            Just(NodeState::Draining),
            Just(NodeState::Removed),
        ];
        (0_u64..3, 0_u64..3, 0_u32..3, 0_u8..3, state).prop_map(
            |(counter, author, weight, zone, state)| NodeRole {
                stamp: RoleStamp {
                    counter,
                    author: NodeId(author),
                },
                state,
                weight,
                zone: Zone::new(format!("z{zone}")).unwrap(),
            },
        )
    }

    fn joined(mut a: NodeRole, b: &NodeRole) -> NodeRole {
        a.join(b);
        a
    }

    proptest! {
        #[test]
        fn joining_roles_is_associative_commutative_and_idempotent(
            a in any_role(), b in any_role(), c in any_role(),
        ) {
            prop_assert_eq!(joined(a.clone(), &b), joined(b.clone(), &a));
            let left = joined(joined(a.clone(), &b), &c);
            prop_assert_eq!(left, joined(a.clone(), &joined(b, &c)));
            prop_assert_eq!(joined(a.clone(), &a), a);
        }

        #[test]
        fn a_removed_node_stays_removed(a in any_role(), b in any_role()) {
            let removed = NodeRole { state: NodeState::Removed, ..a };
            let later = joined(removed, &b);
            prop_assert_eq!(later.state, NodeState::Removed);
            prop_assert!(!later.may_own());
        }
    }
}
