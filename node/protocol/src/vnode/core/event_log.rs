//! The event log ("dotlog"): the events that another owner may still have to pull.
//!
//! ```text
//!   clock      all events that the rows reflect
//!   logged     events with an entry here, which names the row that another owner has to pull
//!   unlogged   the rest:
//!                trimmed events, which every owner holds durably
//!                events that were cut at the cap (`cap`)
//!                events that came by a full sync, which brings rows without their events
//!                no-ops for lost events (`missing_causes`)
//! ```
//!
//! The unlogged dots are stored as the vnode's *checkpoint*, in the batch that removes the entries.
//! So the clock is always the union of the checkpoint and the dots in the log.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;

use crate::base::event::Event;
use crate::base::keys::{
    Bounds, KeyPrefix, RowKey, StrongRow, checkpoint_key, event_key, successor, token_of,
};
use crate::base::log_entry::{EntryFlags, LogEntry};
use crate::base::storage::{Source, SourceError, Stage, Table};
use crate::mutants::mutant;
use crate::vnode::core::trim::has_work_at_trim;
use crdt::dots::{Archive, DotSet};
use crdt::kinds::Leaf;
use crdt::{Actor, Clock, Dot};
use ring::{Token, VnodeId};

/// The event log of one vnode.
#[derive(Debug)]
pub(crate) struct EventLog {
    vnode: VnodeId,
    /// The checkpoint: the dots of the vnode's clock that have no entry.
    unlogged: Clock,
    /// How many housekeeping rounds in a row have skipped trimming, because too few entries
    /// qualified.
    postponed: u8,
    /// Entries that trimming must read instead of deleting by range, plus all earlier dots of the
    /// same actors. Includes every entry that was found at startup.
    to_read: DotSet,
    /// Entries that trimming skips until all owners are fully synced.
    pub(super) awaiting_owners: DotSet,
    /// Built lazily while answering a pull, which has only a shared reference to the vnode.
    histories: RefCell<HistoryIndex>,
    /// The latest events with the tokens of their keys, newest first.
    recent: VecDeque<(Dot, Option<Token>)>,
    size: LogSize,
}

/// The logged events of each row that [needs its history](needs_history), while another owner pulls
/// a long backlog.
#[derive(Debug, Default)]
struct HistoryIndex {
    /// The entries that were read for the index.
    read: DotSet,
    by_row: BTreeMap<RowKey, DotSet>,
}

/// Returns true if a row must not reach another owner without its earlier events. The row of a
/// counter is a running total of them, and only an event reveals a duplicate in that total. A
/// strong key includes their effects, and without their records a new proposer would decide a retry
/// a second time.
pub(super) fn needs_history(row: &RowKey) -> bool {
    mutant!(StrongRowTravelsAlone => return row.leaf() == Leaf::Rights);
    mutant!(ShareTravelsAlone => if row.leaf() == Leaf::Share { return false });
    matches!(row.leaf(), Leaf::Share | Leaf::Rights) || row.strong() == Some(StrongRow::Value)
}

/// The estimated size of a log. Most entries are deleted unread, so a deletion subtracts the
/// average entry size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LogSize {
    pub(super) entries: u64,
    /// Includes the operation records, which cannot expire while their events are logged.
    pub(super) bytes: u64,
}

impl LogSize {
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        self.entries += 1;
        self.bytes += (key.len() + value.len()) as u64 + RECORD_BYTES;
    }

    /// Estimates the size of `entries` entries from the current average.
    pub(super) fn of(self, entries: u64) -> Self {
        let bytes = u128::from(self.bytes) * u128::from(entries) / u128::from(self.entries.max(1));
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        Self { entries, bytes }
    }

    fn remove(&mut self, entries: u64) {
        *self = self.of(self.entries.saturating_sub(entries));
    }
}

/// The result of [`EventLog::search`].
#[derive(Debug, Default)]
pub(crate) struct LogSearch {
    pub(crate) events: Vec<Event>,
    /// The wanted dots that the vnode has seen, but that have no log entry.
    pub(crate) unlogged: DotSet,
    /// The search ended at its limit, before the last dot.
    pub(crate) is_cut: bool,
}

impl EventLog {
    /// Returns the log of a vnode with this checkpoint and this clock.
    pub(super) fn new(vnode: VnodeId, unlogged: Clock, clock: &Clock, size: LogSize) -> Self {
        Self {
            vnode,
            to_read: clock.missing_from(&unlogged),
            unlogged,
            postponed: 0,
            awaiting_owners: DotSet::default(),
            histories: RefCell::default(),
            recent: VecDeque::new(),
            size,
        }
    }

