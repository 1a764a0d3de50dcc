//! Applies the rules of [`crate::retries`] to a vnode: expires records, cancels duplicate
//! increments and removes aliases.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::event::Event;
use crate::base::keys::{Bounds, RowKey};
use crate::base::lifetimes::is_hidden;
use crate::base::messages::{Change, KeyedRow};
use crate::base::storage::{SourceError, Stage, Table, decode_keyed};
use crate::mutants::{Mutant, is_active, mutant};
use crate::vnode::core::state::EventOrigin;
use crate::vnode::core::write::share_of;
use crate::vnode::core::{Conditions, Limits, State, Vnode};
use crate::vnode::counters::rights::has_orphaned_duplicate;
use crate::vnode::journal::Journal;
use crate::vnode::retries::{
    Cancellation, FinishedReports, Increment, Record, RowChange, cancellations, has_aliases,
};
use common::time::Time;
use crdt::dots::DotSet;
use crdt::kinds::{Leaf, cleared, counter};
use crdt::{Context, Dot, Hlc, OpId, Row};

impl Vnode {
    /// Returns the number of operation records, both stored and deferred.
    pub fn records(&self) -> u64 {
        self.state.records.count() + self.deferred_records() as u64
    }

    pub(crate) fn stored_records(&self) -> u64 {
        self.state.records.count()
    }

    /// Returns the number of records that only the event log holds.
    pub fn deferred_records(&self) -> usize {
        self.state.records.deferred_count()
    }

    /// Forgets the records of finished operations whose events every owner holds durably. Returns
    /// how many.
    pub(crate) fn forget_finished(&mut self, reports: &FinishedReports) -> usize {
        if self.deferred_records() == 0 {
            return 0;
        }
        let durable = self.state.owners.durable_everywhere();
        self.state.records.forget_finished(&durable, reports)
    }

    /// Takes back duplicates in bounded counters, and cancels duplicate increments that arrived
    /// without their events (*single effect*). Checks a bounded number of operations; the next call
    /// continues. Returns the new events.
    pub fn cancel_duplicates(
        &mut self,
        hlc: Hlc,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        mutant!(RecordOutsideBatch => self.state.records.write_late(stage));
        mutant!(DuplicateKept => return Ok(Vec::new()));
        let mut changes = Vec::new();
        for id in self.state.records.duplicates.next_open() {
            let Some(record) = self.state.records.get(id, stage)? else {
                self.state.records.duplicates.remove_unrecorded(id);
                continue;
            };
            if self.is_dropped_operation(&record) {
                self.state.counters.release_duplicates(&record);
                self.state.records.duplicates.resolve(id);
                continue;
            }
            let taken_back =
                self.rights_writer()
                    .take_back_duplicates(id, &record, hlc, stage, &mut changes)?;
            if self
                .state
                .cancel_increments(hlc, &record, stage, &mut changes)?
                && taken_back
            {
                self.state.records.duplicates.resolve(id);
            }
        }
        Ok(changes)
    }

    /// Starts the ageing of the records whose events have arrived since the last call.
    pub fn age_records(&mut self, now: Time, limits: &Limits) {
        (self.state.records).age(self.state.clock.dots(), now, limits.retry_window);
    }

    /// Returns true if the event is so old that its operation can no longer be retried.
    pub(crate) fn has_outlived_retries(&self, dot: Dot, now: Time, limits: &Limits) -> bool {
        self.state.records.is_old(dot, now, limits.retry_window)
    }

    /// Returns a lower bound on the terms of the strong writes that may still be retried.
    pub(crate) fn least_retried_term(&self) -> u32 {
        self.state.records.least_term()
    }

    /// Returns when to look for expired records next; `None` without records.
    pub(crate) fn next_record_sweep(&self, limits: &Limits) -> Option<Time> {
        self.state.records.next_sweep(limits.retry_window)
    }

    /// Returns when the last sweep of the records ended; `None` without records.
    pub(crate) fn records_swept_at(&self) -> Option<Time> {
        self.state.records.swept_at()
    }

