//! Collects what speaks against the import of a file, and what the user should know after it.

use std::collections::BTreeSet;

use anyhow::Context;
use serde_json::{Value, json};

use super::conversion::Conversions;
use super::document::{FieldTypes, TypeSummary, path_of};
use super::doubt::{Doubt, Objection, option};
use super::duplicates::{Duplicates, Repeats};
use super::kinds::KindFinder;
use super::names::quote;
use super::notation::NotationFinder;
use super::plan::ImportPlan;
use super::record::Record;
use super::sort_keys::SortKeyFinder;
use super::total::TotalFinder;
use crate::export::ExportRecord;
use crate::text::shell_word;

/// Follows the records of a file.
#[derive(Debug)]
pub(super) struct RemarkFinder {
    duplicates: Duplicates,
    total: TotalFinder,
    notation: NotationFinder,
    sort_keys: Option<SortKeyFinder>,
    kinds: KindFinder,
    object_as_key: Option<Objection>,
    /// `None` unless JSON records become documents.
    types: Option<FieldTypes>,
    dotted_columns: BTreeSet<String>,
    counts_again: bool,
}

/// What there is to say about a file.
#[derive(Debug, Clone, Default)]
pub(super) struct Remarks {
    /// The records with the key of an earlier one, unless they add up.
    pub(super) repeats: Repeats,
    /// Whether a second import would add to the first one.
    pub(super) counts_again: bool,
    /// Whether only the stored document can tell the kind of some field.
    pub(super) has_untyped_field: bool,
    types: Option<TypeSummary>,
    /// Whether the records have their keys only in `_key`, as an export writes them.
    is_of_export: bool,
    /// The columns that become fields of nested maps.
    nested_columns: Vec<String>,
}

impl RemarkFinder {
    pub(super) fn new(conversions: &Conversions, plan: &ImportPlan) -> Self {
        Self {
            duplicates: Duplicates::new(),
            total: TotalFinder::default(),
            notation: NotationFinder::new(conversions),
            sort_keys: SortKeyFinder::new(&plan.key, conversions),
            kinds: KindFinder::default(),
            object_as_key: None,
            types: None,
            dotted_columns: BTreeSet::new(),
            counts_again: false,
        }
    }

    /// Follows the write of a valid record.
    pub(super) fn handle_write(
        &mut self,
        number: u64,
        line: u64,
        record: &Record,
        write: &ExportRecord,
        plan: &ImportPlan,
    ) -> anyhow::Result<()> {
        self.counts_again |= plan.counts_again(write);
        self.kinds.handle_write(line, record, write, plan);
        if let Some(sort_keys) = &mut self.sort_keys {
            sort_keys.handle_key(line, &write.key);
        }
        if plan.needs_own_key() && !write.is_sibling {
            let handled = self.duplicates.handle_key(number, &write.key);
            handled.context(NO_TEMPORARY_FILE)?;
        }
        if let Some(document) = plan.document() {
            if record.json().is_some() {
                document.note_types(record, plan.shape(), self.types.get_or_insert_default());
            }
            let headings = record.filled_cells().map(|(heading, _)| heading);
            let dotted = headings.filter(|heading| heading.contains('.'));
            self.dotted_columns.extend(dotted.map(str::to_owned));
        }
        Ok(())
    }

    /// Follows a record of a file that is no export, even an invalid record.
    pub(super) fn handle_record(&mut self, line: u64, record: Record, plan: &ImportPlan) {
        if self.object_as_key.is_none() {
            self.object_as_key = plan.key.objection(line, &record);
        }
        self.notation.handle_record(line, &record, plan);
        self.total.handle_record(line, record, plan);
    }

    pub(super) fn finish(self, plan: &ImportPlan) -> anyhow::Result<(Remarks, Vec<Objection>)> {
        let columns = self.dotted_columns.into_iter();
        let remarks = Remarks {
            repeats: self.duplicates.finish().context(NO_TEMPORARY_FILE)?,
            counts_again: self.counts_again,
            has_untyped_field: self.kinds.has_untyped_field,
            types: self.types.as_ref().map(FieldTypes::summary),
            is_of_export: plan.key.is_of_export(),
            nested_columns: columns.filter(|it| path_of(it).len() > 1).collect(),
        };
        let mixed = remarks.mixed_fields();
        let whole = |field: &String| option("--whole-field", field);
        let mixed = (!mixed.is_empty()).then(|| Objection {
            line: None,
            doubt: Some(Doubt::MixedTypes),
            cause: format!(
                "these fields have strings and other values, or strings among more than 2,000 \
                 different members, so that all of their values would come back as strings: {}",
                listed(mixed)
            ),
            remedy: "pass them to --whole-field, which keeps the types".to_owned(),
            options: Some(Vec::from_iter(mixed.iter().map(whole)).join(" ")),
        });
        let order = self.sort_keys.and_then(SortKeyFinder::objection);
        let others = [self.object_as_key, order, self.total.objection(plan), mixed];
        let objections = self
            .notation
            .objections()
            .chain(self.kinds.objections())
            .chain(others.into_iter().flatten());
        Ok((remarks, objections.collect()))
    }
}

impl Remarks {
    /// Returns the notes that follow the summary of an import.
    pub(super) fn notes(&self, bucket: &str) -> Vec<String> {
        let mut notes = Vec::new();
        if !self.nested_columns.is_empty() {
            notes.push(format!(
                "these columns were split at their dots into nested fields: {}. To keep a dot in \
                 a name, write \\. in the heading",
                listed(&self.nested_columns)
            ));
        }
        if let Some(options) = self.export_options() {
            let words = Vec::from_iter(options.into_iter().map(shell_word));
            let purpose = match words.iter().any(|word| word == "--json-field") {
                true => "documents do not store JSON types; to get them back",
                false => "to get the records back",
            };
            notes.push(format!(
                "{purpose}: starling export {bucket} {}",
                words.join(" ")
            ));
        }
        notes
    }

    /// Adds the same facts to a summary in JSON.
    pub(super) fn add_to(&self, summary: &mut Value) {
        summary["duplicates"] = json!(self.repeats.count);
        summary["nested_columns"] = json!(self.nested_columns);
        summary["export_options"] = json!(self.export_options());
        summary["mixed_fields"] = json!(self.mixed_fields());
    }

    /// Returns the options with which an export gives the records of a JSON file.
    fn export_options(&self) -> Option<Vec<&str>> {
        let fields = self.types.as_ref()?.json_fields.iter();
        let fields = fields.flat_map(|field| ["--json-field", field]);
        let key = (!self.is_of_export).then_some("--no-key");
        Some(["--records"].into_iter().chain(key).chain(fields).collect())
    }

    fn mixed_fields(&self) -> &[String] {
        self.types.as_ref().map_or(&[], |types| &types.mixed_fields)
    }
}

fn listed(names: &[String]) -> String {
    let shown = Vec::from_iter(names.iter().take(MAX_LISTED).map(|it| quote(it)));
    match names.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

const NO_TEMPORARY_FILE: &str = "the keys of this large file could not be compared in temporary \
    files; nothing was imported: set TMPDIR to a folder with 24 free bytes for each record";
const MAX_LISTED: usize = 50;
