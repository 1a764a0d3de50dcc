//! Purging: removes the rows that a clear hides, and in the end the clear itself. It goes through
//! some 200,000 rows a second, and 25,000 while clients write.
//!
//! The row of a clear is joined and pulled like any other. But its event alone takes effect outside
//! of its row. An owner must therefore never get a clear by its row when that row shows nothing any
//! more: with rows of the range on an old disk, the owner would have seen the clear and show them
//! still. So an owner forgets a clear only after it has trimmed the events of the clear. From then
//! on the clear reaches others by a full sync, together with what it removed. Until then the row
//! shows the clear, even when another owner has forgotten it ([`kept_clear`]).

use std::sync::Arc;

use crate::keys::{Bounds, RowKey, cleared_key};
use crate::messages::{Change, KeyedRow};
use crate::mutants::mutant;
use crate::storage::{SourceError, Stage, Table, decode_keyed, versions_of};
use crate::vnode::clears::Clears;
use crate::vnode::rows::Rows;
use crate::vnode::{Limits, Vnode};
use crdt::dots::DotSet;
use crdt::kinds::{Leaf, cleared};
use crdt::{Clock, Context, Hlc, Row};

/// What a step of purging did.
#[derive(Debug, Default)]
pub(crate) struct Purged {
    /// Rows have changed.
    pub(crate) is_changed: bool,
    /// How many of them.
    pub(crate) rows: usize,
    /// There are more rows to go through.
    pub(crate) has_more: bool,
    /// The events that the vnode made itself: removals of aliases.
    pub(crate) own_changes: Vec<Change>,
}

impl Vnode {
    /// The clears in effect: a reader of this vnode's rows has to hide what they removed.
    #[must_use]
    pub fn clears(&self) -> &Arc<Clears> {
        &self.rows.clears
    }

    /// Purges the next rows of a cleared range. When no range is left, forgets the clears that
    /// every owner is done with.
    ///
    /// # Errors
    /// When the store cannot be read: the batch is given up.
    pub(crate) fn purge_cleared(
        &mut self,
        hlc: Hlc,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<Purged, SourceError> {
        if self.rows.clears.is_empty() {
            return Ok(Purged::default());
        }
        let Some(purged) = self.rows.purge(&self.clock, limits.rows_at_once, stage)? else {
            return Ok(Purged {
                is_changed: self.forget_clears(limits, stage)?,
                ..Purged::default()
            });
        };
        let (rows, mut own_changes) = (purged.len(), Vec::new());
        for KeyedRow { key, row: before } in purged {
            own_changes.extend(self.remove_aliases(hlc, &key, &before, &[], stage)?);
        }
        Ok(Purged {
            is_changed: true,
            rows,
            has_more: true,
            own_changes,
        })
    }

    /// Forgets the clears that are done. True if there were any.
    fn forget_clears(
        &mut self,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<bool, SourceError> {
        let mut done = Vec::new();
        for (key, removed) in self.rows.clears.iter() {
            let row = stage.row(key)?;
            if self.is_clear_done(key, &row, removed, limits, stage)? {
                done.push((key.clone(), row));
            }
        }
        for (key, row) in &mut done {
            // The clock has the dots, so a row that does not show them says that they are gone.
            row.hide(versions_of(row).dots());
            stage.put_row(key, row);
            stage.delete(Table::Meta, cleared_key(self.id, key));
            Arc::make_mut(&mut self.rows.clears).by_key.remove(key);
        }
        Ok(!done.is_empty())
    }

    /// May a clear whose range is purged be forgotten? Every owner must hold it durably, the clock
    /// must explain all that it removed, so that nothing of it is on its way any more, and the
    /// event log must hold no event of its row. A later clear has removed the earlier ones that it
    /// includes, so their events count, too.
    fn is_clear_done(
        &self,
        key: &RowKey,
        row: &Row,
        removed: &DotSet,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        mutant!(ClearForgotten => return Ok(true));
        let is_explained = self.clock.dots().bases().covers(removed);
        if !is_explained || !self.owners.hold_durably(row) {
            return Ok(false);
        }
        let mut dots = versions_of(row).dots().clone();
        dots.join(removed);
        let logged = dots.difference(self.log.unlogged().dots());
        let limit = limits.events_per_pull;
        let found = self.log.search(&logged, &self.clock, limit, stage)?;
        Ok(!found.is_cut && found.events.iter().all(|event| event.row != *key))
    }
}

impl Rows {
    /// Removes what the clears hide from the next `rows` of a cleared range. Returns the changed
    /// rows as they were before; `None` if no range is left to purge.
    fn purge(
        &mut self,
        clock: &Clock,
        rows: usize,
        stage: &mut Stage<'_>,
    ) -> Result<Option<Vec<KeyedRow>>, SourceError> {
        let Some((clear, (from, to))) = self.clears.unpurged() else {
            return Ok(None);
        };
        let step = stage.step(Table::Data, &from, &to, rows)?;
        let mut purged = Vec::new();
        for (key, stored) in step.entries.iter() {
            let before = decode_keyed(key, stored)?;
            let mut row = before.row.clone();
            if self.clears.hide(&before.key, &mut row) {
                row.strip(clock);
                stage.put_row(&before.key, &row);
                purged.push(before);
            }
        }
        Arc::make_mut(&mut self.clears).set_purged(&clear, step.next);
        Ok(Some(purged))
    }

    /// The rows of the clears in a range that an owner with the clock `have` lacks.
    pub(crate) fn clears_lacked(
        &self,
        (from, to): &Bounds,
        have: &Clock,
        stage: &Stage<'_>,
    ) -> Result<Vec<RowKey>, SourceError> {
        let mut lacked = Vec::new();
        for key in self.clears.overlapping(from, to) {
            let row = stage.row(key)?;
            if row.versions().keys().any(|&dot| !have.contains(dot)) {
                lacked.push(key.clone());
            }
        }
        Ok(lacked)
    }
}

/// Returns the versions in the row of a clear here that must stay although another owner no longer
/// shows them: that owner has forgotten the clear, and no clear of its own includes it. Rows of
/// other kinds have no such versions.
pub(crate) fn kept_clear(key: &RowKey, here: &Row, there: &Row) -> Row {
    let mut kept = Row::default();
    if key.leaf() == Leaf::Cleared {
        let included = cleared::removed(there).unwrap_or_default();
        for (&dot, version) in here.versions() {
            if !included.contains(dot) {
                kept.join(&Row::write(dot, version.clone(), Context::default()));
            }
        }
    }
    kept
}
