//! Reads a key or a field without its expired versions and reset shares
//! (`coordinator/abridged.rs`).

use std::ops::ControlFlow;

use crate::base::keys::KeyPrefix;
use crate::base::lifetimes::Lifetimes;
use crate::base::messages::KeyedRow;
use crate::base::storage::{KeyRange, Source, SourceError, Table, Visit, decode_keyed, encode_row};
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;

/// A view of the store that filters out the hidden versions of a single key.
pub(super) struct Abridged<'a> {
    source: &'a dyn Source,
    lifetimes: Lifetimes,
    now_ms: u64,
}

impl<'a> Abridged<'a> {
    pub(super) fn new(
        source: &'a dyn Source,
        key: &KeyPrefix,
        now_ms: u64,
    ) -> Result<Self, SourceError> {
        Ok(Self {
            source,
            lifetimes: Lifetimes::read(source, key)?,
            now_ms,
        })
    }

    /// Re-encodes a row without its hidden versions; `None` if that leaves the row empty.
    fn abridge(&self, key: &[u8], stored: &[u8]) -> Option<Vec<u8>> {
        // The caller reports a damaged row.
        let Ok(KeyedRow { key, mut row }) = decode_keyed(key, stored) else {
            return Some(stored.to_vec());
        };
        let is_spent = |share: Share| share.is_reset() && share.cancelled() == 0;
        let is_reset = key.leaf() == Leaf::Share && Share::of(&row).is_ok_and(is_spent);
        let has_ended = self
            .lifetimes
            .iter()
            .filter(|lifetime| lifetime.end.has_passed(self.now_ms));
        let has_ended = |id| has_ended.clone().any(|lifetime| lifetime.id == id);
        let in_ended = row
            .versions()
            .windows()
            .filter(|(_, lifetime)| has_ended(lifetime.id));
        let hidden = row
            .versions()
            .iter()
            .filter(|(_, version)| is_reset || version.is_expired(self.now_ms));
        let hidden = hidden
            .map(|(&dot, _)| dot)
            .chain(in_ended.map(|(dot, _)| dot))
            .collect();
        row.hide(&hidden);
        (!row.is_empty()).then(|| encode_row(key.as_bytes(), &row))
    }
}

impl Source for Abridged<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        Ok(self
            .source
            .get(table, key)?
            .and_then(|stored| self.abridge(key, &stored)))
    }

    fn scan_range(
        &self,
        table: Table,
        keys: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        self.source.scan_range(table, keys, &mut |key, stored| {
            self.abridge(key, stored)
                .map_or(ControlFlow::Continue(()), |shown| visit(key, &shown))
        })
    }
}
