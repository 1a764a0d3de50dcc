//! One vnode's part of a secondary index, and its marker in the store.
//!
//! ```text
//!   marker   the build | its skipped values | checksum u64
//! ```
//!
//! A marker from before 0.7.0 lacks the skipped values. Its build reads its rows once more, while
//! it serves finds.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::skipped::{Skipped, is_skipped};
use crate::base::bucket_index::BucketRows;
use crate::base::field_index::FieldIndex;
use crate::base::keys::{KeyPrefix, bucket_of, data_range, successor, token_of};
use crate::base::storage::{Budget, ReadAhead, Source, SourceError, Stage, Table};
use crate::mutants::mutant;
use crdt::dots::DotSet;
use ring::{QBits, VnodeId};

/// The entries of a build are exactly those of the vnode's rows before [`Self::next_row`]. A list
/// of lacking documents also follows the changes of all later rows.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Build {
    pub(super) index: FieldIndex,
    /// The value of all entries. It is random, and tells them from the entries of earlier builds.
    pub(super) number: u64,
    /// The XOR of the hashes of all entries.
    pub(super) digest: u64,
    /// `None` once the build is complete.
    pub(super) next_row: Option<ByteBuf>,
    /// The digest of the entries that the current sweep has passed. `None` if the sweep began
    /// before this build was loaded.
    #[serde(skip)]
    pub(super) swept_digest: Option<u64>,
    #[serde(skip)]
    pub(super) skipped: Skipped,
    /// In a list of lacking documents: some of the keys whose entries wait for events to spread.
    /// The sweep finds the others.
    #[serde(skip)]
    pub(super) awaited: BTreeMap<KeyPrefix, DotSet>,
    /// The events that all owners had when none of those keys could be released.
    #[serde(skip)]
    pub(super) spread: DotSet,
    /// In an unfinished list: the logged events that the build has yet to read.
    #[serde(skip)]
    pub(super) unread_events: Option<DotSet>,
}

impl Build {
    pub(super) fn new(index: FieldIndex, number: u64) -> Self {
        Self {
            skipped: Skipped::of(&index),
            index,
            number,
            digest: 0,
            next_row: Some(ByteBuf::new()),
            swept_digest: None,
            awaited: BTreeMap::new(),
            spread: DotSet::default(),
            unread_events: None,
        }
    }

    /// Decodes a marker. Returns `None` if it is damaged.
    pub(super) fn decode(key: &[u8], marker: &[u8]) -> Option<Self> {
        let (bytes, sum) = marker.split_last_chunk()?;
        let mut bytes = (*sum == checksum(key, bytes)).then_some(bytes)?;
        let build: Self = rmp_serde::from_read(&mut bytes).ok()?;
        let skipped = rmp_serde::from_slice(bytes).unwrap_or_default();
        Some(Self { skipped, ..build })
    }

    pub(super) fn save(&self, vnode: VnodeId, stage: &mut Stage<'_>) {
        let key = self.index.id.marker_key(vnode);
        let mut marker = wire::encode_own(self);
        marker.extend(wire::encode_own(&self.skipped));
        marker.extend(checksum(&key, &marker));
        stage.put(Table::Meta, key, marker);
    }

    /// Returns whether the value of an entry is from this build.
    pub(super) fn has_written(&self, value: &[u8]) -> bool {
        value.starts_with(&self.number.to_be_bytes())
    }

