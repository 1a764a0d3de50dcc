//! Terms: the sortable form of values in an index. Nodes store terms, so their format is fixed.
//!
//! ```text
//!   text                the first 128 bytes, with each 0 written as 0 255 | 0 1
//!   numbers, decimals   the nearest f64, as 8 bytes that sort like the number
//!   times               the seconds since 1970 in 8 sortable bytes | nanoseconds u32
//! ```
//!
//! A term keeps the order of values, but different values may have the same term. No term is a
//! prefix of another term.

use std::cmp::Ordering;

use super::times::UnixTime;
use super::{IndexOrder, ValueOrder, numbers};

impl ValueOrder {
    /// Returns the term of a stored value; `None` if the value has no place in this order.
    #[must_use]
    pub fn term(self, value: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Text => Some([escaped_start(value), END_OF_TEXT.into()].concat()),
            Self::Numbers | Self::Decimals => {
                let bits = numbers::nearest_float(self.bare(value)?)?.to_bits();
                let sortable = if bits & SIGN == 0 { bits | SIGN } else { !bits };
                Some(sortable.to_be_bytes().to_vec())
            }
            Self::Times => Some(UnixTime::parse(self.bare(value)?)?.sortable()),
        }
    }

    /// Compares two values exactly. Returns `None` if one of them has no term.
    #[must_use]
    pub fn compare(self, one: &[u8], other: &[u8]) -> Option<Ordering> {
        match self {
            Self::Text => Some(one.cmp(other)),
            Self::Numbers | Self::Decimals => numbers::compare(self.bare(one)?, self.bare(other)?),
            Self::Times => Some(self.term(one)?.cmp(&self.term(other)?)),
        }
    }

    /// Returns a value without the spaces around it, and without quotes if the order allows them.
    fn bare(self, value: &[u8]) -> Option<&str> {
        let text = str::from_utf8(value.trim_ascii()).ok()?;
        let unquoted = text
            .strip_prefix('"')
            .and_then(|text| text.strip_suffix('"'));
        // Existing indexes of numbers have no entries for quoted values.
        Some(unquoted.filter(|_| self != Self::Numbers).unwrap_or(text))
    }
}

impl IndexOrder {
    /// Returns the term of a stored value; `None` if an index of numbers skips the value.
    #[must_use]
    pub fn term(self, value: &[u8]) -> Option<Vec<u8>> {
        ValueOrder::from(self).term(value)
    }

    /// Returns the bytes behind the term with which `position` begins.
    #[must_use]
    pub fn skip_term(self, position: &[u8]) -> Option<&[u8]> {
        let length = match self {
            Self::Text => position
                .windows(2)
                .position(|pair| pair == END_OF_TEXT)?
                .checked_add(2)?,
            Self::Numbers => size_of::<f64>(),
        };
        position.get(length..)
    }
}

/// Returns the common prefix of the terms of all texts that begin with `text`.
pub(super) fn escaped_start(text: &[u8]) -> Vec<u8> {
    escaped(text.get(..TERM_BYTES).unwrap_or(text))
}

/// Returns bytes that sort like `bytes`, and do not contain [`END_OF_TEXT`].
pub(crate) fn escaped(bytes: &[u8]) -> Vec<u8> {
    let mut escaped = Vec::with_capacity(bytes.len());
    for &byte in bytes {
        escaped.push(byte);
        escaped.extend((byte == 0).then_some(u8::MAX));
    }
    escaped
}

pub(super) const TERM_BYTES: usize = 128;
pub(crate) const END_OF_TEXT: [u8; 2] = [0, 1];
const SIGN: u64 = 1 << 63;
