//! An index of the rows of small buckets, which lets a scan skip the rows of large buckets.
//!
//! ```text
//!   "bucket"  | vnode | bucket u64 | row key     an entry, written in the batch of its row
//!   "indexed" | vnode  ->  bucket u64 ...        the index is complete, except for these buckets
//! ```
//!
//! The index is local to a node. `node/lifecycle/bucket_indexes` decides which buckets are in it.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use crate::base::keys::{Bounds, RESERVED_BUCKET, token_of, vnode_end, vnode_prefix};
use crate::base::storage::{KeyRange, Source, SourceError, Table, Visit};
use ring::{BucketId, VnodeId};

/// A view of the store whose scans use the index, where possible, to skip other buckets.
pub(crate) struct BucketRows<'a> {
    pub(crate) source: &'a dyn Source,
    pub(crate) vnode: VnodeId,
    pub(crate) bucket: BucketId,
}

impl BucketRows<'_> {
    /// Returns true if a scan of `from..to` lies within one token, or can use the index.
    pub(crate) fn skips_others(&self, from: &[u8], to: &[u8]) -> Result<bool, SourceError> {
        Ok(token_of(from) == token_of(to) || self.is_indexed()?)
    }

    fn is_indexed(&self) -> Result<bool, SourceError> {
        let left_out = unindexed(self.source, self.vnode)?;
        Ok(left_out.is_some_and(|left_out| !left_out.contains(&self.bucket)))
    }
}

impl Source for BucketRows<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        self.source.get(table, key)
    }

    fn scan_range(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        let Self {
            source,
            vnode,
            bucket,
        } = *self;
        // Within a single token, a bucket's rows are already contiguous.
        let spans_tokens = table == Table::Data && token_of(range.from) != token_of(range.to);
        if !spans_tokens || range.reverse || !self.is_indexed()? {
            return source.scan_range(table, range, visit);
        }
        let [from, to] = [range.from, range.to].map(|row| entry_key(vnode, bucket, row));
        source.try_scan(Table::Meta, &from, &to, &mut |entry, _| {
            let row = row_of_entry(entry);
            let stored = source.get(Table::Data, row)?;
            Ok(stored.map_or(ControlFlow::Continue(()), |stored| visit(row, &stored)))
        })
    }
}

/// Returns the buckets that a vnode's index omits; `None` if the vnode has no complete index.
pub fn unindexed(
    source: &dyn Source,
    vnode: VnodeId,
) -> Result<Option<BTreeSet<BucketId>>, SourceError> {
    Ok(source
        .get(Table::Meta, &marker_key(vnode))?
        .and_then(|marker| {
            let (ids, []) = marker.as_chunks() else {
                return None;
            };
            let ids = ids.iter().map(|&id| BucketId(u64::from_be_bytes(id)));
            Some(ids.chain([RESERVED_BUCKET]).collect())
        }))
}

pub(crate) fn encode_marker(unindexed: &BTreeSet<BucketId>) -> Vec<u8> {
    unindexed.iter().flat_map(|id| id.0.to_be_bytes()).collect()
}

pub(crate) fn marker_key(vnode: VnodeId) -> Vec<u8> {
    [&b"indexed"[..], &vnode_prefix(vnode)].concat()
}

/// Returns the `meta` key of a row's entry.
pub fn entry_key(vnode: VnodeId, bucket: BucketId, row: &[u8]) -> Vec<u8> {
    [ENTRY, &vnode_prefix(vnode), &bucket.0.to_be_bytes(), row].concat()
}

pub(crate) fn row_of_entry(entry: &[u8]) -> &[u8] {
    entry.get(ENTRY.len() + 5 + 8..).unwrap_or_default()
}

/// Returns the range of all entries of a vnode.
pub fn entries_of_vnode(vnode: VnodeId) -> Bounds {
    (
        [ENTRY, &vnode_prefix(vnode)].concat(),
        [ENTRY, &vnode_end(vnode)].concat(),
    )
}

/// Returns the range of a bucket's entries. A row key begins with n, which is never 255.
pub(crate) fn entries_of_bucket(vnode: VnodeId, bucket: BucketId) -> Bounds {
    (
        entry_key(vnode, bucket, &[]),
        entry_key(vnode, bucket, &[u8::MAX]),
    )
}

const ENTRY: &[u8] = b"bucket";
