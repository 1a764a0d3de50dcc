//! Cuts an event log that has reached its cap, by trimming events that some owner still lacks. When
//! that owner returns, a pull reports the events as trimmed, and a full sync begins.
//!
//! The lagging owner may have applied the same operations under other dots. Also, every other rule
//! that waits for *all* owners to hold an event still applies. So a cut keeps some data:
//!
//! | kept | otherwise |
//! |---|---|
//! | entries of adds to bounded counters | an add and its retry would both make rights |
//! | one entry of each unsettled row | its context would stay for ever |
//! | records of the retries that this vnode answered | another attempt would count as well |
//! | records of own writes that missed their majority | their retries elsewhere would too |
//!
//! The entry of a clear may go: its row stays until every owner holds it (`clears/purge`).
//!
//! All of this is bounded:
//!
//! - A vnode keeps `MOST_RETRIES` records of retries, and refuses further retries as overloaded. A
//!   program that repeats a write itself is known to retry only if it passes `tried_before`.
//! - Own writes that missed their majority may take half of that number. If the cut-off first owner
//!   has more of them, and no spare records are left, their retries can count twice.
//! - Kept entries may form `MOST_GAPS` ranges. Beyond that the log is not cut any further, and
//!   grows until the absent owner returns or is replaced.
//!
//! A damaged vnode that holds the last copy of cut events stays out of use until an operator moves
//! its store away.

use std::collections::BTreeMap;

use crate::base::command::Rejected;
use crate::base::event::{Effect, Event};
use crate::base::keys::RowKey;
use crate::base::log_entry::LoggedEvent;
use crate::base::storage::{SourceError, Stage};
use crate::mutants::mutant;
use crate::vnode::core::summary::Summarised;
use crate::vnode::core::trim::settle;
use crate::vnode::core::{Limits, State, Vnode};
use crate::vnode::retries::CutIncrements;
use crate::vnode::transfer::FullSync;
use common::time::Time;
use crdt::Dot;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use ring::NodeId;

/// The progress of cutting a vnode's log.
#[derive(Debug, Default)]
pub(super) struct Cuts {
    /// The entries that the cut has yet to read and, if possible, delete.
    due: DotSet,
    /// The entries that must stay.
    kept: DotSet,
    /// For each unsettled row, the entry in `kept` that will settle the row.
    unsettled: BTreeMap<RowKey, Dot>,
    /// The events that were cut since the vnode started, and that some owner may lack.
    pub(super) cut: DotSet,
    /// The events of retries that were cut or repeated. Their records stay until every owner has
    /// the events.
    pub(super) retries: DotSet,
    /// The increments among `retries`.
    pub(super) increments: CutIncrements,
}

impl Cuts {
    /// Restores the state at startup, from the `retries` in the summary.
    pub(super) fn with_retries(retries: DotSet) -> Self {
        Self {
            retries,
            ..Self::default()
        }
    }

    /// Returns true if nothing is left to cut, and every owner has all cut events and retries.
    pub(super) fn are_over(&self) -> bool {
        self.due.is_empty() && self.cut.is_empty() && self.retries.is_empty()
    }

    /// Refuses a retry whose record could not be kept until the missing owner returns.
    pub(super) fn check_room_for_retry(&self) -> Result<(), Rejected> {
        match self.cut.is_empty() || self.retries.len() < MOST_RETRIES {
            true => Ok(()),
            false => Err(Rejected::TooManyRecords {
                limit: MOST_RETRIES,
            }),
        }
    }

    /// Returns true if cutting must stop. Each kept entry leaves a gap in the checkpoint, and a
    /// full sync may store all these gaps in every changed row.
    fn has_too_many_gaps(&self) -> bool {
        self.kept.ranges().count().max(self.unsettled.len()) >= MOST_GAPS
    }
}

impl Vnode {
    /// Estimates the size of the event log, including the records of the logged operations.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.state.log.size().bytes
    }

    /// Estimates how much of `log_bytes` the current cut has yet to process.
    pub(crate) fn bytes_to_cut(&self) -> u64 {
        self.state.log.size().of(self.cuts.due.len()).bytes
    }

    /// Returns true if some owner may still lack a cut event, and so need a full sync.
    pub(crate) fn was_cut(&self) -> bool {
        !self.cuts.cut.is_empty()
    }
}

/// Cuts the event log of a vnode.
pub(crate) struct LogCutter<'a> {
    pub(super) state: &'a mut State,
    pub(super) full_sync: &'a mut FullSync,
    pub(super) cuts: &'a mut Cuts,
    pub(super) summarised: &'a mut Summarised,
}

