//! Receiving the deltas that other owners send when they coordinate a write.

use std::collections::BTreeSet;

use crate::base::event::Event;
use crate::base::keys::{KeyPrefix, StrongRow};
use crate::base::messages::Change;
use crate::base::storage::{Source, SourceError, Stage, versions_of};
use crate::mutants::mutant;
use crate::vnode::core::Vnode;
use crate::vnode::core::state::EventOrigin;
use crate::vnode::retries::{RowChange, may_give_evidence};
use crdt::dots::DotSet;
use crdt::{Dot, Hlc, OpId};

impl Vnode {
    /// Applies the deltas whose events are new, and ignores the rest. Returns the follow-up events
    /// that this vnode creates to remove aliases and cancel duplicate increments.
    pub fn receive(
        &mut self,
        hlc: Hlc,
        changes: &[Change],
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        self.receive_write(hlc, changes, false, stage)
    }

    /// Works like [`receive`](Self::receive) for a client's write, whose record may be deferred.
    pub(crate) fn receive_write(
        &mut self,
        hlc: Hlc,
        changes: &[Change],
        may_defer: bool,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        let events = changes.iter().map(|change| &change.event);
        let new: Vec<&Event> = events.filter(|event| self.is_new(event)).collect();
        // Update the records before the rows, because applying a row checks whether its operation
        // is a duplicate. A record is deferred only if the message holds the whole operation and no
        // record exists yet.
        let origin = match whole_operation(&new).filter(|_| may_defer) {
            Some(id) if self.state.records.get(id, stage)?.is_none() => {
                self.state.defer_record(id, &new);
                EventOrigin::Deferred
            }
            Some(_) | None => {
                self.state.record_events(&new, stage)?;
                EventOrigin::Other
            }
        };
        let mut own_changes = Vec::new();
        let mut shares = Vec::new();
        for change @ Change { event, delta } in changes {
            // One message may hold an event twice.
            if self.is_new(event) {
                let key = &event.row;
                if self.state.may_count_twice(key) {
                    shares.push((event, stage.row(key)?));
                }
                // A large value that the delta overwrites need not be read from the disk.
                let outline = stage.overwritten(key.as_bytes(), &|dot| change.overwrites(dot));
                // `RecentRemovals` needs the end of a swept lifetime, and an outline has no bodies.
                let outline =
                    outline.filter(|_| event.operation.is_some() || key.lifetime().is_none());
                let before = outline.map_or_else(|| stage.row(key), Ok)?;
                let gives_evidence = may_give_evidence(event, delta, &before);
                if !gives_evidence && !self.state.records.may_have_aliases(key) {
                    self.state.apply(event, before, delta, origin, stage);
                    continue;
                }
                self.state
                    .apply(event, before.clone(), delta, origin, stage);
                let change = RowChange {
                    key,
                    before: &before,
                    events: &[event],
                    write: event
                        .operation
                        .map(|operation| (operation.id, delta.context())),
                    theirs: None,
                };
                self.state.keep_early_evidence(&change, stage)?;
                own_changes.extend(self.state.remove_aliases(hlc, &change, stage)?);
            }
        }
        // Look for duplicate increments last, since a single message may reset all applications of
        // an increment.
        let mut duplicates = BTreeSet::new();
        for (event, before) in shares {
            let change = RowChange {
                key: &event.row,
                before: &before,
                events: &[event],
                write: None,
                theirs: None,
            };
            duplicates.extend(self.state.duplicates_in(&change, stage)?);
        }
        own_changes.extend(self.state.cancel_duplicates_of(hlc, duplicates, stage)?);
        self.absorber().add_held_back(stage);
        debug_assert!(
            changes.iter().all(|change| !self.is_new(&change.event)),
            "every delta for this partition is in the clock before it is acknowledged"
        );
        Ok(own_changes)
    }

    fn is_new(&self, event: &Event) -> bool {
        !self.state.clock.contains(event.dot) && self.state.rows.owns(&event.row)
    }

    /// Returns the first counter for which `changes` carry a running total although an earlier
    /// increment is missing here.
    ///
    /// The row of a counter is a running total. A total stored without all of its events would
    /// include increments that have no record here. If the events were then lost with a disk,
    /// retries of the increments would count again. A proposal of a strong key has the same
    /// problem, because a proposal includes all writes that it builds on.
    pub fn lacks_increments(&self, changes: &[Change]) -> Option<KeyPrefix> {
        self.lacks_increments_beside(DotSet::default(), changes)
    }

    /// Works like [`lacks_increments`](Self::lacks_increments), but also counts the dots `known` as
    /// present.
    fn lacks_increments_beside(&self, mut known: DotSet, changes: &[Change]) -> Option<KeyPrefix> {
        changes.iter().for_each(|c| known.insert(c.event.dot));
        // Checking the previous total is enough: that total passed this same check, or was pulled
        // together with its events.
        let lacks_previous = |Change { event, delta }: &&Change| {
            let unseen = delta.context().dots().difference(self.state.clock.dots());
            !self.state.clock.contains(event.dot) && !known.covers(&unseen)
        };
        let is_total = |change: &&Change| {
            mutant!(ProposalStoredAfterGap => return change.event.row.leaf().is_total());
            change.event.row.leaf().is_total()
                || change.event.row.strong() == Some(StrongRow::Value)
        };
        let lacking = changes.iter().filter(is_total).find(lacks_previous);
        lacking.map(|change| change.event.row.prefix())
    }

    /// Returns the first key to pull instead of applying `changes`. A delta is unsafe if earlier
    /// increments are missing, if the delta may be an alias that has overtaken the versions it
    /// overwrote, or if the delta removes one alias and says too little about another.
    pub(crate) fn must_pull(
        &self,
        changes: &[Change],
        stage: &Stage<'_>,
    ) -> Result<Option<KeyPrefix>, SourceError> {
        let is_seen = |dot| {
            self.state.clock.contains(dot) || changes.iter().any(|change| change.event.dot == dot)
        };
        let mut copied = DotSet::default();
        for change @ Change { event, .. } in changes {
            // Totals copied by a full sync count as present, although their dots enter the clock
            // only when the sync ends.
            if self.full_sync.is_under_way() && event.row.leaf().is_total() {
                copied.join(versions_of(&stage.row(&event.row)?).dots());
            }
            let records = &self.state.records;
            if self.is_new(event)
                && (records.may_overtake(event, is_seen, stage)?
                    || records.needs_senders_row(change, stage)?)
            {
                return Ok(Some(event.row.prefix()));
            }
        }
        Ok(self.lacks_increments_beside(copied, changes))
    }
}

/// Returns the operation id if `events` are exactly the span of a single application, in order.
fn whole_operation(events: &[&Event]) -> Option<OpId> {
    let first = events.first()?;
    let span = (first.first..=first.last).map(|counter| Dot::new(first.dot.actor, counter));
    let is_whole = events.iter().map(|event| event.dot).eq(span);
    Some(first.operation.filter(|_| is_whole)?.id)
}