    /// Returns when a journal, an expiring version or a lifetime next needs a sweep, in
    /// milliseconds since the Unix epoch.
    pub(crate) fn next_sweep_ms(&self) -> Option<u64> {
        let journals = self.state.journals.iter().map(Journal::next_due_ms);
        journals
            .chain(self.state.rows.expiry.next_expiry_ms())
            .chain(self.state.rows.lifetimes.next_due_ms())
            .chain(self.overflow().first_ms())
            .min()
    }

    /// Runs a step of the sweep for expired records. Returns the number of records removed.
    ///
    /// An expired record stays while an owner may lack any of its events: that owner may hold the
    /// same operation under other dots, which would count twice (*recorded*). Once the log is
    /// truncated, this holds only for the records of retries and for
    /// [spare](Conditions::spare_records) records. Beyond half of the record limit, only the
    /// records of retries stay.
    pub fn sweep_records(
        &mut self,
        now: Time,
        limits: &Limits,
        conditions: &Conditions,
        stage: &mut Stage<'_>,
    ) -> Result<usize, SourceError> {
        self.sweep_records_with(&FinishedReports::default(), now, limits, conditions, stage)
    }

    /// Like [`Self::sweep_records`], but keeps no spare records of the operations in `reports`.
    pub(super) fn sweep_records_with(
        &mut self,
        reports: &FinishedReports,
        now: Time,
        limits: &Limits,
        conditions: &Conditions,
        stage: &mut Stage<'_>,
    ) -> Result<usize, SourceError> {
        let window = limits.retry_window;
        let index = |id, record: &Record| {
            (self.cuts.increments).insert_record(id, record, &self.cuts.retries);
        };
        let seen = self.state.clock.dots();
        let mut expired = (self.state.records).next_expired(seen, now, window, stage, index)?;
        let State {
            records,
            owners,
            clock,
            ..
        } = &mut self.state;
        if conditions.spare_records == 0 && owners.are_covered_by(clock) {
            // The absent node is back, but its full sync may take hours.
            let lacked = clock.dots().difference(&owners.durable_everywhere());
            records.spare.retain(&lacked);
        }
        let has_room = records.count() < limits.records / 2;
        if has_room {
            expired.retain(|(id, record)| {
                reports.contains(*id) || !records.spare.keep(record, conditions.spare_records)
            });
        }
        let clocks = self.state.clocks();
        expired.retain(|(_, record)| {
            let is_awaited =
                |dot| self.cuts.retries.contains(dot) || (has_room && clocks.is_logged(dot));
            !record.applied.dots().any(is_awaited)
                && !self.state.counters.needs_record(record, clocks)
                && (!has_orphaned_duplicate(record, clocks) || self.is_dropped_operation(record))
        });
        for (id, record) in &expired {
            self.state.counters.forget_operation(*id, record);
        }
        let removed = expired.len();
        self.state.records.remove(expired, stage);
        Ok(removed)
    }
}

impl State {
    /// Records what a client's write shows about the versions that it leaves in its row.
    pub(super) fn keep_early_evidence(
        &mut self,
        change: &RowChange<'_>,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        let after = stage.row(change.key)?;
        (self.records).keep_early_evidence(change, &after, &self.clock, stage)
    }

    /// Removes the versions that have lost an alias in `change` (*removed together*). Returns the
    /// new events.
    pub(crate) fn remove_aliases(
        &mut self,
        hlc: Hlc,
        change: &RowChange<'_>,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        let key = change.key;
        if !self.records.may_have_aliases(key) {
            return Ok(Vec::new());
        }
        if let Some(range) = key.cleared() {
            return self.remove_cleared_aliases(hlc, key, &range, stage);
        }
        let after = self.rows.get(key, &self.clock, stage)?;
        // A version that waits for the purge is gone, so no alias has to stay in its place.
        let before = &match is_active(Mutant::AliasStaysForCleared) {
            true => change.before.clone(),
            false => (self.rows).without_cleared(key, change.before.clone(), &self.clock),
        };
        let change = RowChange { before, ..*change };
        let outdated = (self.records).outdated_aliases(&change, &after, &self.clock, stage)?;
        if outdated.is_empty() {
            return Ok(Vec::new());
        }
        debug_assert!(
            outdated
                .dots()
                .iter()
                .all(|dot| after.versions().contains_key(&dot)),
            "only aliases that are in the row are removed"
        );
        let removal = self.own_change(hlc, key, Row::delete(outdated), stage)?;
        Ok(vec![removal])
    }

