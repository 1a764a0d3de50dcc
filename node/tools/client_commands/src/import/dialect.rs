//! What quotes, backslashes and marks such as `\N` mean in a table.
//!
//! Spreadsheets quote their cells. Databases write tab-separated text in which a quote is an
//! ordinary character. A file does not say which it is, so signs of the second refuse it until an
//! option decides.

use std::iter::Peekable;
use std::str::Bytes;

use clap::ValueEnum;
use serde::de::IgnoredAny;

use super::csv::{BACKSLASH_ESCAPES, CsvRow};
use super::doubt::{Doubt, Objection, option};
use super::names::quote;
use super::reading::ReadOptions;

/// How the cells of a table are written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Dialect {
    /// Quotes enclose cells, as in RFC 4180, and a backslash is an ordinary character.
    #[default]
    Quoted,
    /// Quotes and backslashes are ordinary characters.
    Plain,
    /// The text format of PostgreSQL's COPY: quotes are ordinary characters, a backslash begins an
    /// escape, and \N is no value.
    Postgres,
}

/// Looks for signs that a table is not written as it is read.
#[derive(Debug)]
pub(super) struct DialectFinder {
    separator: char,
    /// The columns that are imported.
    imported: Vec<bool>,
    has_quoted_header: bool,
    /// The first sign of each sort.
    quotes: Option<Objection>,
    escaped_quote: Option<Objection>,
    escape: Option<Objection>,
    null: Option<Objection>,
    quoted_mark: Option<Objection>,
    line_break: Option<Objection>,
    /// The line ending of the row before.
    last_end: &'static str,
    /// The line of the row before, if that may end in the middle of a cell.
    open_line: Option<u64>,
    /// Whether a cell has a backslash that PostgreSQL would not have written.
    has_lone_backslash: bool,
}

impl DialectFinder {
    pub(super) fn new(separator: char, header: &CsvRow, imported: Vec<bool>) -> Self {
        Self {
            separator,
            imported,
            has_quoted_header: header.quoted.contains(&true),
            quotes: None,
            escaped_quote: None,
            escape: None,
            null: None,
            quoted_mark: None,
            line_break: None,
            last_end: header.end,
            open_line: None,
            has_lone_backslash: false,
        }
    }

    pub(super) fn handle_row(&mut self, row: &CsvRow, options: &ReadOptions) {
        let objection = |cause: String, remedy: &str| Objection::at(row.line, cause, remedy);
        self.find_line_break(row);
        let has_dialect = options.dialect.is_some();
        let knows_nulls = !options.nulls.is_empty() || options.dialect == Some(Dialect::Postgres);
        if !has_dialect && self.quotes.is_none() {
            self.quotes = self.ordinary_quote(row).map(|it| objection(it, QUOTES));
        }
        let cells = row.fields.iter().zip(&row.quoted).zip(&self.imported);
        for ((cell, &is_quoted), &is_imported) in cells {
            let is_undecided = is_quoted && is_imported && !options.null_in_quotes;
            if is_undecided && self.quoted_mark.is_none() && options.is_mark(cell) {
                let cause = format!("{} is in quotes, so it could be text", quote(cell));
                let remedy = "add --null-in-quotes if it means no value";
                self.quoted_mark = Some(Doubt::QuotedMarks.at(row.line, cause, remedy));
            }
            let is_mark = !is_quoted && matches!(cell.trim(), r"\N" | "NULL");
            if is_mark && is_imported && !knows_nulls && self.null.is_none() {
                let null = option("--null", cell.trim());
                let remedy = format!(
                    "add {null} if it means no value, or --null '' if it is text. For the text \
                     format of PostgreSQL, add --dialect postgres"
                );
                let cause = format!("{} could be text, or the mark for no value", cell.trim());
                self.null = Some(objection(cause, &remedy).settled_by(Some(null)));
            }
            if is_mark || has_dialect || !cell.contains('\\') {
                continue;
            }
            let is_json = || serde_json::from_str::<IgnoredAny>(cell).is_ok();
            if is_imported && self.escaped_quote.is_none() && cell.contains("\\\"") && !is_json() {
                let cause = format!("{} would keep its backslash", quote(cell));
                let remedy = format!("{BACKSLASH_ESCAPES}. If it is text, add --dialect quoted");
                self.escaped_quote = Some(objection(cause, &remedy));
            }
            self.has_lone_backslash |= !has_only_escapes(cell);
            if is_imported && !is_quoted && self.separator == '\t' && self.escape.is_none() {
                let cause = format!("the backslash in {} could begin an escape", quote(cell));
                self.escape = Some(objection(cause, ESCAPES));
            }
        }
    }

    /// Looks for a cell that goes on in the next line without quotes, as `mysql` writes it. Its row
    /// ends in a backslash or with another line ending, and one of the two parts lacks fields.
    fn find_line_break(&mut self, row: &CsvRow) {
        let last = row
            .fields
            .last()
            .filter(|_| row.quoted.last() == Some(&false));
        let backslashes = last.map_or(0, |cell| cell.len() - cell.trim_end_matches('\\').len());
        let is_open = !row.end.is_empty() && (row.end != self.last_end || backslashes % 2 == 1);
        let own = is_open.then_some(row.last_line);
        if row.fields.len() < self.imported.len()
            && let Some(line) = self.open_line.or(own)
        {
            let cause = "a cell seems to go on in the next line, and would be cut off".to_owned();
            self.line_break
                .get_or_insert_with(|| Objection::at(line, cause, LINE_BREAKS));
        }
        self.open_line = own;
        self.last_end = row.end;
    }

