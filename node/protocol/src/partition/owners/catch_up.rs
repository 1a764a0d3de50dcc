//! Catching up: when a vnode that may lack acknowledged writes counts for reads again.
//!
//! After a machine crash, after a quarantine and at its creation a vnode may lack writes that were
//! acknowledged with it. It accepts writes, but it does not count towards `r` until its clock has
//! covered the clocks of the other reachable owners. Until then the store has a marker that says
//! so. An owner that was unreachable for 5 seconds is not waited for. The vnodes of an n that a new
//! bucket is the first to use count at once.
//!
//! A vnode that has lost its data may have been one of only two copies of a write. So it skips
//! owners in its region only while the remaining ones meet every write majority: none of three,
//! and one of four or five.
//!
//! After `kill -9` or an orderly stop a vnode lacks nothing that it acknowledged as `wal` or
//! `synced`, so it counts at once.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use crate::base::keys::{catch_up_key, catch_up_key_beside, checkpoint_range};
use crate::base::storage::{Source, SourceError, Stage, Table, WriteBatch};
use crate::mutants::mutant;
use ring::{NodeId, VnodeId};

/// Whether a vnode is catching up, and with which owners it has.
#[derive(Debug, Clone)]
pub(crate) struct CatchUp {
    is_under_way: bool,
    /// The store has the marker.
    is_marked: bool,
    /// The vnode is new, was emptied, or comes from a copy of the disk.
    has_lost_data: bool,
    /// The unreachable owners in this region that such a vnode does without.
    skipped: usize,
    /// The owners that this vnode no longer waits for: it has seen what they had, or they are
    /// unreachable.
    finished: BTreeSet<NodeId>,
}

impl CatchUp {
    /// Returns the state of a vnode that has just started. It also catches up if the store has a
    /// marker from before.
    pub(crate) fn new(must_catch_up: bool, is_marked: bool) -> Self {
        Self {
            is_under_way: must_catch_up || is_marked,
            is_marked,
            has_lost_data: false,
            skipped: 0,
            finished: BTreeSet::new(),
        }
    }

    /// Returns the state of a vnode that starts with this marker in the store.
    pub(crate) fn recover(may_lack_writes: bool, is_new: bool, marker: Option<&[u8]>) -> Self {
        let is_loss_marked = marker == Some(LOST_DATA);
        let is_marked = if is_new {
            is_loss_marked
        } else {
            marker.is_some()
        };
        Self {
            has_lost_data: is_new || is_loss_marked,
            ..Self::new(may_lack_writes || is_new, is_marked)
        }
    }

    /// Stages the marker with which a vnode starts as one that has lost its data.
    pub(crate) fn mark_loss(id: VnodeId, stage: &mut Stage<'_>) {
        stage.put(Table::Meta, catch_up_key(id), LOST_DATA.to_vec());
    }

    /// Is the vnode catching up after the loss of its data?
    pub(crate) fn has_lost_data(&self) -> bool {
        self.is_under_way && self.has_lost_data
    }

    /// Does the vnode still wait for an owner?
    pub(crate) fn awaits(&self, owner: NodeId) -> bool {
        self.is_under_way && !self.finished.contains(&owner)
    }

    /// Stops waiting for an unreachable owner in this region, if that is safe with `n` copies.
    pub(crate) fn skip(&mut self, owner: NodeId, n: usize) {
        mutant!(RecoveredFromSome => return self.finish_with(owner));
        // Beside this vnode, n / 2 owners hold each majority write. One of them must be heard.
        if self.awaits(owner) && (!self.has_lost_data || self.skipped + 1 < n / 2) {
            self.skipped += 1;
            self.finish_with(owner);
        }
    }

    /// Is the vnode catching up?
    pub(crate) fn is_under_way(&self) -> bool {
        mutant!(CatchingUpCounts => return false);
        self.is_under_way
    }

    /// Has it caught up, and does the store say so?
    pub(crate) fn is_over(&self) -> bool {
        !self.is_under_way && !self.is_marked
    }

    /// Stops waiting for an owner.
    pub(crate) fn finish_with(&mut self, owner: NodeId) {
        if self.is_under_way {
            self.finished.insert(owner);
        }
    }

    /// Ends the catch-up when no other owner is left to wait for.
    pub(crate) fn end_if_done(&mut self, mut others: impl Iterator<Item = NodeId>) {
        if self.is_under_way && others.all(|other| self.finished.contains(&other)) {
            self.is_under_way = false;
        }
    }

    /// Ends the catch-up. Returns whether it was under way.
    pub(crate) fn end(&mut self) -> bool {
        std::mem::take(&mut self.is_under_way)
    }

    /// Writes or deletes the marker in the store if that is due. True if the marker was written.
    pub(crate) fn update_marker(&mut self, id: VnodeId, stage: &mut Stage<'_>) -> bool {
        if self.is_under_way == self.is_marked {
            return false;
        }
        self.is_marked = self.is_under_way;
        if self.is_marked {
            let marker = if self.has_lost_data { LOST_DATA } else { &[] };
            stage.put(Table::Meta, catch_up_key(id), marker.to_vec());
        } else {
            stage.delete(Table::Meta, catch_up_key(id));
        }
        self.is_marked
    }
}

/// Marks every vnode in a store as catching up.
///
/// A node that may have lost acknowledged writes does this, and syncs it to the disk, *before* it
/// forgets why its vnodes must catch up. If the process ended between the two, the next one would
/// take old clocks for current ones and count for reads.
///
/// # Errors
/// When the store cannot be read.
pub fn mark_all_catching_up(source: &dyn Source) -> Result<WriteBatch, SourceError> {
    mark_all(source, &[])
}

/// Marks every vnode in a store that comes from an older copy of its disk.
///
/// # Errors
/// When the store cannot be read.
pub fn mark_all_restored(source: &dyn Source) -> Result<WriteBatch, SourceError> {
    mark_all(source, LOST_DATA)
}

fn mark_all(source: &dyn Source, value: &[u8]) -> Result<WriteBatch, SourceError> {
    let mut stage = Stage::new(source);
    let mut markers = Vec::new();
    let (from, to) = checkpoint_range();
    source.scan(Table::Meta, &from, &to, &mut |key, _| {
        markers.extend(catch_up_key_beside(key));
        ControlFlow::Continue(())
    })?;
    for marker in markers {
        // A power failure during a refill must not erase the note of the loss.
        if stage.get(Table::Meta, &marker)?.as_deref() != Some(LOST_DATA) {
            stage.put(Table::Meta, marker, value.to_vec());
        }
    }
    Ok(stage.into_changes())
}

/// The marker of a vnode that has lost its data. Earlier releases take any value for a marker.
const LOST_DATA: &[u8] = &[1];

#[cfg(test)]
mod tests {
    use super::CatchUp;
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
        catch_up.finish_with(others[0]);
        catch_up.end_if_done(others.into_iter());
        assert!(catch_up.is_under_way());
        assert!(stage.get(Table::Meta, &catch_up_key(ID)).unwrap().is_some());
        catch_up.finish_with(others[1]);
        catch_up.end_if_done(others.into_iter());
        assert!(!catch_up.is_under_way() && !catch_up.update_marker(ID, &mut stage));
        assert!(stage.get(Table::Meta, &catch_up_key(ID)).unwrap().is_none());
    }

    #[test]
    fn a_catch_up_that_a_restart_has_interrupted_goes_on() {
        assert!(CatchUp::new(false, true).is_under_way());
        assert!(!CatchUp::new(false, false).is_under_way());
    }
}
