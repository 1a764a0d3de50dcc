//! Finds numbers and booleans in a spreadsheet's notation, which no option has named.
//!
//! In a document, only a string could read `1,5` or `TRUE`. A counter would lack the record with
//! `1,250`. One such cell among texts is text itself, so the majority of a column decides.

use std::collections::BTreeMap;

use super::conversion::{Misfit, decimal};
use super::document::path_of;
use super::doubt::{Doubt, Objection};
use super::names::{is_same_trimmed, quote};
use super::number::whole_number_of_table;
use super::plan::ImportPlan;
use super::record::Record;
use crate::text::shell_word;
use starling::wire::ValueType::Text;

/// Follows the cells of a table.
#[derive(Debug, Default)]
pub(super) struct NotationFinder {
    columns: BTreeMap<String, Column>,
}

#[derive(Debug, Default)]
struct Column {
    /// How many more cells are numbers or booleans than are not.
    lead: i64,
    /// The objection to the first cell in another notation.
    first: Option<Objection>,
}

impl NotationFinder {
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
            let is_boolean = ["true", "false"].map(|word| cell.eq_ignore_ascii_case(word));
            let is_boolean = is_boolean.contains(&true) && is_register;
            let amount = decimal::parse(cell, None).map(|amount| amount.plain);
            let is_amount = matches!(amount, Ok(_) | Err(Misfit::Mark));
            let is_foreign = if needs_number {
                let is_fraction = amount.is_ok_and(|it| whole_number_of_table(&it).is_err());
                is_amount && !is_fraction && whole_number_of_table(cell).is_err()
            } else {
                (is_amount && cell.contains(',')) || (is_boolean && cell != cell.to_lowercase())
            };
            let column = self.columns.entry(heading.to_owned()).or_default();
            column.lead += if is_amount || is_boolean { 1 } else { -1 };
            if is_foreign && column.first.is_none() {
                let (sort, option) = match is_boolean {
                    true => ("boolean", "--boolean-field"),
                    false => ("number", "--decimal-field"),
                };
                let cause = format!(
                    "{} in the column {} would not be read as a {sort}",
                    quote(cell),
                    quote(heading)
                );
                let remedy = format!("if it is one, add {option} {}", shell_word(heading));
                column.first = Some(Doubt::Notation.at(line, cause, remedy));
            }
        }
    }

    pub(super) fn objections(self) -> impl Iterator<Item = Objection> {
        let columns = self.columns.into_values().filter(|it| it.lead >= 0);
        columns.filter_map(|column| column.first).take(MAX_SHOWN)
    }
}

const MAX_SHOWN: usize = 20;
