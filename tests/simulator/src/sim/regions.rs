//! Regions, in runs whose plan has several: long links, scopes, and regions that join or
//! leave.

use std::ops::Range;

use super::clients::Attempt;
use super::plan::Plan;
use super::queue::Instant;
use super::simulation::Simulation;
use ring::{NodeId, NodeRole, Region, Roles, VnodeId, Zone};
use wire::{RoleChange, Scope};

/// Returns the number of a node's region.
pub(crate) fn region_of(plan: &Plan, node: usize) -> usize {
    node / (plan.nodes / plan.regions)
}

/// Returns the zone of a node. The first region has no name, like that of an older cluster.
pub(crate) fn zone_of(plan: &Plan, node: NodeId) -> Zone {
    let index = usize::try_from(node.0 - 1).expect("there are few nodes");
    let name = ["default", "west", "south"][region_of(plan, index)];
    let zone = Zone::new("z").expect("a valid zone");
    zone.in_region(Region::new(name).expect("a valid region"))
}

/// Returns the nodes of a region.
pub(crate) fn nodes_in(plan: &Plan, region: usize) -> Range<usize> {
    let size = plan.nodes / plan.regions;
    region * size..(region + 1) * size
}

impl Simulation {
    /// Returns how much longer than usual a message between two nodes takes.
    pub(crate) fn crossing(&self, from: usize, to: usize) -> Instant {
        let is_far = region_of(&self.plan, from) != region_of(&self.plan, to);
        Instant::from(is_far) * self.plan.crossing
    }

    /// Returns the owners that serve the clients of a region, in a random order. A region without
    /// owners is served by another one.
    pub(crate) fn nearest_owners(&mut self, vnode: VnodeId, region: usize) -> Vec<usize> {
        let mut owners = self.readable_owners(vnode);
        let mut regions = owners.iter().map(|&owner| region_of(&self.plan, owner));
        let region = regions.find(|&other| other == region);
        let region = region.unwrap_or_else(|| region_of(&self.plan, owners[0]));
        owners.retain(|&owner| region_of(&self.plan, owner) == region);
        self.random.shuffle(&mut owners);
        owners
    }

    /// Chooses the scope of an operation.
    pub(crate) fn choose_scope(&mut self) -> Scope {
        match self.plan.regions > 1 && self.chance(0.3) {
            true => Scope::Each,
            false => Scope::Local,
        }
    }

    /// Returns the region in which an attempt has its quorum; `None` if it has one in each.
    pub(crate) fn region_of_attempt(&self, attempt: &Attempt) -> Option<usize> {
        let scope = self.ledger.operations[attempt.operation].scope;
        scope
            .is_local()
            .then(|| region_of(&self.plan, attempt.node))
    }

    /// Returns the changes with which the region of a node joins or leaves as a whole, if it is
    /// time for that.
    pub(crate) fn change_region(&mut self, node: usize, roles: &Roles) -> Option<Vec<RoleChange>> {
        let region = (self.plan.regions > 1).then(|| region_of(&self.plan, node))?;
        let nodes = nodes_in(&self.plan, region).filter(|node| self.removing != Some(*node));
        let nodes: Vec<NodeId> = nodes.map(|node| self.nodes[node].id).collect();
        let owners = nodes
            .iter()
            .filter(|id| roles.role(**id).is_some_and(NodeRole::may_own));
        let leaves: Vec<_> = owners.map(|id| RoleChange::Leave { node: id.0 }).collect();
        if leaves.is_empty() {
            self.coverage.count("a region was told to join");
            let weight = Some(100);
            let zone = None::<String>;
            let join = |id: &NodeId| RoleChange::Join {
                node: id.0,
                weight,
                zone: zone.clone(),
            };
            return Some(nodes.iter().map(join).collect());
        }
        // One region never leaves. Otherwise two operators could leave none.
        let may_leave =
            region != usize::from(self.plan.seed % 16 >= 8) && roles.regions().len() > 1;
        let leaves = Some(leaves).filter(|_| may_leave && self.chance(0.4))?;
        self.coverage.count("a region was told to leave");
        Some(leaves)
    }
}
