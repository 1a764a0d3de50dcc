//! Builds a bundle: rows for another owner, plus everything that must arrive with the rows.
//!
//! Together with the sender's clock, a row implies which versions were removed. A removal that
//! arrived without its event would outlive the event, if the event were then lost with a disk. So a
//! bundle includes:
//!
//! - for each row, all of the row's logged events that the receiver lacks,
//! - for each event, the whole span: the other rows of the same atomic batch,
//! - for each version, its event, or the operation's record if the event is trimmed,
//! - for a counter's share, the records of the truncated increments that may have another attempt,
//! - for a duplicate in a bounded counter, the record and the rows that revert the duplicate,
//! - for a row in a cleared range, the row of the clear.
//!
//! If the receiver lacks more events than a search of the log may read, each row names them in its
//! context instead. Counters and strong keys also bring their own events from beyond the search,
//! and a wanted event brings those that it has overwritten.
//!
//! The record goes along in a full sync too, although all records follow the rows there. While a
//! page is under way, the receiver may get a retry of the operation, and its removal.
//!
//! Events that the receiver has are left out. Rows and spans link an operation to nearly all other
//! operations on the same rows, so a single missing operation would otherwise pull in all the rest.
//!
//! An owner that has missed many large operations on a key may still need more than a message
//! holds. Some spans are then split, and later pulls bring the remainder.
//!
//! # Limits
//!
//! - While the receiver fetches more than about 3 MiB of overlapping spans, a read that only the
//!   receiver answers may show a part of an atomic write.
//! - A receiver may lack more than `MAX_HISTORY` events of a counter, or `MAX_INDEXED_FOR_SHARES`
//!   of its vnode. If the sender has not seen the receiver's attempt of a retried increment, the
//!   increment counts twice there until the receiver has caught up.
//! - An owner that was cut off may have taken more than `MAX_CUT_INCREMENTS` increments of a
//!   counter alone, or may just have restarted. If it then loses its disk before the full sync has
//!   ended, a retried increment can stay counted twice.

use std::collections::{BTreeMap, BTreeSet};

use serde_bytes::ByteBuf;

use crate::base::event::Event;
use crate::base::keys::{RowKey, record_key};
use crate::base::messages::{Bundle, KeyedRecord, KeyedRow};
use crate::base::storage::{Source, SourceError, Stage, Table};
use crate::mutants::mutant;
use crate::vnode::core::Limits;
use crate::vnode::core::donor::Donor;
use crate::vnode::core::event_log::{EventReader, needs_history};
use crdt::dots::DotSet;
use crdt::kinds::{Leaf, bounded};
use crdt::{Clock, Dot, OpId, Row};

/// The result of searching the event log for the events that a bundle's receiver lacks.
pub(super) struct Lacked {
    /// The events that a search found.
    pub(super) events: Vec<Event>,
    /// All dots that the receiver lacks, if the search stopped at its limit. Otherwise empty.
    pub(super) beyond: DotSet,
}

/// Builds a bundle row by row.
pub(super) struct BundleBuilder<'a> {
    donor: &'a Donor<'a>,
    stage: &'a Stage<'a>,
    log: EventReader<'a>,
    /// The clock of the receiver.
    have: &'a Clock,
    /// Events that were asked for, by the rows that are still to be added.
    wanted: BTreeMap<RowKey, Vec<Event>>,
    /// The other events that the receiver lacks.
    others: BTreeMap<RowKey, Vec<Event>>,
    /// The row of each event found for `wanted` and `others`.
    rows_of: BTreeMap<Dot, RowKey>,
    beyond: DotSet,
    /// The sender's bases for the actors in `beyond`.
    unsearched: Clock,
    are_histories_indexed: bool,
    /// How many of [`MAX_HISTORY`] events may still be added.
    history_left: usize,
    /// Rows that the caller has read from the store.
    read: BTreeMap<RowKey, Row>,
    rows: BTreeSet<RowKey>,
    dots: BTreeSet<Dot>,
    /// The operations whose records are in the bundle. Many rows may share a record.
    operations: BTreeSet<OpId>,
    /// The first dots of the spans in the bundle: a span is looked up once, not for each event.
    spans: BTreeSet<Dot>,

    bytes: usize,
    /// The estimated size of the events, which `bytes` does not include.
    event_bytes: usize,
    bundle: Bundle,
}

