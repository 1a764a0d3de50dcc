//! Caches the ranges of secondary indexes that finds have searched lately.
//!
//! A worker that keeps finding the next documents with `state = "new"` deletes the entries that it
//! finds. RocksDB would pass all those tombstones in each search, or flush and compact the table
//! all the time to remove them. The cache knows that nothing lies between two live entries, so each
//! tombstone is passed at most once while the range is in use.
//!
//! Writes update the cache. A scan that meets a concurrent write may see a part of that write. This
//! does no harm: a shard relies only on its own entries, and does not write while it searches.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::{ControlFlow, Range};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::Scan;
use protocol::field_index::is_in_index;
use protocol::keys::successor;
use protocol::storage::{KeyRange, Keys, SourceError, Table, Visit, WriteBatch};

#[derive(Debug, Default)]
pub(super) struct IndexCache(Mutex<Spans>);

/// A key with its value, or with `None` if the key does not exist.
type Entry = (Vec<u8>, Option<Vec<u8>>);

#[derive(Debug, Default)]
struct Spans {
    /// Disjoint spans, by their first keys.
    by_start: BTreeMap<Vec<u8>, Span>,
    bytes: usize,
    /// Counts the lookups.
    clock: u64,
    /// For each scan of the database that is under way, the writes that the scan may have missed.
    scans: BTreeMap<u64, Vec<Entry>>,
}

/// A range in which no key exists, except perhaps the first.
#[derive(Debug)]
struct Span {
    value: Option<Vec<u8>>,
    end: Vec<u8>,
    last_used: u64,
}

impl IndexCache {
    /// Returns whether a scan is the search of a find. The sweep must see the disk itself.
    pub(super) fn handles(table: Table, range: KeyRange<'_>) -> bool {
        table == Table::Meta && is_in_index(range.from) && is_in_index(range.to)
    }

    /// Visits a range, and reads the unknown parts with `scan`. `visit` must not search an index.
    pub(super) fn scan(
        &self,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
        scan: &Scan<'_>,
    ) -> Result<(), SourceError> {
        let reverse = range.reverse;
        let mut rest = range.from.to_vec()..range.to.to_vec();
        loop {
            let mut spans = self.lock();
            spans.clock += 1;
            let unknown = match reverse {
                true => spans.visit_backwards(&mut rest, visit),
                false => spans.visit_forwards(&mut rest, visit),
            };
            let Some(mut unknown) = unknown else {
                return Ok(());
            };
            let ticket = spans.clock;
            spans.scans.insert(ticket, Vec::new());
            drop(spans);

            let mut entries = Vec::new();
            let mut stop = None;
            let scanned = scan(
                KeyRange {
                    from: &unknown.start,
                    to: &unknown.end,
                    reverse,
                },
                &mut |key, value| {
                    entries.push((key.to_vec(), Some(value.to_vec())));
                    visit(key, value).map_break(|()| stop = Some(key.to_vec()))
                },
            );
            let mut spans = self.lock();
            let missed = spans.scans.remove(&ticket).unwrap_or_default();
            scanned?;
            let has_stopped = stop.is_some();
            if reverse {
                entries.reverse();
                unknown.start = stop.unwrap_or(unknown.start);
                rest.end.clone_from(&unknown.start);
            } else {
                unknown.end = stop.map_or(unknown.end, |key| successor(&key));
                rest.start.clone_from(&unknown.end);
            }
            entries.insert(0, (unknown.start, None));
            spans.fill(entries, unknown.end);
            for (key, value) in missed {
                spans.write(&key, value.as_deref());
            }
            spans.evict();
            if has_stopped {
                return Ok(());
            }
        }
    }

