//! The dots under which one operation was applied, so that a retry counts once.
//!
//! A client that gets no answer retries, perhaps at another coordinator, and then both have applied
//! the operation. An operation is one atomic batch, so each application is a *span*: consecutive
//! dots of one actor. The batch depends on the request and not on the coordinator, so events at the
//! same *offset* of two spans are duplicates: the third increment of one span is the third of the
//! other.
//!
//! There are two exceptions. Removals depend on what the coordinator sees; they come last in a
//! span, and their offsets mean nothing. And a retry may insert a list item at another position;
//! the items at one offset are duplicates only if they are in the same row.
//!
//! ```text
//!   coordinator A   A·7 A·8 A·9        offset 0: A·7 and B·3 are one increment, applied twice
//!   coordinator B   B·3 B·4            offset 1: A·8 and B·4
//! ```
//!
//! Of several dots at one offset the smallest is the *winner*, so every replica chooses the same.

use std::collections::BTreeMap;

use crate::actor::Actor;
use crate::codec::{DecodeError, Decoder, Encoder};
use crate::dot::Dot;

/// The spans of one operation, at least one.
///
/// ```
/// use crdt::{Actor, Applications, Dot};
///
/// let dot = |node, n| Dot::new(Actor { node, nonce: 0 }, n);
/// let mut applied = Applications::new(dot(2, 8), 9);
/// assert!(!applied.has_duplicates());
/// applied.insert(dot(1, 3), 4);
/// assert_eq!(applied.offset_of(dot(2, 9)), Some(1));
/// assert_eq!(applied.at_offset(1).collect::<Vec<_>>(), [dot(1, 4), dot(2, 9)]);
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applications {
    /// The first dot of each span, and the counter of its last dot.
    spans: BTreeMap<Dot, u64>,
}

impl Applications {
    /// Creates the record of one application: the dots from `first` up to the counter `last`.
    #[must_use]
    pub fn new(first: Dot, last: u64) -> Self {
        Self {
            spans: BTreeMap::from([(first, last)]),
        }
    }

    /// Adds another span. Returns false if it was known.
    pub fn insert(&mut self, first: Dot, last: u64) -> bool {
        self.spans.insert(first, last).is_none()
    }

    /// Adds the spans that `other` has of the same operation. Returns false if all were known.
    pub fn join(&mut self, other: &Self) -> bool {
        let before = self.spans.len();
        self.spans.extend(&other.spans);
        self.spans.len() > before
    }

    /// Returns whether the operation was applied more than once.
    #[must_use]
    pub fn has_duplicates(&self) -> bool {
        self.spans.len() > 1
    }

