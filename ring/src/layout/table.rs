//! The packed table of the owners of every partition.
//!
//! ```text
//! owners: |p0 first|p0 second|p0 third|p1 first|p1 second|...      u16 each
//! ```
//!
//! An entry is the index of a node among the layout's roles by ascending id. While a region joins,
//! a partition can have [`NO_OWNER`] in all its entries, or in all but the first.

use crate::claim::OwnerLists;
use crate::id::NodeId;
use crate::partition::PartitionId;

/// An index that no role has: a cluster has far fewer members than a layout could name.
pub(super) const NO_OWNER: u16 = u16::MAX;

/// A table with the same number of owners for every partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Table {
    width: usize,
    owners: Vec<u16>,
}

impl Table {
    /// Creates a table from its entries. `width` must not be zero.
    pub(super) fn new(width: usize, owners: Vec<u16>) -> Self {
        Self { width, owners }
    }

    /// Packs owner lists. Each has at most `width` owners, all of them in `nodes`, which is
    /// ascending.
    pub(super) fn pack(width: usize, owner_lists: &OwnerLists, nodes: &[NodeId]) -> Self {
        let place = |node: &NodeId| {
            nodes
                .binary_search(node)
                .ok()
                .and_then(|place| u16::try_from(place).ok())
        };
        let mut owners = Vec::with_capacity(width * owner_lists.len());
        for list in owner_lists {
            owners.extend(list.iter().filter_map(place));
            if list.len() < 2 {
                owners.extend(std::iter::repeat_n(NO_OWNER, width - list.len()));
            }
        }
        Self { width, owners }
    }

    /// Reverses [`Table::pack`].
    pub(super) fn unpack(&self, nodes: &[NodeId]) -> OwnerLists {
        self.owners
            .chunks(self.width)
            .map(|owners| {
                owners
                    .iter()
                    .filter_map(|place| nodes.get(usize::from(*place)).copied())
                    .collect()
            })
            .collect()
    }

    /// Returns the entries of one partition, or none if it is beyond the table.
    pub(super) fn entries(&self, partition: PartitionId) -> &[u16] {
        let start = (partition.0 as usize).saturating_mul(self.width);
        self.owners
            .get(start..start.saturating_add(self.width))
            .unwrap_or(&[])
    }

    /// Returns all entries of all partitions.
    pub(super) fn all(&self) -> &[u16] {
        &self.owners
    }
}
