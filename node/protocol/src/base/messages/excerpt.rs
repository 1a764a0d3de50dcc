//! Which rows an excerpt of a map selects. [`crate::base::excerpts`] says how they are read.

use std::slice;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::base::keys::{Bounds, KeyPrefix, RowKey};
use crate::base::messages::encoded;

/// Ranges of the rows of one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Excerpt {
    #[serde(with = "encoded")]
    pub(crate) key: KeyPrefix,
    /// The ranges that are read in full.
    named: Vec<Span>,
    /// The ranges of which only the first rows are read, in addition to any named rows.
    sampled: Vec<Span>,
    #[serde(default, skip_serializing_if = "Extension::is_empty")]
    extension: Extension,
}

/// The selections that only reads have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Extension {
    /// A range, and the numbers of its first and of its last rows that are read.
    ends: Option<(Span, u32, u32)>,
    /// The fields whose entries are counted.
    counted: Vec<Span>,
    /// The time by which every owner decides which entries have expired.
    counted_at_ms: u64,
    /// The numbers of the lowest and of the highest counted registers that are read.
    ranks: Option<(u32, u32)>,
}

/// A range of which only the first and the last visible rows are read.
#[derive(Debug)]
pub(crate) struct Ends {
    pub(crate) range: Bounds,
    pub(crate) first: usize,
    pub(crate) last: usize,
}

/// One owner's count of the entries of some fields, with the state of the key that was counted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryCount {
    pub(crate) entries: u32,
    /// The fingerprint of the whole key.
    pub(crate) fingerprint: u64,
    /// A hash of all versions of the key, including expired ones and those of its lifetimes.
    pub(crate) digest: u64,
    /// The values of the lowest and of the highest registers, if the excerpt has ranks.
    pub(crate) ranked: Vec<ByteBuf>,
}

/// A half-open range of row keys, without the key prefix. Lists of spans are sorted and disjoint.
type Span = (ByteBuf, ByteBuf);

impl Excerpt {
    /// Creates an excerpt. `None` if a range lies outside `key`, or two ranges in a list overlap.
    pub fn new(key: KeyPrefix, named: Vec<Bounds>, sampled: Vec<Bounds>) -> Option<Self> {
        Some(Self {
            named: spans(&key, named)?,
            sampled: spans(&key, sampled)?,
            extension: Extension::default(),
            key,
        })
    }

    /// Adds the ends of a range. `None` if the excerpt has ends already, or selects a part of the
    /// range.
    pub fn with_ends(mut self, range: Bounds, first: u32, last: u32) -> Option<Self> {
        let span = spans(&self.key, vec![range])?.pop()?;
        let mut others = self.named.iter().chain(&self.sampled);
        let is_apart = others.all(|(from, to)| *to <= span.0 || span.1 <= *from);
        let earlier = self.extension.ends.replace((span, first, last));
        (is_apart && earlier.is_none()).then_some(self)
    }

    /// Adds the fields whose entries are counted as of `now_ms`. `None` if two of them overlap.
    pub fn with_count(mut self, fields: Vec<Bounds>, now_ms: u64) -> Option<Self> {
        // An unused time would be lost with the empty extension, which is not sent.
        self.extension.counted_at_ms = if fields.is_empty() { 0 } else { now_ms };
        self.extension.counted = spans(&self.key, fields)?;
        Some(self)
    }

    /// Adds the registers at both ends of the counted fields' order of scores. `None` if the
    /// excerpt has ranks already.
    pub fn with_ranks(mut self, lowest: u32, highest: u32) -> Option<Self> {
        let earlier = self.extension.ranks.replace((lowest, highest));
        earlier.is_none().then_some(self)
    }

    pub(crate) fn ranks(&self) -> Option<(usize, usize)> {
        let (lowest, highest) = self.extension.ranks?;
        Some((lowest as usize, highest as usize))
    }

    pub(crate) fn ends(&self) -> Option<Ends> {
        let (span, first, last) = self.extension.ends.as_ref()?;
        Some(Ends {
            range: self.bounds(span),
            first: *first as usize,
            last: *last as usize,
        })
    }

    /// Returns the time of the count, if the excerpt has one.
    pub(crate) fn counted_at_ms(&self) -> Option<u64> {
        (!self.extension.counted.is_empty()).then_some(self.extension.counted_at_ms)
    }

    /// Returns the rest of a row's key after the path of the counted field that contains the row.
    pub(crate) fn within_counted<'a>(&self, row: &'a RowKey) -> Option<&'a [u8]> {
        let counted = &self.extension.counted;
        let (path, _) = counted.get(self.find(counted, row)?)?;
        row.as_bytes().get(self.key.as_bytes().len() + path.len()..)
    }

    /// Returns true if `row` lies in the range whose ends are read.
    pub(crate) fn is_between_ends(&self, row: &RowKey) -> bool {
        let mut ends = self.extension.ends.iter();
        ends.any(|(span, ..)| self.find(slice::from_ref(span), row).is_some())
    }

    pub(crate) fn named(&self) -> impl Iterator<Item = Bounds> {
        self.named.iter().map(|span| self.bounds(span))
    }

    pub(crate) fn samples(&self) -> impl ExactSizeIterator<Item = Bounds> {
        self.sampled.iter().map(|span| self.bounds(span))
    }

    pub(crate) fn names(&self, row: &RowKey) -> bool {
        self.find(&self.named, row).is_some()
    }

    /// Returns the index of the sample that contains `row`. Named rows belong to no sample.
    pub(crate) fn sample_of(&self, row: &RowKey) -> Option<usize> {
        self.find(&self.sampled, row).filter(|_| !self.names(row))
    }

    fn find(&self, spans: &[Span], row: &RowKey) -> Option<usize> {
        let suffix = row.as_bytes().strip_prefix(self.key.as_bytes())?;
        let at = spans.partition_point(|(_, to)| &to[..] <= suffix);
        (&spans.get(at)?.0[..] <= suffix).then_some(at)
    }

    fn bounds(&self, (from, to): &Span) -> Bounds {
        let whole = |suffix: &[u8]| [self.key.as_bytes(), suffix].concat();
        (whole(from), whole(to))
    }
}

impl Extension {
    fn is_empty(&self) -> bool {
        self.ends.is_none() && self.counted.is_empty() && self.ranks.is_none()
    }
}

/// Returns `None` if a range lies outside `key`, or two ranges overlap.
fn spans(key: &KeyPrefix, mut ranges: Vec<Bounds>) -> Option<Vec<Span>> {
    ranges.sort_unstable();
    ranges.dedup();
    let suffix = |bound: &[u8]| bound.strip_prefix(key.as_bytes()).map(ByteBuf::from);
    let spans = ranges.iter().map(|(from, to)| suffix(from).zip(suffix(to)));
    let spans: Vec<Span> = spans.collect::<Option<_>>()?;
    let are_apart = spans.windows(2).all(|pair| pair[0].1 <= pair[1].0);
    are_apart.then_some(spans)
}
