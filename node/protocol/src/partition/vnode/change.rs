//! How an event changes a vnode: its row, the clock and the event log change in one batch.

use crate::base::event::{Event, Operation};
use crate::base::keys::RowKey;
use crate::base::messages::Change;
use crate::base::storage::{SourceError, Stage};
use crate::mutants::mutant;
use crate::partition::vnode::Vnode;
use crate::partition::vnode::event_log::Marks;
#[cfg(feature = "mutants")]
use crate::partition::vnode::wrong;
use crdt::dots::DotSet;
use crdt::{Dot, Hlc, Row};

impl Vnode {
    /// Applies a new event: joins its delta into the row, which is given as it was before, and logs
    /// the event. Its operation must have been recorded. Events that come with a whole row are
    /// applied by [`Vnode::absorb`] instead.
    pub(super) fn apply(
        &mut self,
        event: &Event,
        mut row: Row,
        delta: &Row,
        is_retry: bool,
        stage: &mut Stage<'_>,
    ) {
        row.join(delta);
        self.clock.insert(event.dot);
        row.strip(&self.clock);
        self.put_row(&event.row, &mut row, stage);
        let is_unsettled = !row.context().is_empty();
        self.log_event(
            event,
            Marks {
                is_unsettled,
                is_retry,
            },
            stage,
        );
    }

    /// Enters an event of the clock into the event log, and into the journal of its bucket.
    pub(super) fn log_event(&mut self, event: &Event, marks: Marks, stage: &mut Stage<'_>) {
        self.log.append(event, marks, stage);
        self.journals.handle_event(event, stage);
    }

    /// Stages a row that may show new versions.
    pub(crate) fn put_row(&mut self, key: &RowKey, row: &mut Row, stage: &mut Stage<'_>) {
        self.rows.put(key, row, &self.clock, stage);
        self.counters.handle_row(key);
        if self.journals.has_row(key.as_bytes()) {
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

    /// Does the same as [`Vnode::own_change`] for an event that follows from a client's operation.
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
        self.apply(&event, before, &delta, false, stage);
        Ok(Change { event, delta })
    }
}
