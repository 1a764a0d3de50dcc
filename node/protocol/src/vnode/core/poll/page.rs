//! Reads the keys for a page of a watch. Small keys are sent whole, and large keys in parts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use serde_bytes::ByteBuf;

use crate::base::bucket_index::BucketRows;
use crate::base::keys::{ALL_BUCKETS, Bounds, KeyPrefix, RowKey, StrongRow, successor};
use crate::base::lifetimes::{Lifetimes, is_in_lifetime};
use crate::base::messages::{ChangedRows, KeyUpdate, KeyedRow, Poll, Range, Selection, Shape};
use crate::base::storage::{Budget, Source, SourceError, Stage, Table, decode_keyed};
use crate::mutants::mutant;
use crate::vnode::core::{Limits, State, read_rows};
use crdt::Row;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::rules::RowLayout;

/// Builds a page of updates for a watcher.
pub(super) struct PageReader<'a> {
    poll: &'a Poll,
    state: &'a State,
    limits: &'a Limits,
    source: &'a Stage<'a>,
    updates: Vec<KeyUpdate>,
    /// The rows and bytes read so far, which decide when the page is full.
    rows: usize,
    bytes: usize,
    /// Row ranges that the page already has, as a map from start to exclusive end.
    sent: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The keys that are too large to send whole.
    large: BTreeSet<KeyPrefix>,
}

type Rows = BTreeMap<RowKey, Row>;

impl<'a> PageReader<'a> {
    pub(super) fn new(
        poll: &'a Poll,
        state: &'a State,
        limits: &'a Limits,
        stage: &'a Stage<'_>,
    ) -> Self {
        Self {
            poll,
            state,
            limits,
            source: stage,
            updates: Vec::new(),
            rows: 0,
            bytes: 0,
            sent: BTreeMap::new(),
            large: BTreeSet::new(),
        }
    }

    /// Returns the updates and their size in bytes.
    pub(super) fn finish(self) -> (Vec<KeyUpdate>, usize) {
        (self.updates, self.bytes)
    }

    /// Adds the keys of the `changed` rows until the page is full. Returns the events that the page
    /// covers, and any range that must be scanned before the next event.
    pub(super) fn add_changes(
        &mut self,
        changed: &ChangedRows,
    ) -> Result<(DotSet, Option<Bounds>), SourceError> {
        let watched = changed
            .entries
            .iter()
            .filter(|entry| self.poll.scope.contains(&entry.row));
        for entry in watched {
            // A clear, or a new end of a lifetime, can hide or reveal any row of the key.
            let scan = if entry.row.leaf() == Leaf::Cleared || entry.row.lifetime().is_some() {
                self.add_clear(entry.row.prefix())?
            } else {
                self.add(&entry.row).map(|()| None)?
            };
            if scan.is_some() || self.is_full() {
                return Ok((changed.events.up_to(Some(entry.dot)), scan));
            }
        }
        Ok((changed.events.clone(), None))
    }

