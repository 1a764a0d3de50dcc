//! Recognises a last row that sums up the others, as spreadsheets often have.

use super::doubt::{Doubt, Objection};
use super::names::quote;
use super::plan::{ImportPlan, ValueSpec};
use super::record::Record;

/// Follows the records of a file.
#[derive(Debug, Default)]
pub(super) struct TotalFinder {
    /// The latest record, and its line.
    last: Option<(u64, Record)>,
    /// The sum of the values before it, and how many they are.
    sum: f64,
    summed: u64,
    has_several: bool,
}

impl TotalFinder {
    pub(super) fn handle_record(&mut self, line: u64, record: Record, plan: &ImportPlan) {
        let before = self.last.replace((line, record));
        self.has_several = before.is_some();
        if let Some(number) = before.and_then(|(_, record)| number(&record, plan)) {
            self.sum += number;
            self.summed += 1;
        }
    }

    /// Objects to a last record that looks like a total.
    pub(super) fn objection(self, plan: &ImportPlan) -> Option<Objection> {
        let (line, record) = self.last.filter(|_| self.has_several)?;
        // The label of a total may be in another column, so that its key is empty.
        let key = plan.key.key(&record).ok();
        let key = key.as_ref().map(|key| &key.partition[..]);
        let key = String::from_utf8_lossy(key.unwrap_or_default());
        let name = key.trim().trim_end_matches(':').to_lowercase();
        // With fewer numbers, such as 1, 2 and 3, this is too often a coincidence.
        let is_sum = number(&record, plan).is_some_and(|number| {
            self.summed >= 3 && number != 0.0 && (number - self.sum).abs() <= number.abs() * 1e-12
        });
        // Programs that write JSON add no totals without naming them.
        ((is_sum && record.json().is_none()) || NAMES.contains(&name.as_str())).then(|| {
            let key = quote(&key);
            let cause =
                format!("the last record, with the key {key}, looks like the total of the others");
            Doubt::Total.at(line, cause, "add --skip-footer 1 to leave it out")
        })
    }
}

fn number(record: &Record, plan: &ImportPlan) -> Option<f64> {
    match &plan.value {
        ValueSpec::Field(name) => record.field(name).ok()?.trim().parse().ok(),
        ValueSpec::Record | ValueSpec::One | ValueSpec::Exported | ValueSpec::Document(_) => None,
    }
}

const NAMES: [&str; 4] = ["total", "totals", "grand total", "sum"];
