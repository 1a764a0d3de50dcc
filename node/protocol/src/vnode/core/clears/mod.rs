//! The clears of large collections that are still in effect ([`crdt::kinds::cleared`]).
//!
//! ```text
//!   a clear arrives    its range is hidden at once, in every read, pull and write
//!   step by step       a purge goes through the range and removes the hidden versions
//!   at the end         the clear is forgotten, once it is durable on every owner, the clock has
//!                      all removed dots, and the clear's event is trimmed
//! ```
//!
//! While in effect, a clear also removes versions that are still in flight to this vnode. Their
//! dots are not in the clock yet, so only the clear shows that the versions are deleted. A clear
//! that covers lost events therefore stays, in case the events arrive after all. A gap *below* the
//! covered events does not keep the clear: the few affected rows store the removed dots in their
//! contexts.
//!
//! The rows of dropped buckets are hidden in the same places (`vnode::dropped`).

pub(super) mod purge;

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use crate::base::keys::{
    Bounds, DroppedBuckets, RowKey, cleared_key, cleared_range, row_of_cleared_key,
};
use crate::base::storage::{Source, SourceError, Stage, Table};
use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::dots::DotSet;
use crdt::kinds::{Leaf, cleared};
use crdt::{Clock, Context, Row};
use ring::VnodeId;

/// The clears in effect, ordered by row key so that all clears of a client key are adjacent.
#[derive(Debug, Clone, Default)]
pub struct Clears {
    by_key: BTreeMap<RowKey, Clear>,
    /// Buckets whose rows are hidden permanently, regardless of dots.
    pub(super) dropped: DroppedBuckets,
}

/// A cleared range of rows.
#[derive(Debug, Clone)]
struct Clear {
    /// The first key of the range.
    from: Vec<u8>,
    /// The exclusive end of the range.
    to: Vec<u8>,
    /// The dots of the removed versions.
    removed: DotSet,
    /// Where the purge continues; `None` once the whole range is purged.
    purge_from: Option<Vec<u8>>,
}

impl Clear {
    fn covers(&self, key: &RowKey) -> bool {
        let is_exempt = cleared::is_exempt(key.leaf()) || key.lifetime().is_some();
        (&self.from[..]..&self.to[..]).contains(&key.as_bytes()) && !is_exempt
    }
}

