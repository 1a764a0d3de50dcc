//! Finds the header of a table, once, before anything is written.
//!
//! Spreadsheets separate fields by a character that depends on the language, and people put titles
//! above their tables. Both are accepted if the result is certain: the header is a row that
//! contains all required names, in any letter case and with any spaces around them. The header is
//! sought among the first 1,000 rows.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use anyhow::{anyhow, bail};
use unicode_normalization::UnicodeNormalization;

use super::csv::{BrokenRow, CsvRow, Padding};
use super::doubt::{Doubt, Objection};
use super::names::{self, is_same, is_same_trimmed, is_similar, missing_field};
use super::source::SourceFile;
use crate::export::COLUMNS;
use crate::format::Format;

/// The fields that an import needs.
#[derive(Debug, Clone)]
pub(super) struct RequiredFields<'a> {
    /// Their names.
    pub(super) names: Vec<&'a str>,
    /// Whether all other columns are imported, too.
    pub(super) all_columns: bool,
}

/// How to read a table.
#[derive(Debug)]
pub(super) struct TableLayout {
    pub(super) separator: char,
    /// The names of the columns.
    pub(super) header: Vec<String>,
    /// The spaces around the headings, which are skipped in their columns too.
    pub(super) padding: Vec<Padding>,
    /// The line of the header.
    pub(super) line: u64,
    /// Remarks about the file, for the user.
    pub(super) notes: Vec<String>,
    /// Why the lines above the header may be more than a title.
    pub(super) objection: Option<Objection>,
}

/// A row that may be the header, if the file has this separator.
struct Candidate {
    separator: char,
    row: CsvRow,
    /// Whether there is a title above it.
    has_title: bool,
    /// Whether the rows above it look like records, as in a file that was sorted with its header.
    follows_records: bool,
}

/// What the first rows of a file have shown, with all separators that were tried.
#[derive(Default)]
struct Search {
    candidates: Vec<Candidate>,
    /// If no row is the header, the error is about this one, and not about a title.
    closest: Option<(Closeness, CsvRow)>,
    /// The first row that the separator of `closest` could not split.
    broken: Option<anyhow::Error>,
    /// Whether the file has more rows than were read.
    is_cut_short: bool,
}

/// How many of the names a row has, whether it could be in a table, its line, and its width.
type Closeness = (usize, bool, Reverse<u64>, usize);

/// What remains of a row that is not the header.
struct Shape {
    last_line: u64,
    /// The number of its fields, if most of them are filled and the row is no comment.
    full_width: Option<usize>,
}

impl RequiredFields<'_> {
    /// Counts the names that the row has, in any spelling.
    fn count_in(&self, row: &CsvRow) -> usize {
        let is_present = |name: &&&str| row.fields.iter().any(|own| is_similar(own, name));
        self.names.iter().filter(is_present).count()
    }

    /// Returns the first name that the row lacks, if names are compared by `is_match`.
    fn missing_in(&self, row: &CsvRow, is_match: fn(&str, &str) -> bool) -> Option<&str> {
        let is_missing = |name: &&str| !row.fields.iter().any(|own| is_match(own, name));
        self.names.iter().copied().find(is_missing)
    }
}

impl Candidate {
    /// Counts the cells with text. A title has fewer than a header.
    fn width(&self) -> usize {
        filled(&self.row)
    }
}

