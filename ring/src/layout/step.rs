//! The way from one layout to the next: small steps, so that little data moves at a time.
//!
//! A step replaces at most one owner of a partition, and gives each node only a few partitions. The
//! partitions of removed nodes come first. Tables that no bucket uses have no data behind them, so
//! they change at once.
//!
//! ```text
//!   owners of p7      A B C ──> A B D ──> A E D        target: A D E
//!                        step 1    step 2
//! ```
//!
//! A step can have more owners than the target, so it can have more tables: a bucket whose n is
//! greater than the number of nodes has copies on every owner.
//!
//! A region that joins gets a partition in two steps: first one owner, then all others. So the data
//! crosses the link once, and the owners that have it stay a majority of all, which strong keys
//! need. A region that leaves goes in one step, since the others have copies already, but not
//! before one of them has all its data.

use std::collections::{BTreeMap, BTreeSet};

use crate::claim::{Candidates, OwnerLists, claim};
use crate::count::ReplicaCount;
use crate::id::NodeId;
use crate::layout::region_tables::{RegionTables, widest};
use crate::layout::wire::LayoutRecord;
use crate::layout::{Layout, LayoutContent, LayoutError, MalformedLayout, WIDEST};
use crate::partition::PartitionId;
use crate::region::{MAX_REGIONS, Region};
use crate::role::{NodeRole, NodeState, Roles};
use crate::zone::Zone;

impl Layout {
    /// Returns the next layout on the way to the one that [`Layout::next`] returns, or that one. A
    /// step gives each node at most `most` partitions for each n in `counts`.
    ///
    /// # Errors
    /// As for [`Layout::next`].
    pub fn step(
        &self,
        roles: &Roles,
        counts: &[ReplicaCount],
        most: usize,
    ) -> Result<Self, LayoutError> {
        self.step_ahead(roles, counts, most, |_, _| false)
    }

    /// Does the same as [`Layout::step`], but the partitions that `goes_ahead` chooses for an n get
    /// their final owners at once.
    pub(crate) fn step_ahead(
        &self,
        roles: &Roles,
        counts: &[ReplicaCount],
        most: usize,
        goes_ahead: impl Fn(ReplicaCount, PartitionId) -> bool,
    ) -> Result<Self, LayoutError> {
        let target = self.next(roles)?;
        let step = Step {
            from: self,
            target: &target,
            counts,
            most,
            goes_ahead: &goes_ahead,
        };
        let (mut regions, mut is_reached) = (Vec::new(), true);
        for wanted in &target.regions {
            let tables = step.advance(wanted)?;
            is_reached &= tables.is_none();
            let tables = tables.unwrap_or_else(|| wanted.unpack(&target.nodes));
            regions.push((wanted.region.clone(), tables));
        }
        let kept = step.last_complete();
        if is_reached && kept.is_none() {
            return Ok(target);
        }
        if let Some(kept) = kept {
            regions.truncate(MAX_REGIONS - 1);
            regions.push((kept.region.clone(), kept.unpack(&self.nodes)));
        }
        let content = LayoutContent {
            q_bits: self.q_bits,
            n: self.n,
            roles: target.roles,
            regions,
            is_step: true,
        };
        content.after(Some(self.id))
    }

    /// Creates the next layout with these owners, whatever the roles say: for each number of
    /// owners, from one on, the owners of every partition.
    ///
    /// # Errors
    /// When an owner has no role or is repeated, or a table does not cover the ring.
    pub fn with_owners(
        &self,
        roles: &Roles,
        tables: Vec<Vec<Vec<NodeId>>>,
    ) -> Result<Self, MalformedLayout> {
        let mut all = self.roles.clone();
        all.join(roles);
        let content = LayoutContent {
            q_bits: self.q_bits,
            n: self.n,
            roles: all,
            regions: vec![(Region::default(), tables)],
            is_step: true,
        };
        let layout = content.after(Some(self.id));
        let layout = layout.map_err(|_last_epoch| MalformedLayout::Epoch { id: self.id })?;
        Self::try_from(LayoutRecord::from(layout))
    }
}

/// What one step is made from.
struct Step<'a> {
    from: &'a Layout,
    target: &'a Layout,
    counts: &'a [ReplicaCount],
    most: usize,
    goes_ahead: &'a dyn Fn(ReplicaCount, PartitionId) -> bool,
}