    /// Reads the checkpoint of a vnode; `None` if the vnode has never been created.
    pub(super) fn read_checkpoint(
        vnode: VnodeId,
        source: &dyn Source,
    ) -> Result<Option<Clock>, SourceError> {
        let key = checkpoint_key(vnode);
        let stored = source.get(Table::Meta, &key)?;
        let decoded = stored.map(|bytes| Clock::decode(&bytes)).transpose();
        decoded.map_err(|error| SourceError::corrupt(&key, error))
    }

    /// Stages the checkpoint. A stored checkpoint, even if empty, also shows that the vnode exists.
    pub(crate) fn checkpoint(&self, stage: &mut Stage<'_>) {
        let key = checkpoint_key(self.vnode);
        stage.put(Table::Meta, key, self.unlogged.encode());
    }

    /// The dots without an entry.
    pub(crate) fn unlogged(&self) -> &Clock {
        &self.unlogged
    }

    /// Returns the `events` that may affect the partition key of `key`. The store is not read, so
    /// only recent events with a different token are ruled out.
    pub(super) fn possibly_of(&self, events: &DotSet, key: &KeyPrefix) -> DotSet {
        let token = token_of(key.as_bytes());
        let known = self.recent.iter().filter(|(dot, _)| events.contains(*dot));
        let known = known.take(usize::try_from(events.len()).unwrap_or(usize::MAX));
        events.difference(
            &known
                .filter(|(_, other)| *other != token)
                .map(|&(dot, _)| dot)
                .collect(),
        )
    }

    /// Returns the recent events of the partition keys with these tokens.
    pub(super) fn recent_of(&self, tokens: &[Token]) -> DotSet {
        let recent = self.recent.iter();
        let found = recent.filter(|(_, token)| token.is_some_and(|it| tokens.contains(&it)));
        found.map(|&(dot, _)| dot).collect()
    }

    /// Saves memory by letting the checkpoint refer to `archive`, if the checkpoint covers the
    /// archive.
    pub(super) fn share(&mut self, archive: &Arc<Archive>) {
        self.unlogged.share(archive);
    }

    pub(super) fn size(&self) -> LogSize {
        self.size
    }

    /// Adds dots that never get an entry.
    pub(super) fn add_unlogged(&mut self, dots: &DotSet, stage: &mut Stage<'_>) {
        self.unlogged.join(dots);
        self.checkpoint(stage);
    }

    /// Stages the log entry of an event.
    pub(super) fn append(&mut self, event: &Event, flags: EntryFlags, stage: &mut Stage<'_>) {
        debug_assert!(
            !self.unlogged.contains(event.dot),
            "an entry for a dot of the checkpoint would never be trimmed"
        );
        if flags.is_unsettled || has_work_at_trim(event) {
            // Marking all earlier dots too keeps the set at a single range per actor.
            self.to_read
                .insert_range(event.dot.actor, 1, event.dot.counter);
        }
        self.recent.truncate(RECENT_EVENTS - 1);
        self.recent
            .push_front((event.dot, token_of(event.row.as_bytes())));
        let entry = LogEntry::encode(event, flags);
        let key = event_key(self.vnode, event.dot);
        self.size.add(&key, &entry);
        stage.put(Table::Dotlog, key, entry);
    }

    /// Deletes the entry of an event. The caller writes the checkpoint in the same batch.
    fn remove(&mut self, dot: Dot, stage: &mut Stage<'_>) {
        stage.delete(Table::Dotlog, event_key(self.vnode, dot));
        self.unlogged.insert(dot);
        self.size.remove(1);
    }

    /// Deletes the entries of `dots` and stages the checkpoint. Runs of at least `shortest`
    /// consecutive dots use a range delete.
    pub(super) fn remove_all(&mut self, dots: &DotSet, shortest: u64, stage: &mut Stage<'_>) {
        debug_assert!(
            dots.intersection(self.unlogged.dots()).is_empty(),
            "an event leaves the log only once"
        );
        for (actor, first, last) in dots.ranges() {
            if last - first + 1 >= shortest {
                self.remove_range(actor, first, last, stage);
            } else {
                (first..=last).for_each(|counter| self.remove(Dot::new(actor, counter), stage));
            }
        }
        self.checkpoint(stage);
    }

    fn remove_range(&mut self, actor: Actor, first: u64, last: u64, stage: &mut Stage<'_>) {
        let (from, to) = self.keys(actor, first, last);
        stage.delete_range(Table::Dotlog, from..to);
        let mut removed = DotSet::default();
        removed.insert_range(actor, first, last);
        self.unlogged.join(&removed);
        self.size.remove(removed.len());
    }