impl Clears {
    /// Loads the clears from their stored markers. Each purge restarts at the beginning of its
    /// range.
    pub(super) fn recover(id: VnodeId, source: &dyn Source) -> Result<Self, SourceError> {
        let mut clears = Self::default();
        let (from, to) = cleared_range(id);
        source.try_scan(Table::Meta, &from, &to, &mut |key, marker| {
            let decoded = decode_marker(key, marker);
            let (row, removed) = decoded.map_err(|error| SourceError::corrupt(key, error))?;
            if let Some(range) = row.cleared() {
                clears.add(row, range, &removed);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(clears)
    }

    /// Stages the marker that persists a clear's removed dots. The clear's own row is not enough: a
    /// later clear from another owner may replace the row's version before the range is purged.
    pub(super) fn put_marker(&self, id: VnodeId, key: &RowKey, stage: &mut Stage<'_>) {
        if let Some(clear) = self.by_key.get(key) {
            let mut encoder = Encoder::with_capacity(64);
            clear.removed.encode(&mut encoder);
            stage.put(Table::Meta, cleared_key(id, key), encoder.finish());
        }
    }

    /// The number of clears in effect.
    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    /// Returns true if no clear is in effect.
    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// Updates a clear from its current `row`. Returns true if the clear now removes more dots,
    /// which restarts the purge of its range. A body that this release cannot decode removes
    /// nothing.
    pub fn observe(&mut self, key: &RowKey, row: &Row) -> bool {
        let Some(range) = key.cleared() else {
            return false;
        };
        let removed = cleared::removed(row).unwrap_or_default();
        let known = self.by_key.get(key).map(|clear| &clear.removed);
        if removed.is_empty() || known.is_some_and(|known| known.covers(&removed)) {
            return false;
        }
        self.add(key.clone(), range, &removed);
        true
    }

    fn add(&mut self, key: RowKey, (from, to): Bounds, removed: &DotSet) {
        let purge_from = Some(from.clone());
        let clear = self.by_key.entry(key).or_insert_with(|| Clear {
            from,
            to,
            removed: DotSet::default(),
            purge_from: None,
        });
        clear.removed.join(removed);
        clear.purge_from = purge_from;
    }

    /// Hides the cleared versions of `row`, or the whole row if its bucket is dropped. Returns true
    /// if anything was hidden.
    pub fn hide(&self, key: &RowKey, row: &mut Row) -> bool {
        if self.is_dropped(key) {
            return !std::mem::take(row).is_empty();
        }
        let before = row.versions().len();
        for (_, clear) in self.covering(key) {
            row.hide(&clear.removed);
        }
        row.versions().len() < before
    }

    /// Like `hide`, but for a row that will be stored or sent. Removed dots above the bases of
    /// `clock` go into the row's context, so the removal outlives the clear. Returns true if
    /// anything was removed.
    pub(crate) fn remove(&self, key: &RowKey, row: &mut Row, clock: &Clock) -> bool {
        if self.is_dropped(key) {
            return self.hide(key, row);
        }
        let before = row.versions().len();
        for (_, clear) in self.covering(key) {
            remove_versions(row, &clear.removed, clock);
        }
        row.versions().len() < before
    }

    /// Returns true if a row is to be deleted with its bucket. The row of a clear is exempt, and is
    /// deleted when the clear is forgotten.
    pub(crate) fn is_dropped(&self, key: &RowKey) -> bool {
        self.dropped.has_key(key.as_bytes()) && key.leaf() != Leaf::Cleared
    }

    /// Returns the row keys of the clears that cover `key`.
    pub fn around(&self, key: &RowKey) -> impl Iterator<Item = &RowKey> {
        self.covering(key).map(|(clear, _)| clear)
    }

    fn covering(&self, key: &RowKey) -> impl Iterator<Item = (&RowKey, &Clear)> {
        let of_key = (!self.is_empty()).then(|| self.of_key(key));
        let of_key = of_key.into_iter().flatten();
        of_key.filter(move |(_, clear)| clear.covers(key))
    }

    /// Returns the row keys of the clears that overlap `from..to`.
    pub fn overlapping(&self, from: &[u8], to: &[u8]) -> impl Iterator<Item = &RowKey> {
        let overlaps = move |clear: &Clear| clear.from[..] < *to && *from < clear.to[..];
        let clears = self.by_key.iter().filter(move |(_, clear)| overlaps(clear));
        clears.map(|(key, _)| key)
    }

    /// Returns each clear's row key and removed dots.
    pub fn iter(&self) -> impl Iterator<Item = (&RowKey, &DotSet)> {
        self.by_key.iter().map(|(key, clear)| (key, &clear.removed))
    }

    /// Returns the first clear that is not fully purged, and its remaining range.
    fn unpurged(&self) -> Option<(RowKey, Bounds)> {
        self.by_key.iter().find_map(|(key, clear)| {
            let from = clear.purge_from.clone()?;
            Some((key.clone(), (from, clear.to.clone())))
        })
    }

    /// Records where the purge of a clear continues; `None` marks the purge as complete.
    fn set_purged(&mut self, key: &RowKey, next: Option<Vec<u8>>) {
        debug_assert!(
            self.by_key.contains_key(key),
            "a clear stays in effect during its purge"
        );
        if let Some(clear) = self.by_key.get_mut(key) {
            clear.purge_from = next;
        }
    }

    /// The clears that belong to the same client key as a row.
    fn of_key(&self, key: &RowKey) -> impl Iterator<Item = (&RowKey, &Clear)> {
        let prefix = key.prefix();
        let first = prefix.row(Leaf::ALL[0], &[]);
        let rows = self
            .by_key
            .range((Bound::Included(first), Bound::Unbounded));
        rows.take_while(move |(of, _)| of.is_of(&prefix))
    }
}

/// Removes the versions in `gone` from `row`. Removed dots above the clock's bases go into the
/// row's context (I2).
fn remove_versions(row: &mut Row, gone: &DotSet, clock: &Clock) {
    let removed = row.versions().keys().filter(|&&dot| gone.contains(dot));
    let unexplained = removed.filter(|dot| dot.counter > clock.base(dot.actor));
    row.join(&Row::delete(Context::of(unexplained.copied().collect())));
    row.hide(gone);
}

/// Decodes a marker into the clear's row key and removed dots.
fn decode_marker(key: &[u8], marker: &[u8]) -> Result<(RowKey, DotSet), DecodeError> {
    let row = row_of_cleared_key(key)?;
    let mut decoder = Decoder::new(marker);
    let removed = DotSet::decode(&mut decoder)?;
    decoder.finish()?;
    Ok((row, removed))
}
