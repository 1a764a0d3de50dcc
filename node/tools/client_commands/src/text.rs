//! Reads lines that the user has typed, and formats words for them.

use std::fs;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};

use super::exit::UsageError;
pub use common::shell::shell_word;
use views::bytes::JsonBytes;

/// Formats a time since the Unix epoch in UTC, such as `2031-05-04T09:30:00Z`.
pub fn date(time: Duration) -> String {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + time.min(LAST_DATE)).to_string()
}

/// Converts bytes to JSON.
pub(crate) fn bytes_json(bytes: &[u8]) -> Value {
    json!(JsonBytes::of(bytes))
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

/// The end of the year 9999. Later times have no RFC 3339 form.
const LAST_DATE: Duration = Duration::from_secs(253_402_300_799);

#[cfg(test)]
mod tests {
    use super::{shell_word, split_line};

    #[test]
    fn a_quoted_word_is_split_off_as_it_was() {
        for word in ["a.b", "", "_id.$oid", "$(a) b", r#"it's \ "x""#] {
            assert_eq!(split_line(&shell_word(word)).unwrap(), [word]);
        }
        assert_eq!(shell_word("a'\n"), r"$'a\'\n'");
    }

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
}
