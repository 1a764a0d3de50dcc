//! Finds the values of a file that an index of the bucket would skip.

use super::doubt::{Doubt, Objection};
use super::plan::ImportPlan;
use crate::export::ExportRecord;
use starling::wire::Misfit;
use starling::{Client, Error, ErrorKind, IndexDefinition, Kind};
use views::text::quantity;

/// The indexes of a bucket, and what each would skip.
pub(super) struct MisfitFinder<'a>(Vec<(&'a IndexDefinition, Option<Misfits>)>);

/// The records with a value that one index would skip.
struct Misfits {
    first_line: u64,
    first: Misfit,
    records: u64,
}

/// Returns the indexes of the bucket. A bucket that the import will create has none.
pub(super) async fn of_bucket(
    client: &Client,
    plan: &ImportPlan,
) -> Result<Vec<IndexDefinition>, Error> {
    if plan.kind != Kind::Map || client.topology().bucket(&plan.bucket).is_none() {
        return Ok(Vec::new());
    }
    match client.indexes(&plan.bucket).await {
        Err(error) if error.kind() == ErrorKind::UnknownBucket => Ok(Vec::new()),
        indexes => indexes,
    }
}

impl<'a> MisfitFinder<'a> {
    pub(super) fn new(indexes: &'a [IndexDefinition]) -> Self {
        Self(indexes.iter().map(|index| (index, None)).collect())
    }

    pub(super) fn handle_write(&mut self, line: u64, write: &ExportRecord) {
        for (index, misfits) in &mut self.0 {
            let mut edits = write.edits.iter();
            if let Some(first) = edits.find_map(|edit| index.misfit_of_edit(edit)) {
                let misfits = misfits.get_or_insert(Misfits {
                    first_line: line,
                    first,
                    records: 0,
                });
                misfits.records += 1;
            }
        }
    }

    pub(super) fn objections(self) -> impl Iterator<Item = Objection> {
        self.0.into_iter().filter_map(|(index, misfits)| {
            let misfits = misfits?;
            let cause = format!(
                "the field {} {}, so the index {} would skip values in {}",
                index.field,
                misfits.first,
                index.name,
                quantity(misfits.records, "record")
            );
            let remedy = match misfits.first {
                Misfit::Order { member: None, .. } => {
                    "correct the values, or convert them with --time-field or --decimal-field"
                }
                Misfit::Kind(Kind::Map) if !index.members().is_empty() => {
                    "pass the field to --whole-field"
                }
                _ => "correct the file or the options for that field, or drop the index",
            };
            Some(Doubt::SkippedValues.at(misfits.first_line, cause, remedy))
        })
    }
}
