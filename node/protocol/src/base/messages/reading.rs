//! Read requests between replicas, and their answers.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::base::keys::{KeyPrefix, RowKey, bucket_of, token_of};
use crate::base::messages::{EntryCount, Excerpt, KeyedRow, PageLimit, encoded};
use crdt::Clock;
use crdt::dots::DotSet;
use ring::{BucketId, Token, VnodeId};
use wire::{Durability, MAX_MESSAGE, MAX_VALUE};

/// Which rows to read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selection {
    /// All rows of the key.
    Key(#[serde(with = "encoded")] KeyPrefix),
    /// One row.
    Row(#[serde(with = "encoded")] RowKey),
    /// The rows of a range of keys.
    Range(Range),
    /// The rows of a range, up to a number of keys or fields.
    Page(Range, PageLimit),
    /// All rows of some keys of one bucket.
    Entries(Box<EntryRange>),
    /// The keys of one bucket in a range. For each, the first row with a version, without its
    /// value.
    Keys {
        bucket: BucketId,
        /// The range's limit counts the rows that are read.
        range: Range,
    },
    /// The rows of a set or list, or a sample if there are more rows than the range's limit: see
    /// [`samples`](crate::base::marks::samples).
    Sample(Range),
    /// For each field of a map, a few rows that show whether the field exists. Fields are sampled
    /// if there are more than the range's limit: see [`fields`](crate::base::marks::fields).
    Names {
        /// All rows of the map and its fields.
        range: Range,
        /// The length of the path to the map.
        depth: u8,
    },
    /// Some rows of a map.
    Excerpt(Box<Excerpt>),
}

impl Selection {
    /// Returns an empty selection, for reading only the clock. The range lies within `bucket`, so
    /// an owner still refuses the read if the bucket was dropped.
    pub fn nothing_of(bucket: Option<BucketId>) -> Self {
        let start = |bucket| KeyPrefix::new(0, Token(0), bucket, b"", b"");
        let start = bucket.map(start);
        let start = ByteBuf::from(start.as_ref().map(KeyPrefix::as_bytes).unwrap_or_default());
        Self::Range(Range {
            from: start.clone(),
            to: start,
            reverse: false,
            limit: None,
        })
    }

    /// Returns true if the selection is an empty range.
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Range(range) if range.from == range.to)
    }

    /// Returns the range of a selection whose replies have every selected row up to their end, so
    /// that a missing row was removed.
    pub fn range(&self) -> Option<&Range> {
        match self {
            Self::Range(range) | Self::Page(range, _) => Some(range),
            Self::Entries(entries) => Some(&entries.range),
            Self::Key(_)
            | Self::Row(_)
            | Self::Keys { .. }
            | Self::Sample(_)
            | Self::Names { .. }
            | Self::Excerpt(_) => None,
        }
    }

    /// Returns true if the selection has a limit, after which the reader may continue.
    pub fn is_page(&self) -> bool {
        self.range().is_some_and(|range| range.limit.is_some())
    }

    /// Returns the bytes that an owner's reply may take, apart from siblings.
    pub(crate) fn most_bytes(&self) -> usize {
        let rows = match self {
            Self::Row(_) => Some(1),
            Self::Range(range) | Self::Page(range, _) => range.limit,
            Self::Key(_)
            | Self::Entries(_)
            | Self::Keys { .. }
            | Self::Sample(_)
            | Self::Names { .. }
            | Self::Excerpt(_) => None,
        };
        let rows = rows.map_or(usize::MAX, |rows| rows as usize);
        rows.saturating_mul(MAX_VALUE).min(MAX_MESSAGE)
    }

    /// Returns the bucket of a selection that steps over the rows of other buckets.
    pub(crate) fn listed_bucket(&self) -> Option<BucketId> {
        let is_listing = matches!(self, Self::Keys { .. } | Self::Entries(_));
        is_listing.then(|| self.bucket()).flatten()
    }

    pub(crate) fn excerpt(&self) -> Option<&Excerpt> {
        let Self::Excerpt(excerpt) = self else {
            return None;
        };
        Some(excerpt)
    }

    /// Returns the key that all selected rows belong to; `None` if the selection may span keys.
    pub fn key(&self) -> Option<KeyPrefix> {
        match self {
            Self::Key(prefix) => Some(prefix.clone()),
            Self::Row(key) => Some(key.prefix()),
            Self::Excerpt(excerpt) => Some(excerpt.key.clone()),
            Self::Keys { .. } | Self::Entries(_) => None,
            Self::Range(range)
            | Self::Page(range, _)
            | Self::Sample(range)
            | Self::Names { range, .. } => {
                KeyPrefix::at_start_of(&range.from).filter(|key| range.to[..] <= key.end()[..])
            }
        }
    }

    /// Returns the bucket of the rows. `None` for a range that spans buckets.
    pub fn bucket(&self) -> Option<BucketId> {
        match self {
            Self::Key(prefix) => bucket_of(prefix.as_bytes()),
            Self::Row(key) => key.bucket(),
            Self::Excerpt(excerpt) => bucket_of(excerpt.key.as_bytes()),
            Self::Keys { bucket, .. } => Some(*bucket),
            Self::Entries(entries) => Some(entries.bucket),
            Self::Range(range)
            | Self::Page(range, _)
            | Self::Sample(range)
            | Self::Names { range, .. } => {
                let place = |key: &[u8]| token_of(key).zip(bucket_of(key));
                let first = place(&range.from).filter(|&first| Some(first) == place(&range.to));
                first.map(|(_, bucket)| bucket)
            }
        }
    }
}

