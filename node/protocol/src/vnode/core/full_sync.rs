//! The receiving side of a full sync ([`crate::vnode::transfer`]).

use std::collections::{BTreeMap, BTreeSet};

use serde_bytes::ByteBuf;

use crate::base::keys::{RowKey, successor};
use crate::base::messages::{Bundle, Change, Cursor, KeyedRow, Page, Sync};
use crate::base::storage::{SourceError, Stage, Table, decode_keyed};
use crate::vnode::core::absorb::Absorber;
use crate::vnode::core::{Limits, Vnode};
use crate::vnode::retries::RowChange;
use crate::vnode::transfer::{FullSync, Progress, Unexplained, with_more_context};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Context, Dot, Hlc, Row};
use ring::NodeId;

impl Vnode {
    pub(crate) fn full_sync(&self) -> &FullSync {
        &self.full_sync
    }

    /// Returns true if a full sync is needed to get the events that `peer` reported as `trimmed` in
    /// a pull.
    pub fn needs_sync(&self, peer: NodeId, trimmed: &DotSet) -> bool {
        self.full_sync
            .is_needed(self.state.owners.peer(peer), trimmed, &self.state.clock)
    }

    /// Begins a full sync from `source`, unless a sync is already under way.
    pub fn begin_sync(&mut self, source: NodeId) {
        self.full_sync.begin(source, &self.state.owners);
    }

    /// Interrupts a full sync: its source does not answer, or has sent a page that does not fit.
    pub fn interrupt_sync(&mut self) {
        // Otherwise the next pull would begin the same sync again at once.
        if let Some(source) = self.full_sync.progress().map(Progress::source) {
            self.handle_pulled(source, false);
        }
        self.full_sync.interrupt();
        self.full_sync.give_up_if_stuck(&self.state.owners);
    }

    /// Returns true if `dot` is missing and the current full sync will bring the event. The event
    /// must then not be accepted by any other route.
    pub fn sync_will_bring(&self, dot: Dot) -> bool {
        self.full_sync.will_bring(dot, &self.state.clock)
    }

    /// Returns the next page to ask for, and whom to ask; `None` if no full sync is under way.
    pub fn next_page(&self) -> Option<(NodeId, Sync)> {
        let progress = self.full_sync.progress()?;
        let sync = Sync {
            vnode: self.state.id,
            incarnation: self.state.actor.nonce,
            from: progress.next_page()?.clone(),
            have: self.state.clock.clone(),
        };
        Some((progress.source(), sync))
    }

    /// Returns true if a full sync has begun, but no page has arrived yet.
    pub(crate) fn awaits_first_page(&self) -> bool {
        (self.full_sync.progress()).is_some_and(|sync| !sync.has_first_page())
    }

    /// Estimates how many [parts](wire::Refill::PARTS_PER_VNODE) a full sync has yet to bring.
    pub(crate) fn parts_to_sync(&self) -> u64 {
        let tokens = self.state.id.partition.range(self.state.rows.bits());
        (self.full_sync.progress()).map_or(0, |sync| sync.parts_left(tokens))
    }

