//! The parts of a vnode that every event concerns, and how it changes them: its row, the clock, the
//! event log and the records change in one batch.

use bytes::Bytes;

use crate::base::event::{Event, Operation};
use crate::base::keys::RowKey;
use crate::base::log_entry::EntryFlags;
use crate::base::messages::{Change, KeyedRecord};
use crate::base::storage::{SourceError, Stage, versions_of};
use crate::mutants::mutant;
use crate::partition::counters::rights::{BoundedCounters, OwnRights};
use crate::partition::journal::Journals;
use crate::partition::owners::{Clocks, Owners};
use crate::partition::retries::{Record, Records};
use crate::partition::vnode::event_log::EventLog;
use crate::partition::vnode::rows::Rows;
#[cfg(feature = "mutants")]
use crate::partition::vnode::wrong;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Actor, Clock, Dot, Hlc, OpId, Row, Version};
use ring::VnodeId;

/// What all features of a vnode build on.
#[derive(Debug)]
pub(crate) struct State {
    pub(super) id: VnodeId,
    /// The name under which the vnode makes events, drawn again at each start.
    pub(super) actor: Actor,
    /// The events that the rows reflect.
    pub(super) clock: Clock,
    pub(super) rows: Rows,
    pub(super) log: EventLog,
    pub(super) journals: Journals,
    /// What is known of the clocks of the other owners.
    pub(super) owners: Owners,
    /// The records of operations, by which each counts once.
    pub(super) records: Records,
    /// Who may spend from bounded counters, and when.
    pub(super) counters: BoundedCounters,
}

/// What has made an event, as far as the event log cares.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EventOrigin {
    /// It is the first event of a retry that this vnode has coordinated.
    Retry,
    /// It belongs to an operation whose record is deferred.
    Deferred,
    Other,
}

impl State {
    /// Applies a new event: joins its delta into the row, which is given as it was before, and logs
    /// the event. Its operation must have been recorded. Events that come with a whole row are
    /// applied by `absorb` instead.
    pub(super) fn apply(
        &mut self,
        event: &Event,
        mut row: Row,
        delta: &Row,
        origin: EventOrigin,
        stage: &mut Stage<'_>,
    ) {
        debug_assert!(
            !self.clock.contains(event.dot),
            "{event:?} is applied twice"
        );
        debug_assert!(
            (event.first..=event.last).contains(&event.dot.counter),
            "{event:?} lies outside of its span"
        );
        row.join(delta);
        self.clock.insert(event.dot);
        row.strip(&self.clock);
        self.put_row(&event.row, &mut row, stage);
        let is_unsettled = !row.context().is_empty();
        self.log_event(
            event,
            EntryFlags {
                is_unsettled,
                is_retry: origin == EventOrigin::Retry,
                is_record_deferred: origin == EventOrigin::Deferred,
            },
            stage,
        );
    }

    /// Enters an event of the clock into the event log, and into the journal of its bucket.
    pub(super) fn log_event(&mut self, event: &Event, flags: EntryFlags, stage: &mut Stage<'_>) {
        self.log.append(event, flags, stage);
        self.journals.handle_event(event, stage);
    }

    /// Stages a row that may show new versions.
    pub(crate) fn put_row(&mut self, key: &RowKey, row: &mut Row, stage: &mut Stage<'_>) {
        self.rows.put(key, row, &self.clock, stage);
        self.counters.handle_row(key);
        if key.window().is_some() {
            self.expect_window(key, row);
        } else if key.leaf() == Leaf::Share {
            if self.folds_shares() {
                self.rows.expiry.expect_more();
            }
        } else if self.journals.has_row(key.as_bytes()) {
            self.rows.expiry.expect(key, row);
        } else if let Some(bucket) = key.subscribed_bucket() {
            mutant!(SubscriptionNotSpread => if !wrong::is_by(row, self.actor) { return });
            if self.journals.get(bucket).is_none() {
                self.rows.expiry.search_watched();
            }
            self.journals
                .handle_subscriptions(bucket, row, &self.clock, stage);
        }
    }

    /// Adds events to the clock that the rows reflect and that get no entry in the event log.
    pub(crate) fn add_unlogged(&mut self, dots: &DotSet, stage: &mut Stage<'_>) {
        // An event that is here already may have an entry, which would never be trimmed otherwise.
        let new = dots.difference(self.clock.dots());
        if !new.is_empty() {
            self.journals.handle_unknown(&new, stage);
            self.clock.join(&new);
            self.log.add_unlogged(&new, stage);
        }
    }

