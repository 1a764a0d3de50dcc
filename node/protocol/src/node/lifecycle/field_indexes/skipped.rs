//! Counts the values that a vnode's part of an index skips. The count only informs operators.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::base::field_index::FieldIndex;
use crate::base::storage::decode_row;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;

/// The skipped values in the rows before [`Self::next_row`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Skipped {
    pub(super) count: u64,
    /// `None` once all rows are counted.
    pub(super) next_row: Option<ByteBuf>,
}

impl Default for Skipped {
    fn default() -> Self {
        Self {
            count: 0,
            next_row: Some(ByteBuf::new()),
        }
    }
}

impl Skipped {
    /// Begins the count of a new build. A list of lacking documents has nothing to count.
    pub(super) fn of(index: &FieldIndex) -> Self {
        Self {
            count: 0,
            next_row: (!index.is_lacking_list()).then(ByteBuf::new),
        }
    }

    /// Returns whether the count must follow the changes of a row.
    pub(super) fn has_passed(&self, row: &[u8]) -> bool {
        self.next_row.as_ref().is_none_or(|next| row < &next[..])
    }
}

/// Returns whether a row of the index's bucket holds a value that the index skips. A field of
/// another kind counts with each of its rows.
pub(super) fn is_skipped(index: &FieldIndex, key: &[u8], stored: Option<&[u8]>) -> bool {
    let Some(((leaf, element), stored)) = index.field_row(key).zip(stored) else {
        return false;
    };
    let Ok(row) = decode_row(key, stored) else {
        return false;
    };
    let Some(winner) = row.versions().values().max_by_key(|version| version.hlc) else {
        return false;
    };
    match leaf {
        Leaf::Register => !index.fits(&winner.body),
        Leaf::Element | Leaf::GrowElement | Leaf::RemoveWinsElement => !index.fits(element),
        Leaf::Share => Share::of(&row).is_ok_and(|share| !share.is_void()),
        Leaf::Cleared => false,
        Leaf::Value
        | Leaf::Max
        | Leaf::Min
        | Leaf::Flag
        | Leaf::DisableFlag
        | Leaf::Sketch
        | Leaf::Item
        | Leaf::Rights => true,
    }
}
