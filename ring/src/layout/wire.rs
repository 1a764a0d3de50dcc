//! The serialized form of layouts.
//!
//! ```text
//! [ format: 1 or 2, id: [epoch, digest], parent: nil | [epoch, digest], q_bits, n,
//!   roles:  [[node id, [[stamp counter, stamp author], state, weight, zone]], ...]  ids ascending
//!   tables: [[index of an owner among the roles, ...], ...]                      widths 1, 2, ...
//!   regions: [[name, number of its tables], ...]     by name; left out if there is only `default`
//! ]
//! ```
//!
//! A received layout is not trusted. Everything that its users rely on is checked, and then the
//! digest, which connects the content to the id. One thing cannot be checked: that the claim
//! algorithm made these tables, because it starts from the previous ones. For that the receiver
//! relies on the other members of the cluster. The size is limited by the frame or file that the
//! bytes came in.
//!
//! Format 2 encodes an intermediate layout of a ring change. The owners need not follow from the
//! roles: leaving nodes may still own, a zone may be more crowded, and a joining region may lack
//! owners. The first release cannot read this format.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::claim::Candidates;
use crate::count::ReplicaCount;
use crate::id::NodeId;
use crate::layout::region_tables::{RegionTables, widest};
use crate::layout::table::{NO_OWNER, Table};
use crate::layout::{FIRST_EPOCH, Layout, LayoutId, MAX_ROLES, WIDEST};
use crate::partition::{PartitionId, QBits};
use crate::region::{MAX_REGIONS, Region};
use crate::role::{NodeRole, Roles};

/// The fields in order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LayoutRecord {
    pub(super) format: u8,
    pub(super) id: LayoutId,
    pub(super) parent: Option<LayoutId>,
    q_bits: QBits,
    n: ReplicaCount,
    pub(super) roles: Vec<(NodeId, NodeRole)>,
    pub(super) tables: Vec<Vec<u16>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) regions: Vec<(Region, usize)>,
}

impl From<Layout> for LayoutRecord {
    fn from(layout: Layout) -> Self {
        Self {
            format: format_of(layout.is_step),
            id: layout.id,
            parent: layout.parent,
            q_bits: layout.q_bits,
            n: layout.n,
            roles: layout
                .roles
                .iter()
                .map(|(node, role)| (node, role.clone()))
                .collect(),
            regions: layout.named_regions(),
            tables: layout
                .regions
                .iter()
                .flat_map(|region| &region.tables)
                .map(|table| table.all().to_vec())
                .collect(),
        }
    }
}

impl TryFrom<LayoutRecord> for Layout {
    type Error = MalformedLayout;

    fn try_from(record: LayoutRecord) -> Result<Self, Self::Error> {
        let is_step = match record.format {
            FORMAT => false,
            STEP_FORMAT => true,
            found => return Err(MalformedLayout::Format { found }),
        };
        check_epoch(record.id, record.parent)?;
        let nodes: Vec<NodeId> = record.roles.iter().map(|(node, _)| *node).collect();
        if nodes.len() > MAX_ROLES || !nodes.is_sorted_by(|a, b| a < b) {
            return Err(MalformedLayout::Roles);
        }
        let roles: Roles = record.roles.into_iter().collect();
        let regions = split(record.regions, record.tables)?;
        for tables in &regions {
            let candidates = (!is_step).then(|| Candidates::new(&roles.in_region(&tables.region)));
            let candidates = candidates.transpose();
            let candidates = candidates.map_err(|_none| MalformedLayout::NoOwners)?;
            check_region(tables, record.q_bits, &nodes, candidates.as_ref())?;
        }
        if !regions.iter().any(RegionTables::is_complete) {
            return Err(MalformedLayout::NoOwners);
        }
        let layout = Self {
            id: record.id,
            parent: record.parent,
            q_bits: record.q_bits,
            n: record.n,
            roles,
            nodes,
            regions,
            is_step,
        };
        if layout.digest() != layout.id.digest {
            return Err(MalformedLayout::Digest { id: layout.id });
        }
        Ok(layout)
    }
}

/// Why a received layout was refused. The known layouts are unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MalformedLayout {
    /// The layout has a format that only a newer version can read.
    Format {
        /// The format of the layout.
        found: u8,
    },
    /// The epoch is not one more than that of the previous layout.
    Epoch {
        /// The id of the layout.
        id: LayoutId,
    },
    /// The roles or the regions are not sorted and distinct, or there are too many.
    Roles,
    /// No node may own partitions.
    NoOwners,
    /// The number of tables does not match the number of nodes.
    Tables {
        /// The expected number of tables.
        expected: usize,
        /// The actual number.
        found: usize,
    },
    /// A table does not cover the ring.
    Length {
        /// The number of owners for each partition in that table.
        width: usize,
        /// The actual number of entries.
        found: usize,
    },
    /// An owner of a partition is unknown, may not own partitions or is repeated, or too many
    /// owners are in the same zone.
    Owners {
        /// The number of owners for each partition in that table.
        width: usize,
        /// The partition.
        partition: PartitionId,
    },
    /// The content does not match the digest in the id.
    Digest {
        /// The id.
        id: LayoutId,
    },
}

