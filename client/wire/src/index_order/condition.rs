//! The condition of a find: nodes apply it to terms, and the client to the values of a document.

use std::cmp::Ordering;
use std::ops::{Bound, Range};

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::terms::{TERM_BYTES, escaped_start};
use super::{IndexOrder, ValueOrder};
use ring::mutant;

/// The values that a find wants, in their stored form.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// The values between a lower and an upper bound.
    Range(Bound<ByteBuf>, Bound<ByteBuf>),
    /// The texts that begin with these bytes.
    Prefix(ByteBuf),
}

impl Condition {
    /// Every indexed value.
    pub const ANY: Self = Self::Range(Bound::Unbounded, Bound::Unbounded);

    /// Returns the condition that only one value meets.
    #[must_use]
    pub fn equals(value: Vec<u8>) -> Self {
        Self::Range(
            Bound::Included(value.clone().into()),
            Bound::Included(value.into()),
        )
    }

    /// Returns the positions of all candidates in a plain index. `None` if the condition needs an
    /// index of text.
    #[must_use]
    pub fn positions(&self, order: IndexOrder) -> Option<Range<Vec<u8>>> {
        self.terms(order.into())
    }

    /// Returns the range of the terms of all matching values, with any bytes behind those terms.
    pub(crate) fn terms(&self, order: ValueOrder) -> Option<Range<Vec<u8>>> {
        let (start, end) = match self {
            Self::Prefix(_) if order != ValueOrder::Text => return None,
            Self::Prefix(prefix) => (escaped_start(prefix), escaped_start(prefix)),
            Self::Range(lower, upper) => {
                // An excluded bound may share its term with a wanted value.
                let term = |bound: &Bound<ByteBuf>| match bound {
                    Bound::Included(value) | Bound::Excluded(value) => order.term(value),
                    Bound::Unbounded => Some(Vec::new()),
                };
                mutant!(FindExcludesTermOfBound => if let Bound::Excluded(_) = upper {
                    return Some(term(lower)?..term(upper)?);
                });
                (term(lower)?, term(upper)?)
            }
        };
        Some(start..end_of_prefix(end))
    }

    /// Returns whether a stored value meets the condition.
    #[must_use]
    pub fn matches(&self, order: ValueOrder, value: &[u8]) -> bool {
        let is_within = |bound: &Bound<ByteBuf>, inside: Ordering| match bound {
            Bound::Included(bound) => order
                .compare(value, bound)
                .is_some_and(|side| side != inside.reverse()),
            Bound::Excluded(bound) => order.compare(value, bound) == Some(inside),
            Bound::Unbounded => true,
        };
        match self {
            Self::Prefix(prefix) => value.starts_with(prefix),
            Self::Range(lower, upper) => {
                is_within(lower, Ordering::Greater) && is_within(upper, Ordering::Less)
            }
        }
    }
}

/// Returns a position behind all positions that begin with `prefix`, and before all later ones.
pub(crate) fn end_of_prefix(mut prefix: Vec<u8>) -> Vec<u8> {
    while let Some(last) = prefix.pop() {
        if let Some(next) = last.checked_add(1) {
            prefix.push(next);
            return prefix;
        }
    }
    vec![u8::MAX; TERM_BYTES + 1]
}
