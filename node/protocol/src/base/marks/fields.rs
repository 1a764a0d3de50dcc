//! A sample of the names in every map, from which a replica estimates their number.
//!
//! A name may have many rows: elements, shares, and everything in a map below it. It exists as long
//! as any of them shows something, so one index entry for the name could be removed only after a
//! look at all of them. Instead every row has an index entry of its own in each map above it that
//! samples the row's name there. The index entry is removed with the row:
//!
//! ```text
//!   "names" | row key up to the map | hash u64, below 2^60 | the rest: the name, what is below it
//! ```
//!
//! The index entries of one name are neighbours, so a reader that counts names jumps from one name
//! to the next. The hash covers the name and the place of the map: the maps of a thousand users
//! have the same names, which would otherwise all be sampled or none of them. Samples of several
//! replicas join, and an estimate is made as for elements ([`super`]). The first byte of a hash is
//! smaller than the first byte of a step, so no index entry of a map lies among those of the map
//! above it.

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::base::keys::{Bounds, RowKey, data_range};
use crate::base::marks::in_maps;
use crate::base::marks::samples::MARKED_BELOW;
use crdt::Row;
use crdt::kinds::Leaf;
use ring::{QBits, VnodeId};

/// Returns the `meta` keys of a row's index entries, one for each map above it that samples it.
#[must_use]
pub fn mark_keys(key: &RowKey) -> Vec<Vec<u8>> {
    if !key.is_in_field() || !is_shown(key) {
        return Vec::new();
    }
    let bytes = key.as_bytes();
    let steps = key.steps().into_iter();
    let entries = steps.filter_map(|step| {
        let (map, rest) = bytes.split_at_checked(step.start)?;
        let hash = hash(map, bytes.get(step)?);
        (hash < MARKED_BELOW).then(|| [NAMES, map, &hash.to_be_bytes(), rest].concat())
    });
    entries.collect()
}

/// Does a row show something, so that it has its index entries? A counter that was reset does not.
#[must_use]
pub fn is_marked(key: &RowKey, row: &Row) -> bool {
    if key.leaf() == Leaf::Share {
        in_maps::is_marked(row)
    } else {
        !row.versions().is_empty()
    }
}

/// Returns the range of the index entries of the names in a map. The keys of all rows below the map
/// begin with `map`.
#[must_use]
pub fn marks_range(map: &[u8]) -> Bounds {
    let to = [NAMES, map, &MARKED_BELOW.to_be_bytes()].concat();
    ([NAMES, map].concat(), to)
}

/// Returns the range of the index entries of a vnode.
#[must_use]
pub fn marks_of_vnode(id: VnodeId, bits: QBits) -> Bounds {
    let (from, to) = data_range(id, bits);
    ([NAMES, &from].concat(), [NAMES, &to].concat())
}

/// Returns the key of the row to which an index entry in the range of a map belongs.
#[must_use]
pub fn row_of_mark(map: &[u8], entry: &[u8]) -> Vec<u8> {
    let rest = entry.get(NAMES.len() + map.len() + size_of::<u64>()..);
    [map, rest.unwrap_or_default()].concat()
}

/// Returns the name that a row has in the map so many steps down the path: the bytes with which the
/// keys of all rows of this name begin. `None` if the row is not in that map, or shows no field.
#[must_use]
pub fn name_of(key: &RowKey, depth: usize) -> Option<&[u8]> {
    if !is_shown(key) {
        return None;
    }
    let end = key.steps().get(depth)?.end;
    key.as_bytes().get(..end)
}

/// Returns the hash that decides whether a row has an index entry in the map so many steps down the
/// path.
#[must_use]
pub fn hash_of(key: &RowKey, depth: usize) -> Option<u64> {
    let step = key.steps().get(depth)?.clone();
    let bytes = key.as_bytes();
    Some(hash(bytes.get(..step.start)?, bytes.get(step)?))
}

/// Does a reader see the row as a part of a field? It does not see clears and rights.
fn is_shown(key: &RowKey) -> bool {
    !matches!(key.leaf(), Leaf::Cleared | Leaf::Rights)
}

fn hash(map: &[u8], step: &[u8]) -> u64 {
    xxh3_64_with_seed(step, xxh3_64(map))
}

const NAMES: &[u8] = b"names";
