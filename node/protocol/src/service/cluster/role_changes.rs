//! What operators do with the ring: they stage changes of roles, and apply them.

use thiserror::Error;

use super::{Harm, Harms, RingPlan, Survey};
use ring::{
    InvalidZone, MAX_REGIONS, MemberMap, NodeId, NodeRole, NodeState, Region, RingState, RoleStamp,
    Roles, Zone,
};
use wire::{AcceptedHarm, Role, RoleChange};

/// Whom an operator has asked, and when.
#[derive(Debug, Clone, Copy)]
pub struct Asked<'a> {
    /// The node that was asked.
    pub here: NodeId,
    /// What the nodes say of themselves.
    pub members: &'a MemberMap,
    /// The time, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// Who has asked.
    pub operator: &'a Role,
}

/// Why a change of the ring was refused. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RingError {
    /// No node has this id.
    #[error(
        "there is no node {node}; nothing was changed: start it first, with a seed in its \
         configuration"
    )]
    Unknown {
        /// The id.
        node: NodeId,
    },
    /// The node was removed before.
    #[error(
        "node {node} was removed permanently; nothing was changed: give the machine a new \
         certificate and an empty data directory, and let it join as a new node"
    )]
    Removed {
        /// The node.
        node: NodeId,
    },
    /// The node has no share of the data.
    #[error(
        "node {node} has no share of the data; nothing was changed: `starling ring join` gives it \
         one"
    )]
    NoRole {
        /// The node.
        node: NodeId,
    },
    /// The replacement has data of its own.
    #[error(
        "node {node} has a share of the data already; nothing was changed: replace a node with a \
         new one, or use `starling ring remove`"
    )]
    HasRole {
        /// The node.
        node: NodeId,
    },
    /// The name of the zone is not valid.
    #[error("{0}; nothing was changed")]
    Zone(InvalidZone),
    /// A node is configured for another region than the role that it would get.
    #[error(
        "node {node} is in region {configured}, and cannot own data of region {region}; nothing \
         was changed: choose a node of that region; to move a node to another region, remove it \
         and let it join as a new node"
    )]
    OtherRegion {
        /// The node.
        node: NodeId,
        /// The region in its configuration, or of its last role.
        configured: Region,
        /// The region of the role.
        region: Region,
    },
    /// There would be too many regions.
    #[error(
        "a cluster can have {MAX_REGIONS} regions at most; nothing was changed: check node.region \
         of the nodes that join"
    )]
    TooManyRegions,
    /// No node would own anything.
    #[error("no node would own any data; nothing was changed: let another node join first")]
    NoOwner,
    /// A node that is to own data cannot read the cluster's state.
    #[error(
        "node {name} runs an older version than the cluster needs; nothing was changed: upgrade \
         it, and apply the plan again"
    )]
    TooOld {
        /// The node's name.
        name: String,
    },
    /// There is no plan to apply.
    #[error("nothing is staged, so nothing was changed: `starling ring --help` lists the changes")]
    NothingStaged,
    /// The plan does harm that the operator has not accepted.
    #[error("the plan was not applied. {0}")]
    Harmful(Harms),
}

/// Adds changes to the plan: all of them or none. Harm is judged when the plan is applied, because
/// a later change can avert it.
///
/// # Errors
/// When a change is not possible.
pub fn stage(
    wanted: &Roles,
    plan: &mut RingPlan,
    asked: Asked<'_>,
    changes: &[RoleChange],
) -> Result<(), RingError> {
    let mut staging = Staging {
        wanted,
        plan: plan.clone(),
        asked,
    };
    for change in changes {
        staging.change(change)?;
    }
    check_owners(wanted, &staging.plan.staged(wanted))?;
    *plan = staging.plan;
    Ok(())
}