impl Search {
    /// Reads up to `limit` rows with one separator.
    fn read(
        &mut self,
        source: &SourceFile,
        required: &RequiredFields<'_>,
        separator: char,
        limit: usize,
    ) -> anyhow::Result<()> {
        let mut rows = source.rows(separator, 1)?;
        let mut above: Vec<Shape> = Vec::new();
        let (mut broken, mut starts_with_hint) = (None, false);
        let (mut is_closest, mut has_ended) = (false, false);
        let known = self.candidates.len();
        for index in 0..limit {
            let row = match rows.next_row() {
                Ok(Some(row)) => row,
                Ok(None) => {
                    has_ended = true;
                    break;
                }
                // A title need not follow the rules for quotes.
                Err(error) if error.is::<BrokenRow>() => {
                    broken.get_or_insert(error);
                    continue;
                }
                Err(error) => return Err(error),
            };
            let first = row.fields.first().map_or("", String::as_str);
            // Excel can save the separator in a first line such as `sep=;`.
            starts_with_hint |= index == 0 && first.starts_with("sep=");
            let width = row.fields.len();
            let is_full = !first.starts_with('#') && 2 * filled(&row) > width;
            let closeness = (
                required.count_in(&row),
                is_full && width > 1,
                Reverse(row.line),
                width,
            );
            if self
                .closest
                .as_ref()
                .is_none_or(|(best, _)| *best < closeness)
            {
                self.closest = Some((closeness, row.clone()));
                is_closest = true;
            }
            let shape = Shape {
                last_line: row.last_line,
                full_width: is_full.then_some(width),
            };
            if required.missing_in(&row, is_similar).is_none() {
                self.candidates.push(Candidate {
                    separator,
                    has_title: index > 0 && !starts_with_hint,
                    follows_records: follows_records(&row, &above),
                    row,
                });
            }
            above.push(shape);
            if index >= NEAR_ROWS && self.candidates.len() > known {
                break;
            }
        }
        if is_closest || (self.closest.is_none() && self.broken.is_none()) {
            self.broken = broken;
            self.is_cut_short = !has_ended;
        }
        Ok(())
    }
}

fn filled(row: &CsvRow) -> usize {
    row.fields.iter().filter(|field| !field.is_empty()).count()
}

/// Whether a row that is as wide as the header touches it, or many such rows stand above it.
fn follows_records(header: &CsvRow, above: &[Shape]) -> bool {
    let fits = |shape: &&Shape| shape.full_width == Some(header.fields.len());
    let last = above.last().filter(fits);
    last.is_some_and(|shape| shape.last_line + 1 == header.line)
        || above.iter().filter(fits).count() > MAX_WIDE_TITLES
}

/// Finds the header of a table.
pub(super) fn find(
    source: &SourceFile,
    required: &RequiredFields<'_>,
) -> anyhow::Result<TableLayout> {
    let separators = match source.options.separator {
        Some(separator) => vec![separator],
        None => separators(source.format),
    };
    let mut search = Search::default();
    // The more records are read, the more likely one of them happens to have the names.
    for limit in [NEAR_ROWS, MAX_HEADER_ROW] {
        search = Search::default();
        for &separator in &separators {
            search.read(source, required, separator, limit)?;
        }
        search.candidates.sort_by_key(|one| one.row.line);
        if let Some(header) = choose(source, &search.candidates, required)? {
            return layout(source, header, required);
        }
    }
    let Some((_, closest)) = search.closest else {
        // An empty file has no records. That is not an error.
        let empty = TableLayout {
            separator: default_separator(source.format),
            header: Vec::new(),
            padding: Vec::new(),
            line: 1,
            notes: Vec::new(),
            objection: None,
        };
        return search.broken.map_or(Ok(empty), Err);
    };
    let columns: Vec<&str> = closest.fields.iter().map(String::as_str).collect();
    let name = required
        .missing_in(&closest, is_similar)
        .unwrap_or_default();
    let mut why = missing_field(name, &columns);
    if search.is_cut_short {
        why += &format!(". Only the first {MAX_HEADER_ROW} rows can be the header");
    }
    let mut missing = refusal(source, &closest, &why);
    if required.names == COLUMNS {
        missing = anyhow!("{missing}: {NO_EXPORT}");
    }
    Err(match search.broken {
        Some(broken) => anyhow!("{missing}\n{broken}"),
        None => missing,
    })
}

/// Chooses the first row that has the names in the same letter case, or else the widest row.
fn choose<'a>(
    source: &SourceFile,
    candidates: &'a [Candidate],
    required: &RequiredFields<'_>,
) -> anyhow::Result<Option<&'a Candidate>> {
    let has_all = |one: &&Candidate| required.missing_in(&one.row, is_same_trimmed).is_none();
    let Some(exact) = candidates.iter().find(has_all) else {
        return Ok(candidates
            .iter()
            .min_by_key(|one| (Reverse(one.width()), one.row.line)));
    };
    let is_rival = |one: &&Candidate| one.row.line < exact.row.line && one.width() >= exact.width();
    if let Some(rival) = candidates.iter().find(is_rival) {
        bail!(
            "{}: the header could be line {} or line {2}; nothing was imported: spell the fields \
             as the first of them does, or remove the lines above line {2}",
            source.file.display(),
            rival.row.line,
            exact.row.line
        );
    }
    Ok(Some(exact))
}

