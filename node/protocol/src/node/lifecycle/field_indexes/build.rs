//! One vnode's part of a secondary index, and its marker in the store.
//!
//! ```text
//!   marker   the build | its skipped values | checksum u64
//! ```
//!
//! A marker from before 0.7.0 lacks the skipped values. Its build reads its rows once more, while
//! it serves finds.

use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::skipped::{Skipped, is_skipped};
use crate::base::bucket_index::BucketRows;
use crate::base::field_index::FieldIndex;
use crate::base::keys::{bucket_of, data_range, successor, token_of};
use crate::base::storage::{Budget, ReadAhead, Source, SourceError, Stage, Table};
use crate::mutants::mutant;
use ring::{QBits, VnodeId};

/// The entries of a build are exactly those of the vnode's rows before [`Self::next_row`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Build {
    pub(super) index: FieldIndex,
    /// The value of all entries. It is random, and tells them from the entries of earlier builds.
    pub(super) number: u64,
    /// The XOR of the hashes of all entries.
    pub(super) digest: u64,
    /// `None` once the build is complete.
    next_row: Option<ByteBuf>,
    /// The digest of the entries that the current sweep has passed. `None` if the sweep began
    /// before this build was loaded.
    #[serde(skip)]
    pub(super) swept_digest: Option<u64>,
    #[serde(skip)]
    pub(super) skipped: Skipped,
}

impl Build {
    pub(super) fn new(index: FieldIndex, number: u64) -> Self {
        Self {
            index,
            number,
            digest: 0,
            next_row: Some(ByteBuf::new()),
            swept_digest: None,
            skipped: Skipped::default(),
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

    /// Adds an entry that the build lacks, or deletes an entry that it has. The current sweep has
    /// passed all entries before `swept_to`.
    pub(super) fn change_entry(
        &mut self,
        entry: Vec<u8>,
        exists: bool,
        swept_to: &[u8],
        stage: &mut Stage<'_>,
    ) {
        self.digest ^= xxh3_64(&entry);
        if &entry[..] < swept_to {
            self.toggle_swept(&entry);
        }
        match exists {
            true => stage.put(Table::Meta, entry, self.number.to_be_bytes().to_vec()),
            false => stage.delete(Table::Meta, entry),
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
        let Some(ReadAhead { keys, .. }) = self.upcoming(vnode, bits, 0) else {
            return Ok(());
        };
        let bucket = self.index.id.bucket;
        // The changes of this batch are indexed at its end, so the step reads the rows without
        // them.
        let rows = BucketRows {
            source: stage.source(),
            vnode,
            bucket,
        };
        let builds = !self.is_complete();
        let counts = self.upcoming_row() == self.skipped.next_row.as_ref();
        let (mut entries, mut skipped) = (Vec::new(), 0);
        let last = rows.pass(
            Table::Data,
            &keys.start,
            &keys.end,
            budget,
            &mut |row, stored| {
                if bucket_of(row) == Some(bucket) {
                    if builds {
                        entries.extend(self.index.entries(row, Some(stored))?);
                    }
                    skipped += u64::from(is_skipped(&self.index, row, Some(stored)));
                }
                Ok(ControlFlow::Continue(()))
            },
        )?;
        for entry in entries {
            self.change_entry(entry, true, swept_to, stage);
        }
        let next_row = last.map(|last| ByteBuf::from(successor(&last)));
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
}

fn checksum(key: &[u8], bytes: &[u8]) -> [u8; 8] {
    xxh3_64_with_seed(bytes, xxh3_64(key)).to_be_bytes()
}