/// A range of row keys, in order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// The first key in the range.
    pub from: ByteBuf,
    /// The first key after the range.
    pub to: ByteBuf,
    /// Reads from the end to the beginning.
    pub reverse: bool,
    /// The maximum number of rows. `None` returns all rows, or a refusal if the reply would exceed
    /// the message size limit.
    pub limit: Option<u32>,
}

/// The keys of one bucket in a range, which is read forwards.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryRange {
    pub bucket: BucketId,
    /// The range does not begin within a key of the bucket.
    pub range: Range,
    pub most_keys: u32,
    /// Whether values and registers keep their bodies.
    pub with_values: bool,
}

/// Reads rows of a vnode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadRows {
    pub vnode: VnodeId,
    pub selection: Selection,
    /// Answer with the whole clock instead of its contiguous part, for `starling inspect`.
    pub whole_clock: bool,
    /// Reply only once all returned data has this durability; `None` does not wait.
    #[serde(default)]
    pub durable: Option<Durability>,
    /// Leave out values longer than this many bytes, because another owner sends them. Versions
    /// with equal dots are equal. `None` leaves out nothing.
    #[serde(default)]
    pub bodies_up_to: Option<u32>,
    /// The name of an archive that the sender has, and that the answer may leave out.
    #[serde(default)]
    pub archive: Option<u64>,
    /// Also return the key's lifetime rows ([`crate::lifetimes`]).
    #[serde(default)]
    pub with_windows: bool,
    /// Leave out the rows that show nothing at this time.
    #[serde(default)]
    pub shown_at_ms: Option<u64>,
}

impl ReadRows {
    /// Returns true if the reply must name [`RowsRead::missing_causes`]: a session or a monotonic
    /// read may have to remember all events that the rows reflect.
    pub fn needs_missing_causes(&self) -> bool {
        self.whole_clock && !self.selection.is_empty()
    }
}

/// Rows and the vnode's clock, read atomically.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowsRead {
    /// The stored rows.
    pub rows: Vec<KeyedRow>,
    /// The contiguous part of the clock, or the whole clock if requested.
    #[serde(with = "encoded")]
    pub clock: Clock,
    /// The vnode is catching up, so the answer must not count towards r.
    pub catching_up: bool,
    /// The last row key, or [boundary](PageLimit) between keys, that a truncated reply covers;
    /// `None` for a complete reply.
    pub until: Option<ByteBuf>,
    /// For a sample, the hash bound below which all rows are included. In a map, the hash is of the
    /// field's name.
    pub sampled: Option<u64>,
    /// The versions whose values were omitted, and appear empty in `rows`.
    #[serde(default, with = "encoded")]
    pub left_out: DotSet,
    /// The name of the archive that was left out of the clock.
    #[serde(default)]
    pub archive: Option<u64>,
    /// With the whole clock: the events that the clock lacks, although the rows may show their
    /// effects. A copy from another owner brings rows before their events.
    #[serde(default, with = "encoded")]
    pub missing_causes: DotSet,
    /// The count that an excerpt asks for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<Box<EntryCount>>,
}
