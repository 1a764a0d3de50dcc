//! Finds the counters in the fields of a map, which a clear of the map has to reset.
//!
//! A clear removes everything with a single event, except for counters, whose shares are reset
//! individually ([`crdt::kinds::cleared`]). Without an index, finding the counters in a map of a
//! million fields would mean reading every field. So each share in a field has an index entry until
//! the share is fully reset. The entry changes in the same batch as the row:
//!
//! ```text
//!   "shares" | row key of the share
//! ```
//!
//! The cost of a clear therefore depends only on the number of counters. A counter outside a map
//! has no index entry, so incrementing it costs nothing extra.

use crate::base::keys::{Bounds, RowKey, data_range};
use crdt::Row;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use ring::{QBits, VnodeId};

/// Returns the `meta` key of a row's index entry; `None` unless the row is a share in a map.
pub fn mark_key(key: &RowKey) -> Option<Vec<u8>> {
    let is_marked = key.leaf() == Leaf::Share && key.is_in_field();
    is_marked.then(|| [SHARES, key.as_bytes()].concat())
}

/// Returns true if the share is not fully reset, and so needs an index entry. An undecodable share
/// is indexed too, so that the next clear reports the damage.
pub fn is_marked(row: &Row) -> bool {
    let share = Share::of(row);
    !share.is_ok_and(|share| share.is_reset())
}

/// Returns the range of the index entries of a range of rows.
pub fn marks_range((from, to): &Bounds) -> Bounds {
    ([SHARES, from].concat(), [SHARES, to].concat())
}

/// Returns the range of the index entries of a vnode.
pub fn marks_of_vnode(id: VnodeId, bits: QBits) -> Bounds {
    marks_range(&data_range(id, bits))
}

/// Returns the key of the row to which an index entry belongs.
pub fn row_of_mark(entry: &[u8]) -> &[u8] {
    entry.strip_prefix(SHARES).unwrap_or_default()
}

const SHARES: &[u8] = b"shares";