    /// Range-deletes the entries of `dots` that need no inspection and form runs of at least
    /// `shortest`. Returns the number of ranges deleted.
    pub(super) fn remove_ranges(
        &mut self,
        dots: &DotSet,
        shortest: u64,
        stage: &mut Stage<'_>,
    ) -> usize {
        debug_assert!(
            dots.intersection(self.unlogged.dots()).is_empty(),
            "an event leaves the log only once"
        );
        let mut ranges = 0;
        for (actor, first, last) in dots.difference(&self.to_read).ranges() {
            if last - first + 1 >= shortest {
                self.remove_range(actor, first, last, stage);
                ranges += 1;
            }
        }
        if ranges > 0 {
            self.checkpoint(stage);
        }
        ranges
    }

    /// Frees the index of histories once all of its entries are trimmed.
    pub(super) fn free_history_index(&mut self) {
        if self.unlogged.dots().covers(&self.histories.get_mut().read) {
            self.histories.take();
        }
    }

    /// Decides whether to trim in this round, given the number of `trimmable` entries. Finding
    /// entries costs more than deleting them, so small batches are postponed for a few rounds.
    pub(super) fn is_trim_due(&mut self, trimmable: u64) -> bool {
        let is_due = trimmable >= ENOUGH || (trimmable > 0 && self.postponed >= MOST_POSTPONED);
        self.postponed = if is_due || trimmable == 0 {
            0
        } else {
            self.postponed + 1
        };
        debug_assert!(self.postponed <= MOST_POSTPONED, "trimming is overdue");
        is_due
    }

    /// Reads the event of a dot; `None` if the dot has no entry.
    pub(crate) fn event(&self, dot: Dot, stage: &Stage<'_>) -> Result<Option<Event>, SourceError> {
        if self.unlogged.contains(dot) {
            return Ok(None);
        }
        let key = event_key(self.vnode, dot);
        let stored = stage.get(Table::Dotlog, &key)?;
        let entry = stored.map(|stored| LogEntry::decode(&key, &stored));
        Ok(entry.transpose()?.map(|entry| entry.event))
    }

    /// Reads the entries of `dots`. `limit` is soft: after reaching the limit, each remaining range
    /// of dots still yields its first entry.
    pub(crate) fn entries(
        &self,
        dots: &DotSet,
        limit: usize,
        stage: &Stage<'_>,
    ) -> Result<Vec<LogEntry>, SourceError> {
        let mut entries = Vec::new();
        for (actor, first, last) in dots.ranges() {
            let (from, to) = self.keys(actor, first, last);
            stage.try_scan(Table::Dotlog, &from, &to, &mut |key, stored| {
                entries.push(LogEntry::decode(key, stored)?);
                Ok(if entries.len() >= limit {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                })
            })?;
        }
        Ok(entries)
    }

