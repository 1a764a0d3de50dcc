//! Reads CSV and TSV as RFC 4180 defines them, and refuses broken quotes.
//!
//! The crate `csv` accepts broken quotes as text: one quote that is never closed turns all rows
//! after it into a single field. Here it is an error, which names the line where the quote opens.
//!
//! In the other dialects, a quote is an ordinary character.
//!
//! By the RFC, spaces belong to their field. People write `id, name` anyway, so the reader can skip
//! spaces outside of quotes. The header shows in which columns to do that.

use std::path::Path;

use anyhow::bail;

use super::dialect::Dialect;
use crate::text_file::{MAX_RECORD, TextFile, TextLine};

/// Reads the rows of a file.
pub(super) struct CsvReader {
    text: TextFile,
    separator: char,
    dialect: Dialect,
    /// The spaces to skip in each column; `None` for all spaces.
    padding: Option<Vec<Padding>>,
}

/// A row that cannot be split into fields. The reader goes on after the line with the error.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct BrokenRow(String);

/// On which sides a field has spaces outside of its quotes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Padding {
    pub(super) before: bool,
    pub(super) after: bool,
}

/// A row of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CsvRow {
    /// The number of its first line.
    pub(super) line: u64,
    pub(super) last_line: u64,
    /// The ending of its last line.
    pub(super) end: &'static str,
    /// The fields. Those of PostgreSQL still have their escapes.
    pub(super) fields: Vec<String>,
    /// Which fields were in quotes.
    pub(super) quoted: Vec<bool>,
    /// How many fields the first and the last line would have if quotes meant nothing.
    pub(super) outer_widths: [usize; 2],
    /// The spaces that were skipped around each field.
    pub(super) padding: Vec<Padding>,
    /// Whether a backslash precedes a quote inside quotes, where it may be meant as an escape.
    pub(super) has_backslash_quote: bool,
}

/// Parses a row, line by line.
struct RowParser<'a> {
    separator: char,
    dialect: Dialect,
    /// The spaces to skip in each column; `None` for all spaces.
    padding: Option<&'a [Padding]>,
    row: CsvRow,
    field: String,
    /// The spaces that were skipped around `field`.
    skipped: Padding,
    state: ParserState,
    /// The line of the last opening quote.
    opened: u64,
    /// Length of the row so far, in bytes.
    size: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ParserState {
    /// At the start of a field.
    Start,
    /// In a field without quotes.
    Plain,
    /// Inside quotes.
    Quoted,
    /// After a quote that closes the field, unless another quote follows.
    Closed,
    /// In the spaces after a closing quote.
    Ended,
    /// After a backslash that begins an escape.
    Escaped,
}

impl CsvReader {
    /// Creates a reader. All spaces around fields are skipped until [`CsvReader::set_padding`].
    pub(super) fn new(text: TextFile, separator: char, dialect: Dialect) -> Self {
        Self {
            text,
            separator,
            dialect,
            padding: None,
        }
    }

    /// Sets the spaces to skip in each column. Further columns keep theirs.
    pub(super) fn set_padding(&mut self, padding: Vec<Padding>) {
        self.padding = Some(padding);
    }

