//! Finds the header of a table, once, before anything is written.
//!
//! Spreadsheets separate fields by a character that depends on the language, and people put titles
//! above their tables. Both are accepted if the result is certain: the header is a row that
//! contains all required names, in any letter case and with any spaces around them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use anyhow::{anyhow, bail};
use unicode_normalization::UnicodeNormalization;

use super::csv::{CsvRow, Padding};
use super::names::{self, is_same, is_same_trimmed, is_similar, missing_field};
use super::source::SourceFile;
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
}

/// A row that may be the header, if the file has this separator.
struct Candidate {
    separator: char,
    row: CsvRow,
    /// Whether there is a title above it.
    has_title: bool,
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
        self.row
            .fields
            .iter()
            .filter(|field| !field.is_empty())
            .count()
    }
}

/// Finds the header of a table.
pub(super) fn find(
    source: &SourceFile,
    required: &RequiredFields<'_>,
) -> anyhow::Result<TableLayout> {
    let separators = match source.separator {
        Some(separator) => vec![separator],
        None => separators(source.format),
    };
    let mut candidates = Vec::new();
    // If no row is the header, the error is about the row with most of the names, not a title.
    let mut closest: Option<CsvRow> = None;
    let closeness = |row: &CsvRow| (required.count_in(row), row.fields.len());
    for separator in separators {
        let rows = first_rows(source, separator)?;
        if let Some(best) = rows
            .iter()
            .min_by_key(|row| Reverse(required.count_in(row)))
            && closest.as_ref().map(closeness) < Some(closeness(best))
        {
            closest = Some(best.clone());
        }
        // Excel can save the separator in a first line such as `sep=;`.
        let is_hint = |row: &CsvRow| row.fields.first().is_some_and(|f| f.starts_with("sep="));
        let starts_with_hint = rows.first().is_some_and(is_hint);
        for (index, row) in rows.into_iter().enumerate() {
            if required.missing_in(&row, is_similar).is_none() {
                let has_title = index > 0 && !starts_with_hint;
                candidates.push(Candidate {
                    separator,
                    row,
                    has_title,
                });
            }
        }
    }
    if let Some(header) = choose(source, &candidates, required)? {
        return layout(source, header, required);
    }
    let Some(closest) = closest else {
        // An empty file has no records. That is not an error.
        return Ok(TableLayout {
            separator: default_separator(source.format),
            header: Vec::new(),
            padding: Vec::new(),
            line: 1,
            notes: Vec::new(),
        });
    };
    let columns: Vec<&str> = closest.fields.iter().map(String::as_str).collect();
    let name = required
        .missing_in(&closest, is_similar)
        .unwrap_or_default();
    Err(refusal(source, &closest, &missing_field(name, &columns)))
}

/// Chooses the first row that has the names in the same letter case, or else the widest row.
fn choose<'a>(
    source: &SourceFile,
    candidates: &'a [Candidate],
    required: &RequiredFields<'_>,
) -> anyhow::Result<Option<&'a Candidate>> {
    let first_with = |is_match| {
        let mut all = candidates.iter();
        all.find(|candidate| required.missing_in(&candidate.row, is_match).is_none())
    };
    if source.is_verbatim {
        return Ok(first_with(is_same));
    }
    let Some(exact) = first_with(is_same_trimmed) else {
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
    } = found;
    let mut notes = Vec::new();
    let line = row.line;
    if *has_title {
        notes.push(format!(
            "the header is on line {line}; the lines above it are ignored"
        ));
    }
    if source.separator.is_none() && *separator != default_separator(source.format) {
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
    let header = if source.is_verbatim {
        Ok(row.fields.clone())
    } else {
        column_names(row, required, &mut notes)
    };
    let header = header.and_then(|header| check(&header, required).map(|()| header));
    Ok(TableLayout {
        separator: *separator,
        header: header.map_err(|why| refusal(source, row, &why))?,
        padding: row.padding.clone(),
        line,
        notes,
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

/// Reads the rows that may contain the header. Errors after them are reported later.
fn first_rows(source: &SourceFile, separator: char) -> anyhow::Result<Vec<CsvRow>> {
    let mut rows = source.rows(separator)?;
    let mut first = Vec::new();
    while first.len() < MAX_HEADER_ROW
        && let Ok(Some(row)) = rows.next_row()
    {
        first.push(row);
    }
    Ok(first)
}

/// The header must be among this many rows.
const MAX_HEADER_ROW: usize = 20;

#[cfg(test)]
mod tests;
