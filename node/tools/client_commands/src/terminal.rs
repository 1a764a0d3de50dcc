//! Keeps text from controlling a terminal.
//!
//! Keys, values and names come from users, and a terminal runs the escape sequences in them: it
//! clears the screen, rewrites earlier lines, or sets the clipboard. So everything that `output`
//! prints to a terminal passes through `escape_controls`. No command has to remember which of its
//! texts came from a user.

use std::fmt::Write as _;
use std::io::{self, Write};

/// What is printed, which decides how control characters are shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    /// Any number of lines. Tabs and line feeds stay.
    Lines,
    /// One entry of a list. A line feed is escaped too, because it would fake another entry.
    Entry,
    /// Lines of JSON. The escapes are those of JSON, so that the value stays the same.
    Json,
}

/// Escapes what is written to it. Each write must consist of whole characters.
#[derive(Debug)]
pub struct EscapingWriter<W>(pub W, pub Content);

impl<W: Write> Write for EscapingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0
            .write_all(escape_controls(bytes, self.1).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Returns the bytes as text, with control characters and invalid UTF-8 as visible escapes.
pub(crate) fn escape_controls(bytes: &[u8], content: Content) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            let is_layout = c == '\t' || (c == '\n' && content != Content::Entry);
            if is_layout || !is_control(c) {
                text.push(c);
            } else if content == Content::Json {
                // Writing to a string does not fail.
                write!(text, "\\u{:04x}", u32::from(c)).unwrap_or_default();
            } else {
                text.extend(c.escape_default());
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Includes the characters that reorder the text after them (Unicode Standard Annex 9).
fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::{Content, EscapingWriter, Write, escape_controls, is_control};

    #[test]
    fn controls_become_visible_and_other_text_stays() {
        for (bytes, shown) in [
            (&b"\x1b[2Ja\rb\x07\x7f"[..], r"\u{1b}[2Ja\rb\u{7}\u{7f}"),
            ("\u{9b}2J\u{202e}".as_bytes(), r"\u{9b}2J\u{202e}"),
            (b"a\x9b\xff", r"a\x9b\xff"),
            ("größe\t\"a\\b\"\n👩‍💻".as_bytes(), "größe\t\"a\\b\"\n👩‍💻"),
        ] {
            assert_eq!(escape_controls(bytes, Content::Lines), shown);
        }
        assert_eq!(escape_controls(b"a\tb\nc", Content::Entry), "a\tb\\nc");
    }

    #[test]
    fn a_line_of_the_log_is_escaped() {
        let mut log = EscapingWriter(Vec::new(), Content::Lines);
        log.write_all(b"reason=\x1b[2J\n").unwrap();
        assert_eq!(log.0, b"reason=\\u{1b}[2J\n");
    }

    proptest! {
        #[test]
        fn no_control_is_left(bytes in any::<Vec<u8>>()) {
            let shown = escape_controls(&bytes, Content::Entry);
            prop_assert!(shown.chars().all(|c| c == '\t' || !is_control(c)));
        }

        #[test]
        fn json_keeps_its_value(text in "[\\x00-\\xff\u{202e}]*") {
            let json = serde_json::to_vec(&text).unwrap();
            let shown = escape_controls(&json, Content::Json);
            prop_assert!(!shown.chars().any(is_control));
            prop_assert_eq!(serde_json::from_str::<String>(&shown).unwrap(), text);
        }
    }
}
