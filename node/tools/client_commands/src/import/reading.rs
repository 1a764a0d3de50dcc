//! The options that say how to read a file.

use clap::Args;
use encoding_rs::Encoding;

use super::conversion::Conversions;
use super::dialect::Dialect;
use super::doubt::Doubt;
use crate::exit::UsageError;
use crate::format::Format;

/// What a file does not say about itself.
#[derive(Debug, Clone, Default, Args)]
pub(super) struct ReadOptions {
    /// Encoding of a file without a byte-order mark, such as 'windows-1252'; UTF-8 if omitted.
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub(super) encoding: Option<&'static Encoding>,
    /// Separator of the fields in a table, such as ';' or 'tab'; detected if omitted.
    #[arg(long, value_name = "CHARACTER", value_parser = separator)]
    pub(super) separator: Option<char>,
    /// What quotes and backslashes mean in a table. If omitted, the table is read as quoted, and
    /// refused if it looks like another dialect.
    #[arg(long, value_enum)]
    pub(super) dialect: Option<Dialect>,
    /// The mark for no value in a table, such as '\N' or NULL; '' if every cell is text. May be
    /// repeated.
    #[arg(long = "null", value_name = "MARK", allow_hyphen_values = true)]
    pub(super) nulls: Vec<String>,
    /// The marks of --null mean no value in quotes too.
    #[arg(long, requires = "nulls")]
    pub(super) null_in_quotes: bool,
    /// For JSON: the member of an outer object that holds the array of records, such as 'features'.
    #[arg(long, value_name = "FIELD")]
    pub(super) records_in: Option<String>,
    /// Leave out this many rows at the end of the file, such as a total.
    #[arg(long, default_value_t = 0, value_name = "COUNT")]
    pub(super) skip_footer: u8,
    #[command(flatten)]
    pub(super) conversions: Conversions,
    /// Import a file that would be refused for this reason. May be repeated.
    #[arg(
        long = "accept",
        value_enum,
        value_name = "DOUBT",
        value_delimiter = ','
    )]
    pub(super) accepted: Vec<Doubt>,
}

impl ReadOptions {
    /// Refuses options that a file of this format would ignore.
    pub(super) fn check(&self, format: Format) -> Result<(), UsageError> {
        let why = match format {
            Format::Jsonl if self.dialect.is_some() => "--dialect is only for tables",
            Format::Jsonl if !self.nulls.is_empty() => "--null is only for tables",
            Format::Csv | Format::Tsv if self.records_in.is_some() => {
                "--records-in is only for JSON"
            }
            _ => return Ok(()),
        };
        Err(UsageError(format!(
            "{why}; nothing was imported: remove the option"
        )))
    }

    /// Whether a cell has a mark for no value, perhaps among spaces. A blank cell stays blank.
    pub(super) fn is_mark(&self, cell: &str) -> bool {
        let is_of_dialect = self.dialect == Some(Dialect::Postgres) && cell == r"\N";
        let is_named = |mark: &String| !mark.is_empty() && (mark == cell || mark == cell.trim());
        is_of_dialect || self.nulls.iter().any(is_named)
    }

    /// Describes the options that change the contents of records. The progress file depends on this
    /// text. It is empty for the defaults, with which earlier releases began their imports.
    pub(super) fn description(&self) -> String {
        let encoding = self.encoding.map(|encoding| encoding.name().to_owned());
        let dialect = self.dialect.filter(|dialect| *dialect != Dialect::Quoted);
        let nulls = self.nulls.iter().filter(|mark| !mark.is_empty());
        let mut parts = Vec::from_iter(nulls.map(|mark| format!("null {mark}")));
        parts.extend(self.null_in_quotes.then(|| "nulls in quotes".to_owned()));
        parts.extend(encoding);
        parts.extend(dialect.map(|dialect| format!("{dialect:?}")));
        parts.extend(self.conversions.descriptions());
        parts.sort();
        parts.join("\n")
    }
}

fn encoding(label: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(label.as_bytes()).ok_or(
        "expected a name such as windows-1252, iso-8859-2, utf-16le, shift_jis or gbk; convert \
         other encodings to UTF-8 with `iconv`",
    )
}

/// Parses the separator of the fields.
fn separator(text: &str) -> Result<char, &'static str> {
    let mut letters = text.chars();
    match (text, letters.next(), letters.next()) {
        ("tab" | "\\t", ..) => Ok('\t'),
        (_, Some(letter), None) if letter != '"' && !letter.is_alphanumeric() => Ok(letter),
        _ => Err("expected one character that is not a letter, digit or quote, or the word tab"),
    }
}
