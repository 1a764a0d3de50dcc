//! A source file as the checks see it: the original lines, and the same lines without comments and
//! the contents of strings, so that rules about code ignore prose.

use std::fs;
use std::path::Path;

/// A Rust file. `lines` and `code` have the same length.
#[derive(Debug)]
pub struct Source {
    /// The path relative to the root, with forward slashes.
    pub path: String,
    /// The original lines.
    pub lines: Vec<String>,
    /// The lines without comments and the contents of strings.
    pub code: Vec<String>,
}

impl Source {
    /// Creates a source from text, for tests of the rules.
    pub fn new(path: &str, text: &str) -> Self {
        let lines: Vec<String> = text.lines().map(str::to_owned).collect();
        let mut code: Vec<String> = blank(text).lines().map(str::to_owned).collect();
        code.resize(lines.len(), String::new());
        Self {
            path: path.to_owned(),
            lines,
            code,
        }
    }

    /// Reads a file below `root`.
    pub fn read(root: &Path, path: &Path) -> Self {
        let text = fs::read_to_string(path).expect("sources are readable UTF-8");
        let relative = path
            .strip_prefix(root)
            .expect("all files are below the root");
        Self::new(&relative.to_string_lossy(), &text)
    }

    /// Returns whether the file is below one of these folders.
    pub fn is_under(&self, folders: &[&str]) -> bool {
        folders.iter().any(|folder| self.path.starts_with(folder))
    }
}

/// Returns the identifiers and keywords of a line, each with the text before and after it.
pub fn words(code: &str) -> impl Iterator<Item = (&str, &str, &str)> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut at = 0;
    std::iter::from_fn(move || {
        let start = at + code[at..].find(is_word)?;
        let length = code[start..]
            .find(|c| !is_word(c))
            .unwrap_or(code.len() - start);
        at = start + length;
        Some((&code[..start], &code[start..at], &code[at..]))
    })
}

/// Removes comments and the contents of strings, but keeps line breaks.
fn blank(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let skipped = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if rest.starts_with("/*") {
            rest.find("*/").map_or(rest.len(), |end| end + 2)
        } else if let Some(hashes) = raw_string(rest, &out) {
            let close = format!("\"{}", "#".repeat(hashes));
            let body = hashes + 2;
            rest[body..]
                .find(&close)
                .map_or(rest.len(), |end| body + end + close.len())
        } else if c == '"' {
            quoted(rest, '"')
        } else if c == '\'' {
            char_literal(rest)
        } else {
            0
        };
        if skipped == 0 {
            out.push(c);
            rest = &rest[c.len_utf8()..];
        } else {
            out.extend(rest[..skipped].chars().filter(|c| *c == '\n'));
            rest = &rest[skipped..];
        }
    }
    out
}

/// Returns the number of hashes if a raw string starts here: `r"`, `r#"`, and so on.
fn raw_string(rest: &str, before: &str) -> Option<usize> {
    let after = rest.strip_prefix('r')?;
    let hashes = after.len() - after.trim_start_matches('#').len();
    let starts_a_word = !before.ends_with(|c: char| c.is_alphanumeric() && c != 'b' || c == '_');
    (after[hashes..].starts_with('"') && starts_a_word).then_some(hashes)
}

/// Returns the length of a literal including its closing quote. Escaped quotes do not close it.
fn quoted(rest: &str, quote: char) -> usize {
    let mut escaped = false;
    for (at, c) in rest.char_indices().skip(1) {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            _ if c == quote => return at + 1,
            _ => {}
        }
    }
    rest.len()
}

/// Returns the length of `'x'` or `'\n'`, or zero for a lifetime.
fn char_literal(rest: &str) -> usize {
    let mut chars = rest.chars().skip(1);
    match (chars.next(), chars.next()) {
        (Some('\\'), _) | (_, Some('\'')) => quoted(rest, '\''),
        _ => 0,
    }
}