impl<'a> BundleBuilder<'a> {
    /// Begins a bundle for a receiver with the clock `have`.
    pub(super) fn new(
        donor: &'a Donor<'a>,
        lacked: Lacked,
        have: &'a Clock,
        stage: &'a Stage<'a>,
    ) -> Self {
        let bundle = Bundle {
            bases: Clock::of(donor.clock.dots().bases()),
            sender: donor.incarnation,
            // The receiver subtracts its clock. The exact set would repeat every gap in that clock.
            missing_causes: match lacked.beyond.is_empty() {
                true => DotSet::default(),
                false => donor.clock.dots().clone(),
            },
            ..Bundle::default()
        };
        let mut unsearched = DotSet::default();
        for actor in lacked.beyond.actors() {
            unsearched.insert_range(actor, 1, donor.clock.base(actor));
        }
        mutant!(UnsearchedEventsIgnored => unsearched = DotSet::default());
        Self {
            donor,
            stage,
            log: donor.log.reader(stage),
            unsearched: Clock::of(unsearched),
            have,
            wanted: BTreeMap::new(),
            rows_of: rows_of(&lacked.events),
            others: by_row(lacked.events),
            beyond: lacked.beyond,
            are_histories_indexed: false,
            history_left: MAX_HISTORY,
            read: BTreeMap::new(),
            rows: BTreeSet::new(),
            dots: BTreeSet::new(),
            operations: BTreeSet::new(),
            spans: BTreeSet::new(),

            bytes: 0,
            event_bytes: 0,
            bundle,
        }
    }

    /// Adds the rows of the wanted events until the bundle is full. True if some were left out.
    pub(super) fn add_events(
        &mut self,
        wanted: Vec<Event>,
        limits: &Limits,
    ) -> Result<bool, SourceError> {
        debug_assert!(self.wanted.is_empty(), "queued events would be lost");
        self.rows_of.extend(rows_of(&wanted));
        self.wanted = by_row(wanted);
        while self.bytes < limits.message_bytes && self.bytes + self.event_bytes < FULL_BYTES {
            let next = self.wanted.keys().next().filter(|_| self.history_left > 0);
            let Some(row) = next.cloned() else {
                break;
            };
            self.add_row(row)?;
        }
        Ok(!self.wanted.is_empty())
    }

    /// Like `add_row`, for rows that the caller has already read from the store.
    pub(super) fn add_rows(&mut self, rows: Vec<KeyedRow>) -> Result<(), SourceError> {
        let keys: Vec<RowKey> = rows.iter().map(|keyed| keyed.key.clone()).collect();
        self.read = rows
            .into_iter()
            .map(|KeyedRow { key, row }| (key, row))
            .collect();
        keys.into_iter().try_for_each(|key| self.add_row(key))
    }

    /// Adds a row and, transitively, all events, records and rows that must accompany the row.
    pub(super) fn add_row(&mut self, key: RowKey) -> Result<(), SourceError> {
        let mut queue = BTreeSet::from([key]);
        let mut is_first = true;
        while let Some(key) = queue.pop_first() {
            // Near the message limit, only the requested row and clears are still added.
            let is_needed = std::mem::take(&mut is_first) || key.leaf() == Leaf::Cleared;
            if !is_needed && self.bytes + self.event_bytes > MOST_BYTES {
                continue;
            }
            let mut events = self.wanted.remove(&key).unwrap_or_default();
            self.add_overwritten(&mut events)?;
            events.extend(self.others.remove(&key).unwrap_or_default());
            if self.rows.insert(key.clone()) {
                queue.extend(self.donor.rows.clears.around(&key).cloned());
                events.extend(self.history_beyond(&key)?);
                self.add_records_of_share(&key)?;
                self.add_records_of_cut_increments(&key)?;
                events.extend(self.put_row(key)?);
            }
            for event in events {
                if self.dots.insert(event.dot) {
                    queue.extend(self.add_span(&event)?);
                    queue.extend(self.add_record_of_duplicate(&event)?);
                    self.event_bytes += event.row.as_bytes().len() + BYTES_PER_EVENT;
                    self.bundle.events.push(event);
                }
            }
        }
        Ok(())
    }

    /// Completes the bundle with the dots that the rows may reflect, but whose events cannot be
    /// sent.
    pub(super) fn finish(mut self) -> Bundle {
        debug_assert_eq!(
            self.bundle.rows.len(),
            self.rows.len(),
            "each row is sent exactly once"
        );
        debug_assert_eq!(
            self.bundle.events.len(),
            self.dots.len(),
            "each event is sent exactly once"
        );
        let unlogged = self.donor.log.unlogged().missing_from(self.have);
        self.bundle.trimmed = unlogged.intersection(self.bundle.bases.dots());
        let causes = self.donor.missing_causes;
        let missing = causes.missing(self.donor.clock);
        let missing = missing.difference(self.have.dots());
        self.bundle.missing_causes.join(&unlogged);
        self.bundle.missing_causes.join(&missing);
        self.bundle
    }

