//! The core state of a vnode, and how an event is applied. The row, the clock, the event log and
//! the operation records change in the same batch.

use bytes::Bytes;

use crate::base::event::{Event, Operation};
use crate::base::keys::RowKey;
use crate::base::log_entry::EntryFlags;
use crate::base::messages::{Change, KeyedRecord};
use crate::base::storage::{SourceError, Stage, versions_of};
use crate::mutants::mutant;
use crate::vnode::core::event_log::EventLog;
use crate::vnode::core::pledge::Voter;
use crate::vnode::core::rows::Rows;
#[cfg(feature = "mutants")]
use crate::vnode::core::wrong;
use crate::vnode::counters::rights::{BoundedCounters, OwnRights};
use crate::vnode::journal::Journals;
use crate::vnode::owners::{Clocks, Owners};
use crate::vnode::retries::{Record, Records};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Actor, Clock, Dot, Hlc, OpId, Row, Version};
use ring::VnodeId;

/// The state that all features of a vnode share.
#[derive(Debug)]
pub(crate) struct State {
    pub(super) id: VnodeId,
    /// The actor in the dots of new events. Each start draws a new actor, so no dot is reused.
    pub(super) actor: Actor,
    /// The events that the rows reflect.
    pub(super) clock: Clock,
    pub(super) rows: Rows,
    pub(super) log: EventLog,
    pub(super) journals: Journals,
    /// The last known clocks of the other owners.
    pub(super) owners: Owners,
    /// The records of applied operations, used to recognise retries.
    pub(super) records: Records,
    /// Tracks which rights in bounded counters this node may spend.
    pub(super) counters: BoundedCounters,
    pub(super) voter: Voter,
}

/// The origin of an event, which determines the flags of its log entry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EventOrigin {
    /// The first event of a retry that this vnode has coordinated.
    Retry,
    /// An event of an operation whose record is deferred.
    Deferred,
    Other,
}

impl State {
    /// Applies a new event: joins `delta` into `row` (the row's current state), adds the dot to the
    /// clock, and logs the event. The caller records the operation in the same batch. Events that
    /// come with a whole row are applied by `absorb` instead.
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
        debug_assert!(
            origin != EventOrigin::Retry || event.dot == Dot::new(self.actor, event.first),
            "only the first event of a locally coordinated write is marked as a retry"
        );
        row.join(delta);
        self.clock.insert(event.dot);
        row.strip(&self.clock);
        self.put_row(&event.row, &mut row, stage);
        // Any remaining context names dots above the clock's bases. The flag makes trimming strip
        // the row again later.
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

    /// Appends an event to the event log and to the journal of its bucket.
    pub(super) fn log_event(&mut self, event: &Event, flags: EntryFlags, stage: &mut Stage<'_>) {
        debug_assert!(
            self.clock.contains(event.dot),
            "an event enters the clock before the log"
        );
        self.log.append(event, flags, stage);
        self.journals.handle_event(event, stage);
    }

    /// Stages a row that may have new versions, and schedules any background work for the row:
    /// expiry, folding, or starting a journal.
    pub(crate) fn put_row(&mut self, key: &RowKey, row: &mut Row, stage: &mut Stage<'_>) {
        self.rows.put(key, row, &self.clock, stage);
        self.counters.handle_row(key);
        if key.lifetime().is_some() {
            self.expect_lifetime(key, row);
        } else if key.leaf() == Leaf::Share {
            if self.folds_shares() {
                self.rows.expiry.expect_more();
            }
        } else if self.journals.has_row(key.as_bytes()) {
            if self.rows.expiry.expect(key, row).is_none() {
                self.rows.expiry.overflow.remove(key);
            }
        } else if let Some(bucket) = key.subscribed_bucket() {
            mutant!(SubscriptionNotSpread => if !wrong::is_by(row, self.actor) { return });
            if self.journals.get(bucket).is_none() {
                self.rows.expiry.search_watched();
            }
            self.journals
                .handle_subscriptions(bucket, row, &self.clock, stage);
        }
    }

