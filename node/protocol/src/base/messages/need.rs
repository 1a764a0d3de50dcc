//! The keys on which a request depends.
//!
//! A clock covers the events of a whole partition, which may be too many for an owner with a full
//! disk to pull. Such an owner pulls only the events of the needed keys, into its disk reserve.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::Selection;
use crate::base::keys::{KeyPrefix, RowKey};

/// The range of rows that a read or a removal needs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Need {
    from: ByteBuf,
    to: ByteBuf,
    /// Removals may use more of the reserve than reads.
    pub(crate) is_removal: bool,
}

impl Need {
    /// Returns the rows that a read depends on. Reading part of a key needs the whole key, because
    /// of the key's clears and lifetimes.
    pub(crate) fn of_read(selection: &Selection) -> Option<Box<Self>> {
        if let Some(key) = selection.key() {
            Some(Self::new(key.as_bytes(), &key.end(), false))
        } else {
            let range = selection.range()?;
            Some(Self::new(&range.from, &range.to, false))
        }
    }

    pub(crate) fn of_removal(first: &KeyPrefix, last: &KeyPrefix) -> Box<Self> {
        debug_assert!(first <= last, "the keys of a removal are in order");
        Self::new(first.as_bytes(), &last.end(), true)
    }

    fn new(from: &[u8], to: &[u8], is_removal: bool) -> Box<Self> {
        Box::new(Self {
            from: ByteBuf::from(from),
            to: ByteBuf::from(to),
            is_removal,
        })
    }

    pub(crate) fn contains(&self, row: &RowKey) -> bool {
        (&self.from[..]..&self.to[..]).contains(&row.as_bytes())
    }
}
