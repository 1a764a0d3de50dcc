//! Keeps a spreadsheet from running the cells of an exported table, in a way that an import undoes.
//!
//! A spreadsheet runs a cell such as `=1+1` as a formula, also in quotes. An apostrophe in front
//! makes it text. A spreadsheet that expects another separator than the table's does not see the
//! quotes either, and finds a formula in `late;=1+1`, or after a line break. So such a formula gets
//! an apostrophe too: `late;'=1+1`.
//!
//! A further column lists the cells of its row that begin with an added apostrophe, and ends with
//! `(inside)` if the row has added apostrophes inside of cells. In plain records and inside of
//! cells, a formula that has apostrophes already gets one more, so the escapes are unambiguous.

use super::table::COLUMNS;

/// The column of escapes in a table of keys.
pub(super) const ESCAPED: &str = "escaped";

/// The same column in a table of plain records, whose other columns may have any name.
pub(super) const ESCAPED_CELLS: &str = "_escaped";

/// Undoes the escapes in the rows of a table. People add and move columns, so the column of escapes
/// may be anywhere.
#[derive(Debug)]
pub(crate) struct Unescaper {
    /// The place of the column of escapes.
    list_at: usize,
    /// The other headings, as the file has them.
    headings: Vec<String>,
    has_plain_records: bool,
}

impl Unescaper {
    /// Returns `None` if the table has no escapes. Otherwise undoes those of the header.
    pub(crate) fn of_header(header: &mut Vec<String>) -> Option<Self> {
        let place = |name: &str| header.iter().position(|own| own.eq_ignore_ascii_case(name));
        let has_keys = COLUMNS.iter().all(|name| place(name).is_some());
        let of_records = header.iter().position(|own| own == ESCAPED_CELLS);
        let list_at = of_records.or_else(|| place(ESCAPED).filter(|_| has_keys))?;
        header.remove(list_at);
        let headings = header.clone();
        if of_records.is_some() {
            for heading in header {
                *heading = unescape_inside(heading);
                unescape_start(heading);
            }
        }
        Some(Self {
            list_at,
            headings,
            has_plain_records: of_records.is_some(),
        })
    }

    /// Undoes the escapes of a row, and removes the cell that lists them.
    pub(crate) fn unescape(&self, cells: &mut Vec<String>) {
        // A row that is too short has to stay too short.
        let Some(last) = cells.len().checked_sub(1) else {
            return;
        };
        let list = cells.remove(self.list_at.min(last));
        for (at, (cell, heading)) in cells.iter_mut().zip(&self.headings).enumerate() {
            if list.ends_with(INSIDE) {
                *cell = unescape_inside(cell);
            }
            if self.has_plain_records {
                // A column before the list may have been renamed. One after it was added or moved.
                if at < self.list_at || list.contains(heading.as_str()) {
                    unescape_start(cell);
                }
            } else if cell.starts_with('\'')
                && list.split(' ').any(|it| it.eq_ignore_ascii_case(heading))
            {
                cell.remove(0);
            }
        }
    }
}

/// Returns whether a spreadsheet may run a cell, or a part of it, in a table with this separator.
pub(super) fn has_formula(cell: &str, separator: u8) -> bool {
    is_formula(cell) || has_formula_inside(cell, separator)
}

/// Escapes a row of a table of keys, and adds the cell that lists the escapes.
pub(super) fn escape_key_row(cells: &mut Vec<String>, separator: u8) {
    let mut escaped = Vec::new();
    for (cell, column) in cells.iter_mut().zip(COLUMNS) {
        if is_formula(cell) {
            cell.insert(0, '\'');
            escaped.push(column);
        }
    }
    finish_row(cells, escaped.join(" "), separator);
}

/// Escapes a row of a table of plain records, and adds the cell that lists the escapes.
pub(super) fn escape_plain_row(cells: &mut Vec<String>, columns: &[String], separator: u8) {
    let mut escaped = Vec::new();
    for (cell, column) in cells.iter_mut().zip(columns) {
        if escape_start(cell) {
            escaped.push(escape_heading(column));
        }
    }
    finish_row(cells, escaped.join(" "), separator);
}

/// Returns a heading of a table of plain records with its escapes.
pub(super) fn escape_heading(column: &str) -> String {
    let mut heading = column.to_owned();
    escape_start(&mut heading);
    escape_inside(&heading)
}

fn finish_row(cells: &mut Vec<String>, mut list: String, separator: u8) {
    // A list can also end with the word because a column has that name.
    if list.ends_with(INSIDE) || cells.iter().any(|it| has_formula_inside(it, separator)) {
        for cell in cells.iter_mut() {
            *cell = escape_inside(cell);
        }
        list = format!("{list} {INSIDE}").trim_start().to_owned();
    }
    // Harmless headings such as `-` and `x` can add up to a formula.
    if has_formula(&list, separator) {
        list = escape_heading(&list);
    }
    cells.push(list);
}

/// Gives a cell of a plain record an apostrophe if it needs one. Returns whether it did.
fn escape_start(cell: &mut String) -> bool {
    let is_needed = is_formula(cell.trim_start_matches('\''));
    if is_needed {
        cell.insert(0, '\'');
    }
    is_needed
}

fn unescape_start(cell: &mut String) {
    if cell.starts_with('\'') && is_formula(cell.trim_start_matches('\'')) {
        cell.remove(0);
    }
}

