//! The fingerprint of a key: a hash of the key's visible versions.
//!
//! A context reveals new versions, but not removed versions. A fingerprint changes with every
//! write, removal and expiry. Changing the key's time to live does not affect the fingerprint.

use xxhash_rust::xxh3::xxh3_64;

use crate::base::keys::RowKey;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use crdt::{Dot, Row};

/// Returns true if `row` is visible to readers, unlike a deleted counter's share or a removed
/// element. The caller must have dropped the expired versions.
pub(crate) fn shows_something(key: &RowKey, row: &Row) -> bool {
    match key.leaf().rules().rows.presence() {
        Some(is_present) => is_present(row),
        None if key.leaf() == Leaf::Share => !Share::of(row).is_ok_and(|share| share.is_void()),
        None => !row.versions().is_empty(),
    }
}

/// Adds `row` to a fingerprint, in any order. The caller must have dropped the expired versions.
pub(crate) fn with_row(fingerprint: u64, key: &RowKey, row: &Row) -> u64 {
    if key.leaf() == Leaf::Share && Share::of(row).is_ok_and(|share| share.is_reset()) {
        return fingerprint;
    }
    with_versions(fingerprint, row)
}

/// Adds every version of `row` to a hash, in any order.
pub(crate) fn with_versions(sum: u64, row: &Row) -> u64 {
    let hashes = row.versions().keys().map(|&dot| hash_of_dot(dot));
    hashes.fold(sum, u64::wrapping_add)
}

/// Returns the hash by which the version with this dot enters a fingerprint.
pub(crate) fn hash_of_dot(Dot { actor, counter }: Dot) -> u64 {
    let numbers = [actor.node, actor.nonce, counter].map(u64::to_be_bytes);
    xxh3_64(numbers.as_flattened())
}