    /// Adds keys from a range until the page is full or the read budget is spent. Returns the
    /// remaining range.
    pub(super) fn scan(&mut self, (from, to): Bounds) -> Result<Option<Bounds>, SourceError> {
        // The rows of other buckets may lie in between, so a page may find nothing.
        let mut budget = Budget::step(self.limits.rows_at_once);
        let of_bucket = BucketRows {
            source: self.source,
            vnode: self.state.id,
            bucket: self.poll.scope.bucket,
        };
        let source: &dyn Source = if of_bucket.bucket == ALL_BUCKETS {
            self.source
        } else {
            &of_bucket
        };
        let mut full_at = None;
        let last = source.pass(Table::Data, &from, &to, &mut budget, &mut |key, stored| {
            if !self.poll.scope.has_bucket_of(key) || self.end_of_sent(key).is_some() {
                return Ok(ControlFlow::Continue(()));
            }
            self.add_scanned(decode_keyed(key, stored)?)?;
            if self.is_full() {
                full_at = Some(key.to_vec());
                return Ok(ControlFlow::Break(()));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        let next = |last: Vec<u8>| {
            self.end_of_sent(&last)
                .cloned()
                .unwrap_or_else(|| successor(&last))
        };
        Ok(full_at.or(last).map(|last| (next(last), to)))
    }

    /// Adds a row that a scan has found. A small row that forms a whole update is not read again.
    fn add_scanned(&mut self, KeyedRow { key, mut row }: KeyedRow) -> Result<(), SourceError> {
        self.state.rows.clears.hide(&key, &mut row);
        if row.versions().is_empty() || key.leaf() == Leaf::Cleared || key.lifetime().is_some() {
            return Ok(());
        }
        let keyed = KeyedRow { key, row };
        if self.poll.shape == Shape::Row(keyed.key.leaf()) && keyed.size() <= PAGE_BYTES {
            let prefix = keyed.key.prefix();
            let rows = self.count(vec![keyed])?;
            self.updates.push(KeyUpdate::Whole(prefix, rows));
            return Ok(());
        }
        let is_part = keyed.key.strong().is_none()
            && !matches!(keyed.key.leaf().rules().rows, RowLayout::Parts);
        if self.poll.shape == Shape::Parts && is_part && keyed.size() <= PAGE_BYTES {
            let key = keyed.key.clone();
            let rows = self.count(vec![keyed])?;
            self.updates.push(KeyUpdate::Part(key, rows));
            return Ok(());
        }
        self.add(&keyed.key)
    }

    /// Adds the whole key of `row` if possible, and otherwise only the part that contains `row`.
    /// Does nothing if the page already has the row.
    fn add(&mut self, row: &RowKey) -> Result<(), SourceError> {
        let is_strong = self.poll.shape == Shape::Parts && row.strong().is_some();
        let shape = if is_strong {
            Shape::Strong
        } else {
            self.poll.shape
        };
        let is_other = shape == Shape::Strong && row.strong() != Some(StrongRow::Value);
        if is_other
            || self.end_of_sent(row.as_bytes()).is_some()
            || self.add_whole(row.prefix(), shape)?
        {
            return Ok(());
        }
        let (from, to) = if row.leaf().rules().rows.presence().is_some() {
            (row.as_bytes().to_vec(), successor(row.as_bytes()))
        } else {
            row.prefix().leaf_range(&row.path(), row.leaf())
        };
        let update = match self.read(&range(&from, &to, None), self.limits)? {
            Some(rows) => KeyUpdate::Part(row.clone(), rows),
            None => KeyUpdate::TooLarge(row.prefix()),
        };
        self.updates.push(update);
        self.sent.insert(from, to);
        Ok(())
    }

    /// Adds a key whose rows have changed without events of their own. Returns the key's range for
    /// scanning if the key is still large: concurrent writes survive a clear.
    fn add_clear(&mut self, key: KeyPrefix) -> Result<Option<Bounds>, SourceError> {
        mutant!(ClearTakenForDelete => return Ok({
            self.updates.push(KeyUpdate::Whole(key, Rows::new()));
            None
        }));
        if self.sent.get(key.as_bytes()) == Some(&key.end())
            || self.add_whole(key.clone(), self.poll.shape)?
        {
            return Ok(None);
        }
        let (from, to) = (key.as_bytes().to_vec(), key.end());
        self.updates.push(KeyUpdate::Cleared(key));
        if self.poll.shape != Shape::Parts {
            return Ok(Some((from, to)));
        }
        // A scan would end the page, and a backup would take one page for each small key.
        let Some(rows) = self.read_small(&from, &to)? else {
            return Ok(Some((from, to)));
        };
        let rows = Vec::from_iter(rows);
        let is_same_part = |(a, _): &(RowKey, Row), (b, _): &(RowKey, Row)| {
            a.head() == b.head() && a.leaf().rules().rows.presence().is_none()
        };
        for part in rows.chunk_by(is_same_part) {
            let rows = part.iter().cloned().collect();
            self.updates.extend(
                part.first()
                    .map(|(key, _)| KeyUpdate::Part(key.clone(), rows)),
            );
        }
        self.sent.insert(from, to);
        Ok(None)
    }

    /// Reads all rows of a key; `None` if the key is too large to send whole.
    fn read_small(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Rows>, SourceError> {
        let small = range(
            from,
            to,
            u32::try_from(self.limits.rows_cleared_singly).ok(),
        );
        let limits = Limits {
            message_bytes: PAGE_BYTES,
            ..self.limits.clone()
        };
        self.read(&small, &limits)
    }

    /// Adds a key as a single update. Returns false if the key must be sent in parts.
    fn add_whole(&mut self, key: KeyPrefix, shape: Shape) -> Result<bool, SourceError> {
        let from = key.as_bytes().to_vec();
        let to = key.end();
        let rows = match shape {
            Shape::Parts => return Ok(false),
            Shape::Strong => Some(self.count(Vec::new())?),
            Shape::Row(leaf) => self.read(&Selection::Row(key.row(leaf, &[])), self.limits)?,
            Shape::Sum => self.read(&range(&from, &to, None), self.limits)?,
            Shape::Collection if self.large.contains(&key) => return Ok(false),
            Shape::Collection => {
                let Some(rows) = self.read_small(&from, &to)? else {
                    self.large.insert(key);
                    return Ok(false);
                };
                Some(rows)
            }
        };
        self.updates.push(match rows {
            Some(rows) => KeyUpdate::Whole(key, rows),
            None => KeyUpdate::TooLarge(key),
        });
        self.sent.insert(from, to);
        Ok(true)
    }

    /// Reads all rows of a selection. `None` if there are too many.
    fn read(
        &mut self,
        selection: &Selection,
        limits: &Limits,
    ) -> Result<Option<Rows>, SourceError> {
        let selected = read_rows(self.source, selection, &self.state.rows.clears, limits)?.ok();
        let mut rows = selected
            .filter(|selected| selected.until.is_none())
            .map(|selected| selected.rows);
        match &mut rows {
            None => self.rows += self.limits.rows_cleared_singly,
            Some(rows) if self.poll.shape == Shape::Sum => {
                self.state.hide_duplicate_rights(rows, self.source)?;
            }
            Some(_) => {}
        }
        rows.map(|rows| self.count(rows)).transpose()
    }

    /// Charges the rows of a key to the page's budget. Returns only the data rows, with the key's
    /// lifetimes applied.
    fn count(&mut self, mut rows: Vec<KeyedRow>) -> Result<Rows, SourceError> {
        self.rows += rows.len().max(1);
        self.bytes += rows.iter().map(KeyedRow::size).sum::<usize>();
        rows.retain(|keyed| keyed.key.leaf() != Leaf::Cleared && keyed.key.lifetime().is_none());
        if let Some(first) = rows.iter().find(|keyed| is_in_lifetime(&keyed.row)) {
            let lifetimes = Lifetimes::read(self.source, &first.key.prefix())?;
            rows.iter_mut()
                .for_each(|keyed| lifetimes.apply(&mut keyed.row));
        }
        Ok(rows
            .into_iter()
            .map(|keyed| (keyed.key, keyed.row))
            .collect())
    }

    /// Returns the end of the range in `sent` that contains `row`, if any.
    fn end_of_sent(&self, row: &[u8]) -> Option<&Vec<u8>> {
        let (_, end) = self.sent.range(..=row.to_vec()).next_back()?;
        (row < &end[..]).then_some(end)
    }

    fn is_full(&self) -> bool {
        // All partitions of a bucket may answer a waiting watcher at once, so such pages are small.
        let bytes = if self.poll.wait_until.is_some() {
            PAGE_BYTES / 16
        } else {
            PAGE_BYTES
        };
        self.rows >= 2 * self.limits.rows_per_page || self.bytes >= bytes
    }
}

fn range(from: &[u8], to: &[u8], limit: Option<u32>) -> Selection {
    Selection::Range(Range {
        from: ByteBuf::from(from),
        to: ByteBuf::from(to),
        reverse: false,
        limit,
    })
}

/// The bytes of a page, which its last key may exceed.
const PAGE_BYTES: usize = 1 << 20;
