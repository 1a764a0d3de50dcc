//! Indents a value that is JSON. Parsing and printing it would round large numbers, reorder keys
//! and drop repeated ones, and so show something that is not stored.

use serde::de::IgnoredAny;

/// Returns an object or an array on several lines. `None` for any other value, and for one that is
/// nested so deeply that it would grow too much.
pub(super) fn indented(bytes: &[u8]) -> Option<String> {
    let text = str::from_utf8(bytes).ok()?.trim_ascii();
    if !text.starts_with(['{', '[']) || serde_json::from_str::<IgnoredAny>(text).is_err() {
        return None;
    }
    let mut lines = String::new();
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
            lines.push('\n');
            lines.push_str(&"  ".repeat(depth));
        }
        if lines.len() > MAX_GROWTH * text.len() {
            return None;
        }
        lines.push(letter);
        match letter {
            ':' => lines.push(' '),
            '"' => copy_string(&mut letters, &mut lines),
            _ => {}
        }
        previous = letter;
    }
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

const MAX_GROWTH: usize = 8;

#[cfg(test)]
mod tests {
    use super::indented;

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
        assert_eq!(lines, wanted.join("\n"));
        assert_eq!((indented(b"17"), indented(b"{a}")), (None, None));
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        assert_eq!(indented(deep.as_bytes()), None);
    }
}
