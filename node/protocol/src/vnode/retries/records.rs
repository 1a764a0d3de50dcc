//! Stores and expires a vnode's operation records. This keeps the [invariant](super) *recorded*.
//!
//! A record lists every span of dots under which an operation was applied ([`crdt::Applications`]).
//! The record is written in the same batch as the effect and travels with the dots, so every
//! replica that has the effect has the record.
//!
//! A first attempt that changes nothing leaves no record, and its id stays unused. A retry always
//! leaves a record, because the first attempt may still arrive.
//!
//! A record expires two retry windows after this vnode learnt of the operation or started, and a
//! periodic sweep then removes it. Later retries are not recognised. A record stays longer while an
//! increment still counts twice, or while this node's increment of a bounded counter may have an
//! unknown duplicate.
//!
//! An operation that its client reports as finished cannot be retried. Such a record is never
//! stored, and disappears with the operation's log entries (`deferred`).

use std::borrow::Cow;
use std::ops::ControlFlow;

use crate::base::event::Event;
use crate::base::keys::{
    duplicate_key, duplicate_range, record_key, record_of_duplicate_key, vnode_end, vnode_prefix,
};
use crate::base::messages::KeyedRecord;
use crate::base::storage::{Source, SourceError, Stage, Table};
use crate::mutants::mutant;
use crate::vnode::retries::ages::Ages;
use crate::vnode::retries::deferred::{Deferred, Ranges, hull};
use crate::vnode::retries::duplicates::Duplicates;
#[cfg(feature = "mutants")]
use crate::vnode::retries::late_records::LateRecords;
use crate::vnode::retries::newest::Newest;
use crate::vnode::retries::spare_records::SpareRecords;
use crate::vnode::retries::{FinishedReports, Record, RetryWindow};
use common::time::Time;
use crdt::codec::{DecodeError, Decoder};
use crdt::dots::DotSet;
use crdt::{Dot, OpId};
use ring::VnodeId;

/// Access to a vnode's stored records, with their in-memory indexes and the state of the sweep.
#[derive(Debug)]
pub(crate) struct Records {
    pub(super) vnode: VnodeId,
    /// The number of stored records. After recovery from a summary, an estimate until the first
    /// sweep ends.
    count: u64,
    /// How many records lie before `sweep_from`.
    passed: u64,
    /// Whether the store has a marker for each duplicated operation.
    are_duplicates_marked: bool,
    pub(crate) duplicates: Duplicates,
    pub(crate) spare: SpareRecords,
    deferred: Deferred,
    /// Rules out lookups of stored records. Deferred records are not included.
    newest: Newest,
    /// Rebuilt by the current sweep to replace `newest`, which drops clients without records.
    next_newest: Newest,
    /// The key at which the sweep continues; empty between sweeps.
    sweep_from: Vec<u8>,
    /// When the last sweep ended.
    swept: Option<Time>,
    ages: Ages,
    /// The findings of the last complete sweep. `finding` collects for the current sweep.
    found: Findings,
    finding: Findings,
    #[cfg(feature = "mutants")]
    pub(super) late: LateRecords,
}

/// Facts that a sweep collects while looking for expired records.
#[derive(Debug, Default)]
struct Findings {
    /// The dots of records that arrived without their events. These dots are not in the clock, but
    /// must age too, or the records would never expire.
    strays: DotSet,
    /// The least term in which a strong write that may still be retried was proposed.
    least_term: u32,
}

type Recorded = (OpId, Record);

