//! Finds the counters in the fields of a map, which a clear of the map has to reset.
//!
//! A clear removes everything by one event except counters, whose shares are reset one by one
//! ([`crdt::kinds::cleared`]). To find them in a map of a million fields, the vnode would have to
//! read all of these. So every share in a field has an index entry unless all of it was reset. The
//! index entry is written and removed in the batch that changes the row:
//!
//! ```text
//!   "shares" | row key of the share
//! ```
//!
//! So a clear costs as much as there are counters, and nothing for the other fields. A counter that
//! is a key of its own is in no map and has no index entry, so increments of it cost nothing more.

use crate::base::keys::{Bounds, RowKey, data_range};
use crdt::Row;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use ring::{QBits, VnodeId};

/// Returns the `meta` key of a row's index entry; `None` if such a row never has one.
#[must_use]
pub fn mark_key(key: &RowKey) -> Option<Vec<u8>> {
    let is_marked = key.leaf() == Leaf::Share && key.is_in_field();
    is_marked.then(|| [SHARES, key.as_bytes()].concat())
}

/// Has a share more than was reset of it, so that it has an index entry? A share that cannot be
/// read has one: the clear that resets it reports the damage.
#[must_use]
pub fn is_marked(row: &Row) -> bool {
    let share = Share::of(row);
    !share.is_ok_and(|share| share.is_reset())
}

/// Returns the range of the index entries of a range of rows.
#[must_use]
pub fn marks_range((from, to): &Bounds) -> Bounds {
    ([SHARES, from].concat(), [SHARES, to].concat())
}

/// Returns the range of the index entries of a vnode.
#[must_use]
pub fn marks_of_vnode(id: VnodeId, bits: QBits) -> Bounds {
    marks_range(&data_range(id, bits))
}

/// Returns the key of the row to which an index entry belongs.
#[must_use]
pub fn row_of_mark(entry: &[u8]) -> &[u8] {
    entry.strip_prefix(SHARES).unwrap_or_default()
}

const SHARES: &[u8] = b"shares";