/// Makes the staged roles the wanted ones. A node that is removed while it may still answer
/// retires.
///
/// # Errors
/// When nothing is staged, or the plan does harm that is not accepted.
pub fn apply(
    ring: &mut RingState,
    plan: &mut RingPlan,
    asked: Asked<'_>,
    survey: &Survey<'_>,
    accepted: AcceptedHarm,
) -> Result<(), RingError> {
    let staged = plan.staged(ring.roles());
    if staged.is_empty() {
        return Err(RingError::NothingStaged);
    }
    // Two operators can each have staged a part of such a plan.
    check_owners(ring.roles(), &staged)?;
    let harms = survey.harms_of_plan(ring.roles(), &staged);
    let loses_data = harms.iter().any(Harm::is_loss);
    let loses_votes = harms.iter().any(|harm| {
        // With fewer copies, or a w below the majority, one lost owner is a loss of data already.
        matches!(harm, Harm::Loss { buckets, .. } if buckets.is_strong
            || (u8::from(buckets.n) > 2 && buckets.w.is_none_or(|w| w > u8::from(buckets.n) / 2)))
    });
    if let Some(refused) = harms.beyond(accepted) {
        return Err(RingError::Harmful(refused));
    }
    // A node that sends heartbeats may only have answered late. If it is gone after all, `retire`
    // removes it, but never at a loss.
    let hands_over = |node| survey.answers(node) || ((survey.is_up)(node) && !loses_data);
    let wanted = staged.iter().map(|(node, role)| {
        let mut role = role.clone();
        if role.state == NodeState::Removed && hands_over(node) {
            role.state = NodeState::Draining;
        }
        (node, role)
    });
    ring.set_roles(&wanted.collect());
    if loses_votes {
        plan.accept_loss(asked.wall_ms);
    }
    plan.record_applied(
        asked.wall_ms,
        asked.here,
        Some(asked.operator.clone()),
        &staged,
    );
    Ok(())
}

/// Returns the retiring nodes that own nothing any more or are gone, each with its final role.
pub fn ready_to_retire(
    ring: &RingState,
    plan: &RingPlan,
    is_gone: impl Fn(NodeId) -> bool,
) -> Roles {
    let retiring = plan.retiring(ring.roles());
    let is_ready = |node| is_gone(node) || !ring.participants().contains(&node);
    let ready = retiring.iter().filter(|(node, _)| is_ready(*node));
    ready.map(|(node, role)| (node, role.clone())).collect()
}

/// Removes the retiring nodes that have handed over everything, their hints too. Also removes those
/// that are gone, if that loses nothing: the change would wait for them forever.
pub fn retire(
    ring: &mut RingState,
    plan: &RingPlan,
    survey: &Survey<'_>,
    is_gone: impl Fn(NodeId) -> bool,
) {
    let is_gone = |node| is_gone(node) && !survey.answers(node);
    for (node, role) in ready_to_retire(ring, plan, is_gone).iter() {
        let condition = survey.conditions.get(&node);
        let is_done = is_gone(node) || condition.is_some_and(|condition| !condition.keeps_hints);
        let removal = [(node, role.clone())].into_iter().collect();
        if is_done && survey.harms_of_plan(ring.roles(), &removal).is_empty() {
            ring.set_roles(&removal);
        }
    }
}

/// Checks that some node owns data when the staged roles are applied, and not too many regions do.
fn check_owners(wanted: &Roles, staged: &Roles) -> Result<(), RingError> {
    let mut roles = wanted.clone();
    roles.join(staged);
    match roles.regions().len() {
        0 => Err(RingError::NoOwner),
        1..=MAX_REGIONS => Ok(()),
        _ => Err(RingError::TooManyRegions),
    }
}

/// Returns the role of a node that goes without a successor. A weight of 0 would say that it is
/// [replaced](NodeRole::is_replaced).
fn ended(role: NodeRole, state: NodeState) -> NodeRole {
    let weight = role.weight.max(1);
    NodeRole {
        state,
        weight,
        ..role
    }
}

/// A plan that gets changes.
struct Staging<'a> {
    wanted: &'a Roles,
    plan: RingPlan,
    asked: Asked<'a>,
}