impl Step<'_> {
    /// Returns the tables of a region after the step; `None` if they are those of the target.
    fn advance(&self, wanted: &RegionTables) -> Result<Option<Vec<OwnerLists>>, LayoutError> {
        let Self { from, target, .. } = *self;
        let present = from.tables_of(&wanted.region);
        let lists_now = |width| match present {
            Some(tables) => tables.owner_lists(width, &from.nodes),
            None => vec![Vec::new(); from.q_bits.partitions().count()],
        };
        let mut both = wanted.owning_nodes(&target.nodes);
        both.extend(present.iter().flat_map(|it| it.owning_nodes(&from.nodes)));
        let widest_now = both.len().min(WIDEST);
        let is_used = |width| {
            let mut counts = self.counts.iter();
            counts.any(|n| usize::from(*n).min(widest_now) == width)
        };
        let narrow = present
            .unwrap_or(wanted)
            .tables
            .len()
            .min(wanted.tables.len());
        let (mut tables, mut is_reached) = (Vec::new(), true);
        for (width, n) in (1..=narrow).zip(ReplicaCount::all()) {
            let wanted = wanted.owner_lists(width, &target.nodes);
            tables.push(if is_used(width) {
                let owners = self.advance_table(n, lists_now(width), &wanted);
                is_reached &= owners == wanted;
                owners
            } else {
                wanted
            });
        }
        if is_reached {
            return Ok(None);
        }
        let owners: BTreeSet<NodeId> = tables.iter().flatten().flatten().copied().collect();
        let equal = equal_roles(&target.roles, |node| owners.contains(&node));
        let candidates = Candidates::new(&equal)?;
        for width in narrow + 1..=widest(&candidates) {
            tables.push(claim(&lists_now(width), &candidates, from.q_bits, width)?);
        }
        Ok(Some(tables))
    }

    fn advance_table(
        &self,
        n: ReplicaCount,
        mut owners: OwnerLists,
        wanted: &OwnerLists,
    ) -> OwnerLists {
        let lists = owners.iter_mut().zip(wanted);
        for ((owners, wanted), partition) in lists.zip(self.from.q_bits.partitions()) {
            if (self.goes_ahead)(n, partition) {
                owners.clone_from(wanted);
            }
        }
        Mover::new(&self.target.roles, self.most).advance(&owners, wanted)
    }

    /// If all complete regions leave, returns the one that has to stay for now: if possible one
    /// that is not lost.
    fn last_complete(&self) -> Option<&RegionTables> {
        let complete = self.from.regions.iter().filter(|it| it.is_complete());
        if complete
            .clone()
            .any(|it| self.target.tables_of(&it.region).is_some())
        {
            return None;
        }
        complete.min_by_key(|tables| {
            let owners = tables.owning_nodes(&self.from.nodes).into_iter();
            owners
                .filter(|it| self.target.roles.is_removed(*it))
                .count()
        })
    }
}

/// Returns roles with which the owners have equal weights and a zone each, and no other node may
/// own anything.
pub(super) fn equal_roles(roles: &Roles, is_owner: impl Fn(NodeId) -> bool) -> Roles {
    let equal = roles.iter().map(|(node, role)| {
        let state = if is_owner(node) {
            NodeState::Normal
        } else {
            NodeState::Removed
        };
        let zone = Zone::new(format!("{:016x}", node.0)).unwrap_or_default();
        let equal = NodeRole {
            stamp: role.stamp,
            state,
            weight: 1,
            zone,
        };
        (node, equal)
    });
    equal.collect()
}

/// Moves one table towards its target.
struct Mover<'a> {
    roles: &'a Roles,
    most: usize,
    /// How many partitions each node has got in this step.
    received: BTreeMap<NodeId, usize>,
}

impl<'a> Mover<'a> {
    fn new(roles: &'a Roles, most: usize) -> Self {
        Self {
            roles,
            most: most.max(1),
            received: BTreeMap::new(),
        }
    }

    fn advance(&mut self, current: &OwnerLists, target: &OwnerLists) -> OwnerLists {
        let mut next = current.clone();
        let has_removed = |owners: &[NodeId]| owners.iter().any(|node| self.is_removed(*node));
        let (urgent, others): (Vec<usize>, Vec<usize>) =
            (0..current.len()).partition(|partition| has_removed(&current[*partition]));
        for partition in urgent.into_iter().chain(others) {
            next[partition] = self.replace_one(&current[partition], &target[partition]);
        }
        next
    }

    /// Replaces one owner by one of the target. Owners that are right get the target's order.
    fn replace_one(&mut self, owners: &[NodeId], target: &[NodeId]) -> Vec<NodeId> {
        let leaving = owners.iter().filter(|node| !target.contains(node));
        let has_room = |node: &&NodeId| self.received.get(node).is_none_or(|got| *got < self.most);
        let coming = target.iter().filter(|node| !owners.contains(node));
        let coming: Vec<NodeId> = coming.filter(has_room).copied().collect();
        if owners.len() < target.len() {
            let next = if owners.is_empty() {
                &target[..1]
            } else {
                target
            };
            let new = next.iter().filter(|node| !owners.contains(node));
            if !new.clone().all(|node| coming.contains(node)) {
                return owners.to_vec();
            }
            new.for_each(|node| *self.received.entry(*node).or_default() += 1);
            return next.to_vec();
        }
        let pairs = leaving.flat_map(|old| coming.iter().map(move |new| (*old, *new)));
        let best = pairs.min_by_key(|(old, new)| {
            let crowd = owners.iter().filter(|node| *node != old);
            let crowd = crowd.filter(|node| self.zone(**node) == self.zone(*new));
            (!self.is_removed(*old), crowd.count())
        });
        let mut next = owners.to_vec();
        if let Some((old, new)) = best {
            next.iter_mut()
                .filter(|node| **node == old)
                .for_each(|node| *node = new);
            *self.received.entry(new).or_default() += 1;
        }
        if target.iter().all(|node| next.contains(node)) {
            return target.to_vec();
        }
        next
    }

    fn is_removed(&self, node: NodeId) -> bool {
        self.roles.is_removed(node)
    }

    fn zone(&self, node: NodeId) -> Option<&Zone> {
        self.roles.role(node).map(|role| &role.zone)
    }
}
