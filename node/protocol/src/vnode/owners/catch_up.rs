//! Catching up: when a vnode that may lack acknowledged writes counts for reads again.
//!
//! A vnode may lack acknowledged writes after a machine crash, after a quarantine, and when newly
//! created. Such a vnode accepts writes, but does not count towards `r` until its clock covers the
//! clocks of the other reachable owners. A marker in the store carries this state across restarts.
//! An owner that has been unreachable for 5 seconds is skipped. If a new bucket is the first to use
//! its n, the vnodes of that n count at once.
//!
//! Empty vnodes must not become readable just by agreeing with each other. So a vnode that has
//! *lost data* must also have caught up with either of these:
//!
//! - Half of a region's owners, all of which counted for reads when sending their clocks. These
//!   owners overlap every write majority of that region. To skip an owner in the vnode's own
//!   region, the half must be in that region, and n must be at least 4.
//! - All owners in all regions. No better copy exists then, but the vnode reports a possible loss,
//!   until an operator acknowledges it. A vnode that a ring change brings here reports none: no
//!   write has relied on that vnode, and an owner that has lost data reports the loss itself.
//!
//! After `kill -9` or an orderly stop, a vnode still has every write acknowledged as `wal` or
//! `synced`, and counts at once.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use crate::base::keys::{catch_up_key, catch_up_key_beside, checkpoint_range};
use crate::base::storage::{Source, SourceError, Stage, Table, WriteBatch};
use crate::mutants::mutant;
use ring::{NodeId, VnodeId};

/// A vnode's progress in catching up with each other owner.
#[derive(Debug, Clone)]
pub(crate) struct CatchUp {
    is_under_way: bool,
    /// The marker that the store has.
    stored: Option<Marker>,
    /// The vnode is new, was emptied, or comes from a copy of the disk.
    has_lost_data: bool,
    /// A catch-up has ended without enough intact owners, and no operator has acknowledged that.
    may_have_lost_writes: bool,
    /// The owners that this vnode no longer waits for.
    progress: BTreeMap<NodeId, Progress>,
    regions: OwnersByRegion,
}

/// The stored state of a catch-up. Releases up to 0.7.0 read the two markers with a possible loss
/// as `CatchingUp`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Marker {
    CatchingUp,
    LostData,
    PossibleLoss,
    CatchingUpAfterPossibleLoss,
}

/// Why a vnode no longer waits for an owner. Later variants prove more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Progress {
    /// The owner is unreachable, and in the same region.
    SkippedNeighbour,
    /// The owner is unreachable, and in another region.
    SkippedDistant,
    /// The vnode has all events of the owner, which was catching up itself.
    Merged,
    /// The vnode has all events of the owner, which counted for reads.
    Intact,
}

/// The owners that reads ask, plus removed owners, which were part of earlier majorities.
#[derive(Debug, Clone, Default)]
pub(crate) struct OwnersByRegion {
    pub(crate) local: Vec<NodeId>,
    pub(crate) distant: Vec<Vec<NodeId>>,
    /// This node is none of them, because a ring change is still bringing the vnode here.
    pub(crate) excludes_this_node: bool,
}

impl Marker {
    fn decode(stored: &[u8]) -> Self {
        match stored {
            [1] => Self::LostData,
            [2] => Self::PossibleLoss,
            [3] => Self::CatchingUpAfterPossibleLoss,
            _ => Self::CatchingUp,
        }
    }

    fn encode(self) -> Vec<u8> {
        match self {
            Self::CatchingUp => Vec::new(),
            Self::LostData => vec![1],
            Self::PossibleLoss => vec![2],
            Self::CatchingUpAfterPossibleLoss => vec![3],
        }
    }

    fn has_possible_loss(self) -> bool {
        matches!(self, Self::PossibleLoss | Self::CatchingUpAfterPossibleLoss)
    }
}

impl CatchUp {
    /// Returns the state of a starting vnode. A stored marker resumes an interrupted catch-up.
    pub(crate) fn new(must_catch_up: bool, is_marked: bool) -> Self {
        Self {
            is_under_way: must_catch_up || is_marked,
            stored: is_marked.then_some(Marker::CatchingUp),
            has_lost_data: false,
            may_have_lost_writes: false,
            progress: BTreeMap::new(),
            regions: OwnersByRegion::default(),
        }
    }

    /// Returns the state of a vnode that starts with this marker in the store.
    pub(crate) fn recover(may_lack_writes: bool, is_new: bool, marker: Option<&[u8]>) -> Self {
        let stored = marker.map(Marker::decode);
        let is_marked = stored.is_some_and(|marker| marker != Marker::PossibleLoss);
        Self {
            stored,
            has_lost_data: is_new || stored == Some(Marker::LostData),
            may_have_lost_writes: stored.is_some_and(Marker::has_possible_loss),
            ..Self::new(may_lack_writes || is_new, is_marked)
        }
    }

