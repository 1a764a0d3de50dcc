//! A sample of the rows of every set and list, from which a replica estimates their length.
//!
//! Rows lie in the order of their parts, so only counting tells how many there are. One row in
//! sixteen, chosen by the hash of its part, has an index entry. The index entries lie in the order
//! of those hashes, and change in the batch that changes the row:
//!
//! ```text
//!   "sampled" | key of the field, leaf | hash u64, below 2^60 | part
//! ```
//!
//! Hashes are spread evenly, so if the k-th smallest of them is h, there are about
//! (k - 1) * 2^64 / h rows: the estimator of the k minimum values, whose standard error is
//! 1 / sqrt(k - 2) (Bar-Yossef et al., *Counting Distinct Elements in a Data Stream*, RANDOM'02;
//! Beyer et al., *On Synopses for Distinct-Value Estimation Under Multiset Operations*, SIGMOD'07).
//! Whatever the length, an estimate reads no more than [`MARKS`] rows. An index entry is removed
//! with its row, so removals are counted too. The hash depends on the part alone, so the samples of
//! several replicas join like rows. [`fields`] samples the names in a map.

use xxhash_rust::xxh3::xxh3_64;

use crate::base::keys::{Bounds, RowKey, data_range};
use crate::base::marks::fields;
use ring::{QBits, VnodeId};

/// The number of index entries that an estimate reads, for a standard error of about 3 %.
pub const MARKS: usize = 1_024;

/// Collections of up to this many rows are counted exactly.
pub const COUNTED: u32 = 4_096;

/// A row has an index entry if its hash is below this: one in sixteen.
pub const MARKED_BELOW: u64 = 1 << 60;

/// Returns the hash that decides whether a row has an index entry.
pub fn hash(key: &RowKey) -> u64 {
    xxh3_64(key.part())
}

/// Returns the sampling hash of a row: the hash of its field name in the map at depth `map`, or
/// [`hash`] if `map` is `None`. A row outside the map gets `u64::MAX`, so no sample includes it.
pub fn hash_in(key: &RowKey, map: Option<usize>) -> u64 {
    map.map_or_else(
        || hash(key),
        |depth| fields::hash_of(key, depth).unwrap_or(u64::MAX),
    )
}

/// Returns the `meta` key of a row's index entry; `None` if the row has none.
pub fn mark_key(key: &RowKey) -> Option<Vec<u8>> {
    key.leaf().rules().rows.presence()?;
    let hash = hash(key);
    let head = key.head();
    (hash < MARKED_BELOW).then(|| [SAMPLED, head, &hash.to_be_bytes(), key.part()].concat())
}

/// Returns the range of the index entries of one leaf of a field, whose row keys all begin with
/// `head`.
pub fn marks_range(head: &[u8]) -> Bounds {
    let from = [SAMPLED, head].concat();
    let to = [SAMPLED, head, &MARKED_BELOW.to_be_bytes()].concat();
    (from, to)
}

/// Returns the range of the index entries of a vnode.
pub fn marks_of_vnode(id: VnodeId, bits: QBits) -> Bounds {
    let (from, to) = data_range(id, bits);
    ([SAMPLED, &from].concat(), [SAMPLED, &to].concat())
}

/// Decodes the key of an index entry into the hash and the row key. `None` if `entry` is too short.
pub fn row_of_mark(head: &[u8], entry: &[u8]) -> Option<(u64, Vec<u8>)> {
    let rest = entry.get(SAMPLED.len() + head.len()..)?;
    let (hash, part) = rest.split_first_chunk()?;
    Some((u64::from_be_bytes(*hash), [head, part].concat()))
}

/// Estimates the total number of rows from the number of `visible` rows that hash below `bound`.
pub fn estimate(visible: u64, bound: u64) -> u64 {
    let all = (u128::from(visible) << u64::BITS) / u128::from(bound.max(1));
    u64::try_from(all).unwrap_or(u64::MAX)
}

const SAMPLED: &[u8] = b"sampled";
