//! Keeps the [index of small buckets](crate::base::bucket_index) in step with the rows.
//!
//! Entries are derived from the rows staged in a batch, whichever code changed the rows. So no
//! write path can forget an entry, and entries reach the disk atomically with their rows.

mod index;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use self::index::Index;
use super::Vnodes;
use crate::base::bucket_index::entry_key;
use crate::base::keys::{bucket_of, vnode_of};
use crate::base::storage::{Source, SourceError, Stage, Table};
use crate::mutants::mutant;
use crate::node::batch::Batch;
use crate::vnode::core::Limits;
use ring::VnodeId;

/// The cached state of each vnode's index, reloaded from the store after a failed batch.
#[derive(Debug, Default)]
pub(super) struct BucketIndexes(BTreeMap<VnodeId, Index>);

impl BucketIndexes {
    fn of(&mut self, id: VnodeId, source: &dyn Source) -> Result<&mut Index, SourceError> {
        Ok(match self.0.entry(id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Index::read(id, source)?),
        })
    }

    /// Forgets a vnode whose entries in the store are deleted.
    pub(super) fn forget(&mut self, id: VnodeId) {
        self.0.remove(&id);
    }

    pub(super) fn handle_dropped_buckets(&mut self) {
        self.0
            .values_mut()
            .for_each(|index| index.may_have_dropped = true);
    }

    /// Schedules a check of a vnode's index, unless the rows are unchanged since the last pass.
    pub(super) fn request_check(&mut self, id: VnodeId) {
        self.0.entry(id).and_modify(Index::request_check);
    }
}

impl Vnodes {
    /// Stages the entries of all rows that a batch has changed so far.
    pub(crate) fn update_bucket_indexes(
        &mut self,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        let mut entries = Vec::new();
        for (row, stored) in stage.changed_rows() {
            let Some((id, bucket)) = vnode_of(row, self.topology.bits()).zip(bucket_of(row)) else {
                continue;
            };
            if self.bucket_indexes.of(id, stage)?.handle_change(bucket) {
                let entry = entry_key(id, bucket, row);
                if stored.is_none() || !has_entry(stage, row, &entry) {
                    entries.push((entry, stored.is_some()));
                }
            }
        }
        mutant!(RowNotIndexed => entries.clear());
        for (entry, exists) in entries {
            match exists {
                true => stage.put(Table::Meta, entry, Vec::new()),
                false => stage.delete(Table::Meta, entry),
            }
        }
        Ok(())
    }

    /// Takes a step of the work on the indexes. Returns whether the next step should follow soon.
    pub(crate) fn maintain_bucket_indexes(
        &mut self,
        limits: &Limits,
        batch: &mut Batch<'_>,
    ) -> Result<bool, SourceError> {
        let may_build = self.takes_growth();
        let has_work = |id: &VnodeId| {
            self.bucket_indexes
                .0
                .get(id)
                .is_none_or(|index| index.may_have_dropped || (may_build && index.is_due(limits)))
        };
        let mut due: Vec<VnodeId> = self.keys().copied().filter(has_work).collect();
        if due.is_empty() {
            return Ok(false);
        }
        due.sort_by_key(|id| {
            self.bucket_indexes
                .0
                .get(id)
                .map(|index| (!index.may_have_dropped, !index.is_urgent()))
        });
        self.update_bucket_indexes(&mut batch.stage)?;
        let mut rows_left = limits.rows_at_once;
        for id in due {
            let stepped = self.step_index(id, may_build, limits, batch);
            let Ok(rows) = self.checked(id, stepped)? else {
                continue;
            };
            rows_left = rows_left.saturating_sub(rows.max(ROWS_PER_VNODE));
            if rows_left == 0 {
                return Ok(self.bucket_indexes.0.get(&id).is_some_and(Index::is_urgent));
            }
        }
        Ok(false)
    }

    /// Purges dropped buckets or else continues the pass. Returns the step's cost in rows.
    fn step_index(
        &mut self,
        id: VnodeId,
        may_build: bool,
        limits: &Limits,
        batch: &mut Batch<'_>,
    ) -> Result<usize, SourceError> {
        let dropped = self.dropped().clone();
        let index = self.bucket_indexes.of(id, &batch.stage)?;
        let before = batch.stage.bytes();
        let stepped = if index.may_have_dropped {
            if index.misses_any(&dropped)
                && let Some(vnode) = self.slots.get_mut(&id)
            {
                vnode.sweep_again();
            }
            index.purge(&dropped, limits, &mut batch.stage)
        } else if may_build {
            index.step(self.topology.bits(), limits, &mut batch.stage)
        } else {
            Ok(0)
        };
        // Readers must not see the old marker with the new entries.
        batch
            .touched
            .extend((batch.stage.bytes() != before).then_some(id));
        stepped
    }
}

/// Returns whether a changed row needs no new entry. A row that was stored before the batch has its
/// entry, or gets it from the pass that builds the index.
fn has_entry(stage: &Stage<'_>, row: &[u8], entry: &[u8]) -> bool {
    // The row was read for its change, so a cache answers, while the entry would be looked up in
    // the files. After an error, the entry is simply written.
    let store = stage.source();
    let was_stored =
        || store.outline(row).is_some() || matches!(store.get(Table::Data, row), Ok(Some(_)));
    // The batch may have deleted the row and its entry, and then created the row again.
    !stage.changes(Table::Meta, entry) && was_stored()
}

/// The fixed cost of visiting a vnode, in row reads.
const ROWS_PER_VNODE: usize = 8;
