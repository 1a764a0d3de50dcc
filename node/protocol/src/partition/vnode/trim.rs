//! Trimming the event log: an event that every owner holds durably needs no entry any more.

use crate::base::event::{Effect, Event};
use crate::base::keys::KeyPrefix;
use crate::base::log_entry::LogEntry;
use crate::base::messages::Change;
use crate::base::storage::{SourceError, Stage};
use crate::mutants::mutant;
use crate::partition::counters::garbage_collection::{self, Collection};
use crate::partition::transfer::FullSync;
use crate::partition::vnode::{Limits, State, Vnode};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Clock, Hlc};

/// What one pass of trimming did.
#[derive(Debug, Default)]
pub struct Trimmed {
    /// Entries that were deleted.
    pub entries: usize,
    /// A limit ended the pass early.
    pub has_more: bool,
    /// The events that the vnode made itself: removals of its counter shares that are reset.
    pub own_changes: Vec<Change>,
}

/// May [`Vnode::trim`] have more to do for this event than to delete its entry?
pub(super) fn has_work_at_trim(event: &Event) -> bool {
    let effect = event.operation.map(|operation| operation.effect);
    let is_increment = matches!(effect, Some(Effect::Increment(_)));
    let leaf = event.row.leaf();
    leaf == Leaf::Rights || (leaf == Leaf::Share && !is_increment)
}

impl Vnode {
    /// How many entries the event log has.
    #[must_use]
    pub fn logged_events(&self) -> u64 {
        self.state
            .clock
            .missing_from(self.state.log.unlogged())
            .len()
    }

    /// Deletes the entries of events that every owner holds durably. Their dots go to the
    /// checkpoint in the same batch.
    ///
    /// Rows that such an entry marks as unsettled are settled, and this vnode's own counter shares
    /// are removed when they are reset (`garbage_collection`). An entry stays as long as its row
    /// cannot be settled, or if it is this node's increment of a bounded counter and an unknown
    /// copy of it may exist (`rights`).
    ///
    /// # Errors
    /// When the store cannot be read: the batch is given up.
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
            match garbage_collection::collect(event, self.state.clocks(), stage)? {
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
            self.trim_entry(event, stage);
            done.entries += 1;
        }
        if done.entries > 0 {
            self.state.log.checkpoint(stage);
        }
        self.state.log.free_rights_index();
        done.has_more |= done.entries >= limit;
        Ok(done)
    }

    /// Releases what this node added to a counter, as far as every owner holds it durably and a
    /// duplicate of it would be known. Returns whether there was something.
    ///
    /// Trimming does the same twice a second for everything that every owner holds. This does it
    /// for one counter at the moment at which the last owner has told so.
    pub(crate) fn release_added(
        &mut self,
        counter: &KeyPrefix,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<bool, SourceError> {
        let mut safe = DotSet::default();
        let reserved = self.state.rights(stage).reserved_events(counter);
        let reserved = reserved.iter();
        reserved
            .filter(|&dot| self.state.owners.is_durable_everywhere(dot))
            .for_each(|dot| safe.insert(dot));
        let safe = self.removable(safe, limits, stage)?;
        let mut has_released = false;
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
                self.trim_entry(&entry.event, stage);
                has_released = true;
            }
        }
        if has_released {
            self.state.log.checkpoint(stage);
        }
        Ok(has_released)
    }

    /// Trims whole ranges of entries without reading them, and leaves the rest to [`Vnode::trim`].
    /// Returns how many ranges it deleted.
    pub(crate) fn trim_ranges(
        &mut self,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<usize, SourceError> {
        let removable = self.removable(self.trimmable(), limits, stage)?;
        let shortest = limits.events_per_range;
        Ok(self.state.log.remove_ranges(&removable, shortest, stage))
    }

    /// Should housekeeping trim the log now?
    pub(crate) fn is_trim_due(&mut self) -> bool {
        let trimmable = self.trimmable().len();
        // Trimming releases what was added to a bounded counter. Until then it is not spread among
        // the owners, and nobody can spend it if this node fails.
        self.state.log.is_trim_due(trimmable)
            || (trimmable > 0 && self.state.counters.has_reserved())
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

    /// Stores the deferred records of these events. Returns those whose entries may go now.
    fn removable(
        &mut self,
        dots: DotSet,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<DotSet, SourceError> {
        let limit = limits.events_per_trim;
        self.state.records.store_deferred(dots, limit, stage)
    }

    /// Deletes the entry of an event. The caller writes the checkpoint in the same batch.
    fn trim_entry(&mut self, event: &Event, stage: &mut Stage<'_>) {
        self.state.counters.handle_trimmed(event);
        self.state.log.remove(event.dot, stage);
    }
}

/// Settles the row of an entry: strips from its context what the clock explains by now. False
/// if the entry has to stay for what is left.
pub(super) fn settle(
    state: &State,
    full_sync: &mut FullSync,
    entry: &LogEntry,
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
    // Above a lasting gap, every write to the row would leave its entry behind. The gap that a full
    // sync closes can last for hours too.
    let is_deferred = full_sync.is_under_way() || state.clocks().do_gaps_last(left);
    if is_deferred {
        full_sync
            .settle_pass()
            .defer(state.id, left, state.clocks(), stage);
    }
    Ok(is_deferred)
}