    /// Runs a step of the settle pass, which strips the contexts of rows that no log entry marks as
    /// unsettled. Returns the number of rows read.
    pub fn settle_rows(
        &mut self,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<usize, SourceError> {
        let state = &self.state;
        let rows = limits.rows_at_once / 4;
        let pass = self.full_sync.settle_pass();
        pass.step(state.id, state.rows.range(), state.clocks(), rows, stage)
    }

    /// Returns the events that the clock lacks although local rows may show their effects.
    pub fn missing_causes(&self) -> DotSet {
        self.missing_causes.missing(&self.state.clock)
    }

    /// Forgets the missing causes that have arrived, and adds a no-op event to the clock in place
    /// of lost causes. Returns true if a no-op was added.
    pub fn resolve_missing_causes(&mut self, stage: &mut Stage<'_>) -> bool {
        if self.full_sync.lacks_contexts() {
            // The copied rows may hold versions of some missing causes, whose dots `add_contexts`
            // has yet to add to the clock.
            return false;
        }
        let next = self.state.next_dot();
        let have_all_told = self.awaited().is_none();
        let causes = &mut self.missing_causes;
        let is_needed = causes.resolve(
            next,
            &self.state.clock,
            &self.state.owners,
            have_all_told,
            stage,
        );
        if is_needed {
            let mut no_op = DotSet::default();
            no_op.insert(next);
            self.state.add_unlogged(&no_op, stage);
        }
        is_needed
    }

    /// Returns true if `bundle` has an event that the full sync has yet to bring, and `owner` is
    /// not known to have seen all removals of that sync.
    pub(crate) fn sends_too_early(&self, owner: NodeId, bundle: &Bundle) -> bool {
        self.full_sync
            .sends_too_early(owner, &self.state.owners, bundle, &self.state.clock)
    }

    /// Merges a page of a full sync, or ignores the page if it was not requested. Returns the
    /// follow-up events that this vnode creates to remove aliases and cancel duplicate increments.
    pub fn absorb_page(
        &mut self,
        hlc: Hlc,
        page: &Page,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        self.absorber().absorb_page(hlc, page, stage)
    }

    /// Adds contexts to the next rows that a full sync has copied, if needed, and ends the sync
    /// after the last row. Returns the number of rows read.
    ///
    /// Copied rows are stored without a context. That is safe during the sync, which keeps the
    /// overwritten versions out, and afterwards the clock's bases usually cover these versions. The
    /// bases fall short if no owner can continue the sync, or if an event is missing below the
    /// copied events. Then each copied row gets a context, and the clock gets the dots of the row's
    /// versions. A row that is sent to another owner in the meantime gets its context in the
    /// bundle.
    pub fn add_contexts(
        &mut self,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<usize, SourceError> {
        self.absorber().add_contexts(limits, stage)
    }
}

impl Absorber<'_> {
    fn absorb_page(
        &mut self,
        hlc: Hlc,
        page: &Page,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        if page.incarnation != self.state.actor.nonce {
            return Ok(Vec::new());
        }
        let progress = self.full_sync.progress_mut();
        let Some(progress) = progress.filter(|sync| sync.expects(page)) else {
            return Ok(Vec::new());
        };
        let source = progress.source();
        if !progress.accept(page) {
            self.full_sync.interrupt();
            self.full_sync.give_up_if_stuck(&self.state.owners);
            return Ok(Vec::new());
        }
        self.state.expect_trimmed(page.unlogged.dots(), stage)?;
        let mut next = page.next.clone();
        let mut own_changes = match &page.from {
            Cursor::Rows | Cursor::RowsAfter(_) => {
                self.missing_causes
                    .add(&page.bundle, &self.state.clock, stage);
                let trimmed = self.context_for(page.unlogged.dots(), &page.bundle);
                next = self.join_absent_rows(page, &trimmed, stage)?.or(next);
                // Join the records before the rows, because the records reveal which shares count
                // twice.
                self.state.join_records(&page.bundle.records, stage)?;
                let taken = self.take_rows(page, next.as_ref(), stage)?;
                // Join all remaining rows. Even a row without events shows which versions were
                // removed.
                let is_left = |keyed: &KeyedRow| !taken.contains(&keyed.key);
                let rows = self.join_rows(&page.bundle, &trimmed, is_left, stage)?;
                self.put_joined(hlc, &page.bundle, rows, stage)?
            }
            Cursor::Records | Cursor::RecordsAfter(_) => {
                if let [first, .., last] = &page.records[..] {
                    let keys = first.key.to_vec()..successor(&last.key);
                    stage.read_ahead(Table::Records, keys, 2 * page.records.len())?;
                }
                self.state.join_records(&page.records, stage)?;
                Vec::new()
            }
        };
        if let (Some(next), Some(progress)) = (next, self.full_sync.progress_mut()) {
            progress.continue_at(next, self.state.id, &self.state.clock, stage);
        } else {
            self.end_sync(stage);
            // Aliases can be decided only now that all records have arrived and the clock has the
            // removed dots.
            for (key, other) in &self.full_sync.take_undecided() {
                let change = RowChange {
                    key,
                    before: &stage.row(key)?,
                    events: &[],
                    write: None,
                    theirs: Some(other),
                };
                own_changes.extend(self.state.remove_aliases(hlc, &change, stage)?);
            }
        }
        if matches!(page.from, Cursor::Records | Cursor::RecordsAfter(_)) {
            // The totals that came with the rows may include duplicates.
            own_changes.extend(self.state.cancel_open_duplicates(hlc, stage)?);
        }
        self.state.owners.catch_up_with(source, &self.state.clock);
        Ok(own_changes)
    }

    fn add_contexts(
        &mut self,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<usize, SourceError> {
        let progress = self.full_sync.progress();
        let Some(unexplained) = progress.and_then(|progress| progress.unexplained()) else {
            return Ok(0);
        };
        let Unexplained {
            from,
            to,
            brings,
            context,
        } = unexplained;
        let (start, end) = self.state.rows.range();
        let from = from.max(start);
        // Scan to the end of the vnode. Rows beyond the last page came by pulls and have their
        // contexts, but their dots are also still missing from the clock.
        let step = stage.step(Table::Data, &from, &end, limits.rows_at_once / 4)?;
        let mut shown = DotSet::default();
        let mut rows = Vec::with_capacity(step.entries.len());
        for (key, stored) in step.entries.iter() {
            let keyed = decode_keyed(key, stored)?;
            let versions = keyed.row.versions().keys().copied();
            let brought = versions.filter(|&dot| brings.contains(dot));
            brought.for_each(|dot| shown.insert(dot));
            if to.as_ref().is_none_or(|to| key < to) {
                rows.push(keyed);
            }
        }
        self.state.add_unlogged(&shown, stage);
        self.full_sync.note_context();
        for KeyedRow { key, row } in rows {
            let mut row = with_more_context(row, &context);
            row.strip(&self.state.clock);
            stage.put_row(&key, &row);
        }
        match step.next {
            Some(next) => {
                if let Some(progress) = self.full_sync.progress_mut() {
                    progress.add_contexts_from(next);
                }
            }
            None => self.finish_sync(stage),
        }
        Ok(step.entries.len())
    }

    /// Handles the rows of a page that need no join, and returns their keys. `next` is where the
    /// next page begins.
    ///
    /// A row that is new here is stored directly, without a context, if the sync will bring all of
    /// its events. A row with the same versions as the local row, for example after a replicated
    /// write, is skipped.
    fn take_rows<'a>(
        &mut self,
        page: &'a Page,
        next: Option<&Cursor>,
        stage: &mut Stage<'_>,
    ) -> Result<BTreeSet<&'a RowKey>, SourceError> {
        let mut taken = BTreeSet::new();
        let events = page.bundle.events.iter();
        let changed: BTreeSet<&RowKey> = events.map(|event| &event.row).collect();
        for KeyedRow { key, row } in &page.bundle.rows {
            let seen = &self.state.clock;
            if self.state.records.has_new_alias(key, row, seen, stage)? {
                // This vnode may have deleted the other attempt. The join then removes the alias,
                // or the end of the sync does if the source's record is still to come.
                self.full_sync.note_undecided(key, &stage.row(key)?, seen);
                continue;
            }
            let is_cleared = || self.state.rows.clears.around(key).next().is_some();
            // If the sync is given up, only the rows before the cursor get their contexts.
            let is_ahead =
                matches!(next, Some(Cursor::RowsAfter(last)) if key.as_bytes() > &last[..]);
            if is_ahead
                || key.leaf() == Leaf::Cleared
                || !row.context().is_empty()
                || changed.contains(key)
                || self.state.may_count_twice(key)
                || (!row.is_empty() && is_cleared())
            {
                continue;
            }
            let here = stage.row(key)?;
            let is_explained = |&dot: &Dot| {
                page.bundle.bases.contains(dot) && self.full_sync.will_bring(dot, &self.state.clock)
            };
            if here.versions() == row.versions() {
                taken.insert(key);
            } else if here.is_empty()
                && self.state.rows.owns(key)
                && row.versions().keys().all(is_explained)
            {
                self.state.put_row(key, &mut row.clone(), stage);
                taken.insert(key);
            }
        }
        Ok(taken)
    }

