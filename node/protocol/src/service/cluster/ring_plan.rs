//! What operators have planned and done with the ring, as all nodes know it.
//!
//! A change of a node's role is **staged** first, and nothing happens. To apply the plan makes the
//! staged roles the wanted ones, and the nodes then change the ring step by step
//! ([`ring::change`]). Operators can use different nodes, even at the same time: everything here is
//! joined, so no change is lost.
//!
//! A node that is removed while it still answers **retires**: it leaves first, and is removed when
//! it has handed over everything. Its wanted role is `Draining` meanwhile, with the stamp of the
//! staged removal. So the plan needs no further field.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::base::proposals::AcceptedLoss;
use ring::{NodeId, NodeRole, NodeState, RoleStamp, Roles};
use wire::Role;

/// Staged roles, the last applied plans, and how fast data may move.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RingPlan {
    staged: BTreeMap<NodeId, Staged>,
    /// The last applied plans, newest first.
    applied: Vec<AppliedPlan>,
    transfers: TransferSettings,
    #[serde(default, skip_serializing_if = "AcceptedLoss::is_never")]
    loss: AcceptedLoss,
}

/// What was staged last for a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Staged {
    stamp: RoleStamp,
    /// `None` if the change was taken back.
    role: Option<NodeRole>,
}

/// A plan that was applied.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AppliedPlan {
    /// When, by the wall clock of the node that was asked, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// That node.
    pub by: NodeId,
    /// The roles that it changed.
    pub roles: Vec<(NodeId, NodeRole)>,
    /// Who has applied it. `None` in the history from before format 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator: Option<Role>,
}

/// Whether and how fast data moves to new owners.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TransferSettings {
    stamp: RoleStamp,
    /// No further step of a change begins.
    pub is_paused: bool,
    /// The most bytes that a node pulls in a second for vnodes that it is given. 0 for no limit.
    pub bytes_per_second: u64,
}

impl Default for TransferSettings {
    fn default() -> Self {
        Self {
            stamp: RoleStamp {
                counter: 0,
                author: NodeId(0),
            },
            is_paused: false,
            bytes_per_second: 0,
        }
    }
}

impl RingPlan {
    /// Joins the plan of another node. Returns whether anything changed.
    pub fn join(&mut self, other: &Self) -> bool {
        let before = self.clone();
        for (&node, staged) in &other.staged {
            let known = self.staged.entry(node).or_insert_with(|| staged.clone());
            if *staged > *known {
                known.clone_from(staged);
            }
        }
        self.applied.extend_from_slice(&other.applied);
        self.sort_applied();
        self.transfers = self.transfers.max(other.transfers);
        self.loss = self.loss.max(other.loss);
        *self != before
    }

    /// Returns when operators have accepted that writes to strong keys are lost.
    pub fn accepted_loss(&self) -> AcceptedLoss {
        self.loss
    }

    /// Lets the partitions continue in which most owners have lost their votes.
    pub fn accept_loss(&mut self, wall_ms: u64) {
        self.loss = self.loss.renewed(wall_ms);
    }

    /// Returns whether nobody has planned anything yet.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Stages a role of a node. `roles` are the wanted ones, and `author` is the node that was
    /// asked.
    pub fn stage(&mut self, roles: &Roles, author: NodeId, node: NodeId, role: NodeRole) {
        let stamp = self.next_stamp(roles, author, node);
        let role = Some(NodeRole { stamp, ..role });
        self.staged.insert(node, Staged { stamp, role });
    }

    /// Takes back everything that is staged.
    pub fn revert(&mut self, roles: &Roles, author: NodeId) {
        for (node, _) in self.staged(roles).iter() {
            let stamp = self.next_stamp(roles, author, node);
            self.staged.insert(node, Staged { stamp, role: None });
        }
    }

    /// Returns the staged roles that differ from the wanted ones.
    pub fn staged(&self, roles: &Roles) -> Roles {
        let pending = self.last_staged().filter(|(node, role)| {
            roles.role(*node).is_none_or(|known| {
                let is_newer = role.stamp > known.stamp && known.state != NodeState::Removed;
                let stamp = known.stamp;
                is_newer
                    && NodeRole {
                        stamp,
                        ..role.clone()
                    } != *known
            })
        });
        pending.collect()
    }

    /// Returns the nodes that retire, each with the role that it gets in the end.
    pub fn retiring(&self, roles: &Roles) -> Roles {
        let is_retiring = |(node, role): &(NodeId, NodeRole)| {
            let is_leaving = |wanted: &NodeRole| {
                wanted.state == NodeState::Draining && wanted.stamp == role.stamp
            };
            role.state == NodeState::Removed && roles.role(*node).is_some_and(is_leaving)
        };
        self.last_staged().filter(is_retiring).collect()
    }

