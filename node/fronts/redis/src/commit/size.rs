//! The size limits of a collection. A collection too large for one read could not be listed again.

use crate::resp::Reply;
use starling::wire::Requirement;

/// How many entries and bytes commands add to a key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Growth {
    entries: usize,
    bytes: usize,
    /// The number of entries that the key is known to have had.
    known: usize,
}

impl Growth {
    /// Compares two [sizes](crate::entry::Entry::size). A key above a limit may still shrink.
    pub(crate) fn between(before: (usize, usize), after: (usize, usize)) -> Result<Self, Reply> {
        let entries = after.0.saturating_sub(before.0);
        let bytes = after.1.saturating_sub(before.1);
        if (entries > 0 && after.0 > MAX_ENTRIES) || (bytes > 0 && after.1 > MAX_BYTES) {
            return Err(Reply::limit(TOO_LARGE));
        }
        Ok(Self {
            entries,
            bytes,
            known: before.0,
        })
    }

    /// Returns the requirement with which the node checks that a key has room for this growth, for
    /// when the front has not read the whole key. Near a limit the node cannot confirm that, and
    /// the front counts the entries itself.
    pub(super) fn requirement(self) -> Option<Requirement> {
        let room = |limit: usize, added: usize| match added {
            0 => u32::MAX,
            _ => u32::try_from(limit.saturating_sub(added)).unwrap_or(u32::MAX),
        };
        let most_bytes = MAX_BYTES.saturating_sub(self.known * BYTES_UNKNOWN_TO_NODE);
        (self.entries > 0 || self.bytes > 0).then(|| Requirement::AtMost {
            rows: room(MAX_ENTRIES, self.entries),
            bytes: room(most_bytes, self.bytes),
        })
    }
}

pub(crate) const MAX_ENTRIES: usize = 10_000;
pub(crate) const MAX_BYTES: usize = 3 << 20;
/// A node counts up to this many bytes less for an entry than the front does.
const BYTES_UNKNOWN_TO_NODE: usize = 48;
const TOO_LARGE: &str = "a hash or a set has at most 10,000 entries and about 3 MiB; nothing was \
                         written: spread it over several keys. The same holds for a sorted set \
                         or a list";
