//! The layouts that clients route by: those of one region, in the format of the first release.

use crate::layout::step::equal_roles;
use crate::layout::{Layout, LayoutContent, LayoutError};
use crate::region::Region;
use crate::role::{NodeRole, NodeState};

impl Layout {
    /// Returns a layout with the same owners that clients of every release can read. Its roles may
    /// say only which nodes own something.
    ///
    /// # Errors
    /// Never for a layout that was decoded or made here.
    pub fn for_clients(&self) -> Result<Self, LayoutError> {
        self.for_clients_in(&Region::default())
    }

    /// Returns the same with the owners of the [region that serves](Layout::serving_region) the
    /// clients of `home`.
    ///
    /// # Errors
    /// Never for a layout that was decoded or made here.
    pub fn for_clients_in(&self, home: &Region) -> Result<Self, LayoutError> {
        let region = self.serving_region(home);
        let is_plain = |(_, role): (_, &NodeRole)| role.zone.region().is_default();
        let tables = self.tables_of(region);
        let Some(tables) = tables.filter(|_| self.is_step || !self.roles.iter().all(is_plain))
        else {
            return Ok(self.clone());
        };
        let roles = if self.is_step {
            let owners = tables.owning_nodes(&self.nodes);
            equal_roles(&self.roles, |node| owners.contains(&node))
        } else {
            let roles = self.roles.iter();
            roles
                .map(|(node, role)| (node, seen_from(region, role)))
                .collect()
        };
        let content = LayoutContent {
            q_bits: self.q_bits,
            n: self.n,
            roles,
            regions: vec![(Region::default(), tables.unpack(&self.nodes))],
            is_step: false,
        };
        content.after(self.parent)
    }

    /// Returns the region to which the clients of `home` send their requests: that one while it
    /// has all partitions, otherwise the first one that has.
    pub fn serving_region<'a>(&'a self, home: &'a Region) -> &'a Region {
        let complete = self.regions.iter().filter(|tables| tables.is_complete());
        let regions = complete.map(|tables| &tables.region);
        regions.min_by_key(|region| *region != home).unwrap_or(home)
    }
}

/// Returns a role as it would be if `region` were the whole cluster.
fn seen_from(region: &Region, role: &NodeRole) -> NodeRole {
    let is_inside = role.zone.region() == region;
    NodeRole {
        state: if is_inside {
            role.state
        } else {
            NodeState::Removed
        },
        zone: role.zone.clone().in_region(Region::default()),
        ..*role
    }
}