    /// Indexes the events in `dots` whose rows need their history, for
    /// [`EventLog::indexed_history`]. Each entry is read once, however many pulls a backlog takes.
    pub(super) fn index_histories(
        &self,
        dots: &DotSet,
        stage: &Stage<'_>,
    ) -> Result<(), SourceError> {
        let mut index = self.histories.borrow_mut();
        let unread = dots
            .difference(&index.read)
            .difference(self.unlogged.dots());
        for (actor, first, last) in unread.ranges() {
            let (from, to) = self.keys(actor, first, last);
            stage.try_scan(Table::Dotlog, &from, &to, &mut |key, stored| {
                let Event { row, dot, .. } = LogEntry::decode(key, stored)?.event;
                index.read.insert(dot);
                if needs_history(&row) {
                    index.by_row.entry(row).or_default().insert(dot);
                }
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(())
    }

    /// Returns the indexed events of a row.
    pub(super) fn indexed_history(&self, row: &RowKey) -> DotSet {
        let index = self.histories.borrow();
        index.by_row.get(row).cloned().unwrap_or_default()
    }

    /// Looks up the `wanted` dots in order, and stops after `limit` events. `clock` is the vnode's
    /// clock.
    pub(crate) fn search(
        &self,
        wanted: &DotSet,
        clock: &Clock,
        limit: usize,
        stage: &Stage<'_>,
    ) -> Result<LogSearch, SourceError> {
        let unseen = wanted.difference(clock.dots());
        let seen = wanted.difference(&unseen);
        // Look up only the dots that have an entry. A replica that is being refilled lacks very
        // many scattered dots, and each would cost a separate range read.
        let logged = seen.difference(self.unlogged.dots());
        let mut found = LogSearch {
            unlogged: seen.difference(&logged),
            ..LogSearch::default()
        };
        for (actor, first, last) in logged.ranges() {
            let left = limit.saturating_sub(found.events.len());
            let (from, to) = self.keys(actor, first, last);
            let entries = stage.range(Table::Dotlog, &from, &to, left)?;
            for (key, stored) in &entries {
                found.events.push(LogEntry::decode(key, stored)?.event);
            }
            let reached = found.events.last().map(|event| event.dot);
            if entries.len() == left && reached != Some(Dot::new(actor, last)) {
                found.is_cut = true;
                found.unlogged = found.unlogged.up_to(reached);
                break;
            }
        }
        Ok(found)
    }

    fn keys(&self, actor: Actor, first: u64, last: u64) -> Bounds {
        let last = event_key(self.vnode, Dot::new(actor, last));
        (
            event_key(self.vnode, Dot::new(actor, first)),
            successor(&last),
        )
    }
}

/// About how many bytes the record of an operation takes.
const RECORD_BYTES: u64 = 96;
/// This many trimmable entries are trimmed without further delay.
const ENOUGH: u64 = 64;
/// Fewer than `ENOUGH` entries wait for this many rounds of housekeeping, about five seconds.
const MOST_POSTPONED: u8 = 9;

/// About as many events as are on their way to the other owners of a busy partition.
const RECENT_EVENTS: usize = 256;

#[cfg(test)]
mod tests {
    use super::{ENOUGH, EntryFlags, EventLog, LogSearch, LogSize};
    use crate::base::event::Event;
    use crate::base::keys::KeyPrefix;
    use crate::base::storage::Stage;
    use crate::base::storage::empty::EmptyStore;
    use crdt::dots::DotSet;
    use crdt::kinds::Leaf;
    use crdt::{Actor, Clock, Dot, Hlc};
    use ring::{BucketId, PartitionId, ReplicaCount, Token, VnodeId};

    const ID: VnodeId = VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(0),
    };

    fn empty_log() -> EventLog {
        EventLog::new(ID, Clock::default(), &Clock::default(), LogSize::default())
    }

    fn dots(counters: &[u64]) -> DotSet {
        let mut dots = DotSet::default();
        counters
            .iter()
            .for_each(|&counter| dots.insert(dot(counter)));
        dots
    }

    fn dot(counter: u64) -> Dot {
        Dot::new(Actor { node: 1, nonce: 1 }, counter)
    }

    fn event(counter: u64) -> Event {
        Event {
            dot: dot(counter),
            row: KeyPrefix::new(3, Token(0), BucketId(1), b"k", b"").row(Leaf::Value, b""),
            first: counter,
            last: counter,
            hlc: Hlc::at(0),
            operation: None,
            covers: DotSet::default(),
        }
    }

    fn found(search: &LogSearch) -> Vec<u64> {
        search
            .events
            .iter()
            .map(|event| event.dot.counter)
            .collect()
    }

    #[test]
    fn a_search_distinguishes_logged_trimmed_and_unknown_events() {
        let mut stage = Stage::new(&EmptyStore);
        let mut log = empty_log();
        (1..=4).for_each(|counter| log.append(&event(counter), EntryFlags::default(), &mut stage));
        log.remove(dot(2), &mut stage);
        let clock = Clock::of(dots(&[1, 2, 3, 4]));
        let wanted = dots(&[1, 2, 3, 4, 5]);
        let search = log.search(&wanted, &clock, 10, &stage).unwrap();
        assert_eq!(found(&search), [1, 3, 4]);
        assert_eq!((search.unlogged, search.is_cut), (dots(&[2]), false));
        let search = log.search(&wanted, &clock, 2, &stage).unwrap();
        assert_eq!((found(&search), search.is_cut), (vec![1, 3], true));
    }

    #[test]
    fn trimming_a_few_entries_is_postponed_for_a_limited_number_of_rounds() {
        let mut log = empty_log();
        assert!(log.is_trim_due(ENOUGH));
        let rounds = (0..20).filter(|_| log.is_trim_due(1));
        assert_eq!(rounds.count(), 2);
        assert!(!log.is_trim_due(0));
    }

    #[test]
    fn an_entry_keeps_its_flags() {
        let mut stage = Stage::new(&EmptyStore);
        let mut log = empty_log();
        let flags = [true, false].map(|is_unsettled| EntryFlags {
            is_unsettled,
            is_retry: !is_unsettled,
            is_record_deferred: is_unsettled,
        });
        log.append(&event(1), flags[0], &mut stage);
        log.append(&event(2), flags[1], &mut stage);
        let entries = log.entries(&dots(&[1, 2]), 10, &stage).unwrap();
        assert_eq!([entries[0].flags, entries[1].flags], flags);
        assert_eq!(entries[0].event, event(1));
    }
}