    /// Puts a row into the bundle. Returns the logged events of the versions that the receiver
    /// lacks, because a version's dot must not stay missing after its row has arrived.
    fn put_row(&mut self, key: RowKey) -> Result<Vec<Event>, SourceError> {
        let row = match self.read.remove(&key) {
            Some(row) => self.donor.rows.without_cleared(&key, row, self.donor.clock),
            None => self.donor.rows.get(&key, self.donor.clock, self.stage)?,
        };
        let mut row = self.donor.full_sync.with_whole_context(&key, row);
        // The row may reflect events that the search has not reached. Without them in its context,
        // an overwritten version would return if it came later from an owner that lags too.
        row.fill(&self.unsearched);
        let mut events = Vec::new();
        let lacked = row.versions().iter();
        for (&dot, version) in lacked.filter(|(dot, _)| !self.have.contains(**dot)) {
            match self.log.event(dot)? {
                Some(event) => events.push(event),

                None => self.add_record(version.op)?,
            }
        }
        let versions = row.versions().values();
        let bodies = versions.map(|version| version.body.len() + BYTES_PER_VERSION);
        self.bytes += key.as_bytes().len() + bodies.sum::<usize>();
        self.bundle.rows.push(KeyedRow { key, row });
        Ok(events)
    }

    /// Returns the events that the search for lacked events may not have reached, if the row needs
    /// its history.
    fn history_beyond(&mut self, row: &RowKey) -> Result<Vec<Event>, SourceError> {
        let is_too_costly = row.leaf() == Leaf::Share && self.beyond.len() > MAX_INDEXED_FOR_SHARES;
        if !needs_history(row) || self.beyond.is_empty() || is_too_costly {
            return Ok(Vec::new());
        }
        let log = self.donor.log;
        if !std::mem::replace(&mut self.are_histories_indexed, true) {
            log.index_histories(&self.beyond, self.stage)?;
        }
        let mut dots = Vec::from_iter(log.indexed_history(row).intersection(&self.beyond).iter());
        // If not all events fit, those of a strong key that may still be retried are the latest.
        if row.strong().is_some() {
            dots.reverse();
        }
        let mut events = Vec::new();
        for dot in dots.into_iter().take(self.history_left) {
            events.extend(self.log.event(dot)?);
        }
        self.history_left -= events.len();
        Ok(events)
    }

    /// Adds the events of the versions that `events` have overwritten, if the search has not
    /// reached them. Without those, the receiver cannot tell that a late attempt is safe to remove.
    fn add_overwritten(&mut self, events: &mut Vec<Event>) -> Result<(), SourceError> {
        mutant!(OverwrittenAttemptNotSent => return Ok(()));
        if self.beyond.is_empty() {
            return Ok(());
        }
        let mut known: DotSet = events.iter().map(|event| event.dot).collect();
        let (mut next, most) = (0, events.len() + MAX_OVERWRITTEN);
        while let Some(event) = events.get(next).filter(|_| events.len() < most) {
            let lacked = event.covers.intersection(&self.beyond).difference(&known);
            for dot in lacked.iter().take(MAX_OVERWRITTEN) {
                events.extend(self.log.event(dot)?);
            }
            known.join(&lacked);
            next += 1;
        }
        Ok(())
    }

    /// Adds the records of the known duplicates in a share, whose events may not all fit into the
    /// bundle. A record is enough for the receiver to cancel a duplicate.
    fn add_records_of_share(&mut self, row: &RowKey) -> Result<(), SourceError> {
        mutant!(ShareHidesDuplicates => return Ok(()));
        if row.leaf() != Leaf::Share || self.beyond.is_empty() {
            return Ok(());
        }
        let mut duplicated = self.donor.records.duplicates.in_share(row, 1, u64::MAX);
        duplicated.try_for_each(|id| self.add_record(Some(id)))
    }

    /// Adds the records of the increments in a share whose events the receiver can no longer get.
    fn add_records_of_cut_increments(&mut self, row: &RowKey) -> Result<(), SourceError> {
        mutant!(ShareHidesCutIncrements => return Ok(()));
        let (donor, have) = (self.donor, self.have);
        let increments = donor.cut_increments.in_share(row).take(MAX_CUT_INCREMENTS);
        let lacked = increments.filter(|&(dot, _)| !have.contains(dot));
        for (_, id) in lacked.take(self.history_left) {
            self.add_record(Some(id))?;
            self.history_left -= 1;
        }
        Ok(())
    }