    /// Adds `dots` to the clock and the checkpoint, without log entries. The rows must already
    /// reflect these events.
    pub(crate) fn add_unlogged(&mut self, dots: &DotSet, stage: &mut Stage<'_>) {
        // Skip known events: their log entries would never be trimmed once the checkpoint has their
        // dots.
        let new = dots.difference(self.clock.dots());
        if !new.is_empty() {
            self.journals.handle_unknown(&new, stage);
            self.clock.join(&new);
            self.log.add_unlogged(&new, stage);
            debug_assert!(
                self.clock.covers(self.log.unlogged()),
                "the checkpoint is a subset of the clock"
            );
        }
    }

    /// Returns true if this vnode makes the events of `actor`, directly or in its intents.
    pub(super) fn is_own(&self, actor: Actor) -> bool {
        actor == self.actor || Some(actor) == self.voter.second_actor
    }

    /// The dot of the next event that this vnode makes.
    pub(crate) fn next_dot(&self) -> Dot {
        self.clock.next(self.actor)
    }

    /// Creates and applies an internal event, which belongs to no client operation. A version in
    /// `delta` must have the dot that `next_dot` returns.
    pub(crate) fn own_change(
        &mut self,
        hlc: Hlc,
        row: &RowKey,
        delta: Row,
        stage: &mut Stage<'_>,
    ) -> Result<Change, SourceError> {
        self.own_change_of(hlc, row, delta, None, stage)
    }

    /// Like [`State::own_change`], but can attribute the event to a client's `operation`.
    pub(crate) fn own_change_of(
        &mut self,
        hlc: Hlc,
        row: &RowKey,
        delta: Row,
        operation: Option<Operation>,
        stage: &mut Stage<'_>,
    ) -> Result<Change, SourceError> {
        let dot = self.next_dot();
        debug_assert!(
            delta.versions().keys().all(|&version| version == dot),
            "a new version has the dot of its event"
        );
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

    pub(crate) fn log(&self) -> &EventLog {
        &self.log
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

    /// Returns a view of this node's current rights in bounded counters.
    pub(crate) fn rights<'a>(&'a self, stage: &'a Stage<'a>) -> OwnRights<'a> {
        OwnRights::new(&self.counters, self.clocks(), stage)
    }

    /// Puts back a version that only this owner has lost. The clock already has the dot, so no
    /// event is created.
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
        self.withhold_duplicates(&duplicates);
        Ok(())
    }

    /// Creates the record of operation `id`, which must have no record yet, from its events.
    pub(crate) fn record_first_events(
        &mut self,
        id: OpId,
        events: &[&Event],
        stage: &mut Stage<'_>,
    ) {
        debug_assert!(
            events
                .iter()
                .all(|event| event.operation.is_some_and(|op| op.id == id)),
            "a record holds only the events of its own operation"
        );
        events.iter().for_each(|event| self.counters.observe(event));
        let duplicate = self.records.enter_first(id, events, stage);
        self.withhold_duplicates(duplicate.as_slice());
    }

    /// Registers a new operation without storing a record: the log entries serve as the record for
    /// now. `events` must be the operation's whole span.
    pub(super) fn defer_record(&mut self, id: OpId, events: &[&Event]) {
        events.iter().for_each(|event| self.counters.observe(event));
        if let Some(event) = events.first() {
            debug_assert_eq!(
                event.last - event.first + 1,
                events.len() as u64,
                "a deferred record needs its whole span in the log"
            );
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
        self.withhold_duplicates(&duplicates);
        Ok(())
    }

    fn withhold_duplicates(&mut self, records: &[(OpId, Record)]) {
        let records = records.iter();
        records.for_each(|(id, record)| self.counters.withhold_duplicates(*id, record));
    }

    /// Replaces all versions of a row with `body`, or deletes the versions if `body` is `None`.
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
