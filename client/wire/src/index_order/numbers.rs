//! Reads stored values as numbers, and compares them exactly.

use std::cmp::Ordering;

/// Returns the nearest float of a decimal number, if that float is finite.
pub(super) fn nearest_float(text: &str) -> Option<f64> {
    let number: f64 = text.parse().ok()?;
    // The addition turns -0 into 0.
    number.is_finite().then_some(number + 0.0)
}

/// Compares two decimal numbers of any length. Returns `None` if one of them has no nearest float.
pub(super) fn compare(one: &str, other: &str) -> Option<Ordering> {
    nearest_float(one)?;
    nearest_float(other)?;
    let (one, other) = (Decimal::parse(one), Decimal::parse(other));
    let by_magnitude = (one.exponent, &one.digits).cmp(&(other.exponent, &other.digits));
    Some(one.sign.cmp(&other.sign).then(match one.sign {
        Ordering::Less => by_magnitude.reverse(),
        Ordering::Equal => Ordering::Equal,
        Ordering::Greater => by_magnitude,
    }))
}

/// The number 0.`digits` times ten to the power of `exponent`.
struct Decimal {
    /// How the number compares with zero.
    sign: Ordering,
    exponent: i64,
    /// Neither the first nor the last digit is a zero.
    digits: String,
}

impl Decimal {
    /// `text` must have the syntax of a finite float.
    fn parse(text: &str) -> Self {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        // A longer exponent belongs to a number that rounds to zero.
        let exponent = exponent.parse().unwrap_or(i64::MIN);
        let unsigned = mantissa.trim_start_matches(['+', '-']);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let digits = format!("{whole}{fraction}");
        let digits = digits.trim_start_matches('0');
        Self {
            sign: match (digits.is_empty(), mantissa.starts_with('-')) {
                (true, _) => Ordering::Equal,
                (false, true) => Ordering::Less,
                (false, false) => Ordering::Greater,
            },
            exponent: exponent
                .saturating_add_unsigned(digits.len() as u64)
                .saturating_sub_unsigned(fraction.len() as u64),
            digits: digits.trim_end_matches('0').to_owned(),
        }
    }
}