    /// Remembers that the entry of a key waits for events, if there is room for that.
    pub(super) fn await_events(&mut self, key: KeyPrefix, events: &DotSet) {
        if self.awaited.len() < MOST_AWAITED || self.awaited.contains_key(&key) {
            self.awaited.insert(key, events.clone());
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.next_row.is_none()
    }

    /// Returns whether the build is complete, and has counted its skipped values.
    pub(super) fn is_checked(&self) -> bool {
        self.upcoming_row().is_none()
    }

    fn upcoming_row(&self) -> Option<&ByteBuf> {
        self.next_row.as_ref().or(self.skipped.next_row.as_ref())
    }

    /// Returns whether the count of skipped values must follow the changes of a row.
    pub(super) fn has_counted(&self, row: &[u8]) -> bool {
        self.skipped.has_passed(row) && self.index.field_row(row).is_some()
    }

    /// Returns whether the entries must follow the changes of a row.
    pub(super) fn has_indexed(&self, row: &[u8]) -> bool {
        mutant!(BuildIgnoresWrites => if !self.is_complete() { return false });
        self.next_row.as_ref().is_none_or(|next| row < &next[..]) && self.index.covers(row)
    }

    /// Returns the progress by the share of the vnode's tokens. Only a complete build has 100.
    pub(super) fn percent(&self, vnode: VnodeId, bits: QBits) -> u64 {
        let (first, last) = vnode.partition.range(bits);
        self.next_row.as_ref().map_or(100, |next| {
            token_of(next).map_or(0, |token| {
                token.0.saturating_sub(first.0) / ((last.0 - first.0) / 100 + 1)
            })
        })
    }

    /// Stores an entry with the bytes that follow the build number, or deletes the entry. The
    /// current sweep has passed all entries before `swept_to`.
    pub(super) fn change_entry(
        &mut self,
        entry: Vec<u8>,
        (has_existed, rest): (bool, Option<&[u8]>),
        swept_to: &[u8],
        stage: &mut Stage<'_>,
    ) {
        if has_existed != rest.is_some() {
            self.digest ^= xxh3_64(&entry);
            if &entry[..] < swept_to {
                self.toggle_swept(&entry);
            }
        }
        match rest {
            Some(rest) => stage.put(
                Table::Meta,
                entry,
                [&self.number.to_be_bytes(), rest].concat(),
            ),
            None => stage.delete(Table::Meta, entry),
        }
    }

    pub(super) fn toggle_swept(&mut self, entry: &[u8]) {
        self.swept_digest = self.swept_digest.map(|digest| digest ^ xxh3_64(entry));
    }

    /// Returns the next `entries` rows to index, or to count.
    pub(super) fn upcoming(
        &self,
        vnode: VnodeId,
        bits: QBits,
        entries: usize,
    ) -> Option<ReadAhead> {
        let (start, end) = data_range(vnode, bits);
        Some(ReadAhead {
            table: Table::Data,
            keys: self.upcoming_row()?.to_vec().max(start)..end,
            entries,
            reverse: false,
        })
    }

    /// Indexes and counts the next rows. After an error, nothing has changed.
    pub(super) fn step(
        &mut self,
        vnode: VnodeId,
        bits: QBits,
        budget: &mut Budget,
        swept_to: &[u8],
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        let builds = !self.is_complete();
        let counts = self.upcoming_row() == self.skipped.next_row.as_ref();
        let (mut entries, mut skipped) = (Vec::new(), 0);
        // The changes of this batch are indexed at its end, so the step reads the rows without
        // them.
        let next_row = self.pass(vnode, bits, budget, stage.source(), |row, stored| {
            if builds {
                entries.extend(self.index.entries(row, Some(stored))?);
            }
            skipped += u64::from(is_skipped(&self.index, row, Some(stored)));
            Ok(())
        })?;
        for entry in entries {
            self.change_entry(entry, (false, Some(&[])), swept_to, stage);
        }
        if counts {
            self.skipped.count += skipped;
            self.skipped.next_row.clone_from(&next_row);
        }
        if builds {
            self.next_row = next_row;
        }
        self.save(vnode, stage);
        Ok(())
    }

    /// Visits the next rows of the bucket. Returns the row at which to continue, if any.
    pub(super) fn pass(
        &self,
        vnode: VnodeId,
        bits: QBits,
        budget: &mut Budget,
        source: &dyn Source,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), SourceError>,
    ) -> Result<Option<ByteBuf>, SourceError> {
        let Some(ReadAhead { keys, .. }) = self.upcoming(vnode, bits, 0) else {
            return Ok(None);
        };
        let bucket = self.index.id.bucket;
        let rows = BucketRows {
            source,
            vnode,
            bucket,
        };
        let last = rows.pass(
            Table::Data,
            &keys.start,
            &keys.end,
            budget,
            &mut |row, stored| {
                if bucket_of(row) == Some(bucket) {
                    visit(row, stored)?;
                }
                Ok(ControlFlow::Continue(()))
            },
        )?;
        Ok(last.map(|last| ByteBuf::from(successor(&last))))
    }
}

/// Bounds the memory of one vnode's list while an owner is away.
const MOST_AWAITED: usize = 256;

fn checksum(key: &[u8], bytes: &[u8]) -> [u8; 8] {
    xxh3_64_with_seed(bytes, xxh3_64(key)).to_be_bytes()
}