impl LogCutter<'_> {
    /// Selects the entries to cut, ignoring owners that lack most of the log and are silent or too
    /// slow. [`LogCutter::cut_log`] then deletes the entries.
    pub(crate) fn begin_cut(
        &mut self,
        now: Time,
        is_silent: impl Fn(NodeId) -> bool,
        may_be_awaited: impl Fn(NodeId) -> bool,
    ) {
        let logged = self.state.clock.missing_from(self.state.log.unlogged());
        self.cuts.kept = self.cuts.kept.intersection(&logged);
        self.cuts.unsettled.retain(|_, dot| logged.contains(*dot));
        if !self.cuts.has_too_many_gaps() {
            let logged = logged.difference(&self.cuts.kept);
            let (owners, log) = (&self.state.owners, (&logged, self.state.log.unlogged()));
            let due = owners.durable_without_laggards(now, log, is_silent, may_be_awaited);
            self.cuts.due = due.unwrap_or_default();
        }
    }

    /// Cuts the next batch of entries. Returns the number of entries read.
    pub(crate) fn cut_log(
        &mut self,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<usize, SourceError> {
        if self.cuts.are_over() {
            return Ok(0);
        }
        self.forget_cuts();
        let due = self.cuts.due.difference(self.state.log.unlogged().dots());
        let entries = self
            .state
            .log
            .entries(&due, limits.events_per_trim, stage)?;
        let read: DotSet = entries.iter().map(|entry| entry.event.dot).collect();
        self.cuts.due = if read.is_empty() {
            read
        } else {
            due.difference(&read)
        };
        let mut gone = DotSet::default();
        for entry in &entries {
            let dot = entry.event.dot;
            if !self.must_stay(entry, stage)? {
                gone.insert(dot);
                self.keep_record(entry);
                continue;
            }
            self.cuts.kept.insert(dot);
            if self.cuts.has_too_many_gaps() {
                self.cuts.due = DotSet::default();
                break;
            }
        }
        if !gone.is_empty() {
            let gone = self.state.records.store_deferred(gone, usize::MAX, stage)?;
            debug_assert!(
                gone.intersection(&self.cuts.kept).is_empty(),
                "an entry that must stay is never cut"
            );
            self.state
                .log
                .remove_all(&gone, limits.events_per_range, stage)?;
            debug_assert!(
                self.state.clock.covers(self.state.log.unlogged()),
                "the checkpoint is a subset of the clock"
            );
            self.cuts.cut.join(&gone);
            // The summary persists `retries`, so their records are still kept after a restart.
            self.summarised.write(self.state, &self.cuts.retries, stage);
        }
        Ok(entries.len())
    }

    fn must_stay(
        &mut self,
        entry: &LoggedEvent,
        stage: &mut Stage<'_>,
    ) -> Result<bool, SourceError> {
        let Event { row, dot, .. } = &entry.event;
        if makes_rights(&entry.event) {
            return Ok(true);
        }
        // A single kept entry per row is enough to settle the row later.
        if self.cuts.unsettled.contains_key(row)
            || settle(self.state, self.full_sync, entry, stage)?
        {
            return Ok(false);
        }
        self.cuts.unsettled.insert(row.clone(), *dot);
        debug_assert!(
            self.cuts.unsettled.len() <= MOST_GAPS,
            "cutting stops at the limit of gaps"
        );
        Ok(true)
    }

    /// Keeps the record of an entry that is cut, if its operation may have another attempt.
    fn keep_record(&mut self, entry: &LoggedEvent) {
        mutant!(CapDropsRetryRecord => return);
        let Event { dot, operation, .. } = entry.event;
        // The first writes after a network partition fail, and are retried on the other side. Later
        // writes have asked for w = 1, and must leave room for retries.
        let may_have_failed = || {
            operation.is_some()
                && dot.actor.node == self.state.actor.node
                && !self.state.owners.is_at_majority(dot)
                && self.cuts.retries.len() < MOST_RETRIES / 2
        };
        if entry.flags.is_retry || may_have_failed() {
            self.cuts.retries.insert(dot);
            if let Some(operation) = operation {
                (self.cuts.increments).insert(entry.event.row.clone(), dot, operation.id);
            }
        }
    }

    /// Stops tracking the cut events that every owner now holds durably.
    fn forget_cuts(&mut self) {
        let everywhere = self.state.owners.durable_everywhere();
        self.cuts.cut = self.cuts.cut.difference(&everywhere);
        // An owner may have applied another attempt of a retry. That attempt is known to be here
        // only when the clock covers all clocks that the owners have reported.
        if self.state.owners.are_covered_by(&self.state.clock) {
            let awaited = self.cuts.retries.difference(&everywhere);
            if awaited != self.cuts.retries {
                self.cuts.increments.retain(&awaited);
                self.cuts.retries = awaited;
            }
        }
    }
}

/// Returns true if `event` adds to a bounded counter, or reverts a duplicate there.
fn makes_rights(event: &Event) -> bool {
    mutant!(CapReleasesRights => return false);
    let effect = event.operation.map(|operation| operation.effect);
    event.row.leaf() == Leaf::Rights
        && matches!(effect, Some(Effect::Increment(1..) | Effect::TakenBack(_)))
}

/// The most ranges of kept entries in a vnode's log.
const MOST_GAPS: usize = 256;
/// The most retry records that a vnode keeps after a cut. Further retries are refused.
const MOST_RETRIES: u64 = 65_536;
