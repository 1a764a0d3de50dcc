//! The clears of large collections that are still in effect ([`crdt::kinds::cleared`]).
//!
//! ```text
//!   a clear arrives    its range is hidden at once, in every read, pull and write
//!   step by step       a purge goes through the rows of the range and removes what is hidden
//!   at the end         the clear is forgotten, when every owner holds it, the clock has all that
//!                      it removed, and its event is trimmed
//! ```
//!
//! Until it is forgotten, a clear also removes versions that are still on their way to this vnode.
//! The clock does not know them yet, so the clear alone can tell that they are gone. So a clear
//! that covers lost events stays, in case they arrive after all. A gap *below* the events that it
//! covers does not keep it: the few rows with such events keep them in their contexts.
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

/// The clears in effect by the keys of their rows, so that those of one key stand together.
#[derive(Debug, Clone, Default)]
pub struct Clears {
    by_key: BTreeMap<RowKey, Clear>,
    /// Their rows are hidden whatever their dots, and for ever.
    pub(super) dropped: DroppedBuckets,
}

/// One range that was cleared.
#[derive(Debug, Clone)]
struct Clear {
    /// The first key of the range.
    from: Vec<u8>,
    /// The first key after it.
    to: Vec<u8>,
    /// The dots of the versions that it removed.
    removed: DotSet,
    /// Where the purge continues; `None` when it has gone through the whole range.
    purge_from: Option<Vec<u8>>,
}

impl Clear {
    fn covers(&self, key: &RowKey) -> bool {
        let is_exempt = cleared::is_exempt(key.leaf()) || key.window().is_some();
        (&self.from[..]..&self.to[..]).contains(&key.as_bytes()) && !is_exempt
    }
}

impl Clears {
    /// Reads the markers of the clears whose ranges have not been purged to their end.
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

    /// Writes the marker of a clear: until its range is purged, the store must say what to remove.
    /// The row of the clear may lose its version earlier, when another owner has a later clear.
    pub(super) fn put_marker(&self, id: VnodeId, key: &RowKey, stage: &mut Stage<'_>) {
        if let Some(clear) = self.by_key.get(key) {
            let mut encoder = Encoder::with_capacity(64);
            clear.removed.encode(&mut encoder);
            stage.put(Table::Meta, cleared_key(id, key), encoder.finish());
        }
    }

    /// How many clears there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    /// Are there none?
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// Observes the row of a clear as it is now. True if it removes more than was known: its range
    /// has to be purged once more. A body that this version of the program cannot decode removes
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

    /// Hides the versions of a row that a clear has removed, and all of a row that is dropped.
    /// True if there was anything.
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

    /// Removes the same versions for good, from a row of the vnode with this clock. The row then
    /// says so without the clear, which may be forgotten. True if there was anything.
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

    /// Returns whether a row is to be deleted with its bucket. That of a clear goes by its own
    /// rules, when the clear is forgotten.
    pub(crate) fn is_dropped(&self, key: &RowKey) -> bool {
        self.dropped.has_key(key.as_bytes()) && key.leaf() != Leaf::Cleared
    }

    /// The rows of the clears whose ranges contain a row.
    pub fn around(&self, key: &RowKey) -> impl Iterator<Item = &RowKey> {
        self.covering(key).map(|(clear, _)| clear)
    }

    fn covering(&self, key: &RowKey) -> impl Iterator<Item = (&RowKey, &Clear)> {
        let of_key = (!self.is_empty()).then(|| self.of_key(key));
        let of_key = of_key.into_iter().flatten();
        of_key.filter(move |(_, clear)| clear.covers(key))
    }

    /// The rows of the clears whose ranges overlap a range of keys.
    pub fn overlapping(&self, from: &[u8], to: &[u8]) -> impl Iterator<Item = &RowKey> {
        let overlaps = move |clear: &Clear| clear.from[..] < *to && *from < clear.to[..];
        let clears = self.by_key.iter().filter(move |(_, clear)| overlaps(clear));
        clears.map(|(key, _)| key)
    }

    /// The clears by the keys of their rows, each with the dots of the versions that it removed.
    pub fn iter(&self) -> impl Iterator<Item = (&RowKey, &DotSet)> {
        self.by_key.iter().map(|(key, clear)| (key, &clear.removed))
    }

    /// The first clear whose range is not purged yet, and what is left of the range.
    fn unpurged(&self) -> Option<(RowKey, Bounds)> {
        self.by_key.iter().find_map(|(key, clear)| {
            let from = clear.purge_from.clone()?;
            Some((key.clone(), (from, clear.to.clone())))
        })
    }

    /// Records where the purge of a clear continues; `None` when it has reached the end.
    fn set_purged(&mut self, key: &RowKey, next: Option<Vec<u8>>) {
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

/// Removes the versions with these dots from a row. Its context gets those above the bases (I2).
fn remove_versions(row: &mut Row, gone: &DotSet, clock: &Clock) {
    let removed = row.versions().keys().filter(|&&dot| gone.contains(dot));
    let unexplained = removed.filter(|dot| dot.counter > clock.base(dot.actor));
    row.join(&Row::delete(Context::of(unexplained.copied().collect())));
    row.hide(gone);
}

/// Decodes the row key of a clear, and the dots of the versions that it removed.
fn decode_marker(key: &[u8], marker: &[u8]) -> Result<(RowKey, DotSet), DecodeError> {
    let row = row_of_cleared_key(key)?;
    let mut decoder = Decoder::new(marker);
    let removed = DotSet::decode(&mut decoder)?;
    decoder.finish()?;
    Ok((row, removed))
}
