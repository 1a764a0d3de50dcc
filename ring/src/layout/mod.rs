//! Layouts: the owners of all partitions at one epoch.
//!
//! A layout has the roles of all nodes and the ordered owners of every partition, which the claim
//! algorithm computes from them. Buckets can have different replica counts, so there is one table
//! for each number of owners, from 1 to 7 or to the number of nodes. A bucket whose n is greater
//! than the number of nodes uses the widest table. Each table is computed from the previous table
//! of the same n, so for every n the quotas are exact and little data moves.
//!
//! Each region has such tables of its own, computed from the roles of its nodes. The owners of a
//! partition are those of all regions, in the order of the regions' names.
//!
//! A layout never changes. [`Layout::next`] makes the next one. While owners change there are
//! layouts on the way to it, which [`Layout::step`] makes. Their tables do not follow from their
//! roles yet.

mod for_clients;
mod id;
mod region_tables;
mod step;
mod table;
#[cfg(test)]
mod tests;
mod wire;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::canonical::Canonical;
use crate::claim::{Candidates, ClaimError, OwnerLists};
use crate::count::ReplicaCount;
use crate::id::NodeId;
pub use crate::layout::id::LayoutId;
use crate::layout::region_tables::{RegionTables, claim_all};
use crate::layout::wire::LayoutRecord;
pub use crate::layout::wire::MalformedLayout;
use crate::partition::{PartitionId, QBits, VnodeId};
use crate::preference::PreferenceList;
use crate::region::{MAX_REGIONS, Region};
use crate::role::{NodeRole, Roles};
use crate::token::Token;

/// The owners of all partitions at one epoch.
///
/// Decoding checks everything, down to the digest in the id ([`MalformedLayout`]).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "LayoutRecord", into = "LayoutRecord")]
pub struct Layout {
    id: LayoutId,
    parent: Option<LayoutId>,
    q_bits: QBits,
    n: ReplicaCount,
    roles: Roles,
    /// The ids in `roles`, ascending. The entries of the tables are indexes into this list.
    nodes: Vec<NodeId>,
    /// The tables of each region, by name. At least one region has owners for all partitions.
    regions: Vec<RegionTables>,
    /// The layout is on the way to one that follows from the roles.
    is_step: bool,
}

impl Layout {
    /// Creates the first layout of a cluster.
    ///
    /// # Errors
    /// When no node may own partitions, or there are more than 65,536 nodes.
    pub fn first(roles: Roles, q_bits: QBits, n: ReplicaCount) -> Result<Self, LayoutError> {
        Self::build(None, roles, q_bits, n)
    }

    /// Creates the next layout, with the staged roles joined into the roles of this one.
    ///
    /// # Errors
    /// When no node may own partitions, there are more than 65,536 nodes including removed ones, or
    /// no epoch is left. This layout stays valid.
    pub fn next(&self, staged: &Roles) -> Result<Self, LayoutError> {
        let mut roles = self.roles.clone();
        roles.join(staged);
        Self::build(Some(self), roles, self.q_bits, self.n)
    }

    /// Returns the id.
    pub fn id(&self) -> LayoutId {
        self.id
    }

    /// Returns the id of the layout that this one was made from; `None` for the first of a cluster.
    pub fn parent(&self) -> Option<LayoutId> {
        self.parent
    }

    /// Returns the number of partitions as its exponent.
    pub fn q_bits(&self) -> QBits {
        self.q_bits
    }

    /// Returns the default replica count of buckets.
    pub fn n(&self) -> ReplicaCount {
        self.n
    }

    /// Returns the roles of all nodes, including removed ones.
    pub fn roles(&self) -> &Roles {
        &self.roles
    }

    /// Returns whether the layout is on the way to one that follows from the roles.
    pub fn is_step(&self) -> bool {
        self.is_step
    }

    /// Returns all nodes that own a partition for some n, by ascending id.
    pub fn owning_nodes(&self) -> impl Iterator<Item = NodeId> {
        let mut owns = vec![false; self.nodes.len()];
        for entry in self.regions.iter().flat_map(RegionTables::all) {
            if let Some(owns) = owns.get_mut(usize::from(entry)) {
                *owns = true;
            }
        }
        let nodes = self.nodes.iter().zip(owns);
        nodes.filter_map(|(node, owns)| owns.then_some(*node))
    }

    /// Returns the greatest number of copies of a partition in any zone, for buckets with this n.
    pub fn zone_max(&self, n: ReplicaCount) -> usize {
        let in_region = |tables: &RegionTables| {
            let width = tables.width(n);
            let candidates = Candidates::new(&self.roles.in_region(&tables.region));
            candidates.map_or(width, |candidates| candidates.zone_max(width))
        };
        self.regions.iter().map(in_region).max().unwrap_or(1)
    }

