//! Handling of buckets that were dropped or emptied.
//!
//! | item | treatment | otherwise |
//! |---|---|---|
//! | an event | its dot enters the clock, its row is discarded | the clock would keep a gap |
//! | a write or a read | refused | a coordinator unaware of the drop would lose writes |
//! | a stored row | hidden, and deleted by the index or the sweep | |
//! | a duplicate increment | left alone | its event would wait for a row that is gone |
//! | a scrub | waits until all owners know of the drop | the scrub would restore the rows |
//!
//! No event records a drop. Each owner learns of the drop from the agreed state, at a different
//! time.

use std::sync::Arc;

use crate::base::event::Event;
use crate::base::keys::DroppedBuckets;
use crate::base::storage::Stage;
use crate::mutants::mutant;
use crate::vnode::core::Vnode;
use crate::vnode::retries::Record;
use crdt::dots::DotSet;

impl Vnode {
    /// Hides the rows of these buckets from now on.
    pub(crate) fn set_dropped(&mut self, dropped: &DroppedBuckets) {
        if self.dropped() != dropped {
            Arc::make_mut(&mut self.state.rows.clears).dropped = dropped.clone();
        }
    }

    /// Requests another full sweep, to find the rows of a dropped bucket that has no index.
    pub(crate) fn sweep_again(&mut self) {
        self.state.rows.expiry.repeat();
    }

    pub(crate) fn dropped(&self) -> &DroppedBuckets {
        &self.state.rows.clears.dropped
    }

    /// Returns whether these dots are the events of one write to a dropped bucket, in one or
    /// several applications.
    pub(crate) fn is_dropped_write(&self, dots: &DotSet, stage: &Stage<'_>) -> bool {
        let first = dots.iter().next().filter(|_| !self.dropped().is_empty());
        let event = first.and_then(|dot| self.state.log.reader(stage).event(dot).ok().flatten());
        event.is_some_and(|event| {
            let is_whole = dots.len() == event.last.saturating_sub(event.first) + 1;
            self.dropped().has_key(event.row.as_bytes())
                && (is_whole || self.are_applications(dots, &event, stage))
        })
    }

    /// Returns whether all these dots belong to the operation of `event`.
    fn are_applications(&self, dots: &DotSet, event: &Event, stage: &Stage<'_>) -> bool {
        mutant!(DroppedDuplicateConfirmed => return false);
        let records = &self.state.records;
        let record = (event.operation).and_then(|it| records.get(it.id, stage).ok().flatten());
        record.is_some_and(|it| dots.iter().all(|dot| it.applied.offset_of(dot).is_some()))
    }

    /// Returns whether an operation has increments, and their bucket is dropped.
    pub(super) fn is_dropped_operation(&self, record: &Record) -> bool {
        mutant!(DroppedDuplicateWaits => return false);
        let mut increments = record.increments.iter();
        increments.any(|increment| self.dropped().has_key(increment.row.as_bytes()))
    }
}
