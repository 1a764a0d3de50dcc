//! Formats bytes, names, numbers and durations for people.

use std::time::Duration;

use starling::wire::format_duration;

/// Formats all bytes on one line. Bytes that are not printable are escaped.
pub fn escape(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.chars().flat_map(printable).collect(),
        Err(_) => bytes.escape_ascii().to_string(),
    }
}

/// Formats the bytes on one line of at most `width` characters. Bytes that are not printable are
/// escaped.
pub fn excerpt(bytes: &[u8], width: usize) -> String {
    let text = match std::str::from_utf8(bytes) {
        Ok(text) => text.chars().flat_map(in_order).take(width + 1).collect(),
        Err(_) => bytes
            .escape_ascii()
            .map(char::from)
            .take(width + 1)
            .collect::<String>(),
    };
    if text.chars().count() <= width {
        return text;
    }
    let kept: String = text.chars().take(width.saturating_sub(1)).collect();
    format!("{kept}…")
}

/// Leaves out the middle of a message that quotes a long input. The start of a message says what
/// has failed, and its end says what to do.
pub fn abridge(message: &str) -> String {
    if message.len() <= LONGEST_MESSAGE {
        return message.to_owned();
    }
    let start = message.floor_char_boundary(KEPT_AT_EACH_END);
    let end = message.ceil_char_boundary(message.len() - KEPT_AT_EACH_END);
    let omitted = quantity((end - start) as u64, "more byte");
    format!("{}[… {omitted} …]{}", &message[..start], &message[end..])
}

/// Formats a number with separators between the thousands: `60,000`.
pub fn group_digits(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() * 2);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a number with a noun whose plural ends in "s": `1 key`, `60,000 keys`.
pub fn quantity(number: u64, noun: &str) -> String {
    let ending = if number == 1 { "" } else { "s" };
    format!("{} {noun}{ending}", group_digits(number))
}

/// Formats a rate, in whole operations per second.
pub fn per_second(count: u64, elapsed: Duration) -> String {
    let millis = u64::try_from(elapsed.as_millis())
        .unwrap_or(u64::MAX)
        .max(1);
    group_digits(count.saturating_mul(1000) / millis)
}

/// Formats an age in its largest unit.
pub fn format_age(ms: u64) -> String {
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..120_000 => format!("{} s", ms / 1_000),
        120_000..7_200_000 => format!("{} min", ms / 60_000),
        7_200_000..172_800_000 => format!("{} h", ms / 3_600_000),
        172_800_000.. => format!("{} d", ms / 86_400_000),
    }
}

/// Formats a duration in seconds, with one decimal.
pub fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

/// Returns a duration as the milliseconds of a JSON document.
pub fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Formats the time that a key has left: `29m59s`, or `250ms` in its last second.
pub fn format_ttl(ttl: Duration) -> String {
    format_duration(match ttl.as_secs() {
        0 => ttl,
        seconds => Duration::from_secs(seconds),
    })
}

/// Formats a name of a field as it appears in a path.
pub fn name_text(name: &[u8]) -> String {
    let mut text = String::with_capacity(name.len());
    for piece in name.utf8_chunks() {
        for c in piece.valid().chars() {
            match c {
                '.' | '\\' => text.extend(['\\', c]),
                '\n' => text.push_str("\\n"),
                '\r' => text.push_str("\\r"),
                '\t' => text.push_str("\\t"),
                c if c.is_control() => {
                    text.extend(c.encode_utf8(&mut [0; 4]).bytes().map(hex_escape));
                }
                c => text.push(c),
            }
        }
        text.extend(piece.invalid().iter().copied().map(hex_escape));
    }
    text
}

/// Formats names as a path.
pub fn path_text<N: AsRef<[u8]>>(names: &[N]) -> String {
    let names = names.iter().map(|name| name_text(name.as_ref()));
    names.collect::<Vec<_>>().join(".")
}

fn hex_escape(byte: u8) -> String {
    format!("\\x{byte:02x}")
}

/// Also escapes the characters that reverse the text behind them.
fn in_order(c: char) -> Vec<char> {
    match c {
        '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => c.escape_default().collect(),
        _ => printable(c),
    }
}

fn printable(c: char) -> Vec<char> {
    if c.is_control() {
        c.escape_default().collect()
    } else {
        vec![c]
    }
}

/// Decodes a small file as editors save it: UTF-8, or UTF-16 with a byte-order mark, and with any
/// line ending.
pub fn of_file(bytes: &[u8]) -> Option<String> {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let (pairs, []) = bytes.as_chunks() else {
            return None;
        };
        char::decode_utf16(pairs.iter().copied().map(unit))
            .map(Result::ok)
            .collect()
    };
    let text: String = match bytes {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes)?,
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes)?,
        _ => str::from_utf8(bytes).ok()?.to_owned(),
    };
    Some(
        text.trim_start_matches('\u{feff}')
            .replace("\r\n", "\n")
            .replace('\r', "\n"),
    )
}

/// The longest messages that quote no input list the harms of a plan, or the attempts of a call.
const LONGEST_MESSAGE: usize = 4_096;
const KEPT_AT_EACH_END: usize = 400;

#[cfg(test)]
mod tests {
    use super::{excerpt, format_age, group_digits, quantity};

    #[test]
    fn only_a_quantity_of_one_is_singular() {
        let texts = [0, 1, 60_000].map(|number| quantity(number, "key"));
        assert_eq!(texts, ["0 keys", "1 key", "60,000 keys"]);
    }

    #[test]
    fn an_excerpt_fits_in_its_line() {
        assert_eq!(excerpt(b"Ada", 3), "Ada");
        assert_eq!(excerpt("größer".as_bytes(), 5), "größ…");
        assert_eq!(excerpt(b"a\nb", 9), "a\\nb");
        assert_eq!(excerpt(b"\xff", 9), "\\xff");
    }

    #[test]
    fn numbers_have_separators_between_thousands() {
        for (number, text) in [
            (0, "0"),
            (999, "999"),
            (1000, "1,000"),
            (1_234_567, "1,234,567"),
        ] {
            assert_eq!(group_digits(number), text);
        }
    }

    #[test]
    fn ages_are_short_enough_for_a_table() {
        for (ms, text) in [
            (999, "999 ms"),
            (119_999, "119 s"),
            (120_000, "2 min"),
            (7_200_000, "2 h"),
            (172_800_000, "2 d"),
        ] {
            assert_eq!(format_age(ms), text);
        }
    }
}