    /// Returns the role that was staged last for each node, whether it was applied or not.
    fn last_staged(&self) -> impl Iterator<Item = (NodeId, NodeRole)> {
        let staged = self.staged.iter();
        staged.filter_map(|(&node, staged)| Some((node, staged.role.clone()?)))
    }

    /// Records that the staged roles become the wanted ones.
    pub fn record_applied(
        &mut self,
        wall_ms: u64,
        by: NodeId,
        operator: Option<Role>,
        roles: &Roles,
    ) {
        let roles = roles.iter().map(|(node, role)| (node, role.clone()));
        self.applied.push(AppliedPlan {
            wall_ms,
            by,
            roles: roles.collect(),
            operator,
        });
        self.sort_applied();
    }

    /// Returns the last applied plans, newest first.
    pub fn applied(&self) -> &[AppliedPlan] {
        &self.applied
    }

    /// Returns whether and how fast data moves.
    pub fn transfers(&self) -> TransferSettings {
        self.transfers
    }

    /// Sets whether and how fast data moves.
    pub fn set_transfers(&mut self, author: NodeId, is_paused: bool, bytes_per_second: u64) {
        let counter = self.transfers.stamp.counter.saturating_add(1);
        self.transfers = TransferSettings {
            stamp: RoleStamp { counter, author },
            is_paused,
            bytes_per_second,
        };
    }

    /// Sorts the applied plans, and forgets the oldest ones beyond the limit.
    fn sort_applied(&mut self) {
        self.applied.sort_unstable_by(|a, b| b.cmp(a));
        self.applied.dedup();
        let mut roles = 0;
        let kept = self.applied.iter().take(MAX_APPLIED).take_while(|plan| {
            roles += plan.roles.len();
            roles <= MAX_APPLIED_ROLES
        });
        let kept = kept.count();
        self.applied.truncate(kept);
    }

    fn next_stamp(&self, roles: &Roles, author: NodeId, node: NodeId) -> RoleStamp {
        let staged = self.staged.get(&node).map(|staged| staged.stamp.counter);
        let wanted = roles.role(node).map(|role| role.stamp.counter);
        let counter = staged.max(wanted).unwrap_or(0).saturating_add(1);
        RoleStamp { counter, author }
    }
}

/// The most applied plans that are remembered.
const MAX_APPLIED: usize = 32;
/// The most roles in them. A plan with more is not remembered.
const MAX_APPLIED_ROLES: usize = 1_000;

#[cfg(test)]
mod tests {
    use super::{NodeId, NodeRole, NodeState, RingPlan, RoleStamp, Roles};
    use ring::Zone;

    fn role(weight: u32) -> NodeRole {
        NodeRole {
            stamp: RoleStamp {
                counter: 0,
                author: NodeId(0),
            },
            state: NodeState::Normal,
            weight,
            zone: Zone::default(),
        }
    }

    #[test]
    fn a_staged_role_waits_until_it_is_applied_or_taken_back() {
        let mut plan = RingPlan::default();
        let mut roles = Roles::new();
        plan.stage(&roles, NodeId(1), NodeId(4), role(1));
        let staged = plan.staged(&roles);
        assert_eq!(staged.len(), 1);
        roles.join(&staged);
        plan.record_applied(5, NodeId(1), None, &staged);
        assert!(plan.staged(&roles).is_empty());
        plan.stage(&roles, NodeId(2), NodeId(4), role(1));
        assert!(plan.staged(&roles).is_empty(), "it has that role");
        plan.stage(&roles, NodeId(2), NodeId(4), role(2));
        assert_eq!(plan.staged(&roles).len(), 1);
        plan.revert(&roles, NodeId(3));
        assert!(plan.staged(&roles).is_empty());
    }

    #[test]
    fn two_operators_lose_no_change() {
        let roles = Roles::new();
        let mut one = RingPlan::default();
        let mut other = RingPlan::default();
        one.stage(&roles, NodeId(1), NodeId(4), role(1));
        other.stage(&roles, NodeId(2), NodeId(5), role(1));
        other.record_applied(7, NodeId(2), None, &roles);
        let mut joined = one.clone();
        assert!(joined.join(&other) && !joined.join(&one));
        assert!(other.join(&one));
        assert_eq!(joined, other);
        assert_eq!(joined.staged(&roles).len(), 2);
        assert_eq!(joined.applied().len(), 1);
    }
}
