//! Which rows an excerpt of a map selects. [`crate::base::excerpts`] says how they are read.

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
}

/// A half-open range of row keys, without the key prefix. Lists of spans are sorted and disjoint.
type Span = (ByteBuf, ByteBuf);

impl Excerpt {
    /// Creates an excerpt. `None` if a range lies outside `key`, or two ranges in a list overlap.
    pub fn new(key: KeyPrefix, named: Vec<Bounds>, sampled: Vec<Bounds>) -> Option<Self> {
        let spans = |mut ranges: Vec<Bounds>| {
            ranges.sort_unstable();
            ranges.dedup();
            let suffix = |bound: &[u8]| bound.strip_prefix(key.as_bytes()).map(ByteBuf::from);
            let spans = ranges.iter().map(|(from, to)| suffix(from).zip(suffix(to)));
            let spans: Vec<Span> = spans.collect::<Option<_>>()?;
            let are_apart = spans.windows(2).all(|pair| pair[0].1 <= pair[1].0);
            are_apart.then_some(spans)
        };
        Some(Self {
            named: spans(named)?,
            sampled: spans(sampled)?,
            key,
        })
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
