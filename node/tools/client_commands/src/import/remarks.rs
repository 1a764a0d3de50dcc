//! Collects what the user should know about how the records of a file are read.

use std::collections::BTreeSet;
use std::path::Path;

use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::csv::BACKSLASH_ESCAPES;
use super::document::{FieldTypes, TypeSummary, path_of};
use super::duplicates::Duplicates;
use super::plan::ImportPlan;
use super::record::Record;
use super::total::TotalFinder;
use crate::text::shell_word;

/// Follows the records of a file.
#[derive(Debug)]
pub(super) struct RemarkFinder {
    duplicates: Duplicates,
    total: TotalFinder,
    /// The first warning of each sort, with its line.
    notation: Option<(u64, String)>,
    object_as_key: Option<(u64, String)>,
    escaped_quote: Option<(u64, String)>,
    /// `None` unless JSON records become documents.
    types: Option<FieldTypes>,
    dotted_columns: BTreeSet<String>,
}

/// What there is to say about a file.
#[derive(Debug, Clone, Default)]
pub(super) struct Remarks {
    /// Possible mistakes that do not stop the import. They are printed before the first write.
    pub(super) warnings: Vec<String>,
    /// Whether no two records have the same key.
    pub(super) has_unique_keys: bool,
    duplicates: u64,
    types: Option<TypeSummary>,
    /// The columns that become fields of nested maps.
    nested_columns: Vec<String>,
}

impl RemarkFinder {
    pub(super) fn new() -> Self {
        Self {
            duplicates: Duplicates::new(),
            total: TotalFinder::default(),
            notation: None,
            object_as_key: None,
            escaped_quote: None,
            types: None,
            dotted_columns: BTreeSet::new(),
        }
    }

    pub(super) fn handle_record(&mut self, line: u64, record: Record, plan: &ImportPlan) {
        if plan.effect_of_duplicates().is_some()
            && let Ok(key) = plan.key.key(&record)
        {
            self.duplicates.handle_key(line, &key);
        }
        if self.object_as_key.is_none() && !plan.is_export() {
            self.object_as_key = plan.key.object_warning(&record).map(|it| (line, it));
        }
        if self.escaped_quote.is_none() && !plan.is_export() {
            self.escaped_quote = escape_warning(&record).map(|it| (line, it));
        }
        if let Some(document) = plan.document() {
            if self.notation.is_none() {
                self.notation = document.notation_warning(&record).map(|it| (line, it));
            }
            if record.json().is_some() && plan.convert(&record).is_ok() {
                document.note_types(&record, self.types.get_or_insert_default());
            }
            let headings = record.filled_cells().map(|(heading, _)| heading);
            let dotted = headings.filter(|heading| heading.contains('.'));
            self.dotted_columns.extend(dotted.map(str::to_owned));
        }
        self.total.handle_record(line, record, plan);
    }

    pub(super) fn finish(self, file: &Path, plan: &ImportPlan) -> Remarks {
        let file = file.display();
        let at_lines = [
            self.object_as_key,
            self.escaped_quote,
            self.notation,
            self.total.warning(plan),
        ];
        let at_lines = at_lines.into_iter().flatten();
        let effect = plan.effect_of_duplicates();
        let duplicates = effect.and_then(|effect| self.duplicates.warning(effect));
        let columns = self.dotted_columns.into_iter();
        Remarks {
            warnings: at_lines
                .map(|(line, warning)| format!("{file}:{line}: {warning}"))
                .chain(duplicates.map(|warning| format!("{file}: {warning}")))
                .collect(),
            has_unique_keys: self.duplicates.are_ruled_out(),
            duplicates: self.duplicates.count(),
            types: self.types.as_ref().map(FieldTypes::summary),
            nested_columns: columns.filter(|it| path_of(it).len() > 1).collect(),
        }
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
                true => "warning: documents do not store JSON types; to get them back",
                false => "to get the records back",
            };
            notes.push(format!(
                "{purpose}: starling export {bucket} {}",
                words.join(" ")
            ));
        }
        if !self.mixed_fields().is_empty() {
            notes.push(format!(
                "these fields had several types, or strings among more than 2,000 different \
                 members, so that values come back as strings: {}. To keep the types, import them \
                 with --whole-field",
                listed(self.mixed_fields())
            ));
        }
        notes
    }

    /// Adds the same facts to a summary in JSON.
    pub(super) fn add_to(&self, summary: &mut Value) {
        summary["duplicates"] = json!(self.duplicates);
        summary["nested_columns"] = json!(self.nested_columns);
        summary["export_options"] = json!(self.export_options());
        summary["mixed_fields"] = json!(self.mixed_fields());
    }

    /// Returns the options with which an export gives the records of a JSON file.
    fn export_options(&self) -> Option<Vec<&str>> {
        let fields = self.types.as_ref()?.json_fields.iter();
        let fields = fields.flat_map(|field| ["--json-field", field]);
        Some(
            ["--records", "--no-key"]
                .into_iter()
                .chain(fields)
                .collect(),
        )
    }

    fn mixed_fields(&self) -> &[String] {
        self.types.as_ref().map_or(&[], |types| &types.mixed_fields)
    }
}

/// Returns a warning if a cell has a backslash before a quote, other than in JSON.
fn escape_warning(record: &Record) -> Option<String> {
    let is_json = |cell| serde_json::from_str::<IgnoredAny>(cell).is_ok();
    let mut cells = record.filled_cells();
    let (heading, _) = cells.find(|(_, cell)| cell.contains("\\\"") && !is_json(cell))?;
    Some(format!(
        "the column {heading} keeps its backslash; {BACKSLASH_ESCAPES}"
    ))
}

fn listed(names: &[String]) -> String {
    let shown = Vec::from_iter(names.iter().take(MAX_LISTED).map(|it| format!("\"{it}\"")));
    match names.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

const MAX_LISTED: usize = 50;
