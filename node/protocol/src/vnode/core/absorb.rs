//! Merges whole rows from another owner, which arrive with their events in a [`Bundle`].

use std::collections::{BTreeMap, BTreeSet};

use crate::base::event::Event;
use crate::base::keys::RowKey;
use crate::base::log_entry::EntryFlags;
use crate::base::messages::{Bundle, Change, KeyedRow};
use crate::base::storage::{SourceError, Stage, versions_of};
use crate::mutants::mutant;
use crate::vnode::core::clears::purge::kept_clear;
use crate::vnode::core::{State, Vnode};
use crate::vnode::retries::RowChange;
use crate::vnode::transfer::{FullSync, MissingCauses};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Context, Hlc, Row};

impl Vnode {
    /// Completes a pull: joins the rows of a bundle, and then adds their events to the clock.
    /// Returns the follow-up events that this vnode creates to remove aliases and cancel duplicate
    /// increments.
    ///
    /// A row with neither a new event nor a new version is skipped. Rows travel with all of their
    /// events that this vnode may lack, so such a row has no new information. A join would only
    /// leave a context behind that no log entry settles.
    pub fn absorb(
        &mut self,
        hlc: Hlc,
        bundle: &Bundle,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        self.absorber().absorb(hlc, bundle, stage)
    }
}

/// Merges whole rows into a vnode. This file handles pulls, and `full_sync.rs` handles full syncs.
pub(super) struct Absorber<'a> {
    pub(super) state: &'a mut State,
    pub(super) full_sync: &'a mut FullSync,
    pub(super) missing_causes: &'a mut MissingCauses,
}