fn escape_inside(cell: &str) -> String {
    change_inner_formulas(cell, |piece, text| text.extend(["'", piece]))
}

fn unescape_inside(cell: &str) -> String {
    change_inner_formulas(cell, |piece, text| {
        text.push_str(piece.strip_prefix('\'').unwrap_or(piece));
    })
}

/// Copies a cell, but lets `write` write the pieces after a separator that are formulas, with or
/// without apostrophes.
fn change_inner_formulas(cell: &str, write: impl Fn(&str, &mut String)) -> String {
    let mut text = String::with_capacity(cell.len());
    for (at, piece) in cell.split_inclusive(SEPARATORS).enumerate() {
        if at > 0 && begins_with_sign(piece.trim_start_matches('\'')) {
            write(piece, &mut text);
        } else {
            text.push_str(piece);
        }
    }
    text
}

/// A spreadsheet that splits CSV at commas sees the quotes around the cell. A tab always counts,
/// because it may be skipped as white space after another separator.
fn has_formula_inside(cell: &str, separator: u8) -> bool {
    let is_quoted = |before: &str| separator == b',' && before.ends_with(',');
    let pieces = || cell.split_inclusive(SEPARATORS);
    let mut pairs = pieces().zip(pieces().skip(1));
    pairs.any(|(before, piece)| !is_quoted(before) && begins_with_sign(piece))
}

/// A number is no exception here, because the piece may run on into the next cell.
fn begins_with_sign(piece: &str) -> bool {
    let is_skipped = |letter: char| letter == '"' || letter.is_whitespace();
    piece.trim_start_matches(is_skipped).starts_with(SIGNS)
}

/// Whether a spreadsheet may run a cell. Some skip white space first. A number with a sign is only
/// a number.
fn is_formula(cell: &str) -> bool {
    let text = cell.trim_start();
    let is_digits = |digits: &str| {
        digits
            .bytes()
            .all(|byte| byte.is_ascii_digit() || byte == b'.')
    };
    let is_number = text.strip_prefix(['+', '-']).is_some_and(is_digits);
    text.starts_with(SIGNS) && !is_number
}

/// Some spreadsheets accept the full-width signs of East Asian scripts.
const SIGNS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
/// Where a spreadsheet may begin a new cell.
const SEPARATORS: [char; 5] = [',', ';', '\t', '\n', '\r'];
const INSIDE: &str = "(inside)";

#[cfg(test)]
mod tests {
    use proptest::prelude::{Strategy, prop_assert, prop_assert_eq, proptest};

    use super::{
        COLUMNS, ESCAPED, ESCAPED_CELLS, Unescaper, escape_heading, escape_key_row,
        escape_plain_row, has_formula,
    };

    fn strings<const N: usize>(texts: [&str; N]) -> Vec<String> {
        texts.map(str::to_owned).into()
    }

    fn five_cells() -> impl Strategy<Value = Vec<String>> {
        proptest::collection::vec("([-=@1a'\",; \t\n]|\\(inside\\)){0,6}", 5)
    }

    #[test]
    fn formulas_are_told_from_numbers_and_text() {
        for cell in [
            "=1+1", "+A1", "-2+3", "@SUM(A1)", " =1", "\t=1", "\r=1", "＝1", "a;=1", "a\n=1",
            "a; \"=1", "a;-1",
        ] {
            assert!(has_formula(cell, b','), "{cell:?}");
        }
        for cell in ["", "-7", "+1.5", "-", "a=1", "'=1", "a@b", "a;b", "[1,-2]"] {
            assert!(!has_formula(cell, b','), "{cell:?}");
        }
        assert!(has_formula("a,=1", b'\t'));
    }

    #[test]
    fn apostrophes_stay_in_an_added_column_and_in_a_row_without_escapes_inside() {
        let mut header = strings(["new", "a", ESCAPED_CELLS, "remark"]);
        let unescaper = Unescaper::of_header(&mut header).unwrap();
        assert_eq!(header, ["new", "a", "remark"]);
        let mut row = strings(["x;'=1", "'=2", "a", "'=3"]);
        unescaper.unescape(&mut row);
        assert_eq!(row, ["x;'=1", "=2", "'=3"]);
        assert!(Unescaper::of_header(&mut strings(["key", ESCAPED])).is_none());
    }

    proptest! {
        #[test]
        fn escaped_rows_run_nothing_and_come_back(
            columns in five_cells(),
            cells in five_cells(),
            separator in proptest::sample::select(b",\t".as_slice()),
        ) {
            let mut of_keys = cells.clone();
            escape_key_row(&mut of_keys, separator);
            let mut plain = cells.clone();
            escape_plain_row(&mut plain, &columns, separator);
            let mut headings = Vec::from_iter(columns.iter().map(|it| escape_heading(it)));
            headings.push(ESCAPED_CELLS.to_owned());
            for cell in of_keys.iter().chain(&plain).chain(&headings) {
                prop_assert!(!has_formula(cell, separator), "{cell:?}");
            }
            Unescaper::of_header(&mut headings).unwrap().unescape(&mut plain);
            prop_assert_eq!((&headings, &plain), (&columns, &cells));
            let mut header = [strings(COLUMNS), strings([ESCAPED])].concat();
            Unescaper::of_header(&mut header).unwrap().unescape(&mut of_keys);
            prop_assert_eq!(of_keys, cells);
        }
    }
}