    /// Removes the surviving aliases of the versions that a clear covers. The purge would do so
    /// later, but readers must not see the aliases until then.
    fn remove_cleared_aliases(
        &mut self,
        hlc: Hlc,
        clear: &RowKey,
        (from, to): &Bounds,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        mutant!(ClearSparesAliases => return Ok(Vec::new()));
        let removed = cleared::removed(&stage.row(clear)?).unwrap_or_default();
        let uncovered = self.records.duplicates.dots().difference(&removed);
        let found = self
            .log
            .search(&uncovered, &self.clock, EVENTS_PER_CLEAR, stage)?;
        let rows = found.events.into_iter().map(|event| event.row);
        let is_within = |row: &RowKey| (&from[..]..&to[..]).contains(&row.as_bytes());
        let mut rows: BTreeSet<RowKey> = rows.filter(is_within).collect();
        rows.extend(rows_with(&found.unlogged, (from, to), stage)?);
        let theirs = Row::delete(Context::of(removed));
        let mut removals = Vec::new();
        for key in rows.iter().filter(|row| has_aliases(row.leaf())) {
            let change = RowChange {
                key,
                before: &stage.row(key)?,
                events: &[],
                write: None,
                theirs: Some(&theirs),
            };
            removals.extend(self.remove_aliases(hlc, &change, stage)?);
        }
        Ok(removals)
    }

    /// Cancels the duplicate increments that records alone have revealed, up to a bounded number.
    /// Returns the events.
    pub(super) fn cancel_open_duplicates(
        &mut self,
        hlc: Hlc,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        mutant!(DuplicateKept => return Ok(Vec::new()));
        mutant!(SyncedDuplicatesWait => return Ok(Vec::new()));
        let open = self.records.duplicates.next_open();
        self.cancel_duplicates_of(hlc, open, stage)
    }

    /// Returns true if the row may be a share with a duplicated increment.
    pub(super) fn may_count_twice(&self, key: &RowKey) -> bool {
        mutant!(DuplicateKept => return false);
        let duplicates = &self.records.duplicates;
        key.leaf() == Leaf::Share && duplicates.in_share(key, 1, u64::MAX).next().is_some()
    }

    /// Returns the duplicated operations to recheck after `change` has incremented or reset a
    /// share.
    pub(super) fn duplicates_in(
        &self,
        change: &RowChange<'_>,
        stage: &Stage<'_>,
    ) -> Result<Vec<OpId>, SourceError> {
        let key = change.key;
        if !self.may_count_twice(key) {
            return Ok(Vec::new());
        }
        let before = share_of(key, change.before)?;
        let after = share_of(key, &stage.row(key)?)?;
        // A new reset may affect every increment since the previous reset. Otherwise only the new
        // increments need a check.
        let unchanged = match before.reset_part() == after.reset_part() {
            true => before.added().upto,
            false => before.reset_part().upto,
        };
        let duplicates = &self.records.duplicates;
        let changed = duplicates.in_share(key, unchanged.saturating_add(1), after.added().upto);
        let entered = change
            .events
            .iter()
            .filter_map(|event| Some(event.operation?.id));
        Ok(changed
            .chain(entered.filter(|&id| duplicates.contains(id)))
            .collect())
    }

    /// Cancels the duplicate increments of some operations. Returns the events. Each check covers
    /// all counters of an operation, so callers name an operation once for a whole message.
    pub(super) fn cancel_duplicates_of(
        &mut self,
        hlc: Hlc,
        operations: impl IntoIterator<Item = OpId>,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        let mut changes = Vec::new();
        for id in operations {
            if let Some(record) = self.records.get(id, stage)? {
                self.cancel_increments(hlc, &record, stage, &mut changes)?;
            }
        }
        Ok(changes)
    }

