//! Absorbing whole rows of another owner, which come with their events in a [`Bundle`].

use std::collections::{BTreeMap, BTreeSet};

use crate::base::event::Event;
use crate::base::keys::RowKey;
use crate::base::log_entry::EntryFlags;
use crate::base::messages::{Bundle, Change, KeyedRow};
use crate::base::storage::{SourceError, Stage, versions_of};
use crate::mutants::mutant;
use crate::partition::retries::RowChange;
use crate::partition::transfer::{FullSync, MissingCauses};
use crate::partition::vnode::clears::purge::kept_clear;
use crate::partition::vnode::{State, Vnode};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Context, Hlc, Row};

impl Vnode {
    /// Joins the rows of a bundle and then adds their events to the clock: the end of every pull.
    /// Returns the events that this vnode makes itself in consequence, because of duplicates.
    ///
    /// A row that brings nothing new is skipped. All its events that this vnode may lack come with
    /// it, so it has nothing else to say. Joined all the same, it would leave a context behind that
    /// no entry of the event log settles.
    ///
    /// # Errors
    /// When the store cannot be read: the batch is given up.
    pub fn absorb(
        &mut self,
        hlc: Hlc,
        bundle: &Bundle,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        self.absorber().absorb(hlc, bundle, stage)
    }
}

/// Takes whole rows into a vnode: those of pulls here, and those of full syncs in `full_sync.rs`.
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
            self.missing_causes
                .add(&bundle.missing_causes, &self.state.clock, stage);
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
            // The sender may still log events of the sync. A restart must not take their arrival
            // for the work of an earlier version, which would give the sync up.
            sync.store(self.state.id, &self.state.clock, stage);
        }
        Ok(own_changes)
    }

    /// Returns the context for the rows of a bundle whose sender has `trimmed` some events.
    ///
    /// Each joined row stores this context until it is settled, so it must have few ranges. The
    /// gaps between the missing events are closed with events that both owners have seen.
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

    /// Joins the selected rows of a bundle with those of this vnode. `trimmed` are the events that
    /// the rows reflect and that cannot come with them. Nothing is staged yet.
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
            // A version that came and is not in the joined row was removed. The context of the row
            // must say so (I2) until the clock explains it.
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
    /// Returns the events that this vnode makes itself in consequence.
    pub(super) fn put_joined(
        &mut self,
        hlc: Hlc,
        bundle: &Bundle,
        mut rows: BTreeMap<RowKey, Row>,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        // An alias may have overwritten a trimmed event, whose record only a full sync brings.
        let seen_before = (!bundle.trimmed.is_empty()).then(|| self.state.clock.clone());
        // An event whose row did not come along is not reflected here, and stays missing.
        let is_new =
            |event: &&Event| rows.contains_key(&event.row) && !self.state.clock.contains(event.dot);
        let new: Vec<&Event> = bundle.events.iter().filter(is_new).collect();
        new.iter()
            .for_each(|event| self.state.clock.insert(event.dot));
        // A version whose event did not come along was trimmed by its sender, so every owner held
        // it durably once. From now on the row here reflects it.
        let mut trimmed = DotSet::default();
        for (key, row) in &rows {
            // The source repeats a clear with each page of its range until the clock has it.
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
        for (key, before) in &before {
            let theirs = sent.get(key).map(|row| filled(row, bundle));
            let of_row = by_row.remove(key).unwrap_or_default();
            if let Some(seen) = seen_before.as_ref().filter(|_| theirs.is_some()) {
                self.full_sync.note_undecided(key, before, seen);
            }
            let has_context = rows.get(key).is_some_and(|row| !row.context().is_empty());
            if has_context && of_row.is_empty() {
                self.full_sync.note_context();
            }
            let change = RowChange {
                key,
                before,
                events: &of_row,
                write: None,
                theirs: theirs.as_ref(),
            };
            own_changes.extend(self.state.remove_aliases(hlc, &change, stage)?);
            duplicates.extend(self.state.duplicates_in(&change, stage)?);
        }
        own_changes.extend(self.state.cancel_duplicates_of(hlc, duplicates, stage)?);
        Ok(own_changes)
    }

    /// Joins a row of this vnode with the same row of a bundle, each filled with the clock that
    /// belongs to it.
    ///
    /// The contexts of filled rows cover all that either owner has seen. Of that the joined row
    /// keeps only what concerns itself: the contexts that were stored, and the versions that the
    /// join drops. The rest is about other rows, and about events that may yet be lost; the events
    /// that matter come with the bundle. Those that the sender has trimmed cannot come, so they are
    /// kept in the context, too.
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