    /// Returns the next row, or `None` at the end. Skips empty rows, also those with separators
    /// only, which spreadsheets produce.
    ///
    /// # Errors
    /// If the rest of the file cannot be split into rows.
    pub(super) fn next_row(&mut self) -> anyhow::Result<Option<CsvRow>> {
        while let Some(row) = self.read_row()? {
            let is_end_mark = self.dialect == Dialect::Postgres && row.fields == [r"\."];
            if !is_end_mark && row.fields.iter().any(|field| !field.trim().is_empty()) {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }

    fn read_row(&mut self) -> anyhow::Result<Option<CsvRow>> {
        let Some(mut line) = self.text.next_line()? else {
            return Ok(None);
        };
        let padding = self.padding.as_deref();
        let mut parser = RowParser::new(self.separator, self.dialect, padding, line.number);
        loop {
            if let Err(why) = parser.feed(&line) {
                bail!(parser.refusal(self.text.path(), &why));
            }
            let why = match parser.state {
                ParserState::Quoted => format!("a quote opens here and never closes{OR_PLAIN}"),
                ParserState::Escaped => "the file ends after a backslash".to_owned(),
                _ => break,
            };
            line = match self.text.next_line()? {
                Some(next) => next,
                None => bail!(parser.refusal(self.text.path(), &why)),
            };
            if parser.state == ParserState::Escaped {
                parser.state = ParserState::Plain;
            }
        }
        parser.end_field();
        Ok(Some(parser.row))
    }
}

impl<'a> RowParser<'a> {
    fn new(separator: char, dialect: Dialect, padding: Option<&'a [Padding]>, line: u64) -> Self {
        Self {
            separator,
            dialect,
            padding,
            row: CsvRow {
                line,
                last_line: line,
                end: "",
                quoted: Vec::new(),
                outer_widths: [0; 2],
                fields: Vec::new(),
                padding: Vec::new(),
                has_backslash_quote: false,
            },
            field: String::new(),
            skipped: Padding::default(),
            state: ParserState::Start,
            opened: line,
            size: 0,
        }
    }

    fn refusal(&self, path: &Path, why: &str) -> BrokenRow {
        let why = match self.row.has_backslash_quote {
            true => BACKSLASH_ESCAPES,
            false => why,
        };
        BrokenRow(format!(
            "{}:{}: {why}; {NOT_IMPORTED}",
            path.display(),
            self.opened
        ))
    }

    fn feed(&mut self, line: &TextLine) -> Result<(), String> {
        self.size += line.text.len();
        if line.is_cut || self.size > MAX_RECORD {
            if self.state != ParserState::Quoted {
                self.opened = line.number;
            }
            let advice = if self.state == ParserState::Quoted {
                OR_PLAIN
            } else {
                ""
            };
            return Err(format!("a row is longer than {MAX_RECORD} bytes{advice}"));
        }
        let width = line.text.split(self.separator).count();
        let [first_width, _] = self.row.outer_widths;
        self.row.outer_widths = [if first_width == 0 { width } else { first_width }, width];
        self.row.last_line = line.number;
        self.row.end = line.end;
        for letter in line.text.chars() {
            self.take(letter, line.number)?;
            // An empty field takes one byte in the file, and many more in memory.
            if self.row.fields.len() >= MAX_COLUMNS {
                self.opened = line.number;
                return Err(format!("a row has more than {MAX_COLUMNS} fields"));
            }
        }
        if matches!(self.state, ParserState::Quoted | ParserState::Escaped) {
            self.field.push_str(line.end);
        }
        Ok(())
    }

    fn take(&mut self, letter: char, line: u64) -> Result<(), String> {
        let has_quotes = self.dialect == Dialect::Quoted;
        self.state = match (self.state, letter) {
            (ParserState::Escaped, _) => {
                self.field.push(letter);
                ParserState::Plain
            }
            (_, '\\') if self.dialect == Dialect::Postgres => {
                self.field.push(letter);
                ParserState::Escaped
            }
            (state, _) if letter == self.separator && state != ParserState::Quoted => {
                self.end_field();
                ParserState::Start
            }
            (ParserState::Start, ' ') if self.skips().before => {
                self.skipped.before = true;
                ParserState::Start
            }
            (ParserState::Closed | ParserState::Ended, ' ') if self.skips().after => {
                self.skipped.after = true;
                ParserState::Ended
            }
            (ParserState::Start, '"') if has_quotes => {
                self.opened = line;
                ParserState::Quoted
            }
            (ParserState::Quoted, '"') => {
                self.row.has_backslash_quote |= self.field.ends_with('\\');
                ParserState::Closed
            }
            (ParserState::Closed, '"') => {
                self.field.push('"');
                ParserState::Quoted
            }
            (ParserState::Closed | ParserState::Ended, _) => {
                return Err(format!(
                    "text follows a closing quote, after \"{}\": double any quote within a \
                     field{OR_PLAIN}",
                    excerpt(&self.field)
                ));
            }
            (ParserState::Plain, '"') if has_quotes && self.field.trim().is_empty() => {
                self.opened = line;
                return Err(format!(
                    "there is a space before the opening quote: remove the space{OR_PLAIN}"
                ));
            }
            (ParserState::Start | ParserState::Plain, _) => {
                self.field.push(letter);
                ParserState::Plain
            }
            (ParserState::Quoted, _) => {
                self.field.push(letter);
                ParserState::Quoted
            }
        };
        Ok(())
    }

    /// Returns the spaces to skip around the current field.
    fn skips(&self) -> Padding {
        match self.padding {
            Some(columns) => columns
                .get(self.row.fields.len())
                .copied()
                .unwrap_or_default(),
            None => Padding {
                before: true,
                after: true,
            },
        }
    }

    fn end_field(&mut self) {
        if self.state == ParserState::Plain && self.skips().after {
            self.skipped.after = self.field.ends_with(' ');
            self.field.truncate(self.field.trim_end_matches(' ').len());
        }
        let is_quoted = matches!(self.state, ParserState::Closed | ParserState::Ended);
        self.row.quoted.push(is_quoted);
        self.row.fields.push(std::mem::take(&mut self.field));
        self.row.padding.push(std::mem::take(&mut self.skipped));
    }
}

/// Returns the end of a text that may be long.
fn excerpt(text: &str) -> String {
    let skipped = text.chars().count().saturating_sub(30);
    text.chars().skip(skipped).collect()
}

/// The cause of an error in a row with [`CsvRow::has_backslash_quote`].
pub(super) const BACKSLASH_ESCAPES: &str = "the file seems to escape quotes with backslashes \
    (\\\"), but CSV doubles them (\"\"): export it again with the quote as its escape character";

/// The other remedy for a broken quote.
const OR_PLAIN: &str = ". If quotes are ordinary characters in this file, add --dialect plain or \
    --dialect postgres";

/// More than the fields that one write can store.
const MAX_COLUMNS: usize = 32_768;

/// What every error of this file ends with.
const NOT_IMPORTED: &str = "nothing was imported, because the rows after it cannot be separated";

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{CsvReader, Dialect, MAX_COLUMNS, TextFile};

    /// The first line of a row, and its fields.
    type Row = (u64, Vec<String>);

    fn rows(content: &str) -> anyhow::Result<Vec<Row>> {
        rows_in(content, Dialect::Quoted)
    }

    fn rows_in(content: &str, dialect: Dialect) -> anyhow::Result<Vec<Row>> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("rows.csv");
        fs::write(&path, content).unwrap();
        let mut rows = CsvReader::new(TextFile::open(&path, None)?, ',', dialect);
        rows.set_padding(Vec::new());
        let mut all = Vec::new();
        while let Some(row) = rows.next_row()? {
            all.push((row.line, row.fields));
        }
        Ok(all)
    }