/// Names the columns, and collects remarks for the user.
fn layout(
    source: &SourceFile,
    found: &Candidate,
    required: &RequiredFields<'_>,
) -> anyhow::Result<TableLayout> {
    let Candidate {
        separator,
        row,
        has_title,
        follows_records,
    } = found;
    let mut notes = Vec::new();
    let line = row.line;
    if *has_title {
        notes.push(format!(
            "the header is on line {line}; the lines above it are ignored"
        ));
    }
    if source.options.separator.is_none() && *separator != default_separator(source.format) {
        notes.push(format!("the fields are separated by {separator:?}"));
    }
    if row
        .padding
        .iter()
        .any(|padding| *padding != Padding::default())
    {
        notes.push(
            "spaces around column names are ignored, and so are those in their columns, unless \
             quoted"
                .to_owned(),
        );
    }
    let header = column_names(row, required, &mut notes);
    let header = header.and_then(|header| check(&header, required).map(|()| header));
    Ok(TableLayout {
        separator: *separator,
        header: header.map_err(|why| refusal(source, row, &why))?,
        padding: row.padding.clone(),
        line,
        notes,
        objection: follows_records.then(|| {
            let cause = "this is the header, but the rows above it look like records".to_owned();
            Doubt::Title.at(line, cause, "move the header above them")
        }),
    })
}

/// Returns the headings without spaces. Required ones get the letter case in which they were asked
/// for, so that whole records are the same as those of a file that spells them so.
fn column_names(
    row: &CsvRow,
    required: &RequiredFields<'_>,
    notes: &mut Vec<String>,
) -> Result<Vec<String>, String> {
    let headings: Vec<&str> = row.fields.iter().map(|own| names::trim(own)).collect();
    let mut header: Vec<String> = headings.iter().map(|own| (*own).to_owned()).collect();
    for name in required.names.iter().map(|name| names::trim(name)) {
        let own = names::find(name, &headings)?;
        if required
            .names
            .iter()
            .any(|other| is_same_trimmed(own, other))
        {
            continue;
        }
        notes.push(format!("the column {own:?} is read as {name:?}"));
        for column in header.iter_mut().filter(|column| is_same(column, own)) {
            name.clone_into(column);
        }
    }
    Ok(header)
}

fn refusal(source: &SourceFile, row: &CsvRow, why: &str) -> anyhow::Error {
    anyhow!(
        "{}:{}: {why}; nothing was imported",
        source.file.display(),
        row.line
    )
}

/// Returns the separators to try, starting with the format's own.
fn separators(format: Format) -> Vec<char> {
    let others = [',', ';', '\t', '|'].into_iter();
    let others = others.filter(|other| *other != default_separator(format));
    [default_separator(format)]
        .into_iter()
        .chain(others)
        .collect()
}

fn default_separator(format: Format) -> char {
    if format == Format::Tsv { '\t' } else { ',' }
}

/// Refuses a header in which two imported columns have the same name.
fn check(header: &[String], required: &RequiredFields<'_>) -> Result<(), String> {
    let mut columns = BTreeMap::new();
    for (index, name) in header.iter().enumerate() {
        let same = columns.insert(String::from_iter(name.nfc()), index);
        let is_imported =
            required.all_columns || required.names.iter().any(|own| is_same_trimmed(own, name));
        if let Some(first) = same.filter(|_| is_imported && !name.is_empty()) {
            return Err(format!(
                "columns {} and {} are both called {name:?}: rename one of them",
                first + 1,
                index + 1
            ));
        }
    }
    Ok(())
}

/// The header is looked for among the first rows, and then among many more.
const NEAR_ROWS: usize = 20;
const MAX_HEADER_ROW: usize = 1_000;
/// How many rows of a title may have the width of the table, such as `Account;1234`.
const MAX_WIDE_TITLES: usize = 10;
/// The advice for a file that is read as an export because no option names its key.
pub(super) const NO_EXPORT: &str = "for a file from `export --redis`, pass --redis. For a file \
    that is not an export, name the field that holds the key with --key-field";

#[cfg(test)]
mod tests;
