//! Export records as rows of a table, for kinds that fit into columns.
//!
//! A spreadsheet runs a cell such as `=1+1` as a formula, also in quotes. On request, such cells
//! get an apostrophe in front, which makes them text. A further column names them, so that an
//! import can tell this apostrophe from one in the data.
//!
//! The headings of plain records are data too, so a list of them could be ambiguous. There, a
//! formula that has apostrophes already gets one more, and an import needs no list.

use anyhow::{Context, bail};
use csv::QuoteStyle;

use super::record::{ExportRecord, format_time};
use crate::exit::UsageError;
use starling::Kind;
use starling::wire::Mutation;

/// The columns of an exported table.
pub(crate) const COLUMNS: [&str; 5] = ["key", "sort", "kind", "value", "expires"];

/// The column that names the cells of its row that got an apostrophe.
pub(crate) const ESCAPED: &str = "escaped";

/// The same column in a table of plain records, whose other columns may have any name.
pub(crate) const ESCAPED_CELLS: &str = "_escaped";

/// How a table is written.
#[derive(Debug, Clone, Copy)]
pub(super) struct TableFormat {
    pub(super) separator: u8,
    /// Whether cells that would run as formulas get an apostrophe.
    pub(super) escapes_formulas: bool,
}

/// Formatted lines of an export, with their line feeds.
#[derive(Debug)]
pub(super) struct Lines {
    pub(super) bytes: Vec<u8>,
    /// How many of their cells would run as formulas.
    pub(super) formulas: u64,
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
    let mut writer = writer(format);
    let escaped = format.escapes_formulas.then_some(ESCAPED);
    writer.write_record(COLUMNS.into_iter().chain(escaped))?;
    Ok(Lines {
        bytes: writer.into_inner()?,
        formulas: 0,
    })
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
        [
            key.clone(),
            sort.clone(),
            kind.clone(),
            value,
            expires.clone(),
        ]
    };
    rows(format, values.into_iter().map(row))
}

/// Returns the text of a cell without the apostrophe that an export gave it. `escaped` is the row's
/// cell in the column [`ESCAPED`].
pub(crate) fn unescape<'a>(column: &str, cell: &'a str, escaped: &str) -> &'a str {
    let is_escaped = escaped.split(' ').any(|name| name == column);
    cell.strip_prefix('\'')
        .filter(|_| is_escaped)
        .unwrap_or(cell)
}

/// Formats a row of a table of plain records, or its header if there are no `cells`.
pub(super) fn plain_row(
    format: TableFormat,
    columns: &[String],
    cells: Option<Vec<String>>,
) -> anyhow::Result<Lines> {
    let is_header = cells.is_none();
    let mut cells = cells.unwrap_or_else(|| columns.to_vec());
    let mut formulas = 0;
    if format.escapes_formulas {
        let mut escaped = Vec::new();
        for (cell, column) in cells.iter_mut().zip(columns) {
            if escape(cell) {
                let mut heading = column.clone();
                escape(&mut heading);
                escaped.push(heading);
            }
        }
        let mut list = match is_header {
            true => ESCAPED_CELLS.to_owned(),
            false => escaped.join(" "),
        };
        if is_formula(&list) {
            list.insert(0, '\'');
        }
        cells.push(list);
    } else {
        formulas = cells.iter().map(|cell| u64::from(is_formula(cell))).sum();
    }
    let mut writer = writer(format);
    writer.write_record(cells)?;
    let bytes = writer.into_inner()?;
    Ok(Lines { bytes, formulas })
}

/// Gives a cell of a plain record an apostrophe if it needs one. Returns whether it did.
fn escape(cell: &mut String) -> bool {
    let is_needed = is_formula(cell.trim_start_matches('\''));
    if is_needed {
        cell.insert(0, '\'');
    }
    is_needed
}

/// Reverses the escapes of [`plain_row`], and removes the cell that lists them.
pub(crate) fn unescape_cells(cells: &mut Vec<String>) {
    cells.pop();
    for cell in cells {
        if cell.starts_with('\'') && is_formula(cell.trim_start_matches('\'')) {
            cell.remove(0);
        }
    }
}

fn rows(format: TableFormat, rows: impl Iterator<Item = [String; 5]>) -> anyhow::Result<Lines> {
    let mut writer = writer(format);
    let mut formulas = 0;
    for mut row in rows {
        let mut escaped = Vec::new();
        for (cell, column) in row
            .iter_mut()
            .zip(COLUMNS)
            .filter(|(cell, _)| is_formula(cell))
        {
            if format.escapes_formulas {
                cell.insert(0, '\'');
                escaped.push(column);
            } else {
                formulas += 1;
            }
        }
        let escaped = format.escapes_formulas.then(|| escaped.join(" "));
        writer.write_record(row.into_iter().chain(escaped))?;
    }
    Ok(Lines {
        bytes: writer.into_inner()?,
        formulas,
    })
}

fn writer(format: TableFormat) -> csv::Writer<Vec<u8>> {
    let mut builder = csv::WriterBuilder::new();
    if format.escapes_formulas {
        // Some spreadsheets split at several separators at once, and would find `=1` in `a;=1`.
        builder.quote_style(QuoteStyle::Always);
    }
    builder.delimiter(format.separator).from_writer(Vec::new())
}

/// Whether a spreadsheet may run a cell. Some skip white space first, and some accept the
/// full-width signs of East Asian scripts. A number with a sign is only a number.
fn is_formula(cell: &str) -> bool {
    let text = cell.trim_start();
    let is_digits = |digits: &str| {
        digits
            .bytes()
            .all(|byte| byte.is_ascii_digit() || byte == b'.')
    };
    let is_number = text.strip_prefix(['+', '-']).is_some_and(is_digits);
    text.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']) && !is_number
}

#[cfg(test)]
mod tests {
    use super::is_formula;

    #[test]
    fn formulas_are_told_from_numbers_and_text() {
        for cell in [
            "=1+1", "+A1", "-2+3", "@SUM(A1)", " =1", "\t=1", "\r=1", "＝1",
        ] {
            assert!(is_formula(cell), "{cell:?}");
        }
        for cell in ["", "-7", "+1.5", "-", "a=1", "'=1", "a@b"] {
            assert!(!is_formula(cell), "{cell:?}");
        }
    }
}