    /// Returns the spans in order: the first dot of each, and the counter of its last.
    pub fn spans(&self) -> impl Iterator<Item = (Dot, u64)> + '_ {
        self.spans.iter().map(|(&first, &last)| (first, last))
    }

    /// Returns all dots of all spans, in order.
    pub fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.spans.iter().flat_map(|(first, &last)| {
            let actor = first.actor;
            (first.counter..=last).map(move |counter| Dot::new(actor, counter))
        })
    }

    /// Returns a dot's offset within its span, or `None` if no span contains the dot.
    #[must_use]
    pub fn offset_of(&self, dot: Dot) -> Option<u64> {
        self.span_of(dot).map(|(first, _)| dot.counter - first)
    }

    /// Returns the counters of the first and last dot of the span that holds `dot`; `None` if no
    /// span does.
    #[must_use]
    pub fn span_of(&self, dot: Dot) -> Option<(u64, u64)> {
        let (first, &last) = self.spans.range(..=dot).next_back()?;
        (first.actor == dot.actor && dot.counter <= last).then_some((first.counter, last))
    }

    /// Returns the dots at one offset of all spans that are long enough, the winner first.
    pub fn at_offset(&self, offset: u64) -> impl Iterator<Item = Dot> + '_ {
        self.spans.iter().filter_map(move |(first, &last)| {
            let counter = first.counter.checked_add(offset)?;
            (counter <= last).then(|| Dot::new(first.actor, counter))
        })
    }

    /// Appends the number of spans, and for each its first dot and its length less one as a varint.
    pub fn encode(&self, encoder: &mut Encoder) {
        encoder.varint(self.spans.len() as u64);
        for (first, &last) in &self.spans {
            first.encode(encoder);
            encoder.varint(last.saturating_sub(first.counter));
        }
    }

    /// Reads spans that [`Applications::encode`] wrote.
    ///
    /// # Errors
    /// When the bytes are not the canonical encoding of at least one span.
    pub fn decode(decoder: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let invalid = DecodeError::Invalid {
            field: "spans of an operation",
        };
        let mut spans = BTreeMap::new();
        let mut before: Option<(Actor, u64)> = None;
        for _ in 0..decoder.count("spans of an operation")? {
            let first = Dot::decode(decoder)?;
            let length = decoder.varint("span of an operation")?;
            let last = first.counter.checked_add(length).ok_or(invalid)?;
            // In order and without overlaps: one dot names one event.
            if before.is_some_and(|(actor, last)| (actor, last) >= (first.actor, first.counter)) {
                return Err(invalid);
            }
            before = Some((first.actor, last));
            spans.insert(first, last);
        }
        if spans.is_empty() {
            Err(invalid)
        } else {
            Ok(Self { spans })
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::Applications;
    use crate::actor::Actor;
    use crate::codec::{Decoder, Encoder};
    use crate::dot::Dot;

    fn dot(node: u64, counter: u64) -> Dot {
        Dot::new(Actor { node, nonce: 0 }, counter)
    }

    fn bytes(applied: &Applications) -> Vec<u8> {
        let mut encoder = Encoder::default();
        applied.encode(&mut encoder);
        encoder.finish()
    }

    /// Creates spans of up to three dots that start at multiples of 3, so that none overlap.
    fn applied(spans: &[(u64, u64, u64)]) -> Applications {
        let mut built: Option<Applications> = None;
        for &(node, start, length) in spans {
            let (first, last) = (dot(node, 3 * start), 3 * start + length);
            match &mut built {
                None => built = Some(Applications::new(first, last)),
                Some(built) => {
                    // The same start twice is the same span in a cluster.
                    if built.offset_of(first).is_none() {
                        built.insert(first, last);
                    }
                }
            }
        }
        built.unwrap()
    }

    proptest! {
        #[test]
        fn the_winner_of_every_offset_is_the_smallest_dot(
            spans in vec((0_u64..4, 1_u64..9, 0_u64..3), 1..8),
        ) {
            let applied = applied(&spans);
            for dot in applied.dots() {
                let offset = applied.offset_of(dot).unwrap();
                let duplicates: Vec<Dot> = applied.at_offset(offset).collect();
                prop_assert!(duplicates.contains(&dot));
                prop_assert_eq!(duplicates.first(), duplicates.iter().min());
            }
            prop_assert_eq!(applied.has_duplicates(), applied.at_offset(0).count() > 1);
        }

        #[test]
        fn spans_round_trip_and_truncated_ones_are_refused(
            spans in vec((0_u64..4, 1_u64..9, 0_u64..3), 1..8),
        ) {
            let applied = applied(&spans);
            let bytes = bytes(&applied);
            let mut decoder = Decoder::new(&bytes);
            prop_assert_eq!(Applications::decode(&mut decoder), Ok(applied));
            prop_assert_eq!(decoder.finish(), Ok(()));
            for length in 0..bytes.len() {
                prop_assert!(Applications::decode(&mut Decoder::new(&bytes[..length])).is_err());
            }
        }

        #[test]
        fn any_bytes_give_canonical_spans_or_an_error(input in any::<Vec<u8>>()) {
            let mut decoder = Decoder::new(&input);
            if let Ok(applied) = Applications::decode(&mut decoder) {
                prop_assert_eq!(bytes(&applied), &input[..input.len() - decoder.rest().len()]);
            }
        }
    }

    #[test]
    fn the_encoding_of_spans_is_stable() {
        let mut applied = Applications::new(dot(2, 8), 10);
        applied.insert(dot(1, 3), 3);
        let expected = [
            &[2, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 3, 0][..],
            &[0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 0, 8, 2],
        ]
        .concat();
        assert_eq!(bytes(&applied), expected);
    }

    #[test]
    fn joining_adds_the_spans_of_the_other() {
        let mut applied = Applications::new(dot(1, 1), 2);
        let other = Applications::new(dot(2, 5), 6);
        assert!(applied.join(&other));
        assert!(applied.has_duplicates() && !applied.join(&other));
        assert_eq!(applied.offset_of(dot(2, 7)), None);
    }
}
