//! Finds the fields of a file that would get the wrong kind or type.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use super::doubt::{Doubt, Objection};
use super::plan::ImportPlan;
use super::record::Record;
use crate::export::ExportRecord;
use crate::text::shell_word;
use starling::wire::{KEY_MEMBER, SORT_MEMBER};

/// Follows the writes of a file.
#[derive(Debug, Default)]
pub(super) struct KindFinder {
    /// The first value of each field that does not fit the bucket's shape.
    misfits: BTreeMap<Vec<ByteBuf>, Objection>,
    /// The fields of exported records that may have had another kind, with their first lines.
    doubtful: BTreeMap<String, u64>,
    /// Whether only the stored document can tell the kind of some field.
    pub(super) has_untyped_field: bool,
}

impl KindFinder {
    pub(super) fn handle_write(
        &mut self,
        line: u64,
        record: &Record,
        write: &ExportRecord,
        plan: &ImportPlan,
    ) {
        let shape = plan.shape();
        for edit in &write.edits {
            self.has_untyped_field |= shape.at(&edit.path).kind().is_none();
            if let Err(misfit) = shape.check(edit)
                && self.misfits.len() < MAX_SHOWN
            {
                let objection = || {
                    let remedy = "correct the file, its options, or the shape";
                    Objection::at(line, misfit.to_string(), remedy)
                };
                self.misfits
                    .entry(edit.path.clone())
                    .or_insert_with(objection);
            }
        }
        if let Some(document) = plan.document().filter(|_| plan.key.is_of_export()) {
            for field in document.doubtful_registers(record, shape) {
                if self.doubtful.len() < MAX_SHOWN && ![KEY_MEMBER, SORT_MEMBER].contains(&&*field)
                {
                    self.doubtful.entry(field).or_insert(line);
                }
            }
        }
    }

    pub(super) fn objections(self) -> impl Iterator<Item = Objection> {
        let fields = Vec::from_iter(self.doubtful.keys().map(|field| shell_word(field)));
        let doubtful = self.doubtful.into_values().min().map(|line| {
            let cause = format!(
                "an exported record does not say whether these fields were counters, sets, lists \
                 or flags, and they would become registers: {}",
                fields.join(", ")
            );
            let remedy = "name them with --counter-field or --set-field, or declare all kinds with \
                          --shape";
            Doubt::Registers.at(line, cause, remedy)
        });
        self.misfits.into_values().chain(doubtful)
    }
}

/// The members of JSON records may be countless.
const MAX_SHOWN: usize = 200;
