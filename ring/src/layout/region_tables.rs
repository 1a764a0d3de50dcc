//! The tables of one region. Each region has its own owners for every partition.

use std::collections::BTreeSet;
use std::panic::resume_unwind;
use std::thread;

use crate::claim::{Candidates, ClaimError, OwnerLists, claim};
use crate::count::ReplicaCount;
use crate::id::NodeId;
use crate::layout::WIDEST;
use crate::layout::table::{NO_OWNER, Table};
use crate::partition::{PartitionId, QBits};
use crate::region::Region;

/// The owners of every partition in one region: one owner each, two each, and so on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RegionTables {
    pub(super) region: Region,
    /// At least one.
    pub(super) tables: Vec<Table>,
}

impl RegionTables {
    /// Packs the owner lists of each width. `nodes` are those of the layout.
    pub(super) fn pack(region: Region, lists: &[OwnerLists], nodes: &[NodeId]) -> Self {
        let tables = lists.iter().zip(1..);
        let tables = tables.map(|(lists, width)| Table::pack(width, lists, nodes));
        Self {
            region,
            tables: tables.collect(),
        }
    }

    /// Reverses [`RegionTables::pack`].
    pub(super) fn unpack(&self, nodes: &[NodeId]) -> Vec<OwnerLists> {
        self.tables.iter().map(|it| it.unpack(nodes)).collect()
    }

    /// Returns the table from which the next layout's table of this width is claimed.
    pub(super) fn owner_lists(&self, width: usize, nodes: &[NodeId]) -> OwnerLists {
        let table = self.tables.get(width - 1).or_else(|| self.tables.last());
        table.map_or_else(OwnerLists::new, |table| table.unpack(nodes))
    }

    /// Returns n, or the number of the region's nodes if they are fewer.
    pub(super) fn width(&self, n: ReplicaCount) -> usize {
        usize::from(n).min(self.tables.len())
    }

    /// Returns the indexes of a partition's owners. While the region joins, none or one.
    pub(super) fn entries(&self, n: ReplicaCount, partition: PartitionId) -> &[u16] {
        match self.tables[self.width(n) - 1].entries(partition) {
            [NO_OWNER, ..] => &[],
            entries @ [_, NO_OWNER, ..] => &entries[..1],
            entries => entries,
        }
    }

    /// Returns the entries of all tables.
    pub(super) fn all(&self) -> impl Iterator<Item = u16> {
        self.tables.iter().flat_map(Table::all).copied()
    }

    /// Returns the nodes that own a partition for some n.
    pub(super) fn owning_nodes(&self, nodes: &[NodeId]) -> BTreeSet<NodeId> {
        let owners = self.all().filter_map(|place| nodes.get(usize::from(place)));
        owners.copied().collect()
    }

    /// Returns whether the region has all owners of all partitions.
    pub(super) fn is_complete(&self) -> bool {
        self.all().all(|place| place != NO_OWNER)
    }
}

/// Computes the owner lists of every width. `previous` returns those to start from.
pub(super) fn claim_all(
    previous: impl Fn(usize) -> OwnerLists + Sync,
    candidates: &Candidates,
    q_bits: QBits,
) -> Result<Vec<OwnerLists>, ClaimError> {
    let claim = |width| claim(&previous(width), candidates, q_bits, width);
    let widths = 1..=widest(candidates);
    let size = u64::from(q_bits.partition_count()) * candidates.nodes.len() as u64;
    if size < WORTH_THREADS {
        widths.map(claim).collect()
    } else {
        in_threads(widths, claim).into_iter().collect()
    }
}

/// Calls `claim` for each width in a thread of its own, and returns the results in order. Where the
/// system has no thread left, it calls `claim` here.
fn in_threads<T: Send>(
    widths: impl Iterator<Item = usize>,
    claim: impl Fn(usize) -> T + Sync,
) -> Vec<T> {
    let claim = &claim;
    thread::scope(|scope| {
        let started = widths.map(|width| {
            let work = move || claim(width);
            let thread = thread::Builder::new().spawn_scoped(scope, work);
            thread.map_err(|_no_thread| work())
        });
        let started: Vec<_> = started.collect();
        let finished = started.into_iter().map(|started| match started {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            Err(result) => result,
        });
        finished.collect()
    })
}

/// Returns the greatest number of owners that a bucket can have with these candidates.
pub(super) fn widest(candidates: &Candidates) -> usize {
    candidates.nodes.len().min(WIDEST)
}

/// With so many pairs of a partition and a node, each table is computed in a thread of its own.
/// Smaller tables take less time than the threads.
const WORTH_THREADS: u64 = 1 << 16;
