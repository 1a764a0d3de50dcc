//! Finds numbers and booleans in a spreadsheet's notation, which no option has named.
//!
//! In a document, only a string could read `1,5` or `TRUE`. A counter would lack the record with
//! `1,250`. One such cell among texts is text itself, so the majority of a column decides. The
//! `t` and `f` of PostgreSQL count only in a column without other text: `f` may stand beside `m`.

use std::collections::BTreeMap;

use super::conversion::readings::{Choice, Readings};
use super::conversion::{Conversions, Misfit, decimal};
use super::document::path_of;
use super::doubt::{Doubt, Objection, option};
use super::names::{is_same_trimmed, quote};
use super::number::whole_number_of_table;
use super::plan::ImportPlan;
use super::record::Record;
use starling::wire::ValueType::Text;

/// Follows the cells of a table.
#[derive(Debug)]
pub(super) struct NotationFinder {
    conversions: Conversions,
    columns: BTreeMap<String, Column>,
}

#[derive(Debug, Default)]
struct Column {
    /// How many cells are numbers or booleans, and how many are not.
    typed: u64,
    texts: u64,
    /// The line and the text of the first cell in another notation.
    first: Option<(u64, String)>,
    marks: Readings,
    /// Whether some amount does not show its decimal mark.
    needs_mark: bool,
}

impl NotationFinder {
    pub(super) fn new(conversions: &Conversions) -> Self {
        Self {
            conversions: conversions.clone(),
            columns: BTreeMap::new(),
        }
    }

    pub(super) fn handle_record(&mut self, line: u64, record: &Record, plan: &ImportPlan) {
        for (heading, cell) in record.filled_cells() {
            let cell = cell.trim();
            let needs_number = plan.needs_whole_number(heading);
            let is_register = plan.document().is_some_and(|document| {
                let is_text = plan.shape().at(&path_of(heading)).value_type() == Some(&Text);
                !is_text && document.names().all(|name| !is_same_trimmed(name, heading))
            });
            if !needs_number && !is_register {
                continue;
            }
            let is_boolean = is_boolean(cell) && is_register;
            let amount = decimal::parse(cell, None).map(|amount| amount.plain);
            let needs_mark = amount == Err(Misfit::Mark);
            let is_amount = amount.is_ok() || needs_mark;
            let is_foreign = if needs_number {
                let is_fraction = amount.is_ok_and(|it| whole_number_of_table(&it).is_err());
                is_amount && !is_fraction && whole_number_of_table(cell).is_err()
            } else {
                (is_amount && cell.contains(',')) || (is_boolean && cell.parse::<bool>().is_err())
            };
            let column = self.columns.entry(heading.to_owned()).or_default();
            column.typed += u64::from(is_amount || is_boolean);
            column.texts += u64::from(!is_amount && !is_boolean);
            column.needs_mark |= needs_mark;
            if is_amount && cell.contains(['.', ',']) {
                column.marks.note(Choice::Mark, cell);
            }
            if is_foreign {
                column.first.get_or_insert_with(|| (line, cell.to_owned()));
            }
        }
    }

    pub(super) fn objections(self) -> impl Iterator<Item = Objection> {
        let columns = self.columns.into_iter();
        let unnamed = columns.filter(move |(heading, _)| !self.conversions.has(heading));
        unnamed.filter_map(|(heading, column)| column.objection(&heading))
    }
}

impl Column {
    fn objection(self, heading: &str) -> Option<Objection> {
        let (line, cell) = self.first?;
        if self.texts > self.typed || (self.texts > 0 && is_letter(&cell)) {
            return None;
        }
        let (sort, options) = if is_boolean(&cell) {
            ("boolean", Some(option("--boolean-field", heading)))
        } else {
            let plain = (!self.needs_mark).then(|| option("--decimal-field", heading));
            ("number", self.marks.option(Choice::Mark, heading).or(plain))
        };
        let cause = format!(
            "{} in the column {} would not be read as a {sort}",
            quote(&cell),
            quote(heading)
        );
        let named = options
            .clone()
            .unwrap_or_else(|| Choice::Mark.both(heading));
        let objection = Doubt::Notation.at(line, cause, format!("if it is one, add {named}"));
        Some(objection.settled_by(options))
    }
}

fn is_boolean(cell: &str) -> bool {
    is_letter(cell) || cell.eq_ignore_ascii_case("true") || cell.eq_ignore_ascii_case("false")
}

fn is_letter(cell: &str) -> bool {
    matches!(cell, "t" | "f")
}
