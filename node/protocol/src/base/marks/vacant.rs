//! An index of the strong-key rows that a purge must visit: tombstones, leases and expiring values.
//!
//! ```text
//!   "vacant" | row key
//! ```
//!
//! An index entry stays when its key gets a value again, so that other writes cost nothing more.
//! The purge removes such index entries.

use crate::base::keys::{Bounds, RowKey, StrongRow, data_range};
use crate::base::proposals::has_value;
use crdt::Row;
use ring::{QBits, VnodeId};

/// Returns the `meta` key of a row's index entry, with true to set the entry or false to remove it.
/// `None` if the index needs no change.
pub(crate) fn change_of(key: &RowKey, row: &Row) -> Option<(Vec<u8>, bool)> {
    key.strong().filter(|&row| row != StrongRow::Term)?;
    let is_set = !row
        .versions()
        .values()
        .all(|version| has_value(&version.body));
    (is_set || row.versions().is_empty()).then(|| ([VACANT, key.as_bytes()].concat(), is_set))
}

/// Returns the range of the index entries of a vnode.
pub(crate) fn range_of_vnode(id: VnodeId, bits: QBits) -> Bounds {
    let (from, to) = data_range(id, bits);
    ([VACANT, &from].concat(), [VACANT, &to].concat())
}

/// Returns the key of the row to which an index entry belongs.
pub(crate) fn row_of_entry(entry: &[u8]) -> &[u8] {
    entry.strip_prefix(VACANT).unwrap_or_default()
}

const VACANT: &[u8] = b"vacant";