    /// Returns the actual number of owners for buckets with this n: n, or all nodes if there are
    /// fewer. With several regions, that in the largest one.
    pub fn width(&self, n: ReplicaCount) -> usize {
        self.regions.iter().map(|it| it.width(n)).max().unwrap_or(1)
    }

    /// Returns the same for one region; `None` if it owns nothing.
    pub fn width_in(&self, region: &Region, n: ReplicaCount) -> Option<usize> {
        self.tables_of(region).map(|tables| tables.width(n))
    }

    /// Returns the regions that own something, by name.
    pub fn regions(&self) -> impl Iterator<Item = &Region> {
        self.regions.iter().map(|tables| &tables.region)
    }

    /// Returns the region of a node that has a role.
    pub fn region_of(&self, node: NodeId) -> Option<&Region> {
        self.role(node).map(|role| role.zone.region())
    }

    /// Returns the owners of a partition in each region that has some.
    pub fn owners_by_region(
        &self,
        n: ReplicaCount,
        partition: PartitionId,
    ) -> impl Iterator<Item = (&Region, PreferenceList)> {
        self.regions.iter().filter_map(move |tables| {
            let entries = tables.entries(n, partition);
            (!entries.is_empty()).then(|| (&tables.region, self.list_of(entries.iter().copied())))
        })
    }

    /// Returns the owners of a token.
    pub fn preference(&self, n: ReplicaCount, token: Token) -> PreferenceList {
        // A table covers every partition that the same number of bits can name.
        self.list(n, self.q_bits.partition(token))
    }

    /// Returns the owners of a partition; `None` if the ring has no such partition.
    pub fn owners(&self, n: ReplicaCount, partition: PartitionId) -> Option<PreferenceList> {
        self.q_bits
            .contains(partition)
            .then(|| self.list(n, partition))
    }

    /// Returns the vnodes of one node for each n in `counts`, in the order of `counts`.
    pub fn vnodes_of(
        &self,
        node: NodeId,
        counts: &[ReplicaCount],
    ) -> impl Iterator<Item = VnodeId> {
        let place = self
            .nodes
            .binary_search(&node)
            .ok()
            .and_then(|at| u16::try_from(at).ok());
        counts.iter().flat_map(move |n| {
            self.q_bits
                .partitions()
                .filter(move |p| {
                    place.is_some_and(|place| self.entries(*n, *p).any(|it| it == place))
                })
                .map(move |partition| VnodeId { n: *n, partition })
        })
    }

    /// Returns the role of a node. Every owner has one.
    pub(crate) fn role(&self, node: NodeId) -> Option<&NodeRole> {
        self.roles.role(node)
    }

    fn build(
        parent: Option<&Self>,
        roles: Roles,
        q_bits: QBits,
        n: ReplicaCount,
    ) -> Result<Self, LayoutError> {
        if roles.len() > MAX_ROLES {
            return Err(LayoutError::TooManyNodes { nodes: roles.len() });
        }
        // Without an owner in any region, this says why.
        Candidates::new(&roles)?;
        let before = |region: &Region| parent.and_then(|it| Some((it, it.tables_of(region)?)));
        // Plans of two operators can add up to too many regions. The latest ones then get nothing.
        let mut wanted: Vec<&Region> = roles.regions().into_iter().collect();
        wanted.sort_by_key(|region| before(region).is_none());
        let mut regions = Vec::new();
        for region in wanted.into_iter().take(MAX_REGIONS) {
            let previous = |width| match before(region) {
                Some((parent, tables)) => tables.owner_lists(width, &parent.nodes),
                None => OwnerLists::new(),
            };
            let candidates = Candidates::new(&roles.in_region(region))?;
            regions.push((region.clone(), claim_all(previous, &candidates, q_bits)?));
        }
        let content = LayoutContent {
            q_bits,
            n,
            roles,
            regions,
            is_step: false,
        };
        content.after(parent.map(Self::id))
    }

    fn tables_of(&self, region: &Region) -> Option<&RegionTables> {
        self.regions.iter().find(|tables| tables.region == *region)
    }

    fn list(&self, n: ReplicaCount, partition: PartitionId) -> PreferenceList {
        self.list_of(self.entries(n, partition))
    }

    fn list_of(&self, entries: impl Iterator<Item = u16>) -> PreferenceList {
        PreferenceList::new(entries.map(|place| self.nodes[usize::from(place)]))
    }

    fn entries(&self, n: ReplicaCount, partition: PartitionId) -> impl Iterator<Item = u16> {
        let regions = self.regions.iter();
        regions
            .flat_map(move |tables| tables.entries(n, partition))
            .copied()
    }

