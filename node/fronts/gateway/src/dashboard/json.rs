//! Indents a value that is JSON. Parsing and printing it would round large numbers, reorder keys
//! and drop repeated ones, and so show something that is not stored.

use serde::de::IgnoredAny;

/// Returns the lines of an object or an array. `None` for any other value.
pub(super) fn indented(bytes: &[u8]) -> Option<Vec<String>> {
    let text = str::from_utf8(bytes).ok()?.trim_ascii();
    if !text.starts_with(['{', '[']) || serde_json::from_str::<IgnoredAny>(text).is_err() {
        return None;
    }
    let mut lines = Vec::new();
    let mut line = String::new();
    let mut depth = 0_usize;
    let mut previous = ' ';
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        if letter.is_ascii_whitespace() {
            continue;
        }
        let has_opened = matches!(previous, '{' | '[');
        let closes = matches!(letter, '}' | ']');
        depth = (depth + usize::from(has_opened)).saturating_sub(closes.into());
        if has_opened != closes || previous == ',' {
            lines.push(std::mem::replace(
                &mut line,
                "  ".repeat(depth.min(MAX_INDENT)),
            ));
        }
        if lines.len() == MAX_LINES {
            line.push('…');
            break;
        }
        line.push(letter);
        match letter {
            ':' => line.push(' '),
            '"' => copy_string(&mut letters, &mut line),
            _ => {}
        }
        previous = letter;
    }
    lines.push(line);
    Some(lines)
}

/// Copies the rest of a string, with its closing quote.
fn copy_string(letters: &mut impl Iterator<Item = char>, line: &mut String) {
    while let Some(letter) = letters.next() {
        line.push(letter);
        match letter {
            '\\' => line.extend(letters.next()),
            '"' => return,
            _ => {}
        }
    }
}

const MAX_LINES: usize = 200;
const MAX_INDENT: usize = 20;

#[cfg(test)]
mod tests {
    use super::{MAX_LINES, indented};

    #[test]
    fn only_the_white_space_between_tokens_changes() {
        let lines =
            indented(br#" {"b" :18446744073709551617,"a":["x\" ,[", { }],"b":1.50}"#).unwrap();
        let wanted = [
            "{",
            r#"  "b": 18446744073709551617,"#,
            r#"  "a": ["#,
            r#"    "x\" ,[","#,
            "    {}",
            "  ],",
            r#"  "b": 1.50"#,
            "}",
        ];
        assert_eq!(lines, wanted);
        assert_eq!((indented(b"17"), indented(b"{a}")), (None, None));
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        assert_eq!(indented(deep.as_bytes()).unwrap().len(), MAX_LINES + 1);
    }
}