impl Absorber<'_> {
    fn absorb(
        &mut self,
        hlc: Hlc,
        bundle: &Bundle,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        let events = bundle.events.iter();
        let missing = events.filter(|event| !self.state.clock.contains(event.dot));
        let missing: BTreeSet<&RowKey> = missing.map(|event| &event.row).collect();
        let brings_something = |keyed: &KeyedRow| {
            let mut shown = keyed.row.versions().keys();
            missing.contains(&keyed.key) || shown.any(|&dot| !self.state.clock.contains(dot))
        };
        let trimmed = self.context_for(&bundle.trimmed, bundle);
        let rows = self.join_rows(bundle, &trimmed, brings_something, stage)?;
        if !rows.is_empty() {
            self.missing_causes.add(bundle, &self.state.clock, stage);
        }
        self.state.join_records(&bundle.records, stage)?;
        let own_changes = self.put_joined(hlc, bundle, rows, stage)?;
        self.add_held_back(stage);
        if let Some(sync) = self
            .full_sync
            .progress()
            .filter(|sync| !sync.lacks_contexts())
            && !bundle.rows.is_empty()
        {
            // The pull may have brought events of the sync that the sender still logs. Store the
            // progress with the new clock. Otherwise a restart would attribute these events to an
            // older release, and abandon the sync.
            sync.store(self.state.id, &self.state.clock, stage);
        }
        Ok(own_changes)
    }

    /// Returns the context for the rows of a bundle whose sender has `trimmed` some events.
    ///
    /// Each joined row stores this context until the row is settled, so the context must have few
    /// ranges. The gaps between the missing events are closed with events that both owners have
    /// seen.
    pub(super) fn context_for(&self, trimmed: &DotSet, bundle: &Bundle) -> Context {
        let seen = self.state.clock.dots();
        let mut dots = trimmed.difference(seen).intersection(bundle.bases.dots());
        let mut hull = DotSet::default();
        for actor in dots.actors() {
            hull.insert_range(actor, 1, dots.last(actor));
        }
        dots.join(&hull.intersection(seen));
        Context::of(dots)
    }

    /// Joins the selected rows of a bundle with the local rows, without staging anything. `trimmed`
    /// holds the events that the rows reflect, but that the sender no longer logs.
    pub(super) fn join_rows(
        &self,
        bundle: &Bundle,
        trimmed: &Context,
        selects: impl Fn(&KeyedRow) -> bool,
        stage: &Stage<'_>,
    ) -> Result<BTreeMap<RowKey, Row>, SourceError> {
        let mut rows = BTreeMap::new();
        let own = bundle
            .rows
            .iter()
            .filter(|row| self.state.rows.owns(&row.key));
        for KeyedRow { key, row } in own.filter(|row| selects(row)) {
            rows.insert(key.clone(), self.joined(key, row, bundle, trimmed, stage)?);
        }
        for event in &bundle.events {
            // If the event's version is absent from the joined row, the version was removed. The
            // row's context must keep the dot until the clock's bases cover it (I2).
            if let Some(row) = rows.get_mut(&event.row)
                && event.has_version()
                && !row.versions().contains_key(&event.dot)
            {
                let mut context = row.context().clone();
                context.insert(event.dot);
                row.set_context(context);
            }
        }
        Ok(rows)
    }

    /// Stages joined rows, and adds their events to the clock, the event log and the records.
    /// Returns the follow-up events that remove aliases and cancel duplicate increments.
    pub(super) fn put_joined(
        &mut self,
        hlc: Hlc,
        bundle: &Bundle,
        mut rows: BTreeMap<RowKey, Row>,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        debug_assert!(
            rows.keys().all(|key| self.state.rows.owns(key)),
            "rows of other partitions were filtered out"
        );
        // An alias may have overwritten a trimmed event, whose record only a full sync brings.
        let seen_before = (!bundle.trimmed.is_empty()).then(|| self.state.clock.clone());
        // An event whose row did not come along is not reflected here, and stays missing.
        let is_new =
            |event: &&Event| rows.contains_key(&event.row) && !self.state.clock.contains(event.dot);
        let new: Vec<&Event> = bundle.events.iter().filter(is_new).collect();
        new.iter()
            .for_each(|event| self.state.clock.insert(event.dot));
        // If a version came without its event, the sender has trimmed the event, which was once
        // durable on every owner. The local row now reflects the event, so the clock gets the dot.
        let mut trimmed = DotSet::default();
        for (key, row) in &rows {
            // A clear does not wait for the end of a full sync: the source resends the clear with
            // each page of its range until this clock has the dot.
            let waits = |dot| key.leaf() != Leaf::Cleared && self.full_sync.adds_at_end(dot);
            let unseen = row.versions().keys().copied();
            let unseen = unseen.filter(|&dot| !self.state.clock.contains(dot) && !waits(dot));
            unseen.for_each(|dot| trimmed.insert(dot));
        }
        self.state.expect_trimmed(&trimmed, stage)?;
        self.state.add_unlogged(&trimmed, stage);
        let mut before = BTreeMap::new();
        for (key, row) in &mut rows {
            before.insert(key.clone(), stage.row(key)?);
            row.strip(&self.state.clock);
            self.state.put_row(key, row, stage);
        }
        for event in &new {
            let row = rows.get(&event.row);
            let is_unsettled = row.is_some_and(|row| !row.context().is_empty());
            self.state.log_event(
                event,
                EntryFlags {
                    is_unsettled,
                    ..EntryFlags::default()
                },
                stage,
            );
        }
        self.state.record_events(&new, stage)?;
        let mut own_changes = Vec::new();
        let mut by_row: BTreeMap<&RowKey, Vec<&Event>> = BTreeMap::new();
        for event in &new {
            by_row.entry(&event.row).or_default().push(event);
        }
        let sent = bundle.rows.iter();
        let sent = sent.filter(|keyed| self.state.records.may_have_aliases(&keyed.key));
        let sent: BTreeMap<&RowKey, &Row> = sent.map(|keyed| (&keyed.key, &keyed.row)).collect();
        let mut duplicates = BTreeSet::new();
        // The contexts of rows without a new event. No log entry will settle these rows.
        let mut unsettled = DotSet::default();
        for (key, before) in &before {
            let theirs = sent.get(key).map(|row| filled(row, bundle));
            let of_row = by_row.remove(key).unwrap_or_default();
            if let Some(seen) = seen_before.as_ref().filter(|_| theirs.is_some()) {
                self.full_sync.note_undecided(key, before, seen);
            }
            if let Some(row) = rows.get(key).filter(|_| of_row.is_empty()) {
                unsettled.join(row.context().dots());
            }
            let change = RowChange {
                key,
                before,
                events: &of_row,
                write: None,
                theirs: theirs.as_ref(),
            };
            let state = &mut *self.state;
            (state.records).keep_early_evidence(&change, &rows[key], &state.clock, stage)?;
            own_changes.extend(self.state.remove_aliases(hlc, &change, stage)?);
            duplicates.extend(self.state.duplicates_in(&change, stage)?);
        }
        debug_assert!(by_row.is_empty(), "every new event came with its row");
        self.settle_later(&unsettled, stage);
        own_changes.extend(self.state.cancel_duplicates_of(hlc, duplicates, stage)?);
        Ok(own_changes)
    }

    /// Schedules a settle pass for rows that keep `context`. The events of the context may arrive
    /// with a full sync, or with a later pull from an owner that still logs them.
    pub(super) fn settle_later(&mut self, context: &DotSet, stage: &mut Stage<'_>) {
        if !context.is_empty() {
            self.full_sync.note_context();
            mutant!(PulledContextStays => return);
            let pass = self.full_sync.settle_pass();
            pass.defer(self.state.id, context, self.state.clocks(), stage);
        }
    }

    /// Joins the local row with `theirs`, after filling each row's context with its owner's clock.
    ///
    /// The filled contexts cover everything that either owner has seen, including events of other
    /// rows and events that may yet be lost. So the result keeps only the two stored contexts and
    /// the dots of the versions that the join drops. The other relevant events come with the
    /// bundle. The `trimmed` events cannot, and so also go into the context.
    pub(super) fn joined(
        &self,
        key: &RowKey,
        theirs: &Row,
        bundle: &Bundle,
        trimmed: &Context,
        stage: &Stage<'_>,
    ) -> Result<Row, SourceError> {
        mutant!(RepairOverwrites => return Ok(theirs.clone()));
        let mine = self.state.rows.get(key, &self.state.clock, stage)?;
        let kept = kept_clear(key, &mine, theirs);
        let mut joined = mine.clone();
        joined.fill(&self.state.clock);
        joined.join(&filled(theirs, bundle));
        let mut context = mine.context().clone();
        context.join(theirs.context());
        context.join(trimmed);
        let both = mine.versions().keys().chain(theirs.versions().keys());
        let dropped = both.filter(|dot| !joined.versions().contains_key(dot));
        dropped.for_each(|&dot| context.insert(dot));
        // The sender may have forgotten a clear that this vnode must still show. Undo that removal.
        if !kept.is_empty() {
            let removed = context.dots().difference(versions_of(&kept).dots());
            context = Context::of(removed);
        }
        joined.set_context(context);
        joined.join(&kept);
        Ok(joined)
    }
}

/// Returns a row of a bundle filled with the clock of its sender.
fn filled(row: &Row, bundle: &Bundle) -> Row {
    mutant!(BareContainer => return super::wrong::without_context(row));
    let mut row = row.clone();
    row.fill(&bundle.bases);
    row
}
