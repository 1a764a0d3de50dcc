//! A bucket's journal in a vnode, which maps recent events to the rows they changed.
//!
//! ```text
//!   meta "log"       one for each event: the key of its row
//!   meta "journal"   u8 format = 1 | varint count | subscriptions | unknown | wanted | segments
//! ```

use std::collections::BTreeSet;

use super::Subscription;
use super::retention::Segments;
use crate::base::keys::{Bounds, RowKey, entry_key, journal_key, last_number, successor};
use crate::base::messages::{ChangedRow, ChangedRows};
use crate::base::storage::{SourceError, Stage, Table};
use crate::mutants::mutant;
use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::dots::DotSet;
use crdt::{Actor, Clock, Dot};
use ring::{BucketId, NodeId, VnodeId};

/// The in-memory state of a journal. The entries are only in the store.
#[derive(Debug)]
pub(crate) struct Journal {
    vnode: VnodeId,
    bucket: BucketId,
    subscriptions: Vec<Subscription>,
    /// The events in the vnode's clock whose rows the journal does not know.
    unknown: DotSet,
    /// The subset of `unknown` that another owner's journal may have.
    wanted: DotSet,
    /// The owners that have no further entries for `wanted`.
    asked: BTreeSet<NodeId>,
    segments: Segments,
}

impl Journal {
    /// Starts a journal. The events `before` are unknown until copied from another owner.
    pub(super) fn new(vnode: VnodeId, bucket: BucketId, before: &DotSet) -> Self {
        Self {
            vnode,
            bucket,
            subscriptions: Vec::new(),
            unknown: before.clone(),
            wanted: before.clone(),
            asked: BTreeSet::new(),
            segments: Segments::default(),
        }
    }

    pub(crate) fn bucket(&self) -> BucketId {
        self.bucket
    }

    /// The events in the vnode's clock whose rows the journal does not know.
    pub(crate) fn unknown(&self) -> &DotSet {
        &self.unknown
    }

    /// The events whose entries are still to be requested from other owners.
    pub(crate) fn wanted(&self) -> &DotSet {
        &self.wanted
    }

    /// The approximate size of all entries.
    pub(crate) fn bytes(&self) -> u64 {
        self.segments.bytes()
    }

    /// Returns true if an existing subscription already satisfies `needed`.
    pub(crate) fn serves(&self, needed: Subscription) -> bool {
        self.subscriptions
            .iter()
            .any(|subscription| subscription.includes(needed))
    }

    pub(crate) fn has_ended(&self, now_ms: u64) -> bool {
        self.subscriptions
            .iter()
            .all(|subscription| subscription.has_ended(now_ms))
    }

    pub(super) fn set_subscriptions(&mut self, all: Vec<Subscription>, stage: &mut Stage<'_>) {
        self.subscriptions = all;
        self.store(stage);
    }

    /// Writes the entry of an event. An event that arrived with the subscription stays unknown.
    pub(super) fn append(&mut self, dot: Dot, row: &RowKey, stage: &mut Stage<'_>) {
        if !self.unknown.contains(dot) {
            let key = entry_key(self.vnode, self.bucket, dot);
            self.segments.add(key.len() + row.as_bytes().len());
            stage.put(Table::Meta, key, row.as_bytes().to_vec());
        }
    }

    pub(super) fn add_unknown(&mut self, dots: &DotSet, stage: &mut Stage<'_>) {
        self.unknown.join(dots);
        self.wanted.join(dots);
        self.asked.clear();
        self.store(stage);
    }

    /// Reads up to `limit` entries for `events`, none of which may be unknown. The result says
    /// which events were covered.
    pub(crate) fn read(
        &self,
        events: DotSet,
        limit: usize,
        stage: &Stage<'_>,
    ) -> Result<ChangedRows, SourceError> {
        let mut entries = Vec::new();
        for (actor, first, last) in events.ranges() {
            let (from, to) = self.keys(actor, first, last);
            for (key, row) in stage.range(Table::Meta, &from, &to, limit - entries.len())? {
                let row =
                    RowKey::decode(&row).map_err(|error| SourceError::corrupt(&key, error))?;
                let dot = Dot::new(actor, last_number(&key));
                entries.push(ChangedRow { dot, row });
            }
        }
        debug_assert!(entries.len() <= limit, "the limit holds across all ranges");
        let events = match entries.last() {
            Some(last) if entries.len() == limit => events.up_to(Some(last.dot)),
            Some(_) | None => events,
        };
        Ok(ChangedRows { events, entries })
    }

    /// Returns whether an owner may have entries that are wanted.
    pub(crate) fn may_copy_from(&self, owner: NodeId) -> bool {
        !self.wanted.is_empty() && !self.asked.contains(&owner)
    }

    /// Adds the entries that `owner` sent in reply to a request for the events in `asked`.
    pub(crate) fn handle_copy(
        &mut self,
        owner: NodeId,
        asked: &DotSet,
        copy: &ChangedRows,
        stage: &mut Stage<'_>,
    ) {
        let new = copy.events.intersection(&self.wanted);
        if new.is_empty() {
            // The owner has nothing more, unless `wanted` has grown since the request.
            self.asked
                .extend(asked.covers(&self.wanted).then_some(owner));
            return;
        }
        self.wanted = self.wanted.difference(&new);
        self.unknown = self.unknown.difference(&new);
        for entry in copy.entries.iter().filter(|entry| new.contains(entry.dot)) {
            self.append(entry.dot, &entry.row, stage);
        }
        self.store(stage);
    }

