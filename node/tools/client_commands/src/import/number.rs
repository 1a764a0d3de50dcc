//! Parses whole numbers and flags, as files contain them.

use super::names::quote;

/// Parses a whole number exactly. Accepts `12.0` and `1.2e1` as well, which some programs write
/// because all of their numbers are floating-point.
pub(super) fn whole_number(text: &str) -> Result<i64, String> {
    let number = text.trim();
    let parsed = number.parse().ok().or_else(|| whole_decimal(number));
    parsed.ok_or_else(|| format!("{} is not a 64-bit integer", quote(text)))
}

/// Parses a whole number from a table. Refuses `1.000`, which is one or a thousand, depending on
/// the language in which the table was saved.
pub(super) fn whole_number_of_table(text: &str) -> Result<i64, String> {
    let digits = text.trim().trim_start_matches(['-', '+']);
    let is_ambiguous = digits.split_once('.').is_some_and(|(whole, rest)| {
        let all_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
        let is_group = rest.len() == 3 && (1..=3).contains(&whole.len());
        is_group && !whole.starts_with('0') && all_digits(whole) && all_digits(rest)
    });
    if is_ambiguous {
        let thousands = digits.replace('.', "");
        return Err(format!(
            "{digits} can mean {thousands}, or have a fraction: remove the point if it \
             separates thousands, or write the fraction with fewer decimals"
        ));
    }
    whole_number(text)
}

fn whole_decimal(text: &str) -> Option<i64> {
    let (sign, text) = match text.strip_prefix('-') {
        Some(rest) => ("-", rest),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i64>().ok()?),
        None => (text, 0),
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    if whole.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    if digits.bytes().all(|byte| byte == b'0') {
        return Some(0);
    }
    // The number of digits before the point, after the exponent has moved it.
    let point = i64::try_from(whole.len()).ok()?.checked_add(exponent)?;
    let point = usize::try_from(point)
        .ok()
        .filter(|&point| point <= MAX_DIGITS)?;
    let (kept, rest) = digits.split_at_checked(point).unwrap_or((&digits, ""));
    let zeros = "0".repeat(point - kept.len());
    let is_whole = rest.bytes().all(|byte| byte == b'0');
    let number = format!("{sign}{kept}{zeros}").parse().ok();
    number.filter(|_| is_whole)
}

/// Parses on or off.
pub(super) fn switch(text: &str) -> Result<bool, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "on" | "true" | "t" | "yes" | "1" => Ok(true),
        "off" | "false" | "f" | "no" | "0" => Ok(false),
        _ => Err(format!(
            "{} is not a flag: use on, true, t, yes or 1, or off, false, f, no or 0",
            quote(text)
        )),
    }
}

/// More digits than a number of 64 bits has, even with leading zeros.
const MAX_DIGITS: usize = 1_000;

#[cfg(test)]
mod tests {
    use super::{whole_number, whole_number_of_table};

    #[test]
    fn whole_numbers_are_parsed_in_any_notation() {
        for (text, number) in [
            ("12", 12),
            (" +7 ", 7),
            ("12.0", 12),
            ("-12.000", -12),
            ("1.2e1", 12),
            ("1200E-2", 12),
            ("1e2", 100),
            ("0.0", 0),
            ("0e999999999", 0),
            ("9223372036854775807.0", i64::MAX),
            ("-9223372036854775808.0", i64::MIN),
        ] {
            assert_eq!(whole_number(text), Ok(number), "{text}");
        }
    }

    #[test]
    fn a_point_before_three_digits_is_ambiguous_in_a_table() {
        for text in ["1.000", "-12.345", " 999.000 "] {
            let error = whole_number_of_table(text).unwrap_err();
            assert!(error.contains("can mean"), "{error}");
        }
        for (text, number) in [("12.0", 12), ("0.000", 0), ("1000.000", 1000), ("7.00", 7)] {
            assert_eq!(whole_number_of_table(text), Ok(number), "{text}");
        }
    }

    #[test]
    fn other_texts_are_refused() {
        for text in [
            "",
            "x",
            "1.5",
            "12,0",
            "1,200",
            "--1",
            "1e",
            ".",
            "0x10",
            "NaN",
            "1e-1",
            "1e19",
            "9223372036854775808",
            "9223372036854775807.5",
            "1e9223372036854775807",
        ] {
            let refused = whole_number(text);
            assert!(
                refused.unwrap_err().contains("not a 64-bit integer"),
                "{text}"
            );
        }
    }
}