    /// Adds the record of a bounded-counter increment that was applied more than once: the receiver
    /// may have to revert a duplicate whose event is no longer logged. Returns the rows in which a
    /// duplicate was already reverted. Without these rows, readers would count the duplicate.
    fn add_record_of_duplicate(&mut self, event: &Event) -> Result<Vec<RowKey>, SourceError> {
        let id = event.operation.map(|operation| operation.id);
        let is_duplicate = |id: &OpId| self.donor.records.duplicates.contains(*id);
        let id = id.filter(|id| event.row.leaf() == Leaf::Rights && is_duplicate(id));
        self.add_record(id)?;
        let record = id.map_or(Ok(None), |id| self.donor.records.get(id, self.stage))?;
        let taken_back = record.iter().flat_map(|record| &record.taken_back);
        let row_of = |dot: &Dot| {
            let node = bounded::part(dot.actor.node);
            event.row.prefix().row(Leaf::Rights, &node)
        };
        Ok(taken_back.map(row_of).collect())
    }

    /// Adds the stored record of an operation, unless the bundle already has the record.
    fn add_record(&mut self, id: Option<OpId>) -> Result<(), SourceError> {
        let Some(id) = id.filter(|&id| self.operations.insert(id)) else {
            return Ok(());
        };
        let key = record_key(self.donor.id, id);
        if let Some(value) = self.stage.get(Table::Records, &key)? {
            self.bytes += key.len() + value.len();
            self.bundle.records.push(KeyedRecord {
                key: ByteBuf::from(key),
                value: ByteBuf::from(value),
            });
        }
        Ok(())
    }

    /// Queues the other events of an event's span. Returns their rows.
    fn add_span(&mut self, event: &Event) -> Result<Vec<RowKey>, SourceError> {
        let mut rows = Vec::new();
        mutant!(BatchPulledInParts => return Ok(rows));
        if !self.spans.insert(Dot::new(event.dot.actor, event.first)) {
            return Ok(rows);
        }
        for counter in event.first..=event.last {
            let dot = Dot::new(event.dot.actor, counter);
            if dot == event.dot || self.dots.contains(&dot) || self.have.contains(dot) {
                continue;
            }
            if let Some(row) = self.rows_of.get(&dot) {
                rows.push(row.clone());
            } else if let Some(other) = self.log.event(dot)? {
                rows.push(other.row.clone());
                let wanted = self.wanted.entry(other.row.clone());
                wanted.or_default().push(other);
            }
        }
        Ok(rows)
    }
}

fn rows_of(events: &[Event]) -> BTreeMap<Dot, RowKey> {
    let rows = events.iter().map(|event| (event.dot, event.row.clone()));
    rows.collect()
}

fn by_row(events: Vec<Event>) -> BTreeMap<RowKey, Vec<Event>> {
    let mut by_row: BTreeMap<RowKey, Vec<Event>> = BTreeMap::new();
    for event in events {
        by_row.entry(event.row.clone()).or_default().push(event);
    }
    by_row
}

/// About how many bytes a version takes beside its body.
const BYTES_PER_VERSION: usize = 96;
/// A generous estimate of an event's size, excluding the row key.
const BYTES_PER_EVENT: usize = 160;
/// The size from which a bundle takes no further wanted row.
const FULL_BYTES: usize = wire::MAX_MESSAGE / 2;
/// The size above which a bundle leaves spans incomplete. A larger answer could never be sent.
const MOST_BYTES: usize = wire::MAX_MESSAGE / 8 * 7;
/// How far a row's chain of overwritten versions is followed. A paused owner has about one late
/// attempt for each client of a key, and a hot row's whole history would crowd out other rows.
const MAX_OVERWRITTEN: usize = 64;
/// The most events of histories that a bundle adds beyond the results of the first search. A
/// peer that lacks more gets the rest later.
const MAX_HISTORY: usize = 16_384;
/// The most records of truncated increments that go with a share. They are sent again with each
/// pull until the full sync ends, so ten times as many would slow down a busy counter. Most retries
/// happen at the start of a network partition, and so are among the first.
const MAX_CUT_INCREMENTS: usize = 1_024;
/// The longest backlog that is indexed for the sake of a counter's share. Indexing reads the whole
/// backlog while the shard's clients wait, and ten times as much would make them time out.
const MAX_INDEXED_FOR_SHARES: u64 = 65_536;
