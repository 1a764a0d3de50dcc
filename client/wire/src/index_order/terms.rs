//! Terms: the sortable form of values in an index. Nodes store terms, so their format is fixed.
//!
//! ```text
//!   text      the first 128 bytes, with each 0 written as 0 255 | 0 1
//!   numbers   the nearest f64, as 8 bytes that sort like the number
//! ```
//!
//! A term keeps the order of values, but different values may have the same term. No term is a
//! prefix of another term.

use std::cmp::Ordering;

use super::IndexOrder;

impl IndexOrder {
    /// Returns the term of a stored value; `None` if an index of numbers skips the value.
    #[must_use]
    pub fn term(self, value: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Text => {
                let mut term = escaped_start(value);
                term.extend(END_OF_TEXT);
                Some(term)
            }
            Self::Numbers => {
                let bits = number(value)?.to_bits();
                let sortable = if bits & SIGN == 0 { bits | SIGN } else { !bits };
                Some(sortable.to_be_bytes().to_vec())
            }
        }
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

    /// Compares two values exactly. Returns `None` if one of them has no term.
    pub(super) fn compare(self, one: &[u8], other: &[u8]) -> Option<Ordering> {
        if self == Self::Text {
            return Some(one.cmp(other));
        }
        let rounded = number(one)?;
        Some(rounded.total_cmp(&number(other)?).then_with(|| {
            // Above 2^53, different integers round to the same float.
            let [one, other] = [one, other].map(|value| integer_digits(value, rounded));
            let by_magnitude = (one.len(), one).cmp(&(other.len(), other));
            if rounded < 0.0 {
                by_magnitude.reverse()
            } else {
                by_magnitude
            }
        }))
    }
}

/// Returns the common prefix of the terms of all texts that begin with `text`.
pub(super) fn escaped_start(text: &[u8]) -> Vec<u8> {
    let mut escaped = Vec::with_capacity(text.len().min(TERM_BYTES).saturating_add(2));
    for &byte in text.iter().take(TERM_BYTES) {
        escaped.push(byte);
        escaped.extend((byte == 0).then_some(u8::MAX));
    }
    escaped
}

fn number(value: &[u8]) -> Option<f64> {
    let number: f64 = str::from_utf8(value.trim_ascii()).ok()?.parse().ok()?;
    // The addition turns -0 into 0.
    number.is_finite().then_some(number + 0.0)
}

/// Returns the digits of a number without sign and leading zeros. A float counts as `rounded`.
fn integer_digits(value: &[u8], rounded: f64) -> String {
    let digits = match str::from_utf8(value.trim_ascii()) {
        Ok(text) if !text.contains(['.', 'e', 'E']) => text,
        _ => &format!("{rounded:.0}"),
    };
    digits.trim_start_matches(['+', '-', '0']).to_owned()
}

pub(super) const TERM_BYTES: usize = 128;
const END_OF_TEXT: [u8; 2] = [0, 1];
const SIGN: u64 = 1 << 63;