    /// Stages a marker that makes the vnode start as having lost its data.
    pub(crate) fn mark_loss(id: VnodeId, stage: &mut Stage<'_>) {
        stage.put(Table::Meta, catch_up_key(id), Marker::LostData.encode());
    }

    /// Returns true while the vnode is catching up after losing its data.
    pub(crate) fn has_lost_data(&self) -> bool {
        self.is_under_way && self.has_lost_data
    }

    /// Returns true if the catch-up ended although too few intact owners were left.
    pub(crate) fn may_have_lost_writes(&self) -> bool {
        self.may_have_lost_writes
    }

    /// Stops reporting a possible loss.
    pub(crate) fn acknowledge_loss(&mut self) {
        self.may_have_lost_writes = false;
    }

    pub(crate) fn set_regions(&mut self, regions: OwnersByRegion) {
        self.regions = regions;
    }

    /// Returns true if the catch-up cannot end without `owner`.
    pub(crate) fn awaits(&self, owner: NodeId) -> bool {
        self.is_under_way
            && match self.progress.get(&owner) {
                None => true,
                Some(Progress::SkippedNeighbour) => !self.may_skip_neighbours(),
                Some(Progress::SkippedDistant) => self.has_lost_data && !self.has_intact_region(),
                Some(Progress::Merged | Progress::Intact) => false,
            }
    }

    fn may_skip_neighbours(&self) -> bool {
        mutant!(RecoveredFromSome => return true);
        let local = &self.regions.local;
        let is_skipped = |progress: &&Progress| **progress == Progress::SkippedNeighbour;
        let skipped = self.progress.values().filter(is_skipped).count();
        // At least n / 2 other owners hold each majority write, so fewer than that may be skipped.
        !self.has_lost_data || (skipped < local.len() / 2 && self.has_intact_half(local))
    }

    fn has_intact_region(&self) -> bool {
        let mut regions = self.regions.distant.iter().chain([&self.regions.local]);
        regions.any(|owners| self.has_intact_half(owners))
    }

    fn has_intact_half(&self, owners: &[NodeId]) -> bool {
        let is_intact = |owner: &&NodeId| self.progress.get(owner) == Some(&Progress::Intact);
        2 * owners.iter().filter(is_intact).count() >= owners.len().max(1)
    }

    pub(crate) fn is_under_way(&self) -> bool {
        mutant!(CatchingUpCounts => return false);
        self.is_under_way
    }

    /// Returns true if the vnode has caught up and the store says so too.
    pub(crate) fn is_over(&self) -> bool {
        !self.is_under_way && self.stored == self.marker()
    }

    /// Records progress with an owner, unless more is known already.
    pub(super) fn record(&mut self, owner: NodeId, progress: Progress) {
        if self.is_under_way {
            let known = self.progress.entry(owner).or_insert(progress);
            *known = progress.max(*known);
        }
    }

    /// Waits again for a skipped owner, because that owner has answered.
    pub(super) fn handle_answer(&mut self, owner: NodeId) {
        self.progress
            .retain(|node, progress| *node != owner || *progress >= Progress::Merged);
    }

    /// Ends the catch-up when no other owner is left to wait for.
    pub(crate) fn end_if_done(&mut self, mut others: impl Iterator<Item = NodeId>) {
        if self.is_under_way && !others.any(|other| self.awaits(other)) {
            self.may_have_lost_writes |= self.has_lost_own_copy() && !self.has_intact_region();
            self.is_under_way = false;
        }
    }

    /// Returns true if the data that the vnode lacks may include its copies of acknowledged writes.
    fn has_lost_own_copy(&self) -> bool {
        self.has_lost_data && !self.regions.excludes_this_node
    }

    /// Lets a vnode count whose partition has never had a write.
    pub(crate) fn end_as_unused(&mut self) {
        self.is_under_way = false;
        self.may_have_lost_writes = false;
    }

    /// Ends the catch-up unconditionally. Returns true if the vnode was catching up.
    pub(crate) fn end(&mut self) -> bool {
        std::mem::take(&mut self.is_under_way)
    }

    /// Brings the stored marker in line with the state. Returns true if the marker was written.
    pub(crate) fn update_marker(&mut self, id: VnodeId, stage: &mut Stage<'_>) -> bool {
        let marker = self.marker();
        if std::mem::replace(&mut self.stored, marker) == marker {
            return false;
        }
        match marker {
            Some(marker) => stage.put(Table::Meta, catch_up_key(id), marker.encode()),
            None => stage.delete(Table::Meta, catch_up_key(id)),
        }
        marker.is_some()
    }

