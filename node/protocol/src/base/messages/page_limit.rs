//! Limits on the keys or the fields of a page, each of which may have many rows.
//!
//! ```text
//!   rows          a a a  b b | c c        a limit of two
//!   of keys       ──────────>             the reply ends with the boundary behind b
//!   of fields     ──────────────>         the reply cuts c, which the next page begins with
//! ```
//!
//! A boundary is no row key, so a reader can tell that the last key is complete, even if the join
//! leaves nothing of the page.

use serde::{Deserialize, Serialize};

use crate::base::fingerprint::shows_something;
use crate::base::keys::KeyPrefix;
use crate::base::messages::KeyedRow;
use crdt::kinds::Leaf;

/// How many keys or fields a replica reads. Only those count that show something at that replica,
/// whether it has expired or not.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageLimit {
    Keys(u32),
    /// The names in a map whose path has the length `depth`.
    Fields {
        most: u32,
        depth: u8,
    },
}

/// Applies a [`PageLimit`] to rows in the order in which they are read.
#[derive(Debug)]
pub(crate) struct PageCount {
    limit: PageLimit,
    count: u32,
    /// The common beginning of the rows of the last key or field that was counted.
    last: Vec<u8>,
}

impl PageCount {
    pub(crate) fn new(limit: PageLimit) -> Self {
        Self {
            limit,
            count: 0,
            last: Vec::new(),
        }
    }

    /// Counts a row that was read.
    pub(crate) fn add(&mut self, KeyedRow { key, row }: &KeyedRow) {
        let is_auxiliary = key.leaf() == Leaf::Cleared || key.lifetime().is_some();
        if self.is_within_last(key.as_bytes()) || is_auxiliary || !shows_something(key, row) {
            return;
        }
        let length = match self.limit {
            PageLimit::Keys(_) => Some(key.prefix().as_bytes().len()),
            PageLimit::Fields { depth, .. } => {
                key.steps().nth(usize::from(depth)).map(|step| step.end)
            }
        };
        if let Some(beginning) = length.and_then(|length| key.as_bytes().get(..length)) {
            self.last = beginning.to_vec();
            self.count = self.count.saturating_add(1);
        }
    }

    /// Returns true if the page ends before the row `next`.
    pub(crate) fn ends_before(&self, next: &[u8]) -> bool {
        match self.limit {
            PageLimit::Keys(most) => self.count >= most.max(1) && !self.is_within_last(next),
            PageLimit::Fields { most, .. } => self.count > most,
        }
    }

    /// Returns the boundary behind the last key. `None` for fields.
    pub(crate) fn boundary(&self, is_reverse: bool) -> Option<Vec<u8>> {
        let last = KeyPrefix::decode(&self.last).ok()?;
        Some(match is_reverse {
            true => last.as_bytes().to_vec(),
            false => last.end(),
        })
    }

    fn is_within_last(&self, row: &[u8]) -> bool {
        self.count > 0 && row.starts_with(&self.last)
    }
}

/// Returns the key that a page has completed, if the page ends with a boundary and not with a row.
pub(crate) fn key_before_boundary(until: &[u8]) -> Option<KeyPrefix> {
    KeyPrefix::decode(until).ok().or_else(|| {
        let (last, rest) = until.split_last()?;
        KeyPrefix::decode(&[rest, &[last.checked_sub(1)?]].concat()).ok()
    })
}
