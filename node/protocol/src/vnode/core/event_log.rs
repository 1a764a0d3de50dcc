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
//!
//! The events of one write share an entry, a *run* ([`crate::log_entry`]). A run that would be
//! removed only in part is first split into single events.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;

use crate::base::event::Event;
use crate::base::keys::{
    KeyPrefix, RowKey, StrongRow, checkpoint_key, event_key, successor, token_of,
};
use crate::base::log_entry::{EntryFlags, LoggedEvent, begin_run, encode_event, extend_run};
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
    /// Whether new entries may be runs.
    pub(super) writes_runs: bool,
    /// The last event and the flags of a run that the next event of its write may extend.
    open_run: Option<(Event, EntryFlags)>,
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
/// average size of an event.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LogSize {
    pub(super) events: u64,
    /// Includes the operation records, which cannot expire while their events are logged.
    pub(super) bytes: u64,
}

impl LogSize {
    /// Adds an event that takes `bytes` in the log.
    pub(super) fn add(&mut self, bytes: usize) {
        self.events += 1;
        self.bytes += bytes as u64 + RECORD_BYTES;
    }

    /// Estimates the size of so many events from the current average.
    pub(super) fn of(self, events: u64) -> Self {
        let bytes = u128::from(self.bytes) * u128::from(events) / u128::from(self.events.max(1));
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        Self { events, bytes }
    }

    fn remove(&mut self, events: u64) {
        *self = self.of(self.events.saturating_sub(events));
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

/// Looks up events by their dots, and decodes each run only once.
pub(super) struct EventReader<'a> {
    log: &'a EventLog,
    stage: &'a Stage<'a>,
    decoded: BTreeMap<Dot, Event>,
}

impl EventReader<'_> {
    /// Returns the event of a dot; `None` if the log lacks the dot.
    pub(super) fn event(&mut self, dot: Dot) -> Result<Option<Event>, SourceError> {
        if !self.decoded.contains_key(&dot) && !self.log.unlogged.contains(dot) {
            if self.decoded.len() > MOST_DECODED {
                self.decoded.clear();
            }
            let events = LoggedEvent::of_entry_with(self.log.vnode, dot, self.stage)?;
            (self.decoded).extend(events.into_iter().map(|it| (it.event.dot, it.event)));
        }
        Ok(self.decoded.get(&dot).cloned())
    }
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
            writes_runs: false,
            open_run: None,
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

