//! `max` and `min`: a number that only grows, or only shrinks.
//!
//! A reader sees the greatest (or smallest) number of all concurrent versions. The next writer
//! replaces them by one version. An offer that would not change the number is not written.
//!
//! ```text
//!   A offers 5               {A·1 -> 5}
//!   B offers 8               {B·1 -> 8}
//!   joined                   {A·1 -> 5, B·1 -> 8}         the maximum is 8
//! ```
//!
//! | concurrent | result |
//! |---|---|
//! | raise a, raise b | the greater |
//! | raise a, remove | a: a removal removes only what its coordinator had seen |
//! | lower a, lower b | the smaller |
//! | raise a that changes nothing, remove | nothing, unless the caller stores a as a sibling |
//!
//! ```text
//!   body   u8 format = 1 | zigzag varint value
//! ```

use bytes::Bytes;

use crate::codec::{DecodeError, Decoder, Encoder};
use crate::kinds::Edit;
use crate::kinds::rules::{Description, Duplicates, RowLayout, Rules, Update, UpdateError};
use crate::row::Row;
use crate::window::End;

/// The greatest number that was offered.
pub const MAX: Rules = Rules {
    apply: |row, update| match update {
        Update::Offer(to) => Ok(raise(row, *to)?),
        _ => Err(UpdateError::NotOfKind),
    },
    describe_row: Some(|row| describe(max(row)?)),
    ..Rules::new("max", RowLayout::One, Duplicates::Idempotent)
};

/// The smallest number that was offered.
pub const MIN: Rules = Rules {
    apply: |row, update| match update {
        Update::Offer(to) => Ok(lower(row, *to)?),
        _ => Err(UpdateError::NotOfKind),
    },
    describe_row: Some(|row| describe(min(row)?)),
    ..Rules::new("min", RowLayout::One, Duplicates::Idempotent)
};

/// Raises a maximum to at least `to`. Returns `None` if it is that great already.
///
/// # Errors
/// When a body cannot be decoded.
pub fn raise(row: &Row, to: i64) -> Result<Option<Edit>, DecodeError> {
    extend(row, to, i64::max)
}

/// Lowers a minimum to at most `to`. Returns `None` if it is that small already.
///
/// # Errors
/// When a body cannot be decoded.
pub fn lower(row: &Row, to: i64) -> Result<Option<Edit>, DecodeError> {
    extend(row, to, i64::min)
}

/// Returns the greatest number of a joined row; `None` if it has no versions.
///
/// # Errors
/// When a body cannot be decoded.
pub fn max(row: &Row) -> Result<Option<i64>, DecodeError> {
    joined(row, i64::max)
}

/// Returns the smallest number of a joined row; `None` if it has no versions.
///
/// # Errors
/// When a body cannot be decoded.
pub fn min(row: &Row) -> Result<Option<i64>, DecodeError> {
    joined(row, i64::min)
}

type Choice = fn(i64, i64) -> i64;

fn extend(row: &Row, to: i64, choose: Choice) -> Result<Option<Edit>, DecodeError> {
    let held = joined(row, choose)?;
    let next = held.map_or(to, |held| choose(held, to));
    Ok((held != Some(next)).then(|| Edit::put(row, encode(next))))
}

fn joined(row: &Row, choose: Choice) -> Result<Option<i64>, DecodeError> {
    row.versions().values().try_fold(None, |held, version| {
        let number = decode(&version.body)?;
        Ok(Some(held.map_or(number, |held| choose(held, number))))
    })
}

fn describe(number: Option<i64>) -> Description {
    Ok(number.unwrap_or_default().to_string())
}

pub(crate) fn encode(number: i64) -> Bytes {
    let mut encoder = Encoder::with_capacity(11);
    encoder.u8(FORMAT);
    encoder.signed(i128::from(number));
    encoder.finish().into()
}

fn decode(bytes: &[u8]) -> Result<i64, DecodeError> {
    decode_with_time(bytes).map(|(number, _)| number)
}

