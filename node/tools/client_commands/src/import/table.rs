//! Turns the rows below the header of a table into records.

use super::csv::{BACKSLASH_ESCAPES, CsvReader, CsvRow};
use super::dialect::{self, Dialect, DialectFinder};
use super::doubt::Objection;
use super::header::{self, RequiredFields};
use super::names::is_same_trimmed;
use super::reading::ReadOptions;
use super::record::Record;
use super::source::SourceFile;
use crate::export::{COLUMNS, Unescaper};

/// Reads the records of a table.
pub(super) struct TableReader {
    rows: CsvReader,
    header: Vec<String>,
    options: ReadOptions,
    /// Set if `export` has written the table, and escaped its formulas.
    unescaper: Option<Unescaper>,
    /// `None` if the file is empty or an export, whose dialect is known.
    dialect: Option<DialectFinder>,
    title: Option<Objection>,
}

/// A line, and its record or why it has none.
type RecordAtLine = (u64, Result<Record, String>);

impl TableReader {
    /// Finds the header, and returns remarks about it for the user.
    pub(super) fn open(
        source: &SourceFile,
        required: &RequiredFields<'_>,
    ) -> anyhow::Result<(Self, Vec<String>)> {
        let layout = header::find(source, required)?;
        let mut rows = source.rows(layout.separator, layout.line)?;
        let header_row = rows.next_row()?;
        rows.set_padding(layout.padding);
        let mut header = layout.header;
        let unescaper = Unescaper::of_header(&mut header);
        let has = |name: &str| header.iter().any(|own| own == name);
        let is_export = unescaper.is_some() || has("_key") || COLUMNS.into_iter().all(has);
        let is_imported = |own: &String| {
            required.all_columns || required.names.iter().any(|name| is_same_trimmed(own, name))
        };
        let dialect = header_row.filter(|_| !is_export).map(|row| {
            let imported = header.iter().map(is_imported).collect();
            DialectFinder::new(layout.separator, &row, imported)
        });
        let table = Self {
            rows,
            header,
            options: source.options.clone(),
            unescaper,
            dialect,
            title: layout.objection,
        };
        Ok((table, layout.notes))
    }

    /// Returns the next record with its line, or `None` at the end.
    pub(super) fn next(&mut self) -> anyhow::Result<Option<RecordAtLine>> {
        let Some(row) = self.rows.next_row()? else {
            return Ok(None);
        };
        if let Some(dialect) = &mut self.dialect {
            dialect.handle_row(&row, &self.options);
        }
        let (line, has_backslash_quote) = (row.line, row.has_backslash_quote);
        let explain = |why| match has_backslash_quote {
            true => format!("{why}; {BACKSLASH_ESCAPES}"),
            false => why,
        };
        Ok(Some((line, self.record(row).map_err(explain))))
    }

    fn record(&self, mut row: CsvRow) -> Result<Record, String> {
        if let Some(unescaper) = &self.unescaper {
            unescaper.unescape(&mut row.fields);
            // Such a table quotes all of its cells.
            row.quoted.fill(false);
        }
        let mut nulls = Vec::new();
        for ((cell, is_quoted), name) in row.fields.iter_mut().zip(row.quoted).zip(&self.header) {
            if (!is_quoted || self.options.null_in_quotes) && self.options.is_mark(cell) {
                cell.clear();
                nulls.push(name.clone());
            } else if self.options.dialect == Some(Dialect::Postgres) {
                *cell = dialect::unescape(cell)?;
            }
        }
        Ok(Record::from_row(&self.header, row.fields)?.with_nulls(nulls))
    }

    pub(super) fn is_export(&self) -> bool {
        self.dialect.is_none()
    }

    /// Returns why the rows so far may have been misread.
    pub(super) fn objections(self) -> Vec<Objection> {
        let of_dialect = self.dialect.into_iter().flat_map(DialectFinder::objections);
        self.title.into_iter().chain(of_dialect).collect()
    }
}