    /// Cancels the duplicate increments of an operation, and appends the new events to `changes`.
    /// Returns false if some application has yet to arrive.
    fn cancel_increments(
        &mut self,
        hlc: Hlc,
        record: &Record,
        stage: &mut Stage<'_>,
        changes: &mut Vec<Change>,
    ) -> Result<bool, SourceError> {
        let mut is_done = true;
        for increment in &record.increments {
            let now_ms = hlc.milliseconds();
            for cancellation in cancellations(record, increment, now_ms, &self.clock, stage)? {
                let Cancellation::Write {
                    row,
                    share,
                    over,
                    cause,
                } = cancellation
                else {
                    is_done = false;
                    continue;
                };
                let first = self.next_dot();
                let last = Dot::new(first.actor, first.counter + 1);
                let cancelled = Row::write(first, counter::version(&share, hlc, None), over);
                // The second event changes nothing, but makes the winning share travel with the
                // cancellation (*cause first*). That event covers its own dot, because an event of
                // a share is otherwise expected to show in the row.
                let unchanged = Row::delete(Context::of(DotSet::from_iter([last])));
                for (dot, row, delta) in [(first, row, cancelled), (last, cause, unchanged)] {
                    let before = stage.row(&row)?;
                    let event = Event {
                        dot,
                        row,
                        first: first.counter,
                        last: last.counter,
                        hlc,
                        operation: None,
                        covers: DotSet::default(),
                    };
                    self.apply(&event, before, &delta, EventOrigin::Other, stage);
                    changes.push(Change { event, delta });
                }
            }
        }
        Ok(is_done)
    }

    /// Returns the excess that uncancelled duplicates add to each counter, by the head of its rows.
    /// Backups need this: taking back a duplicate in a bounded counter waits for every owner, and a
    /// backup must not.
    pub(super) fn counted_twice(
        &self,
        now_ms: u64,
        stage: &Stage<'_>,
    ) -> Result<BTreeMap<Vec<u8>, i64>, SourceError> {
        let mut sums: BTreeMap<Vec<u8>, i64> = BTreeMap::new();
        mutant!(DuplicateBackedUp => return Ok(sums));
        // An operation is resolved here once this node has nothing to do, although the maker of a
        // duplicate spend may not have taken it back yet.
        let open = self.records.duplicates.open();
        for id in BTreeSet::from_iter(open.chain(self.counters.all_counting_twice())) {
            let Some(record) = self.records.get(id, stage)? else {
                continue;
            };
            for increment @ Increment { place, row, amount } in &record.increments {
                let mut here = record
                    .applied
                    .at_offset(*place)
                    .filter(|&dot| self.clock.contains(dot));
                let first = here.next();
                for dot in here {
                    let counts = if row.leaf() == Leaf::Share {
                        let key = record.share_of(increment, dot);
                        let share = share_of(&key, &stage.row(&key)?)?;
                        let counting = first.map(|first| record.share_of(increment, first));
                        share.added().upto >= dot.counter
                            && !share.is_settled(dot.counter)
                            && !is_hidden(&key, now_ms, stage)?
                            && !counting.map_or(Ok(false), |key| is_hidden(&key, now_ms, stage))?
                    } else {
                        !record.taken_back.contains(&dot)
                    };
                    if counts {
                        let sum = sums.entry(row.head().to_vec()).or_default();
                        *sum = sum.saturating_add(*amount);
                    }
                }
            }
        }
        Ok(sums)
    }
}

/// Searches a range for the rows with a version of the `trimmed` events, which the log no longer
/// names.
fn rows_with(
    trimmed: &DotSet,
    (from, to): (&[u8], &[u8]),
    stage: &Stage<'_>,
) -> Result<Vec<RowKey>, SourceError> {
    let mut rows = Vec::new();
    mutant!(ClearMissesTrimmedAliases => return Ok(rows));
    if trimmed.is_empty() {
        return Ok(rows);
    }
    let step = stage.step(Table::Data, from, to, EVENTS_PER_CLEAR)?;
    for (key, stored) in step.entries.iter() {
        let KeyedRow { key, row } = decode_keyed(key, stored)?;
        if row.versions().keys().any(|&dot| trimmed.contains(dot)) {
            rows.push(key);
        }
    }
    Ok(rows)
}

/// The most log entries, and rows, that a clear reads to find aliases. The purge finds the rest.
const EVENTS_PER_CLEAR: usize = 4_096;
