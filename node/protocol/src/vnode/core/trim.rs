//! Trimming the event log: an event that every owner holds durably needs no entry any more.

use crate::base::event::{Effect, Event};
use crate::base::keys::KeyPrefix;
use crate::base::log_entry::LoggedEvent;
use crate::base::messages::Change;
use crate::base::messages::Intent;
use crate::base::storage::{SourceError, Stage};
use crate::mutants::mutant;
use crate::vnode::core::{Limits, State, Vnode};
use crate::vnode::counters::garbage_collection::{self, Collection};
use crate::vnode::transfer::FullSync;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Clock, Hlc};

/// The result of a trimming pass.
#[derive(Debug, Default)]
pub struct Trimmed {
    /// Entries that were deleted.
    pub entries: usize,
    /// A limit ended the pass early.
    pub has_more: bool,
    /// The events that the pass created to remove this vnode's reset counter shares.
    pub own_changes: Vec<Change>,
}

/// Returns true if [`Vnode::trim`] must read this event's entry, because trimming may release
/// rights or remove a reset share.
pub(super) fn has_work_at_trim(event: &Event) -> bool {
    let effect = event.operation.map(|operation| operation.effect);
    let is_increment = matches!(effect, Some(Effect::Increment(_)));
    let leaf = event.row.leaf();
    leaf == Leaf::Rights || (leaf == Leaf::Share && !is_increment)
}

impl State {
    /// Decides whether the row of `event` is a fully reset share that this vnode may remove.
    fn collect(&self, event: &Event, stage: &Stage<'_>) -> Result<Collection, SourceError> {
        if !event.row.actor().is_some_and(|actor| self.is_own(actor)) {
            return Ok(Collection::Keep);
        }
        // An open intent may continue the share's total.
        let is_awaited = |intent: &Intent| intent.changes_key(&event.row.prefix());
        Ok(
            match garbage_collection::collect(event, self.clocks(), stage)? {
                Collection::Remove(_) if self.open_intent().is_some_and(is_awaited) => {
                    Collection::Wait
                }
                collection @ (Collection::Keep | Collection::Wait | Collection::Remove(_)) => {
                    collection
                }
            },
        )
    }
}

impl Vnode {
    /// Sets whether the events of one write may share an entry of the event log.
    pub fn allow_runs(&mut self, are_allowed: bool) {
        self.state.log.writes_runs = are_allowed;
    }

    /// How many events the event log has.
    pub fn logged_events(&self) -> u64 {
        self.state
            .clock
            .missing_from(self.state.log.unlogged())
            .len()
    }

    /// Deletes the entries of events that every owner holds durably. Their dots go to the
    /// checkpoint in the same batch.
    ///
    /// Also strips the contexts of rows that an entry marks as unsettled, and removes this vnode's
    /// own reset counter shares (`garbage_collection`). An entry stays while its row cannot be
    /// settled. This node's increment of a bounded counter also stays while an unknown duplicate
    /// may exist (`rights`).
    pub fn trim(
        &mut self,
        hlc: Hlc,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<Trimmed, SourceError> {
        self.trimmer().trim(hlc, limits, stage)
    }
}

/// Trims the event log of a vnode.
pub(crate) struct Trimmer<'a> {
    pub(super) state: &'a mut State,
    pub(super) full_sync: &'a mut FullSync,
}

