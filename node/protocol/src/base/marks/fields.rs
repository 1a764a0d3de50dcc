//! A sample of each map's field names, from which a replica estimates the number of fields.
//!
//! A field may have many rows: elements, counter shares and nested maps. The field exists while any
//! of these rows is visible, so a single index entry per field could only be removed after reading
//! every row. Instead, each row has its own index entry in every enclosing map that samples the
//! row's field name. The entry is removed with the row:
//!
//! ```text
//!   "names" | row key up to the map | hash u64, below 2^60 | the rest: the name, what is below it
//! ```
//!
//! The entries of a field are adjacent, so a reader that counts fields can seek from name to name.
//! The hash covers the map's location as well as the name. Otherwise the maps of a thousand users,
//! which have the same field names, would all sample exactly the same fields. Samples from several
//! replicas can be joined, and the estimator is the same as for elements ([`super`]). The first
//! byte of a hash is smaller than the first byte of a path step, so the entries of a nested map
//! never fall within the range of the parent's entries.

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::base::keys::{Bounds, RowKey, data_range};
use crate::base::marks::in_maps;
use crate::base::marks::samples::MARKED_BELOW;
use crdt::Row;
use crdt::kinds::Leaf;
use ring::{QBits, VnodeId};

/// Returns the `meta` keys of a row's index entries: one per enclosing map that samples the row.
pub fn mark_keys(key: &RowKey) -> Vec<Vec<u8>> {
    if !key.is_in_field() || !is_shown(key) {
        return Vec::new();
    }
    let bytes = key.as_bytes();
    let entries = key.steps().filter_map(|step| {
        let (map, rest) = bytes.split_at_checked(step.start)?;
        let hash = hash(map, bytes.get(step)?);
        (hash < MARKED_BELOW).then(|| [NAMES, map, &hash.to_be_bytes(), rest].concat())
    });
    entries.collect()
}

/// Returns true if the row is visible, and so needs index entries. A reset counter is not visible.
pub fn is_marked(key: &RowKey, row: &Row) -> bool {
    if key.leaf() == Leaf::Share {
        in_maps::is_marked(row)
    } else {
        !row.versions().is_empty()
    }
}

/// Returns the range of the index entries of the names in a map. The keys of all rows below the map
/// begin with `map`.
pub fn marks_range(map: &[u8]) -> Bounds {
    let to = [NAMES, map, &MARKED_BELOW.to_be_bytes()].concat();
    ([NAMES, map].concat(), to)
}

/// Returns the range of the index entries of a vnode.
pub fn marks_of_vnode(id: VnodeId, bits: QBits) -> Bounds {
    let (from, to) = data_range(id, bits);
    ([NAMES, &from].concat(), [NAMES, &to].concat())
}

/// Returns the key of the row to which an index entry in the range of a map belongs.
pub fn row_of_mark(map: &[u8], entry: &[u8]) -> Vec<u8> {
    let rest = entry.get(NAMES.len() + map.len() + size_of::<u64>()..);
    [map, rest.unwrap_or_default()].concat()
}

/// Returns the key prefix common to all rows of the field that contains `key` in the map at
/// `depth`. `None` if the row is not nested that deeply, or is hidden from readers.
pub fn name_of(key: &RowKey, depth: usize) -> Option<&[u8]> {
    if !is_shown(key) {
        return None;
    }
    let end = key.steps().nth(depth)?.end;
    key.as_bytes().get(..end)
}

/// Returns the hash that decides whether the map at `depth` samples the row.
pub fn hash_of(key: &RowKey, depth: usize) -> Option<u64> {
    let step = key.steps().nth(depth)?;
    let bytes = key.as_bytes();
    Some(hash(bytes.get(..step.start)?, bytes.get(step)?))
}

/// Returns false for the bookkeeping rows that readers never see: clears and rights.
fn is_shown(key: &RowKey) -> bool {
    !matches!(key.leaf(), Leaf::Cleared | Leaf::Rights)
}

fn hash(map: &[u8], step: &[u8]) -> u64 {
    xxh3_64_with_seed(step, xxh3_64(map))
}

const NAMES: &[u8] = b"names";