    /// Stages an event, in an entry of its own or at the end of a run.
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
        let key = event_key(self.vnode, event.dot);
        let has_successor = self.writes_runs && event.dot.counter < event.last;
        let (entry, old_bytes) = match self.withdraw_run_before(event, flags, stage) {
            Some((last, run)) => {
                let old_bytes = key.len() + run.len();
                (extend_run(run, &last, event), old_bytes)
            }
            None if has_successor => (begin_run(event, flags), 0),
            None => (encode_event(event, flags), 0),
        };
        if has_successor && entry.len() < RUN_BYTES {
            self.open_run = Some((event.clone(), flags));
        }
        self.size.add(key.len() + entry.len() - old_bytes);
        stage.put(Table::Dotlog, key, entry);
    }

    /// Takes the run that `event` continues out of the stage, and returns it with its last event. A
    /// run of an earlier stage stays as it is.
    fn withdraw_run_before(
        &mut self,
        event: &Event,
        flags: EntryFlags,
        stage: &mut Stage<'_>,
    ) -> Option<(Event, Vec<u8>)> {
        let (last, its_flags) = self.open_run.take()?;
        if event.dot != Dot::new(last.dot.actor, last.dot.counter + 1) || flags != its_flags {
            return None;
        }
        let run = stage.withdraw(Table::Dotlog, &event_key(self.vnode, last.dot))?;
        Some((last, run))
    }

    /// Splits the runs that have events both inside and outside of `first..=last`.
    fn split_runs_around(
        &mut self,
        (actor, first, last): (Actor, u64, u64),
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        mutant!(RunTrimmedWhole => return Ok(()));
        self.open_run = None;
        let edges = [first - 1, last].map(|counter| Dot::new(actor, counter));
        for edge in edges {
            if edge.counter == 0 || self.unlogged.contains(edge) {
                continue;
            }
            let run = LoggedEvent::of_entry_with(self.vnode, edge, stage)?;
            if run.last().is_some_and(|logged| logged.event.dot != edge) {
                for LoggedEvent { event, flags, .. } in run {
                    let key = event_key(self.vnode, event.dot);
                    stage.put(Table::Dotlog, key, encode_event(&event, flags));
                }
            }
        }
        Ok(())
    }

    /// Deletes the entry of an event. The caller writes the checkpoint in the same batch.
    fn remove(&mut self, dot: Dot, stage: &mut Stage<'_>) {
        stage.delete(Table::Dotlog, event_key(self.vnode, dot));
        self.unlogged.insert(dot);
        self.size.remove(1);
    }

    /// Deletes the entries of `dots` and stages the checkpoint. At least `shortest` consecutive
    /// dots take one range delete.
    pub(super) fn remove_all(
        &mut self,
        dots: &DotSet,
        shortest: u64,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        debug_assert!(
            dots.intersection(self.unlogged.dots()).is_empty(),
            "an event leaves the log only once"
        );
        for (actor, first, last) in dots.ranges() {
            self.split_runs_around((actor, first, last), stage)?;
            if last - first + 1 >= shortest {
                self.remove_range(actor, first, last, stage);
            } else {
                (first..=last).for_each(|counter| self.remove(Dot::new(actor, counter), stage));
            }
        }
        self.checkpoint(stage);
        Ok(())
    }

    fn remove_range(&mut self, actor: Actor, first: u64, last: u64, stage: &mut Stage<'_>) {
        let [from, to] = [first, last].map(|it| event_key(self.vnode, Dot::new(actor, it)));
        stage.delete_range(Table::Dotlog, from..successor(&to));
        let mut removed = DotSet::default();
        removed.insert_range(actor, first, last);
        self.unlogged.join(&removed);
        self.size.remove(removed.len());
    }

    /// Range-deletes the entries of `dots` that need no inspection and form ranges of at least
    /// `shortest`. Returns the number of ranges deleted.
    pub(super) fn remove_ranges(
        &mut self,
        dots: &DotSet,
        shortest: u64,
        stage: &mut Stage<'_>,
    ) -> Result<usize, SourceError> {
        debug_assert!(
            dots.intersection(self.unlogged.dots()).is_empty(),
            "an event leaves the log only once"
        );
        let mut ranges = 0;
        for (actor, first, last) in dots.difference(&self.to_read).ranges() {
            if last - first + 1 >= shortest {
                self.split_runs_around((actor, first, last), stage)?;
                self.remove_range(actor, first, last, stage);
                ranges += 1;
            }
        }
        if ranges > 0 {
            self.checkpoint(stage);
        }
        Ok(ranges)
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

    pub(super) fn reader<'a>(&'a self, stage: &'a Stage<'a>) -> EventReader<'a> {
        EventReader {
            log: self,
            stage,
            decoded: BTreeMap::new(),
        }
    }

    /// Reads the entries of `dots`. `limit` is soft: after reaching the limit, each remaining range
    /// of dots still yields its first entry.
    pub(crate) fn entries(
        &self,
        dots: &DotSet,
        limit: usize,
        stage: &Stage<'_>,
    ) -> Result<Vec<LoggedEvent>, SourceError> {
        let mut entries = Vec::new();
        for range in dots.ranges() {
            LoggedEvent::scan(self.vnode, dots_in(range), stage, |logged| {
                entries.push(logged);
                until(entries.len() >= limit)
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
        for range in unread.ranges() {
            LoggedEvent::scan(self.vnode, dots_in(range), stage, |logged| {
                let Event { row, dot, .. } = logged.event;
                index.read.insert(dot);
                if needs_history(&row) {
                    index.by_row.entry(row).or_default().insert(dot);
                }
                ControlFlow::Continue(())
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
        for range @ (actor, _, last) in logged.ranges() {
            if found.events.len() < limit {
                LoggedEvent::scan(self.vnode, dots_in(range), stage, |logged| {
                    found.events.push(logged.event);
                    until(found.events.len() >= limit)
                })?;
            }
            let reached = found.events.last().map(|event| event.dot);
            if found.events.len() >= limit && reached != Some(Dot::new(actor, last)) {
                found.is_cut = true;
                found.unlogged = found.unlogged.up_to(reached);
                break;
            }
        }
        Ok(found)
    }
}

fn dots_in((actor, first, last): (Actor, u64, u64)) -> RangeInclusive<Dot> {
    Dot::new(actor, first)..=Dot::new(actor, last)
}

fn until(is_done: bool) -> ControlFlow<()> {
    match is_done {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(()),
    }
}

/// The size at which a run ends. The lookup of one event decodes its whole run.
const RUN_BYTES: usize = 2 << 10;
/// Bounds the memory of an [`EventReader`].
const MOST_DECODED: usize = 1 << 15;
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