impl fmt::Display for MalformedLayout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("refused a layout and kept the known ones: ")?;
        match self {
            Self::Format { found } => {
                write!(
                    f,
                    "its format is {found} and this version reads up to {STEP_FORMAT}; update this \
                     node"
                )
            }
            Self::Epoch { id } => {
                write!(
                    f,
                    "the epoch of {id} does not follow that of the previous layout"
                )
            }
            Self::Roles => f.write_str("its roles or regions are unsorted, repeated or too many"),
            Self::NoOwners => f.write_str("none of its nodes may own partitions"),
            Self::Tables { expected, found } => {
                write!(f, "it has {found} tables, but its nodes need {expected}")
            }
            Self::Length { width, found } => write!(
                f,
                "its table with {width} owners for each partition has {found} entries and does \
                 not cover the ring"
            ),
            Self::Owners { width, partition } => write!(
                f,
                "its table with {width} owners for each partition has wrong owners for partition \
                 {partition}: repeated, not allowed to own it, or too many in one zone"
            ),
            Self::Digest { id } => write!(f, "the content of {id} does not match its digest"),
        }
    }
}

impl std::error::Error for MalformedLayout {}

fn check_epoch(id: LayoutId, parent: Option<LayoutId>) -> Result<(), MalformedLayout> {
    let expected = match parent {
        None => Some(FIRST_EPOCH),
        Some(parent) => parent
            .epoch
            .checked_add(1)
            .filter(|_| parent.epoch >= FIRST_EPOCH),
    };
    if expected == Some(id.epoch) {
        Ok(())
    } else {
        Err(MalformedLayout::Epoch { id })
    }
}

/// Divides the tables among the regions.
fn split(
    mut regions: Vec<(Region, usize)>,
    tables: Vec<Vec<u16>>,
) -> Result<Vec<RegionTables>, MalformedLayout> {
    let found = tables.len();
    let is_sorted = regions.is_sorted_by(|(a, _), (b, _)| a < b);
    if regions.is_empty() {
        regions.push((Region::default(), found));
    } else if !is_sorted
        || regions.len() > MAX_REGIONS
        || regions.iter().all(|it| it.0.is_default())
    {
        return Err(MalformedLayout::Roles);
    }
    let expected = regions.iter().fold(0, |sum, it| it.1.saturating_add(sum));
    if found != expected {
        return Err(MalformedLayout::Tables { expected, found });
    }
    let mut tables = tables.into_iter();
    let of_region = |(region, count)| {
        let own = tables.by_ref().take(count).zip(1..);
        let tables = own.map(|(entries, width)| Table::new(width, entries));
        RegionTables {
            region,
            tables: tables.collect(),
        }
    };
    Ok(regions.into_iter().map(of_region).collect())
}

/// Checks the tables of one region. There are no `candidates` in a step.
fn check_region(
    region: &RegionTables,
    q_bits: QBits,
    nodes: &[NodeId],
    candidates: Option<&Candidates>,
) -> Result<(), MalformedLayout> {
    let found = region.tables.len();
    let expected = candidates.map_or_else(|| found.clamp(1, WIDEST), widest);
    if found != expected {
        return Err(MalformedLayout::Tables { expected, found });
    }
    let mut tables = region.tables.iter().zip(1..);
    tables.try_for_each(|(table, width)| check_table(table.all(), width, q_bits, nodes, candidates))
}

/// Checks that every partition has distinct known owners. With `candidates`, they must also be
/// allowed to own partitions and be spread over the zones.
fn check_table(
    entries: &[u16],
    width: usize,
    q_bits: QBits,
    nodes: &[NodeId],
    candidates: Option<&Candidates>,
) -> Result<(), MalformedLayout> {
    // Q is at most 2^20 and a width at most 7.
    if entries.len() != q_bits.partition_count() as usize * width {
        return Err(MalformedLayout::Length {
            width,
            found: entries.len(),
        });
    }
    let zone_max = candidates.map(|candidates| (candidates, candidates.zone_max(width)));
    for (owners, partition) in entries.chunks(width).zip(q_bits.partitions()) {
        let is_joining = owners[1..].iter().all(|place| *place == NO_OWNER)
            && (owners[0] == NO_OWNER || usize::from(owners[0]) < nodes.len());
        if candidates.is_none() && is_joining {
            continue;
        }
        let mut known: Vec<NodeId> = owners
            .iter()
            .filter_map(|place| nodes.get(usize::from(*place)).copied())
            .collect();
        known.sort_unstable();
        known.dedup();
        let are_allowed = |(candidates, zone_max)| are_allowed(&known, candidates, zone_max);
        if known.len() != width || !zone_max.is_none_or(are_allowed) {
            return Err(MalformedLayout::Owners { width, partition });
        }
    }
    Ok(())
}

/// Returns whether these nodes may own partitions, and no zone has more of them than `zone_max`.
fn are_allowed(owners: &[NodeId], candidates: &Candidates, zone_max: usize) -> bool {
    let numbers = owners.iter().map(|id| candidates.number(*id));
    let zones = numbers.map(|number| number.map(|number| candidates.nodes[number].zone));
    let Some(zones) = zones.collect::<Option<Vec<usize>>>() else {
        return false;
    };
    let copies_in = |zone: &usize| zones.iter().filter(|other| *other == zone).count();
    zones.iter().all(|zone| copies_in(zone) <= zone_max)
}

/// Returns the format of a layout.
pub(super) fn format_of(is_step: bool) -> u8 {
    if is_step { STEP_FORMAT } else { FORMAT }
}

/// The format of layouts that follow from their roles.
const FORMAT: u8 = 1;
/// The format of layouts on the way to another one.
const STEP_FORMAT: u8 = 2;