fn decode_with_time(bytes: &[u8]) -> Result<(i64, Option<u64>), DecodeError> {
    let mut decoder = Decoder::new(bytes);
    let has_time = bytes.first() == Some(&FORMAT_WITH_TIME);
    decoder.format(if has_time { FORMAT_WITH_TIME } else { FORMAT }, "extremum")?;
    let field = "extremum's value";
    let wide = decoder.signed(field)?;
    let time_ms = has_time.then(|| decoder.varint("opening of a window"));
    let time_ms = time_ms.transpose()?;
    decoder.finish()?;
    let number = i64::try_from(wide).map_err(|_too_wide| DecodeError::Invalid { field })?;
    Ok((number, time_ms))
}

const FORMAT: u8 = 1;
/// That of a window's end, followed by the time at which the window was opened.
const FORMAT_WITH_TIME: u8 = 2;

/// Returns the end in the row of a [window](crate::window); `None` if the row has none that can be
/// decoded.
#[must_use]
pub fn end(row: &Row) -> Option<End> {
    let number = max(row).ok().flatten();
    number.filter(|&number| number >= 0).map(End)
}

/// Returns when a window was opened, in milliseconds since the Unix epoch; `None` unless all
/// versions of its row say so.
#[must_use]
pub fn opened_ms(row: &Row) -> Option<u64> {
    let versions = row.versions().values();
    let times = versions.map(|version| decode_with_time(&version.body).ok()?.1);
    times.min().flatten()
}

/// Encodes the end like [`encode_end`], followed by the time when the window was opened.
#[must_use]
pub fn encode_window(end: End, opened_ms: Option<u64>) -> Bytes {
    let Some(opened_ms) = opened_ms else {
        return encode_end(end);
    };
    let mut encoder = Encoder::with_capacity(20);
    encoder.u8(FORMAT_WITH_TIME);
    encoder.signed(i128::from(end.0));
    encoder.varint(opened_ms);
    encoder.finish().into()
}

/// Returns the body of a version in the row of a window.
#[must_use]
pub fn encode_end(end: End) -> Bytes {
    encode(end.0)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::{decode, encode, lower, max, min, raise};
    use crate::{Actor, Context, Dot, Hlc, Row, Version};

    /// Returns a row with the numbers as concurrent versions.
    fn holding(numbers: &[i64]) -> Row {
        let mut row = Row::default();
        for (node, &number) in (1..).zip(numbers) {
            let dot = Dot::new(Actor { node, nonce: 0 }, 1);
            let version = Version::new(Hlc::at(0), None, encode(number));
            row.join(&Row::write(dot, version, Context::default()));
        }
        row
    }

    proptest! {
        #[test]
        fn readers_see_the_greatest_and_smallest_number(numbers in vec(any::<i64>(), 0..6)) {
            let row = holding(&numbers);
            prop_assert_eq!(max(&row).unwrap(), numbers.iter().copied().max());
            prop_assert_eq!(min(&row).unwrap(), numbers.iter().copied().min());
        }

        #[test]
        fn an_offer_that_changes_nothing_is_not_written(
            numbers in vec(-9_i64..9, 0..4), to in -9_i64..9,
        ) {
            let row = holding(&numbers);
            let grows = numbers.iter().all(|&number| number < to);
            let shrinks = numbers.iter().all(|&number| number > to);
            prop_assert_eq!(raise(&row, to).unwrap().is_some(), grows);
            prop_assert_eq!(lower(&row, to).unwrap().is_some(), shrinks);
        }

        #[test]
        fn any_bytes_give_a_canonical_number_or_an_error(bytes in vec(any::<u8>(), 0..13)) {
            if let Ok((number, opened_ms)) = super::decode_with_time(&bytes) {
                prop_assert_eq!(super::encode_window(super::End(number), opened_ms), bytes);
            }
        }

        #[test]
        fn encoding_round_trips(number in any::<i64>()) {
            prop_assert_eq!(decode(&encode(number)), Ok(number));
        }
    }

    #[test]
    fn the_encoding_of_format_1_is_stable() {
        assert_eq!(&encode(-2)[..], [1, 3]);
        assert_eq!(&encode(64)[..], [1, 0x80, 1]);
    }

    #[test]
    fn an_invalid_number_is_an_error() {
        assert!(decode(&[2, 0]).is_err() && decode(&[1]).is_err() && decode(&[1, 0, 0]).is_err());
    }
}