    /// Gives up on the wanted entries once none of the `owners` has any more.
    pub(crate) fn end_copy(
        &mut self,
        mut owners: impl Iterator<Item = NodeId>,
        stage: &mut Stage<'_>,
    ) {
        let is_done = owners.all(|owner| self.asked.contains(&owner));
        mutant!(JournalNotCopied => self.wanted = DotSet::default());
        if is_done && !self.wanted.is_empty() {
            self.wanted = DotSet::default();
            self.store(stage);
        }
    }

    /// Returns when a segment must be closed or deleted, or the journal ends, in milliseconds since
    /// the Unix epoch.
    pub(crate) fn next_due_ms(&self) -> u64 {
        let end = self
            .subscriptions
            .iter()
            .map(|subscription| subscription.until_ms)
            .max();
        self.segments
            .next_due_ms(self.keep_ms(0))
            .min(end.unwrap_or(0))
    }

    /// Closes the open segment if due, and deletes the segments that are past their retention.
    /// `passed_ms` is a time that every node's clock has passed.
    pub(crate) fn expire(
        &mut self,
        now_ms: u64,
        passed_ms: u64,
        clock: &Clock,
        stage: &mut Stage<'_>,
    ) {
        let keep_ms = self.keep_ms(passed_ms);
        if self.segments.is_full(passed_ms, keep_ms)
            && self.segments.close(now_ms, self.known(clock))
        {
            self.store(stage);
        }
        while self.segments.has_expired(passed_ms, keep_ms) {
            self.delete_oldest(stage);
        }
    }

    /// Deletes the oldest segment before its retention has ended.
    pub(crate) fn cut(&mut self, now_ms: u64, clock: &Clock, stage: &mut Stage<'_>) {
        self.segments.close(now_ms, self.known(clock));
        self.delete_oldest(stage);
    }

    /// Deletes the journal with all its entries.
    pub(super) fn delete(self, clock: &Clock, stage: &mut Stage<'_>) {
        self.delete_entries(&self.known(clock), stage);
        stage.delete(Table::Meta, journal_key(self.vnode, self.bucket));
    }

    fn known(&self, clock: &Clock) -> DotSet {
        clock.dots().difference(&self.unknown)
    }

    /// Returns the longest retention of the subscriptions that have not ended.
    fn keep_ms(&self, now_ms: u64) -> u64 {
        let current = self
            .subscriptions
            .iter()
            .filter(|subscription| !subscription.has_ended(now_ms));
        current
            .map(|subscription| subscription.keep_ms)
            .max()
            .unwrap_or(0)
    }

    fn delete_oldest(&mut self, stage: &mut Stage<'_>) {
        let events = self.segments.take_oldest();
        self.delete_entries(&events, stage);
        mutant!(RetentionUnnoticed => return);
        self.unknown.join(&events);
        self.store(stage);
    }

    fn delete_entries(&self, events: &DotSet, stage: &mut Stage<'_>) {
        for (actor, first, last) in events.ranges() {
            if last - first >= SHORTEST_RANGE {
                let (from, to) = self.keys(actor, first, last);
                stage.delete_range(Table::Meta, from..to);
            } else {
                for counter in first..=last {
                    let dot = Dot::new(actor, counter);
                    stage.delete(Table::Meta, entry_key(self.vnode, self.bucket, dot));
                }
            }
        }
    }

    fn keys(&self, actor: Actor, first: u64, last: u64) -> Bounds {
        let key = |counter| entry_key(self.vnode, self.bucket, Dot::new(actor, counter));
        (key(first), successor(&key(last)))
    }

    fn store(&self, stage: &mut Stage<'_>) {
        let mut encoder = Encoder::with_capacity(256);
        encoder.u8(FORMAT);
        encoder.varint(self.subscriptions.len() as u64);
        self.subscriptions
            .iter()
            .for_each(|subscription| subscription.encode(&mut encoder));
        self.unknown.encode(&mut encoder);
        self.wanted.encode(&mut encoder);
        self.segments.encode(&mut encoder);
        stage.put(
            Table::Meta,
            journal_key(self.vnode, self.bucket),
            encoder.finish(),
        );
    }

    pub(super) fn decode(
        vnode: VnodeId,
        bucket: BucketId,
        stored: &[u8],
    ) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(stored);
        decoder.format(FORMAT, "journal")?;
        let count = decoder.varint("journal's subscriptions")?;
        let subscriptions = (0..count).map(|_| Subscription::decode(&mut decoder));
        let journal = Self {
            vnode,
            bucket,
            subscriptions: subscriptions.collect::<Result<_, _>>()?,
            unknown: DotSet::decode(&mut decoder)?,
            wanted: DotSet::decode(&mut decoder)?,
            asked: BTreeSet::new(),
            segments: Segments::decode(&mut decoder)?,
        };
        decoder.finish().map(|()| journal)
    }
}

const FORMAT: u8 = 1;
/// Shorter runs of entries are deleted individually, because each range deletion slows reads down.
const SHORTEST_RANGE: u64 = 16;