    /// Returns the marker that the store should have.
    fn marker(&self) -> Option<Marker> {
        match (self.is_under_way, self.may_have_lost_writes) {
            (true, _) if self.has_lost_data => Some(Marker::LostData),
            (true, true) => Some(Marker::CatchingUpAfterPossibleLoss),
            (true, false) => Some(Marker::CatchingUp),
            (false, true) => Some(Marker::PossibleLoss),
            (false, false) => None,
        }
    }
}

/// Marks every vnode in a store as catching up.
///
/// A node that may have lost acknowledged writes must sync this batch *before* erasing the evidence
/// of the loss. Otherwise, after a crash in between, the next process would take stale clocks as
/// current and count for reads.
pub fn mark_all_catching_up(source: &dyn Source) -> Result<WriteBatch, SourceError> {
    mark_all(source, Marker::CatchingUp)
}

/// Marks every vnode in a store that comes from an older copy of its disk.
pub fn mark_all_restored(source: &dyn Source) -> Result<WriteBatch, SourceError> {
    mark_all(source, Marker::LostData)
}

fn mark_all(source: &dyn Source, marker: Marker) -> Result<WriteBatch, SourceError> {
    let mut stage = Stage::new(source);
    let mut keys = Vec::new();
    let (from, to) = checkpoint_range();
    source.scan(Table::Meta, &from, &to, &mut |key, _| {
        keys.extend(catch_up_key_beside(key));
        ControlFlow::Continue(())
    })?;
    for key in keys {
        let stored = stage.get(Table::Meta, &key)?;
        // A power failure must not erase the note of a loss.
        let marker = match (stored.as_deref().map(Marker::decode), marker) {
            (Some(Marker::LostData), _) => Marker::LostData,
            (Some(stored), Marker::CatchingUp) if stored.has_possible_loss() => {
                Marker::CatchingUpAfterPossibleLoss
            }
            _ => marker,
        };
        stage.put(Table::Meta, key, marker.encode());
    }
    Ok(stage.into_changes())
}

#[cfg(test)]
mod tests {
    use super::{CatchUp, OwnersByRegion, Progress};
    use crate::base::keys::catch_up_key;
    use crate::base::storage::empty::EmptyStore;
    use crate::base::storage::{Source, Stage, Table};
    use ring::{NodeId, PartitionId, ReplicaCount, VnodeId};

    const ID: VnodeId = VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(0),
    };

    #[test]
    fn the_store_has_a_mark_until_the_vnode_has_caught_up_with_all_owners() {
        let others = [NodeId(2), NodeId(3)];
        let mut stage = Stage::new(&EmptyStore);
        let mut catch_up = CatchUp::new(true, false);
        assert!(catch_up.update_marker(ID, &mut stage));
        assert!(
            !catch_up.update_marker(ID, &mut stage),
            "it is written once"
        );
        catch_up.record(others[0], Progress::Intact);
        catch_up.end_if_done(others.into_iter());
        assert!(catch_up.is_under_way());
        assert!(stage.get(Table::Meta, &catch_up_key(ID)).unwrap().is_some());
        catch_up.record(others[1], Progress::Intact);
        catch_up.end_if_done(others.into_iter());
        assert!(!catch_up.is_under_way() && !catch_up.update_marker(ID, &mut stage));
        assert!(stage.get(Table::Meta, &catch_up_key(ID)).unwrap().is_none());
    }

    #[test]
    fn a_catch_up_that_a_restart_has_interrupted_goes_on() {
        assert!(CatchUp::new(false, true).is_under_way());
        assert!(!CatchUp::new(false, false).is_under_way());
    }

    #[test]
    fn a_vnode_that_is_being_received_reports_no_loss() {
        for is_received in [false, true] {
            let mut catch_up = CatchUp::recover(false, true, None);
            catch_up.set_regions(OwnersByRegion {
                local: vec![NodeId(1), NodeId(2), NodeId(3)],
                distant: Vec::new(),
                excludes_this_node: is_received,
            });
            // The third owner is replaced, and the second was catching up when it sent its clock.
            catch_up.record(NodeId(1), Progress::Intact);
            catch_up.record(NodeId(2), Progress::Merged);
            catch_up.end_if_done([NodeId(1), NodeId(2)].into_iter());
            assert!(!catch_up.is_under_way());
            assert_eq!(catch_up.may_have_lost_writes(), !is_received);
        }
    }
}
