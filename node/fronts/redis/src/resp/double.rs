//! Floating-point numbers as Redis writes them.

/// Returns the shortest digits that give the same number again. Libraries parse a whole score as an
/// integer, so the exponent must appear exactly where it does in Redis.
pub(crate) fn double_text(number: f64) -> String {
    let scientific = format!("{number:e}");
    let Some((digits, exponent)) = scientific.split_once('e') else {
        // An infinity, or not a number.
        return scientific.to_lowercase();
    };
    let exponent: i64 = exponent.parse().unwrap_or_default();
    let count = digits.bytes().filter(u8::is_ascii_digit).count();
    let decimals = i64::try_from(count).unwrap_or_default() - 1 - exponent;
    if decimals <= 0 && number.abs() <= (1_u64 << 62) as f64 {
        format!("{number:.0}")
    } else if (-7..7).contains(&decimals) || (decimals > 0 && exponent.abs() < 4) {
        number.to_string()
    } else {
        format!("{digits}e{exponent:+}")
    }
}
