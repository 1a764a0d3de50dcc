//! Keeps the removal of a register from uncovering an older value.
//!
//! An assignment overwrites only the versions at its owner. It hides any other by its timestamp,
//! and its context does not name that version. So a removal with a context also removes the
//! versions that have lost against one in the context. A clock query has brought them here.

use super::Planner;
use crate::base::command::Target;
use crate::base::keys::RowKey;
use crate::base::messages::KeyedRow;
use crate::base::storage::{SourceError, Step, Table, decode_keyed};
use crate::mutants::mutant;
use crdt::Row;
use crdt::dots::DotSet;
use crdt::kinds::value;

/// Returns the versions of a row that its removal covers beyond the target's context.
pub(super) fn in_row(target: &Target, key: &RowKey, row: &Row) -> DotSet {
    mutant!(RemovalUncoversOlderValue => return DotSet::default());
    match row.versions().len() > 1 && target.shows_latest(key.leaf()) {
        true => value::outdone(row, &target.context),
        false => DotSet::default(),
    }
}

impl Planner<'_> {
    /// Returns those versions for the rows of a clear, from the `first` step up to `end`. Reads at
    /// most as many rows as an operation may write.
    pub(super) fn outdone_in_range(
        &self,
        target: &Target,
        first: &Step,
        end: &[u8],
    ) -> Result<DotSet, SourceError> {
        let mut outdone = DotSet::default();
        let unseen = self.vnode.clock.dots().difference(target.context.dots());
        if (self.vnode.log.possibly_of(&unseen, &target.prefix)).is_empty() {
            return Ok(outdone);
        }
        let mut search = |step: &Step| {
            for (key, stored) in step.entries.iter() {
                let KeyedRow { key, row } = decode_keyed(key, stored)?;
                outdone.join(&in_row(target, &key, &row));
            }
            Ok::<_, SourceError>(step.entries.len())
        };
        let most = self.limits.rows_per_operation;
        let (mut rows, mut from) = (search(first)?, first.next.clone());
        while let Some(start) = from.filter(|_| rows < most) {
            let step = self.stage.step(Table::Data, &start, end, most - rows)?;
            rows += search(&step)?;
            from = step.next;
        }
        Ok(outdone)
    }
}
