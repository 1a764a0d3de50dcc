//! Reads and formats bytes, numbers and durations.

use std::fs;
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use serde_json::{Value, json};

use super::exit::UsageError;

/// Reads a value that the command line gives as the text itself, as `@FILE`, or as `-` for standard
/// input.
pub(crate) fn read_value(argument: &str) -> anyhow::Result<Vec<u8>> {
    if argument == "-" {
        let mut bytes = Vec::new();
        std::io::stdin()
            .lock()
            .read_to_end(&mut bytes)
            .context("standard input could not be read; nothing was sent")?;
        return Ok(bytes);
    }
    match argument.strip_prefix('@') {
        Some(path) => {
            fs::read(path).with_context(|| format!("{path} could not be read; nothing was sent"))
        }
        None => Ok(argument.as_bytes().to_vec()),
    }
}

/// Converts bytes to JSON: to a string if they are UTF-8, otherwise to `{"hex": ..}`.
pub(crate) fn bytes_json(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => json!(text),
        Err(_) => json!({ "hex": hex(bytes) }),
    }
}

/// Formats bytes as lower-case hexadecimal digits.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Parses hexadecimal digits, two for each byte. Returns `None` for anything else.
pub fn parse_hex(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_bytes().as_chunks::<2>() else {
        return None;
    };
    let digit = |letter: u8| char::from(letter).to_digit(16);
    let byte = |[high, low]: &[u8; 2]| u8::try_from(digit(*high)? * 16 + digit(*low)?).ok();
    pairs.iter().map(byte).collect()
}

/// Formats all bytes on one line. Bytes that are not printable are escaped.
pub(crate) fn escape(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.chars().flat_map(printable).collect(),
        Err(_) => bytes.escape_ascii().to_string(),
    }
}

/// Formats the bytes on one line of at most `width` characters. Bytes that are not printable are
/// escaped.
pub fn excerpt(bytes: &[u8], width: usize) -> String {
    let text = match std::str::from_utf8(bytes) {
        Ok(text) => text.chars().flat_map(printable).take(width + 1).collect(),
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

/// Splits a line into words as a shell does: spaces separate words, quotes keep them together, and
/// a backslash escapes the next character, except between single quotes.
pub fn split_line(line: &str) -> Result<Vec<String>, UsageError> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote: Option<char> = None;
    let mut rest = line.chars();
    while let Some(c) = rest.next() {
        match (quote, c) {
            (Some(open), c) if c == open => quote = None,
            (None, '"' | '\'') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (None | Some('"'), '\\') if !is_shell_command(&words, word.as_deref()) => {
                let Some(next) = rest.next() else {
                    return Err(UsageError("the line ends after a backslash".to_owned()));
                };
                word.get_or_insert_default().push(next);
            }
            (None, c) if c.is_whitespace() => words.extend(word.take()),
            (_, c) => word.get_or_insert_default().push(c),
        }
    }
    if quote.is_some() {
        return Err(UsageError("a quote is not closed".to_owned()));
    }
    words.extend(word);
    Ok(words)
}

/// Converts an error of the system's random number generator, which does not implement `Error`.
pub fn randomness_error(error: getrandom::Error) -> anyhow::Error {
    anyhow::anyhow!("the operating system could not provide random numbers: {error}")
}

/// Whether the path is a regular file, or a link to one.
pub fn is_file(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| found.is_file())
}

/// Whether a backslash starts a command of the demo's shell, such as `\kill`: it is the first
/// character of the line.
fn is_shell_command(words: &[String], word: Option<&str>) -> bool {
    words.is_empty() && word.is_none()
}

fn printable(c: char) -> Vec<char> {
    if c.is_control() {
        c.escape_default().collect()
    } else {
        vec![c]
    }
}

#[cfg(test)]
mod tests {
    use super::{bytes_json, excerpt, format_age, group_digits, json, split_line};

    #[test]
    fn a_line_is_split_as_a_shell_splits_it() {
        for (line, words) in [
            ("put users ada Ada", vec!["put", "users", "ada", "Ada"]),
            (
                r#"put users ada '{"name": "Ada"}'"#,
                vec!["put", "users", "ada", r#"{"name": "Ada"}"#],
            ),
            (
                r#"put u a "a \"b\" c""#,
                vec!["put", "u", "a", r#"a "b" c"#],
            ),
            ("put u a ''", vec!["put", "u", "a", ""]),
            (r"\kill 2", vec![r"\kill", "2"]),
            (r"get u a\ b", vec!["get", "u", "a b"]),
            ("  ", vec![]),
        ] {
            assert_eq!(split_line(line).unwrap(), words, "{line}");
        }
        assert!(split_line("put 'a").is_err());
        assert!(split_line("put a\\").is_err());
    }

    #[test]
    fn bytes_that_are_not_text_are_hexadecimal_in_json() {
        assert_eq!(bytes_json(b"Ada"), json!("Ada"));
        assert_eq!(bytes_json(b"\xff\x00"), json!({ "hex": "ff00" }));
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