    /// Adds a full sync's held-back events to the clock, once the earlier events of their actors
    /// have arrived.
    pub(super) fn add_held_back(&mut self, stage: &mut Stage<'_>) {
        let released = self.full_sync.release(&self.state.clock);
        self.state.add_unlogged(&released, stage);
    }

    /// Applies the source's deletes: each local row in the page's range that the page omits is
    /// joined with an empty row. If the range has too many local rows for a single step, returns
    /// the cursor at which the next page must begin.
    fn join_absent_rows(
        &mut self,
        page: &Page,
        trimmed: &Context,
        stage: &mut Stage<'_>,
    ) -> Result<Option<Cursor>, SourceError> {
        let (start, end) = self.state.rows.range();
        let from = match &page.from {
            Cursor::RowsAfter(after) => successor(after),
            Cursor::Rows | Cursor::Records | Cursor::RecordsAfter(_) => start,
        };
        let to = match &page.next {
            Some(Cursor::RowsAfter(last)) => successor(last),
            Some(Cursor::Rows | Cursor::Records | Cursor::RecordsAfter(_)) | None => end,
        };
        let sent = page.bundle.rows.iter();
        let sent: BTreeMap<&RowKey, &Row> = sent.map(|keyed| (&keyed.key, &keyed.row)).collect();
        let absent = Row::default();
        // Reading ahead also saves a point read for each row of the page.
        let step = stage.read_ahead(Table::Data, from..to, ROWS_PER_STEP)?;
        for (key, stored) in step.entries.iter() {
            let KeyedRow { key, row: here } = decode_keyed(key, stored)?;
            if !here
                .versions()
                .keys()
                .all(|&dot| page.bundle.bases.contains(dot))
            {
                // The source may have removed an alias of a local version that the source has never
                // seen.
                let theirs = sent.get(&key).copied().unwrap_or(&absent);
                self.full_sync
                    .note_undecided(&key, theirs, &page.bundle.bases);
            }
            if !sent.contains_key(&key) {
                let mut joined = self.joined(&key, &absent, &page.bundle, trimmed, stage)?;
                joined.strip(&self.state.clock);
                if !joined.context().is_empty() {
                    self.full_sync.note_context();
                    // The pass at the end of the sync waits only for the events of the source. A
                    // version that a clear has removed may lie above another gap.
                    let beyond = joined.context().dots().difference(page.bundle.bases.dots());
                    self.settle_later(&beyond, stage);
                }
                if joined != here {
                    stage.put_row(&key, &joined);
                }
            }
        }
        let last = step.entries.last().filter(|_| step.next.is_some());
        Ok(last.map(|(key, _)| Cursor::RowsAfter(ByteBuf::from(key.clone()))))
    }

    /// Ends a full sync after its last page, unless `add_contexts` has to process the copied rows
    /// first.
    fn end_sync(&mut self, stage: &mut Stage<'_>) {
        match self.full_sync.progress_mut() {
            Some(progress) if !progress.explains_rows(&self.state.clock) => {
                progress.lack_contexts(true);
            }
            Some(_) | None => self.finish_sync(stage),
        }
    }

    fn finish_sync(&mut self, stage: &mut Stage<'_>) {
        debug_assert!(self.full_sync.is_under_way(), "a full sync ends only once");
        let brought = self
            .full_sync
            .finish(self.state.id, &self.state.clock, stage);
        self.state.add_unlogged(&brought, stage);
        self.add_held_back(stage);
    }
}

/// The most local rows that are compared with a single page.
const ROWS_PER_STEP: usize = 2_048;
