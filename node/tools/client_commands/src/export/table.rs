//! Export records as rows of a table, for kinds that fit into columns.

use anyhow::{Context, bail};
use csv::QuoteStyle;

use super::formulas::{self, ESCAPED, ESCAPED_CELLS, has_formula};
use super::record::{ExportRecord, format_time};
use crate::exit::UsageError;
use starling::Kind;
use starling::wire::{Edit, Mutation};

/// The columns of an exported table.
pub(crate) const COLUMNS: [&str; 5] = ["key", "sort", "kind", "value", "expires"];

/// How a table is written.
#[derive(Debug, Clone, Copy)]
pub(super) struct TableFormat {
    pub(super) separator: u8,
    pub(super) escapes: Escapes,
}

/// Whether cells that would run as formulas get an apostrophe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Escapes {
    Always,
    /// The export looks for a formula first, and changes this to `Always` if it finds one.
    /// Otherwise the table has no column of escapes, and cannot take a formula later.
    IfNeeded,
    Never,
}

/// A formula was written to the bucket after the export had found none.
#[derive(Debug, thiserror::Error)]
#[error(
    "a cell would run as a formula, and none did when the header was written: export again with \
     --escape-formulas and --restart"
)]
pub(super) struct LateFormula;

/// Formatted lines of an export, with their line feeds.
#[derive(Debug)]
pub(super) struct Lines {
    pub(super) bytes: Vec<u8>,
    /// How many of their cells would run as formulas.
    pub(super) formulas: u64,
}

impl TableFormat {
    /// Returns whether a spreadsheet may run a cell with these bytes.
    pub(super) fn runs(self, cell: &[u8]) -> bool {
        str::from_utf8(cell).is_ok_and(|cell| has_formula(cell, self.separator))
    }

    /// Returns whether a spreadsheet may run one of the cells that an edit becomes.
    pub(super) fn runs_edit(self, edit: &Edit) -> bool {
        match &edit.mutation {
            Mutation::Put(value) | Mutation::PutDefault(value) => self.runs(value),
            Mutation::Add(all) | Mutation::Insert { items: all, .. } => {
                all.iter().any(|one| self.runs(one))
            }
            _ => false,
        }
    }

    fn is_escaped(self) -> bool {
        self.escapes == Escapes::Always
    }
}

/// Refuses kinds whose keys do not fit into one column.
pub(super) fn check(kind: Kind) -> Result<(), UsageError> {
    match kind {
        Kind::Map => Err(UsageError(format!(
            "a {kind} cannot be represented in a table; nothing was exported: use --format jsonl, \
             or add --records for plain records",
        ))),
        Kind::Sketch => Err(UsageError(format!(
            "a {kind} cannot be represented in a table; nothing was exported: use --format jsonl",
        ))),
        _ => Ok(()),
    }
}

/// Formats the header row.
pub(super) fn header(format: TableFormat) -> anyhow::Result<Lines> {
    let escaped = format.is_escaped().then_some(ESCAPED);
    let headings = COLUMNS.into_iter().chain(escaped).map(str::to_owned);
    lines(format, [headings.collect()])
}