impl Records {
    /// Rebuilds the indexes from the store. If a summary says `about` how many records there are,
    /// only the records of duplicated operations are read.
    pub(crate) fn recover(
        vnode: VnodeId,
        about: Option<u64>,
        source: &dyn Source,
    ) -> Result<Self, SourceError> {
        let mut records = Self {
            vnode,
            count: 0,
            passed: 0,
            are_duplicates_marked: about.is_some(),
            duplicates: Duplicates::default(),
            spare: SpareRecords::default(),
            deferred: Deferred::default(),
            newest: Newest::default(),
            next_newest: Newest::default(),
            sweep_from: Vec::new(),
            swept: None,
            ages: Ages::default(),
            found: Findings::default(),
            finding: Findings::default(),
            #[cfg(feature = "mutants")]
            late: LateRecords::default(),
        };
        if let Some(about) = about {
            // A count of 0 would never start the sweep that corrects the estimate.
            records.count = about.max(1);
            records.newest = Newest::unknown();
            records.recover_duplicates(source)?;
            return Ok(records);
        }
        let from = vnode_prefix(vnode);
        let to = vnode_end(vnode);
        source.try_scan(Table::Records, &from, &to, &mut |key, value| {
            let (id, record) = decode(key, value)?;
            records.count += 1;
            records.newest.note(id);
            records.note_duplicates(id, &record);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(records)
    }

    fn recover_duplicates(&mut self, source: &dyn Source) -> Result<(), SourceError> {
        let (from, to) = duplicate_range(self.vnode);
        let markers = Stage::new(source).range(Table::Meta, &from, &to, usize::MAX)?;
        for key in markers
            .iter()
            .map(|(marker, _)| record_of_duplicate_key(marker))
        {
            if let Some(value) = source.get(Table::Records, key)? {
                let (id, record) = decode(key, &value)?;
                self.note_duplicates(id, &record);
            }
        }
        Ok(())
    }

    /// Restores the deferred records that recovery found in the log, except any stored since.
    pub(crate) fn recover_deferred(
        &mut self,
        logged: Deferred,
        source: &dyn Source,
    ) -> Result<(), SourceError> {
        mutant!(DeferredRecordLostAtStart => return Ok(()));
        self.deferred = logged;
        for id in Vec::from_iter(self.deferred.after(None).map(|(id, _)| id)) {
            if source
                .get(Table::Records, &record_key(self.vnode, id))?
                .is_some()
            {
                self.deferred.remove(id);
            }
        }
        Ok(())
    }

    /// Starts to keep a marker for each duplicated operation, so that recovery need not scan all
    /// records.
    pub(crate) fn mark_duplicates(&mut self, stage: &mut Stage<'_>) {
        if !std::mem::replace(&mut self.are_duplicates_marked, true) {
            self.duplicates
                .operations()
                .for_each(|id| self.put_marker(id, stage));
        }
    }

    fn put_marker(&self, id: OpId, stage: &mut Stage<'_>) {
        mutant!(SummaryForgetsDuplicates => return);
        if self.are_duplicates_marked {
            debug_assert!(
                self.duplicates.contains(id),
                "a marked operation is indexed, or its marker would leak"
            );
            stage.put(Table::Meta, duplicate_key(self.vnode, id), Vec::new());
        }
    }

    /// Counts a newly stored record. If the sweep has passed its key, the sweep's tally grows too.
    fn count_new(&mut self, id: OpId) {
        self.count += 1;
        let is_passed = !self.sweep_from.is_empty() && record_key(self.vnode, id) < self.sweep_from;
        self.passed += u64::from(is_passed);
    }

    /// Returns the number of stored records, which excludes deferred records.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn deferred_count(&self) -> usize {
        self.deferred.len()
    }

    /// Reads the record of an operation from the store, or rebuilds a deferred record from the log.
    pub(crate) fn get(&self, id: OpId, stage: &Stage<'_>) -> Result<Option<Record>, SourceError> {
        mutant!(RecordOutsideBatch => if self.late.has(id) { return Ok(self.late.get(id)) });
        if let Some(span) = self.deferred.get(id) {
            return span.record(self.vnode, stage);
        }
        if self.newest.is_new(id) {
            return Ok(None);
        }
        let key = record_key(self.vnode, id);
        let stored = stage.get(Table::Records, &key)?;
        stored.map(|bytes| decode_record(&key, &bytes)).transpose()
    }

    /// Defers the record of an operation that has none yet. `event` is any event of the operation,
    /// and the caller must log all its events.
    pub(crate) fn defer(&mut self, id: OpId, event: &Event) {
        mutant!(NoRecord => return);
        debug_assert_eq!(
            event.operation.map(|operation| operation.id),
            Some(id),
            "a deferred record points to its own operation's events"
        );
        self.deferred.insert(id, event);
    }

    /// Forgets the deferred records of finished operations whose events every owner holds durably.
    /// Returns how many.
    pub(crate) fn forget_finished(&mut self, durable: &DotSet, reports: &FinishedReports) -> usize {
        self.deferred
            .remove_finished(durable, |id| reports.contains(id))
    }

    /// Prepares to trim `dots` from the log, by storing the deferred records that depend on these
    /// entries (*recorded*). Stops after about `limit` entries. Returns the dots that are now safe
    /// to trim.
    pub(crate) fn store_deferred(
        &mut self,
        dots: DotSet,
        limit: usize,
        stage: &mut Stage<'_>,
    ) -> Result<DotSet, SourceError> {
        mutant!(DeferredRecordTrimmed => return Ok(dots));
        if dots.is_empty() {
            return Ok(dots);
        }
        let all = self.deferred.after(None);
        let ranges = Ranges::of(&dots);
        let mut due = all.filter(|(_, span)| ranges.overlap(*span).is_some());
        let (mut now, mut left) = (Vec::new(), limit);
        while left > 0
            && let Some((id, span)) = due.next()
        {
            left = left.saturating_sub(span.len());
            now.push((id, span));
        }
        let later = hull(due.map(|(_, span)| span));
        for (id, span) in now {
            match span.record(self.vnode, stage)? {
                Some(record) => self.stage(id, &record, stage),
                None => _ = self.deferred.remove(id),
            }
        }
        Ok(dots.difference(&later))
    }

    /// Returns a superset of the dots of all deferred records. Recovery must read their entries.
    pub(crate) fn deferred_dots(&self) -> DotSet {
        hull(self.deferred.after(None).map(|(_, span)| span))
    }

    /// Returns the deferred records after `id`, in order and encoded for another owner.
    pub(crate) fn deferred_after<'a>(
        &'a self,
        id: Option<OpId>,
        stage: &'a Stage<'a>,
    ) -> impl Iterator<Item = Result<KeyedRecord, SourceError>> + 'a {
        self.deferred.after(id).filter_map(|(id, span)| {
            let keyed = |record: Record| KeyedRecord {
                key: record_key(self.vnode, id).into(),
                value: record.encode().into(),
            };
            let record = span.record(self.vnode, stage).transpose()?;
            Some(record.map(keyed))
        })
    }

    /// Adds events to the records of their operations, with a single read and write per request.
    /// Returns the records that have duplicates.
    pub(crate) fn enter(
        &mut self,
        events: &[&Event],
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Recorded>, SourceError> {
        let id_of = |event: &&Event| event.operation.map(|operation| operation.id);
        // A pull can interleave the events of two different requests with a reused id. Each request
        // must be judged as a whole, because a part of it can look like a retry of the other.
        let change_of = |event: &&Event| event.operation.map(|it| (it.id, it.digest));
        let mut events = Cow::from(events);
        if !events.is_sorted_by_key(change_of) {
            events.to_mut().sort_by_key(change_of);
        }
        let mut duplicates = Vec::new();
        for events in events.chunk_by(|a, b| change_of(a) == change_of(b)) {
            if let Some(id) = events.first().and_then(id_of) {
                let known = self.get(id, stage)?;
                let own = known
                    .as_ref()
                    .map(|known| known.without_reused_ids(self.vnode, events, stage))
                    .transpose()?;
                let events = own.as_deref().unwrap_or(events);
                duplicates.extend(self.enter_in(known, id, events, stage));
            }
        }
        Ok(duplicates)
    }

    /// Like [`Self::enter`], but skips the lookup: the caller knows that `id` has no record.
    pub(crate) fn enter_first(
        &mut self,
        id: OpId,
        events: &[&Event],
        stage: &mut Stage<'_>,
    ) -> Option<Recorded> {
        self.enter_in(None, id, events, stage)
    }

    fn enter_in(
        &mut self,
        known: Option<Record>,
        id: OpId,
        events: &[&Event],
        stage: &mut Stage<'_>,
    ) -> Option<Recorded> {
        mutant!(NoRecord => return None);
        debug_assert!(
            events
                .iter()
                .all(|event| event.operation.is_some_and(|operation| operation.id == id)),
            "a record gets only the events of its own operation"
        );
        let is_new = known.is_none();
        let mut record = known.or_else(|| Record::new(events.first()?))?;
        if is_new {
            self.count_new(id);
        }
        events.iter().for_each(|event| record.enter(event));
        self.write(id, record, stage)
    }

    /// Merges the records that another owner sent. Returns the changed records that have
    /// duplicates.
    ///
    /// Records that this release cannot decode are skipped. Retries of these operations go
    /// unrecognised, as after the retry window.
    pub(crate) fn join(
        &mut self,
        records: &[KeyedRecord],
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Recorded>, SourceError> {
        let prefix = vnode_prefix(self.vnode);
        let of_vnode = records.iter();
        let of_vnode = of_vnode.filter(|record| record.key.starts_with(&prefix));
        let mut duplicates = Vec::new();
        for KeyedRecord { key, value } in of_vnode {
            let Ok(id) = operation_of_key(key) else {
                continue;
            };
            let Ok(theirs) = Record::decode(value) else {
                continue;
            };
            let joined = match self.get(id, stage)? {
                // In a full sync, most records have already arrived with a row. For a reused id,
                // the local record stays.
                Some(ours) if ours == theirs || ours.has_id_reused_by(theirs.digest) => continue,
                Some(mut ours) => {
                    ours.join(theirs);
                    ours
                }
                None => {
                    self.count_new(id);
                    theirs
                }
            };
            duplicates.extend(self.write(id, joined, stage));
        }
        Ok(duplicates)
    }

    /// Stages and indexes a record. Returns the record if the operation has duplicates.
    pub(crate) fn write(
        &mut self,
        id: OpId,
        record: Record,
        stage: &mut Stage<'_>,
    ) -> Option<Recorded> {
        self.stage(id, &record, stage);
        let has_duplicates = self.note_duplicates(id, &record);
        if has_duplicates {
            self.put_marker(id, stage);
        }
        has_duplicates.then_some((id, record))
    }

    fn stage(&mut self, id: OpId, record: &Record, stage: &mut Stage<'_>) {
        if self.deferred.remove(id) {
            self.count_new(id);
        }
        self.newest.note(id);
        self.next_newest.note(id);
        debug_assert!(
            !self.newest.is_new(id),
            "lookups must not skip a stored record"
        );
        self.found.note_terms(record);
        self.finding.note_terms(record);
        mutant!(RecordOutsideBatch => return self.late.put(id, record));
        stage.put(Table::Records, record_key(self.vnode, id), record.encode());
    }

    /// Indexes the operation and returns true if its record has duplicates.
    fn note_duplicates(&mut self, id: OpId, record: &Record) -> bool {
        let has_duplicates = record.has_duplicates();
        if has_duplicates {
            self.duplicates
                .insert(id, &record.applied, &record.increments);
        }
        has_duplicates
    }

    /// Starts the ageing of any new events in `seen`.
    pub(crate) fn age(&mut self, seen: &DotSet, now: Time, window: RetryWindow) {
        let mut dots = Cow::Borrowed(seen);
        if !self.found.strays.is_empty() {
            dots.to_mut().join(&self.found.strays);
        }
        self.ages.note(&dots, now, window.record_life());
    }

    /// Returns true if the event is so old that its operation can no longer be retried.
    pub(crate) fn is_old(&self, dot: Dot, now: Time, window: RetryWindow) -> bool {
        self.ages.is_old(dot, now, window.record_life())
    }

    /// Returns a lower bound on the terms of the strong writes that may still be retried.
    pub(crate) fn least_term(&self) -> u32 {
        self.found.least_term
    }

    /// Returns when to look for expired records next; `None` without records.
    pub(crate) fn next_sweep(&self, window: RetryWindow) -> Option<Time> {
        let last = self.swept.filter(|_| self.sweep_from.is_empty());
        let next = last.map(|at| at.after(window.sweep_pause()));
        (self.count > 0).then(|| next.unwrap_or_default())
    }

    /// Returns when the last sweep ended; `None` without records.
    pub(crate) fn swept_at(&self) -> Option<Time> {
        (self.count > 0).then(|| self.swept.unwrap_or_default())
    }

    /// Returns true if a sweep is running that would take over a quarter of a record's life at two
    /// steps a second.
    pub(crate) fn must_hurry(&self, window: RetryWindow) -> bool {
        !self.sweep_from.is_empty()
            && 2 * self.count > RECORDS_PER_SWEEP as u64 * window.record_life().as_secs()
    }

    /// Returns true if no sweep is running and no duplicate is left to cancel.
    pub(crate) fn is_idle(&self) -> bool {
        (self.count == 0 || self.sweep_from.is_empty()) && !self.duplicates.has_open()
    }

    /// Advances the sweep by up to [`RECORDS_PER_SWEEP`] records. Returns the expired records that
    /// have no duplicate left to cancel. The caller decides which to remove. `visit` sees every
    /// record of the step.
    pub(crate) fn next_expired(
        &mut self,
        seen: &DotSet,
        now: Time,
        window: RetryWindow,
        stage: &Stage<'_>,
        mut visit: impl FnMut(OpId, &Record),
    ) -> Result<Vec<Recorded>, SourceError> {
        if self.sweep_from.is_empty() {
            self.next_newest = Newest::default();
            self.passed = 0;
            self.spare.begin_sweep();
            self.finding = Findings {
                strays: DotSet::default(),
                least_term: u32::MAX,
            };
        }
        let first = vnode_prefix(self.vnode).to_vec();
        let from = first.max(self.sweep_from.clone());
        let to = vnode_end(self.vnode);
        let step = stage.step(Table::Records, &from, &to, RECORDS_PER_SWEEP)?;
        let mut expired = Vec::new();
        for (key, value) in step.entries.iter() {
            let (id, record) = decode(key, value)?;
            self.next_newest.note(id);
            visit(id, &record);
            // A record is as old as the application that this vnode has known longest.
            let firsts = || record.applied.spans().map(|(first, _)| first);
            if !firsts().any(|dot| seen.contains(dot)) {
                firsts().for_each(|dot| self.finding.strays.insert(dot));
            }
            if !firsts().any(|dot| self.is_old(dot, now, window)) {
                self.finding.note_terms(&record);
            } else if !self.duplicates.is_open(id) {
                expired.push((id, record));
            }
        }
        self.passed += step.entries.len() as u64;
        if step.next.is_none() {
            // The sweep has seen every record, so its tallies replace the estimates.
            self.count = self.passed;
            self.swept = Some(now);
            self.found = std::mem::take(&mut self.finding);
            self.newest = std::mem::take(&mut self.next_newest);
        }
        self.sweep_from = step.next.unwrap_or_default();
        Ok(expired)
    }

    /// Deletes records that [`Self::next_expired`] returned, with their markers and index entries.
    pub(crate) fn remove(&mut self, expired: Vec<Recorded>, stage: &mut Stage<'_>) {
        self.count = self.count.saturating_sub(expired.len() as u64);
        self.passed = self.passed.saturating_sub(expired.len() as u64);
        for (id, record) in expired {
            debug_assert!(
                !self.duplicates.is_open(id),
                "a record stays while its operation may count twice"
            );
            stage.delete(Table::Records, record_key(self.vnode, id));
            if self.are_duplicates_marked && self.duplicates.contains(id) {
                stage.delete(Table::Meta, duplicate_key(self.vnode, id));
            }
            self.duplicates
                .remove(id, &record.applied, &record.increments);
        }
    }
}

impl Findings {
    fn note_terms(&mut self, record: &Record) {
        let terms = record
            .decisions
            .iter()
            .map(|decision| decision.ballot.term());
        self.least_term = terms.fold(self.least_term, u32::min);
    }
}

fn decode(key: &[u8], value: &[u8]) -> Result<Recorded, SourceError> {
    let id = operation_of_key(key).map_err(|error| SourceError::corrupt(key, error))?;
    Ok((id, decode_record(key, value)?))
}

fn decode_record(key: &[u8], value: &[u8]) -> Result<Record, SourceError> {
    Record::decode(value).map_err(|error| SourceError::corrupt(key, error))
}

/// Decodes the operation id that follows the vnode prefix in a record's key.
pub(crate) fn operation_of_key(key: &[u8]) -> Result<OpId, DecodeError> {
    let rest = key.get(5..).ok_or(DecodeError::Truncated {
        field: "record key",
    })?;
    let mut decoder = Decoder::new(rest);
    let id = OpId::decode(&mut decoder)?;
    decoder.finish()?;
    Ok(id)
}

/// The most records that a step of the sweep reads.
pub(crate) const RECORDS_PER_SWEEP: usize = 512;