    /// Returns why a quote of the row may be an ordinary character.
    fn ordinary_quote(&self, row: &CsvRow) -> Option<String> {
        // With other separators, databases quote their cells too.
        if !matches!(self.separator, '\t' | '|') || !row.quoted.contains(&true) {
            return None;
        }
        let width = self.imported.len();
        if row.outer_widths == [width; 2] && row.last_line > row.line {
            return Some(format!(
                "a quote opens here and closes on line {}, so one cell would hold whole rows",
                row.last_line
            ));
        }
        if row.outer_widths == [width; 2] && row.fields.len() != width {
            return Some("a pair of quotes would join several cells".to_owned());
        }
        // A program that quotes more than it must also quotes its header.
        let may_need_quotes = |cell: &str| {
            let special = ['"', '\'', '\t', '\r', '\n', ',', ';', '|'];
            cell.is_empty() || cell.trim() != cell || cell.contains(special)
        };
        let mut cells = row.fields.iter().zip(&row.quoted).zip(&self.imported);
        let ((cell, _), _) = cells.find(|&((cell, &is_quoted), &is_imported)| {
            is_quoted && is_imported && !self.has_quoted_header && !may_need_quotes(cell)
        })?;
        Some(format!(
            "the quotes around {} could be a part of the text",
            quote(cell)
        ))
    }

    pub(super) fn objections(self) -> impl Iterator<Item = Objection> {
        let escape = self.escape.filter(|_| !self.has_lone_backslash);
        let all = [
            self.quotes,
            self.escaped_quote,
            escape,
            self.line_break,
            self.null,
            self.quoted_mark,
        ];
        all.into_iter().flatten()
    }
}

/// Whether every backslash of a cell begins an escape that PostgreSQL writes, or ends the cell, as
/// it does before a tab or a line feed of `mysql`.
fn has_only_escapes(cell: &str) -> bool {
    let mut rest = cell.chars();
    while rest.any(|letter| letter == '\\') {
        if !matches!(
            rest.next(),
            None | Some('\\' | 'b' | 'f' | 'n' | 'r' | 't' | 'v')
        ) {
            return false;
        }
    }
    true
}

/// Replaces the escapes of PostgreSQL's text format.
pub(super) fn unescape(cell: &str) -> Result<String, String> {
    let mut bytes = Vec::with_capacity(cell.len());
    let mut rest = cell.bytes().peekable();
    while let Some(byte) = rest.next() {
        if byte != b'\\' {
            bytes.push(byte);
        } else if let Some(octal) = take_number(&mut rest, 8, 3) {
            bytes.push(octal);
        } else {
            bytes.extend(rest.next().map(|escaped| match escaped {
                b'b' => 0x08,
                b'f' => 0x0c,
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                b'v' => 0x0b,
                b'x' => take_number(&mut rest, 16, 2).unwrap_or(b'x'),
                other => other,
            }));
        }
    }
    let text = String::from_utf8(bytes);
    text.map_err(|_other| format!("the escapes in {} are not UTF-8", quote(cell)))
}

/// Reads up to `most` digits. As in PostgreSQL, only the lowest byte of their number counts.
fn take_number(rest: &mut Peekable<Bytes<'_>>, radix: u32, most: usize) -> Option<u8> {
    let digit = |byte: u8| char::from(byte).to_digit(radix);
    let digits = std::iter::from_fn(|| digit(rest.next_if(|byte| digit(*byte).is_some())?));
    let number = digits.take(most).reduce(|sum, next| sum * radix + next)?;
    u8::try_from(number & 0xff).ok()
}

const QUOTES: &str = "add --dialect plain if quotes are ordinary characters, --dialect postgres \
    if backslashes also begin escapes, or --dialect quoted if quotes enclose cells";
const LINE_BREAKS: &str = "export the table as CSV with quotes around its cells. Or, write each \
    carriage return in a cell as \\r, and add --dialect postgres";
const ESCAPES: &str = "add --dialect postgres if it does. If backslashes are ordinary characters, \
    add --dialect quoted, or --dialect plain if quotes are too";

#[cfg(test)]
mod tests {
    use super::{has_only_escapes, unescape};

    #[test]
    fn the_escapes_of_postgresql_are_replaced() {
        for (cell, text) in [
            (r"a\tb\r\nc\\n", "a\tb\r\nc\\n"),
            (r"\303\274\xc3\xbc\1011", "üüA1"),
            (r#"\xyz \" \ü"#, "xyz \" ü"),
        ] {
            assert_eq!(unescape(cell).unwrap(), text);
        }
        assert!(unescape(r"\377").unwrap_err().contains("not UTF-8"));
    }

    #[test]
    fn a_windows_path_is_told_from_escapes() {
        assert!(has_only_escapes(r"C:\\temp\n") && !has_only_escapes(r"C:\temp\Users"));
    }
}
