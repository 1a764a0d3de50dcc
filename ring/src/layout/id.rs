//! Layout ids.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::hex;

/// The id of a layout: a position in the order of layouts, and a hash of the content.
///
/// The epoch counts the changes that led to the layout. If two operators change the ring at the
/// same time, there are two layouts with the same epoch. The digest then decides which of them is
/// newer, on every node alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LayoutId {
    /// One more than the epoch of the layout it was made from; 1 for the first.
    pub epoch: u64,
    /// The hash of everything else in the layout.
    #[serde(with = "hex::bits128")]
    pub digest: u128,
}

/// Shows the epoch and the first eight digits of the digest, enough to tell layouts apart by eye.
impl fmt::Display for LayoutId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{:08x}", self.epoch, self.digest >> 96)
    }
}

#[cfg(test)]
mod tests {
    use super::LayoutId;

    #[test]
    fn layouts_are_ordered_by_epoch_then_by_digest() {
        let id = |epoch, digest| LayoutId { epoch, digest };
        assert!(id(1, u128::MAX) < id(2, 0));
        assert!(id(2, 1) < id(2, 2));
        assert_eq!(id(2, 2), id(2, 2));
    }

    #[test]
    fn a_layout_id_shows_its_epoch_and_first_digits() {
        let id = LayoutId {
            epoch: 12,
            digest: 0xabcd_0123 << 96,
        };
        assert_eq!(id.to_string(), "12:abcd0123");
    }
}
