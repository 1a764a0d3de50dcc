//! The fingerprint of a key: a hash of the versions that it shows.
//!
//! A context tells which versions are new, but not which ones are gone. A fingerprint changes with
//! every write, removal and expiry. A change of the key's time to live leaves it alone.

use xxhash_rust::xxh3::xxh3_64;

use crate::base::keys::RowKey;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use crdt::{Dot, Row};

/// Returns whether a row without its expired versions shows something. The share of a counter that
/// was deleted does not, nor does an element that was removed.
pub(crate) fn shows_something(key: &RowKey, row: &Row) -> bool {
    match key.leaf().rules().rows.presence() {
        Some(is_present) => is_present(row),
        None if key.leaf() == Leaf::Share => !Share::of(row).is_ok_and(|share| share.is_void()),
        None => !row.versions().is_empty(),
    }
}

/// Adds a row without its expired versions to a fingerprint. The order of the rows does not matter.
pub(crate) fn with_row(fingerprint: u64, key: &RowKey, row: &Row) -> u64 {
    if key.leaf() == Leaf::Share && Share::of(row).is_ok_and(|share| share.is_reset()) {
        return fingerprint;
    }
    let hashes = row.versions().keys().map(|&dot| hash(dot));
    hashes.fold(fingerprint, u64::wrapping_add)
}

fn hash(Dot { actor, counter }: Dot) -> u64 {
    let numbers = [actor.node, actor.nonce, counter].map(u64::to_be_bytes);
    xxh3_64(numbers.as_flattened())
}