impl Staging<'_> {
    fn change(&mut self, change: &RoleChange) -> Result<(), RingError> {
        let (node, role) = match change {
            RoleChange::Join { node, weight, zone } => {
                let node = NodeId(*node);
                let mut role = self.new_role(node)?;
                role.weight = weight.unwrap_or(role.weight);
                if let Some(zone) = zone {
                    role.zone = parse_zone(zone, &role)?;
                }
                self.check_region(node, &role)?;
                (node, role)
            }
            RoleChange::Leave { node } => {
                let node = NodeId(*node);
                (node, ended(self.role(node)?, NodeState::Draining))
            }
            RoleChange::Remove { node } => (NodeId(*node), self.removed(NodeId(*node))?),
            RoleChange::Replace { lost, new } => {
                let lost = NodeId(*lost);
                let new = NodeId(*new);
                let place = self.role(lost).and_then(|_| self.new_role(lost))?;
                if self.pending(new).is_some_and(|role| role.may_own()) {
                    return Err(RingError::HasRole { node: new });
                }
                self.new_role(new)?;
                self.check_region(new, &place)?;
                let removed = self.removed(lost)?;
                self.stage(
                    lost,
                    NodeRole {
                        weight: 0,
                        ..removed
                    },
                );
                (new, place)
            }
            RoleChange::Weight { node, weight } => (
                NodeId(*node),
                NodeRole {
                    weight: *weight,
                    ..self.role(NodeId(*node))?
                },
            ),
            RoleChange::Zone { node, zone } => {
                let role = self.role(NodeId(*node))?;
                let zone = parse_zone(zone, &role)?;
                (NodeId(*node), NodeRole { zone, ..role })
            }
        };
        self.stage(node, role);
        Ok(())
    }

    fn stage(&mut self, node: NodeId, role: NodeRole) {
        self.plan.stage(self.wanted, self.asked.here, node, role);
    }

    /// Returns the role that a node has when the plan is applied.
    fn pending(&self, node: NodeId) -> Option<NodeRole> {
        let staged = self.plan.staged(self.wanted);
        let role = staged.role(node).or_else(|| self.wanted.role(node));
        role.cloned()
    }

    /// Returns the role of a node that has one and is not removed for good.
    fn role(&self, node: NodeId) -> Result<NodeRole, RingError> {
        if self.wanted.is_removed(node) {
            return Err(RingError::Removed { node });
        }
        match self.pending(node) {
            Some(role) if role.state != NodeState::Removed => Ok(role),
            Some(_) | None if self.is_known(node) => Err(RingError::NoRole { node }),
            Some(_) | None => Err(RingError::Unknown { node }),
        }
    }

    /// Returns the role of a node that joins: the weight and zone that it had, or that its
    /// configuration says.
    fn new_role(&self, node: NodeId) -> Result<NodeRole, RingError> {
        if self.wanted.is_removed(node) {
            return Err(RingError::Removed { node });
        }
        let state = NodeState::Normal;
        let member = self.asked.members.member(node);
        if let Some(role) = self.pending(node) {
            let configured = member.filter(|_| role.is_replaced());
            let weight = configured.map_or(role.weight, |member| member.weight);
            return Ok(NodeRole {
                state,
                weight,
                ..role
            });
        }
        let member = member.ok_or(RingError::Unknown { node })?;
        Ok(NodeRole {
            stamp: RoleStamp {
                counter: 0,
                author: self.asked.here,
            },
            state,
            weight: member.weight,
            zone: member.zone.clone(),
        })
    }

    fn removed(&self, node: NodeId) -> Result<NodeRole, RingError> {
        Ok(ended(self.new_role(node)?, NodeState::Removed))
    }

    /// Refuses a role in another region than the node's: its data and its clients would be far
    /// from each other.
    fn check_region(&self, node: NodeId, role: &NodeRole) -> Result<(), RingError> {
        let configured = self.asked.members.member(node).map(|member| &member.zone);
        let known = self.wanted.role(node).map(|role| &role.zone);
        let mut zones = configured.into_iter().chain(known);
        zones
            .find(|zone| zone.region() != role.zone.region())
            .map_or(Ok(()), |zone| {
                Err(RingError::OtherRegion {
                    node,
                    configured: zone.region().clone(),
                    region: role.zone.region().clone(),
                })
            })
    }

    fn is_known(&self, node: NodeId) -> bool {
        self.asked.members.member(node).is_some()
    }
}

/// Returns a zone in the region of a role.
fn parse_zone(text: &str, role: &NodeRole) -> Result<Zone, RingError> {
    let zone = Zone::new(text.to_owned()).map_err(RingError::Zone)?;
    Ok(zone.in_region(role.zone.region().clone()))
}
