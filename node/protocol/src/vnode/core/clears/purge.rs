//! Purging removes the rows that a clear hides, and finally the clear itself. A purge handles about
//! 200,000 rows per second, or 25,000 while clients write.
//!
//! The row of a clear is joined and pulled like any other row, but a clear is the only event that
//! affects other rows. So an owner must never pull the event together with an already emptied row.
//! An owner on an old disk would then have the clear in its clock, and still show the cleared rows.
//! A clear is therefore forgotten only after its events are trimmed. From then on, other owners
//! learn of the clear through a full sync, which also carries the removals. Until then the row
//! keeps the clear, even if another owner has forgotten it ([`kept_clear`]).

use std::sync::Arc;

use crate::base::keys::{Bounds, RowKey, cleared_key};
use crate::base::messages::{Change, KeyedRow};
use crate::base::storage::{SourceError, Stage, Table, decode_keyed, versions_of};
use crate::mutants::mutant;
use crate::vnode::core::clears::{Clears, remove_versions};
use crate::vnode::core::rows::Rows;
use crate::vnode::core::state::State;
use crate::vnode::core::{Limits, Vnode};
use crate::vnode::retries::RowChange;
use crate::vnode::transfer::SettlePass;
use crdt::dots::DotSet;
use crdt::kinds::{Leaf, cleared};
use crdt::{Clock, Context, Hlc, Row};

/// The result of a purge step.
#[derive(Debug, Default)]
pub(crate) struct Purged {
    /// Rows were purged, or a clear was forgotten.
    pub(crate) is_changed: bool,
    /// The number of rows that lost versions.
    pub(crate) rows: usize,
    /// There are more rows to go through.
    pub(crate) has_more: bool,
    /// The events that the step created to remove aliases.
    pub(crate) own_changes: Vec<Change>,
}

/// The rows that a step of purging has changed.
#[derive(Default)]
struct PurgedRows {
    /// The rows before the purge.
    before: Vec<KeyedRow>,
    /// The union of the rows' contexts after the purge.
    contexts: DotSet,
}

impl Vnode {
    /// The clears in effect. Any reader of this vnode's rows must hide the cleared versions.
    pub fn clears(&self) -> &Arc<Clears> {
        &self.state.rows.clears
    }
}

/// Purges the cleared rows of a vnode.
pub(crate) struct Purger<'a> {
    pub(in crate::vnode::core) state: &'a mut State,
    pub(in crate::vnode::core) settle_pass: &'a mut SettlePass,
}

impl Purger<'_> {
    /// Purges the next rows of a cleared range. When no range is left, forgets the clears that
    /// every owner is done with.
    pub(crate) fn purge_cleared(
        &mut self,
        hlc: Hlc,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<Purged, SourceError> {
        if self.state.rows.clears.is_empty() {
            return Ok(Purged::default());
        }
        let Some(purged) = self
            .state
            .rows
            .purge(&self.state.clock, limits.rows_at_once, stage)?
        else {
            return Ok(Purged {
                is_changed: self.forget_clears(limits, stage)?,
                ..Purged::default()
            });
        };
        self.settle_later(&purged.contexts, stage);
        let rows = purged.before.len();
        let mut own_changes = Vec::new();
        for KeyedRow { key, row: before } in purged.before {
            let change = RowChange {
                key: &key,
                before: &before,
                events: &[],
                write: None,
                theirs: None,
            };
            own_changes.extend(self.state.remove_aliases(hlc, &change, stage)?);
        }
        Ok(Purged {
            is_changed: true,
            rows,
            has_more: true,
            own_changes,
        })
    }

    /// Deletes the row and the marker of each finished clear. Returns true if any clear was
    /// finished.
    fn forget_clears(
        &mut self,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<bool, SourceError> {
        debug_assert!(
            self.state.rows.clears.unpurged().is_none(),
            "forgetting an unpurged clear would bring its rows back"
        );
        let mut done = Vec::new();
        for (key, removed) in self.state.rows.clears.iter() {
            if self.is_clear_done(key, removed, limits, stage)? {
                done.push((key.clone(), stage.row(key)?));
            }
        }
        for (key, row) in &mut done {
            // The clock has the dots, so their absence from the row marks the versions as deleted.
            remove_versions(row, versions_of(row).dots(), &self.state.clock);
            self.settle_later(row.context().dots(), stage);
            stage.put_row(key, row);
            stage.delete(Table::Meta, cleared_key(self.state.id, key));
            Arc::make_mut(&mut self.state.rows.clears)
                .by_key
                .remove(key);
        }
        Ok(!done.is_empty())
    }

    /// Returns true if a fully purged clear may be forgotten. The clock must have all `removed`
    /// dots, so that no cleared version can still arrive. The clear must be durable on every owner,
    /// and no event of its row may still be logged.
    fn is_clear_done(
        &self,
        key: &RowKey,
        removed: &DotSet,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        mutant!(ClearForgotten => return Ok(true));
        if !self.state.clock.dots().covers(removed) || !self.state.clocks().do_gaps_last(removed) {
            return Ok(false);
        }
        let row = stage.row(key)?;
        if !self.state.owners.hold_durably(&row) {
            return Ok(false);
        }
        // `removed` has the dots of earlier clears that this clear replaced. Their events must be
        // trimmed too.
        let mut dots = versions_of(&row).dots().clone();
        dots.join(removed);
        let logged = dots.difference(self.state.log.unlogged().dots());
        let limit = limits.events_per_pull;
        let found = self
            .state
            .log
            .search(&logged, &self.state.clock, limit, stage)?;
        Ok(!found.is_cut && found.events.iter().all(|event| event.row != *key))
    }

    /// Schedules a settle pass for the rows whose contexts keep the dots of `context`.
    fn settle_later(&mut self, context: &DotSet, stage: &mut Stage<'_>) {
        self.settle_pass
            .defer(self.state.id, context, self.state.clocks(), stage);
    }
}

impl State {
    /// Returns true if the vnode is below its limit of clears. A clear that waits for lost events
    /// may stay for ever, and does not count. Only a writer that saw such an event before the loss
    /// can create that kind of clear.
    pub(in crate::vnode::core) fn has_room_for_clear(&self, limits: &Limits) -> bool {
        let will_go = |(_, removed): &(_, &DotSet)| {
            let missing = removed.difference(self.clock.dots());
            missing.is_empty() || !self.clocks().do_gaps_last(&missing)
        };
        let clears = &self.rows.clears;
        clears.len() < limits.clears || clears.iter().filter(will_go).count() < limits.clears
    }
}

impl Rows {
    /// Removes the cleared versions from the next `rows` of a cleared range. Returns `None` if no
    /// range is left to purge.
    fn purge(
        &mut self,
        clock: &Clock,
        rows: usize,
        stage: &mut Stage<'_>,
    ) -> Result<Option<PurgedRows>, SourceError> {
        let Some((clear, (from, to))) = self.clears.unpurged() else {
            return Ok(None);
        };
        let step = stage.step(Table::Data, &from, &to, rows)?;
        let mut purged = PurgedRows::default();
        for (key, stored) in step.entries.iter() {
            let before = decode_keyed(key, stored)?;
            let mut row = before.row.clone();
            if self.clears.remove(&before.key, &mut row, clock) {
                row.strip(clock);
                stage.put_row(&before.key, &row);
                purged.contexts.join(row.context().dots());
                purged.before.push(before);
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

/// Returns the versions of a clear's local row (`here`) that must survive a join with another
/// owner's row (`there`). The other owner may simply have forgotten a clear, so a version goes only
/// if a clear in `there` includes it. The result is empty for other kinds of rows.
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