    /// Returns each region with the number of its tables. Empty if there is only the default one.
    fn named_regions(&self) -> Vec<(Region, usize)> {
        if self.regions().all(Region::is_default) {
            return Vec::new();
        }
        let regions = self.regions.iter();
        regions
            .map(|it| (it.region.clone(), it.tables.len()))
            .collect()
    }

    /// Returns the hash of everything but the digest itself, in canonical bytes with big-endian
    /// integers:
    ///
    /// ```text
    /// "SLLY" | format u8 | epoch u64 | 0, or 1 then parent epoch u64, parent digest u128
    /// | q_bits u8 | n u8
    /// | roles u64 | per role: id u64, stamp u64 u64, state u8, weight u32, zone (u8 length, bytes)
    /// | tables u64 | per table: entries u64, then u16 each
    /// | with named regions, per region: name (u8 length, bytes), tables u64
    /// ```
    fn digest(&self) -> u128 {
        let mut bytes = Canonical::new(b"SLLY", wire::format_of(self.is_step));
        bytes.u64(self.id.epoch);
        bytes.option(self.parent, |bytes, parent| {
            bytes.u64(parent.epoch);
            bytes.u128(parent.digest);
        });
        bytes.u8(self.q_bits.into());
        bytes.u8(self.n.into());
        bytes.count(self.roles.len());
        for (node, role) in self.roles.iter() {
            bytes.u64(node.0);
            role.encode(&mut bytes);
        }
        let tables = || self.regions.iter().flat_map(|region| &region.tables);
        bytes.count(tables().count());
        for table in tables() {
            bytes.count(table.all().len());
            for entry in table.all() {
                bytes.u16(*entry);
            }
        }
        for (region, tables) in self.named_regions() {
            bytes.text(region.as_str());
            bytes.count(tables);
        }
        bytes.digest()
    }
}

/// What a layout is made of, before it has an id.
struct LayoutContent {
    q_bits: QBits,
    n: ReplicaCount,
    roles: Roles,
    /// For each region the owners of every partition, one owner each, two each, and so on.
    regions: Vec<(Region, Vec<OwnerLists>)>,
    is_step: bool,
}

impl LayoutContent {
    /// Returns the layout that follows the one with this id; without one, the first of a cluster.
    fn after(mut self, parent: Option<LayoutId>) -> Result<Layout, LayoutError> {
        let epoch = match parent {
            None => FIRST_EPOCH,
            Some(parent) => parent.epoch.checked_add(1).ok_or(LayoutError::LastEpoch)?,
        };
        let nodes: Vec<NodeId> = self.roles.iter().map(|(node, _)| node).collect();
        self.regions.sort_by(|(a, _), (b, _)| a.cmp(b));
        let regions = self.regions.into_iter();
        let mut layout = Layout {
            id: LayoutId { epoch, digest: 0 },
            parent,
            q_bits: self.q_bits,
            n: self.n,
            regions: regions
                .map(|(region, lists)| RegionTables::pack(region, &lists, &nodes))
                .collect(),
            roles: self.roles,
            nodes,
            is_step: self.is_step,
        };
        layout.id.digest = layout.digest();
        debug_assert!(
            (0..layout.q_bits.partition_count()).all(|partition| {
                let owners = layout.entries(layout.n, PartitionId(partition));
                let owners: Vec<u16> = owners.collect();
                !owners.is_empty()
                    && (1..owners.len()).all(|at| !owners[..at].contains(&owners[at]))
            }),
            "every partition has owners, and none of them twice"
        );
        Ok(layout)
    }
}

/// Why a layout could not be made. The current layout stays in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LayoutError {
    /// The partitions cannot be assigned to these nodes.
    Claim(ClaimError),
    /// There are more nodes than a table can name.
    TooManyNodes {
        /// The number of nodes with a role, including removed ones.
        nodes: usize,
    },
    /// The previous layout has the greatest possible epoch.
    LastEpoch,
}

impl From<ClaimError> for LayoutError {
    fn from(error: ClaimError) -> Self {
        Self::Claim(error)
    }
}

impl fmt::Display for LayoutError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Claim(error) => error.fmt(f),
            Self::TooManyNodes { nodes } => write!(
                f,
                "{nodes} nodes have a role, including removed ones, and a layout can have \
                 {MAX_ROLES} at most; start a new cluster beside this one. The current layout \
                 stays in use"
            ),
            Self::LastEpoch => f.write_str(
                "the previous layout has the greatest possible epoch, which no cluster reaches by \
                 counting; remove the node it came from. The current layout stays in use",
            ),
        }
    }
}

impl std::error::Error for LayoutError {}

/// The most owners of a partition in one region.
const WIDEST: usize = 7;

/// The entries of a table are 16-bit indexes. Removed nodes count too, since their ids are never
/// reused.
const MAX_ROLES: usize = 1 << 16;

const FIRST_EPOCH: u64 = 1;