    /// Applies a batch that the database has written. Entries are never deleted by range.
    pub(super) fn handle_write(&self, batch: &WriteBatch) {
        for (key, value) in batch
            .changes_of(Table::Meta)
            .filter(|(key, _)| is_in_index(key))
        {
            let mut spans = self.lock();
            for missed in spans.scans.values_mut() {
                missed.push((key.to_vec(), value.map(<[u8]>::to_vec)));
            }
            spans.write(key, value);
            spans.evict();
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.lock().bytes
    }

    fn lock(&self) -> MutexGuard<'_, Spans> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Spans {
    /// Visits the known keys at the start of `rest`, and removes them from that range. Returns the
    /// unknown range that follows, or `None` if the scan is over.
    fn visit_forwards(&mut self, rest: &mut Keys, visit: &mut Visit<'_>) -> Option<Keys> {
        let Range {
            start: from,
            end: to,
        } = rest;
        let first = self.start_around(from).unwrap_or_else(|| from.clone());
        for (start, span) in self
            .by_start
            .range_mut(first..)
            .take_while(|(start, _)| *start < to)
        {
            if start > from {
                return Some(from.clone()..start.clone());
            }
            span.last_used = self.clock;
            if let Some(value) = span.value.as_ref().filter(|_| start == from)
                && visit(start, value) == ControlFlow::Break(())
            {
                return None;
            }
            from.clone_from(&span.end);
        }
        (from < to).then(|| from.clone()..to.clone())
    }

    /// Like [`Self::visit_forwards`], from the end of `rest`.
    fn visit_backwards(&mut self, rest: &mut Keys, visit: &mut Visit<'_>) -> Option<Keys> {
        let Range {
            start: from,
            end: to,
        } = rest;
        let spans = self.by_start.range_mut(..to.clone()).rev();
        for (start, span) in spans.take_while(|(_, span)| span.end > *from) {
            if span.end < *to {
                return Some(span.end.clone()..to.clone());
            }
            span.last_used = self.clock;
            if let Some(value) = span.value.as_ref().filter(|_| start >= from)
                && visit(start, value) == ControlFlow::Break(())
            {
                return None;
            }
            to.clone_from(start);
        }
        (from < to).then(|| from.clone()..to.clone())
    }

    /// Adds the result of a scan, unless a concurrent scan has added a part of the same range.
    fn fill(&mut self, entries: Vec<Entry>, mut end: Vec<u8>) {
        let last = self
            .by_start
            .range::<[u8], _>((Unbounded, Excluded(&end[..])))
            .next_back();
        if last
            .zip(entries.first())
            .is_some_and(|((_, span), (from, _))| span.end > *from)
        {
            return;
        }
        for (start, value) in entries.into_iter().rev() {
            let end = std::mem::replace(&mut end, start.clone());
            self.insert(
                start,
                Span {
                    value,
                    end,
                    last_used: self.clock,
                },
            );
        }
    }

    /// Splits the span of a new key, or joins the span of a deleted key to the span before.
    fn write(&mut self, key: &[u8], value: Option<&[u8]>) {
        let Some((start, mut span)) = self.start_around(key).and_then(|start| self.remove(start))
        else {
            return;
        };
        let written = Span {
            value: value.map(<[u8]>::to_vec),
            end: std::mem::replace(&mut span.end, key.to_vec()),
            last_used: span.last_used,
        };
        self.insert(start, span);
        self.insert(key.to_vec(), written);
    }

    fn insert(&mut self, start: Vec<u8>, span: Span) {
        if start >= span.end {
            return;
        }
        if span.value.is_none()
            && let Some((_, before)) = self
                .by_start
                .range_mut::<[u8], _>((Unbounded, Excluded(&start[..])))
                .next_back()
            && before.end == start
        {
            self.bytes = self.bytes + span.end.len() - before.end.len();
            before.end = span.end;
            before.last_used = before.last_used.max(span.last_used);
        } else {
            self.bytes += span.bytes(&start);
            self.by_start.insert(start, span);
        }
    }

    fn remove(&mut self, start: Vec<u8>) -> Option<(Vec<u8>, Span)> {
        let span = self.by_start.remove(&start)?;
        self.bytes -= span.bytes(&start);
        Some((start, span))
    }

    /// Returns the start of the span that contains a key.
    fn start_around(&self, key: &[u8]) -> Option<Vec<u8>> {
        let (start, span) = self
            .by_start
            .range::<[u8], _>((Unbounded, Included(key)))
            .next_back()?;
        (key < &span.end[..]).then(|| start.clone())
    }

    /// If the cache is full, forgets the half of the spans that was used least recently.
    fn evict(&mut self) {
        if self.bytes <= MAX_BYTES {
            return;
        }
        let mut uses = Vec::from_iter(self.by_start.values().map(|span| span.last_used));
        let median = *uses.select_nth_unstable(self.by_start.len() / 2).1;
        self.by_start.retain(|_, span| span.last_used > median);
        self.bytes = self
            .by_start
            .iter()
            .map(|(start, span)| span.bytes(start))
            .sum();
    }
}

impl Span {
    fn bytes(&self, start: &[u8]) -> usize {
        start.len() + self.end.len() + SPAN_OVERHEAD
    }
}

const MAX_BYTES: usize = 8 << 20;
/// A value, three allocations, and a slot in a half-empty tree.
const SPAN_OVERHEAD: usize = 192;