/// Formats a record: one row for each value, element or item.
pub(super) fn record_rows(record: &ExportRecord, format: TableFormat) -> anyhow::Result<Lines> {
    if record.is_sibling {
        bail!(
            "the key {} has siblings, which a table cannot represent; the keys before it were \
             exported: use --format jsonl, or merge the siblings",
            record.key
        );
    }
    // An import would take the one time in a row for that of the element.
    if record.key_expires_ms.is_some() && record.has_elements() {
        bail!(
            "the {} {} expires as a whole, which a table cannot represent; the keys before it \
             were exported: use --format jsonl",
            record.kind,
            record.key
        );
    }
    let text = |bytes: &[u8]| {
        let text = String::from_utf8(bytes.to_vec());
        text.with_context(|| {
            let key = &record.key;
            format!(
                "the key {key} contains bytes that are not text; the keys before it were exported: \
                 use --format jsonl"
            )
        })
    };
    let mut values = Vec::new();
    for edit in &record.edits {
        match &edit.mutation {
            Mutation::Put(value) | Mutation::PutDefault(value) => values.push(text(value)?),
            Mutation::Increment(number) | Mutation::Offer(number) => {
                values.push(number.to_string());
            }
            Mutation::Switch(is_on) => values.push(is_on.to_string()),
            Mutation::Add(all) | Mutation::Insert { items: all, .. } => {
                for one in all {
                    values.push(text(one)?);
                }
            }
            // An export contains no removals, and the key's expiry belongs to its record.
            Mutation::Delete | Mutation::Remove(_) | Mutation::Expire(_) => {}
        }
    }
    let key = text(&record.key.partition)?;
    let sort = text(&record.key.sort)?;
    let expires = record.gone_at_ms().map(format_time).unwrap_or_default();
    let kind = record.kind.name().to_owned();
    let row = |value| {
        let mut cells = vec![
            key.clone(),
            sort.clone(),
            kind.clone(),
            value,
            expires.clone(),
        ];
        if format.is_escaped() {
            formulas::escape_key_row(&mut cells, format.separator);
        }
        cells
    };
    lines(format, values.into_iter().map(row))
}

/// Formats the header of a table of plain records.
pub(super) fn plain_header(format: TableFormat, columns: &[String]) -> anyhow::Result<Lines> {
    if !format.is_escaped() {
        return lines(format, [columns.to_vec()]);
    }
    let headings = columns.iter().map(|it| formulas::escape_heading(it));
    lines(format, [headings.chain([ESCAPED_CELLS.into()]).collect()])
}

/// Formats a row of a table of plain records.
pub(super) fn plain_row(
    format: TableFormat,
    columns: &[String],
    mut cells: Vec<String>,
) -> anyhow::Result<Lines> {
    if format.is_escaped() {
        formulas::escape_plain_row(&mut cells, columns, format.separator);
    }
    lines(format, [cells])
}

fn lines(
    format: TableFormat,
    rows: impl IntoIterator<Item = Vec<String>>,
) -> anyhow::Result<Lines> {
    let (mut bytes, mut formulas) = (Vec::new(), 0);
    for row in rows {
        let running = row.iter().filter(|it| has_formula(it, format.separator));
        formulas += running.count() as u64;
        let style = match format.escapes {
            Escapes::Always => QuoteStyle::Always,
            Escapes::IfNeeded if formulas > 0 => bail!(LateFormula),
            Escapes::IfNeeded if begins_like_a_sum(&row) => QuoteStyle::Always,
            Escapes::IfNeeded | Escapes::Never => QuoteStyle::Necessary,
        };
        let mut writer = csv::WriterBuilder::new()
            .delimiter(format.separator)
            .quote_style(style)
            .buffer_capacity(ROW_BUFFER)
            .from_writer(&mut bytes);
        writer.write_record(row)?;
        writer.flush()?;
    }
    Ok(Lines { bytes, formulas })
}

/// Where the comma is the decimal mark, the cells `-1` and `5+A1` are read as `-1,5+A1`.
fn begins_like_a_sum(row: &[String]) -> bool {
    matches!(row, [first, second, ..] if first.trim_start().starts_with(['+', '-'])
        && second.starts_with(|letter: char| letter.is_ascii_digit()))
}

const ROW_BUFFER: usize = 256;

#[cfg(test)]
mod tests {
    use super::{Escapes, LateFormula, TableFormat, plain_row};

    #[test]
    fn a_table_that_began_without_escapes_takes_no_formula() {
        let format = TableFormat {
            separator: b',',
            escapes: Escapes::IfNeeded,
        };
        let row = |cells: [&str; 2]| plain_row(format, &[], cells.map(str::to_owned).into());
        assert_eq!(row(["a", "-7"]).unwrap().bytes, b"a,-7\n");
        assert_eq!(row(["-1", "5+A1"]).unwrap().bytes, b"\"-1\",\"5+A1\"\n");
        assert!(row(["a", "b;=1"]).unwrap_err().is::<LateFormula>());
    }
}