    /// The dot of the next event that this vnode makes.
    pub(crate) fn next_dot(&self) -> Dot {
        self.clock.next(self.actor)
    }

    /// Makes and applies an event that no client asked for. The delta must be under the next dot.
    pub(crate) fn own_change(
        &mut self,
        hlc: Hlc,
        row: &RowKey,
        delta: Row,
        stage: &mut Stage<'_>,
    ) -> Result<Change, SourceError> {
        self.own_change_of(hlc, row, delta, None, stage)
    }

    /// Does the same as [`State::own_change`] for an event that follows from a client's operation.
    pub(crate) fn own_change_of(
        &mut self,
        hlc: Hlc,
        row: &RowKey,
        delta: Row,
        operation: Option<Operation>,
        stage: &mut Stage<'_>,
    ) -> Result<Change, SourceError> {
        let dot = self.next_dot();
        let event = Event {
            dot,
            row: row.clone(),
            first: dot.counter,
            last: dot.counter,
            hlc,
            operation,
            covers: DotSet::default(),
        };
        self.record_events(&[&event], stage)?;
        let before = stage.row(row)?;
        self.apply(&event, before, &delta, EventOrigin::Other, stage);
        Ok(Change { event, delta })
    }

    /// The clocks of this vnode and of the other owners.
    pub(super) fn clocks(&self) -> Clocks<'_> {
        Clocks {
            actor: self.actor,
            seen: &self.clock,
            unlogged: self.log.unlogged(),
            owners: &self.owners,
        }
    }

    /// This node's rights, as the store and the clocks say now.
    pub(crate) fn rights<'a>(&'a self, stage: &'a Stage<'a>) -> OwnRights<'a> {
        OwnRights::new(&self.counters, self.clocks(), stage)
    }

    /// Joins a version into its row that only this owner had lost. The vnode has seen its event.
    pub(crate) fn restore(
        &mut self,
        key: &RowKey,
        version: &Row,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        let mut row = stage.row(key)?;
        row.join(version);
        row.strip(&self.clock);
        self.put_row(key, &mut row, stage);
        Ok(())
    }

    /// Stores events in the records of their operations.
    pub(crate) fn record_events(
        &mut self,
        events: &[&Event],
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        let asked_for = events.iter().filter(|event| event.operation.is_some());
        asked_for.for_each(|event| self.counters.observe(event));
        let duplicates = self.records.enter(events, stage)?;
        self.reserve_duplicates(&duplicates);
        Ok(())
    }

    /// Does the same for the events of one operation that has no record yet.
    pub(crate) fn record_first_events(
        &mut self,
        id: OpId,
        events: &[&Event],
        stage: &mut Stage<'_>,
    ) {
        events.iter().for_each(|event| self.counters.observe(event));
        let duplicate = self.records.enter_first(id, events, stage);
        self.reserve_duplicates(duplicate.as_slice());
    }

    /// Defers the record of such an operation. These are all of its events.
    pub(super) fn defer_record(&mut self, id: OpId, events: &[&Event]) {
        events.iter().for_each(|event| self.counters.observe(event));
        if let Some(event) = events.first() {
            self.records.defer(id, event);
        }
    }

    /// Joins the records that another owner sent.
    pub(crate) fn join_records(
        &mut self,
        records: &[KeyedRecord],
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        let duplicates = self.records.join(records, stage)?;
        self.reserve_duplicates(&duplicates);
        Ok(())
    }

    fn reserve_duplicates(&mut self, records: &[(OpId, Record)]) {
        let records = records.iter();
        records.for_each(|(id, record)| self.counters.reserve_duplicates(*id, record));
    }

    /// Writes a version over all that a row has. Without a body it only removes them.
    pub(crate) fn overwrite(
        &mut self,
        hlc: Hlc,
        key: &RowKey,
        body: Option<Bytes>,
        operation: Option<Operation>,
        stage: &mut Stage<'_>,
    ) -> Result<Change, SourceError> {
        let replaced = versions_of(&stage.row(key)?);
        let delta = match body {
            Some(body) => Row::write(self.next_dot(), Version::new(hlc, None, body), replaced),
            None => Row::delete(replaced),
        };
        self.own_change_of(hlc, key, delta, operation, stage)
    }
}