    fn row(line: u64, fields: &[&str]) -> Row {
        (line, fields.iter().map(|it| (*it).to_owned()).collect())
    }

    #[test]
    fn a_backslash_of_postgresql_protects_a_separator_and_a_line_feed() {
        let found = rows_in("\"a,b\\,c\\\nd,\\\\\n\\.\n", Dialect::Postgres);
        assert_eq!(found.unwrap(), [row(1, &["\"a", "b\\,c\\\nd", "\\\\"])]);
        assert!(rows_in("a\\", Dialect::Postgres).is_err());
    }

    #[test]
    fn fields_are_parsed_as_in_rfc_4180() {
        let content = "a,\"b,\"\"c\"\"\",\r\n\"d\r\ne\",5\" pipe, f \r\n";
        let expected = [
            row(1, &["a", "b,\"c\"", ""]),
            row(2, &["d\r\ne", "5\" pipe", " f "]),
        ];
        assert_eq!(rows(content).unwrap(), expected);
    }

    #[test]
    fn empty_rows_are_skipped() {
        let found = rows("a,b\n\n   \n,,\n\"\"\n1,2").unwrap();
        assert_eq!(found, [row(1, &["a", "b"]), row(6, &["1", "2"])]);
    }

    #[test]
    fn broken_quotes_are_refused_with_the_line_of_the_opening_quote() {
        for (content, line, why) in [
            ("id,note\n1,\"a\n2,b\n3,c\n", ":2:", "never closes"),
            ("id,note\r1,\"a\r2,b\r", ":2:", "never closes"),
            ("id,size\n1,x\n2,\"5\" pipe\"\n", ":3:", "after \"5\""),
            ("id,name\n1,\"a\nb\"c\n", ":2:", "after \"a\nb\""),
            ("id,name\n1, \"a, b\"\n", ":2:", "space before"),
            ("id,json\n1,\"{\\\"a\\\":1}\"\n", ":2:", "backslashes"),
            ("id,size\n1,\"5\\\"\"\n", ":2:", "backslashes"),
            (
                &",".repeat(10 * MAX_COLUMNS),
                ":1:",
                "more than 32768 fields",
            ),
        ] {
            let error = rows(content).unwrap_err().to_string();
            assert!(error.contains(line) && error.contains(why), "{error}");
            assert!(error.contains("nothing was imported"), "{error}");
        }
    }
}
