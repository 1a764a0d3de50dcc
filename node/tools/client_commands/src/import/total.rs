//! Recognises a last row that sums up the others, as spreadsheets often have.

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
}

impl TotalFinder {
    pub(super) fn handle_record(&mut self, line: u64, record: Record, plan: &ImportPlan) {
        let before = self.last.replace((line, record));
        if let Some(number) = before.and_then(|(_, record)| number(&record, plan)) {
            self.sum += number;
            self.summed += 1;
        }
    }

    /// Returns the line of the last record and a warning, if that record looks like a total.
    pub(super) fn warning(self, plan: &ImportPlan) -> Option<(u64, String)> {
        let (line, record) = self.last.filter(|_| !plan.is_export())?;
        let key = plan.key.key(&record).ok()?;
        let key = String::from_utf8_lossy(&key.partition);
        let name = key.trim().trim_end_matches(':').to_lowercase();
        // With fewer numbers, such as 1, 2 and 3, this is too often a coincidence.
        let is_sum = number(&record, plan).is_some_and(|number| {
            self.summed >= 3 && number != 0.0 && (number - self.sum).abs() <= number.abs() * 1e-12
        });
        (is_sum || NAMES.contains(&name.as_str())).then(|| {
            let warning = format!(
                "the last record, {key:?}, looks like the total of the others. It is imported like \
                 any other record: if it is not data, remove that key from the bucket"
            );
            (line, warning)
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