impl Trimmer<'_> {
    fn trim(
        &mut self,
        hlc: Hlc,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<Trimmed, SourceError> {
        let mut done = Trimmed::default();
        mutant!(ShareCollectedEarly => done.own_changes = self.collect_early(hlc, limits, stage)?);
        if self.are_all_synced() {
            self.state.log.awaiting_owners = DotSet::default();
        }
        let limit = limits.events_per_trim;
        let trimmable = self.trimmable();
        let removable = self.removable(trimmable.clone(), limits, stage)?;
        done.has_more = removable != trimmable;
        let mut trimmed = DotSet::default();
        for entry in self.state.log.entries(&removable, limit, stage)? {
            let event = &entry.event;
            if !self
                .state
                .rights(stage)
                .may_forget(event, &self.state.records)?
            {
                if !self.are_all_synced() {
                    self.state.log.awaiting_owners.insert(event.dot);
                }
                continue;
            }
            if !settle(self.state, self.full_sync, &entry, stage)? {
                continue;
            }
            match self.state.collect(event, stage)? {
                Collection::Keep => {}
                Collection::Remove(row)
                    if done.own_changes.len() < garbage_collection::PER_PASS =>
                {
                    let delta = garbage_collection::removal_of(&row, self.state.next_dot());
                    let removal = self.state.own_change(hlc, &event.row, delta, stage)?;
                    done.own_changes.push(removal);
                }
                Collection::Remove(_) => {
                    done.has_more = true;
                    continue;
                }
                Collection::Wait => continue,
            }
            self.state.counters.handle_trimmed(event);
            trimmed.insert(event.dot);
            done.entries += 1;
        }
        if done.entries > 0 {
            self.remove_entries(&trimmed, limits, stage)?;
            debug_assert!(
                self.state.clock.covers(self.state.log.unlogged()),
                "the checkpoint is a subset of the clock"
            );
        }
        self.state.log.free_history_index();
        done.has_more |= done.entries >= limit;
        Ok(done)
    }

    /// Makes this node's additions to `counter` spendable, by trimming their log entries. An
    /// addition qualifies once every owner holds the event durably and any duplicate would be
    /// known. Returns true if anything was released.
    ///
    /// Regular trimming releases additions twice a second. This method serves a single counter as
    /// soon as the last owner has confirmed the addition.
    pub(crate) fn release_added(
        &mut self,
        counter: &KeyPrefix,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<bool, SourceError> {
        let mut safe = DotSet::default();
        let withheld = self.state.rights(stage).withheld_events(counter);
        let withheld = withheld.iter();
        withheld
            .filter(|&dot| self.state.owners.is_durable_everywhere(dot))
            .for_each(|dot| safe.insert(dot));
        let safe = self.removable(safe, limits, stage)?;
        let mut released = DotSet::default();
        for entry in self
            .state
            .log
            .entries(&safe, limits.events_per_trim, stage)?
        {
            if self
                .state
                .rights(stage)
                .may_forget(&entry.event, &self.state.records)?
                && settle(self.state, self.full_sync, &entry, stage)?
            {
                self.state.counters.handle_trimmed(&entry.event);
                released.insert(entry.event.dot);
            }
        }
        if !released.is_empty() {
            self.remove_entries(&released, limits, stage)?;
        }
        Ok(!released.is_empty())
    }

    /// Range-deletes the trimmable entries that need no inspection, and leaves the rest to
    /// [`Vnode::trim`]. Returns the number of ranges deleted.
    pub(crate) fn trim_ranges(
        &mut self,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<usize, SourceError> {
        let removable = self.removable(self.trimmable(), limits, stage)?;
        let shortest = limits.events_per_range;
        self.state.log.remove_ranges(&removable, shortest, stage)
    }

    /// Decides whether housekeeping trims the log in this round.
    pub(crate) fn is_trim_due(&mut self) -> bool {
        let trimmable = self.trimmable().len();
        // Do not postpone if trimming may release additions to a bounded counter. Withheld rights
        // are not spread among the owners, so nobody could spend them if this node failed.
        self.state.log.is_trim_due(trimmable)
            || (trimmable > 0 && self.state.counters.has_withheld())
    }

    /// The events that every owner holds durably and that still have an entry.
    fn trimmable(&self) -> DotSet {
        let durable = Clock::of(self.state.owners.durable_everywhere());
        let trimmable = durable.missing_from(self.state.log.unlogged());
        match self.are_all_synced() {
            true => trimmable,
            false => trimmable.difference(&self.state.log.awaiting_owners),
        }
    }

    fn are_all_synced(&self) -> bool {
        self.state.owners.are_fully_synced() && self.state.awaited().is_none()
    }

    /// Stores the deferred records that depend on the entries of `dots`, up to a limit. Returns the
    /// dots whose entries no record needs any more.
    fn removable(
        &mut self,
        dots: DotSet,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<DotSet, SourceError> {
        // Each record takes a lookup and a write, and a pass comes here twice.
        let limit = limits.events_per_trim.div_ceil(4);
        self.state.records.store_deferred(dots, limit, stage)
    }

    /// Deletes the entries of events that were inspected, and stages the checkpoint.
    fn remove_entries(
        &mut self,
        dots: &DotSet,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        debug_assert!(
            self.state.owners.durable().dots().covers(dots),
            "an event is trimmed only after a disk sync"
        );
        let shortest = limits.events_per_range;
        self.state.log.remove_all(dots, shortest, stage)
    }
}

/// Settles the row of a log entry: strips the dots that the clock's bases now cover from the row's
/// context. Returns false if the entry must stay, so that a later pass strips the rest.
pub(super) fn settle(
    state: &State,
    full_sync: &mut FullSync,
    entry: &LoggedEvent,
    stage: &mut Stage<'_>,
) -> Result<bool, SourceError> {
    if !entry.flags.is_unsettled {
        return Ok(true);
    }
    let mut row = stage.row(&entry.event.row)?;
    let before = row.context().clone();
    row.strip(&state.clock);
    if *row.context() != before {
        stage.put_row(&entry.event.row, &row);
    }
    let left = row.context().dots();
    if left.is_empty() {
        return Ok(true);
    }
    // Above a permanent gap in the clock, every write to the row would leave its entry behind. A
    // gap that a full sync is closing can also last for hours. In both cases the settle pass takes
    // over the row, and the entry can go.
    let is_deferred = full_sync.is_under_way() || state.clocks().do_gaps_last(left);
    if is_deferred {
        full_sync
            .settle_pass()
            .defer(state.id, left, state.clocks(), stage);
    }
    Ok(is_deferred)
}
