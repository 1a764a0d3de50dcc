//! Checks the whole file before anything is written.
//!
//! After a correction, a file counts as a new one, and all of its records are written again. So
//! errors that concern the whole file must be found while nothing is in the cluster yet.

use anyhow::{anyhow, bail};

use super::document::DocumentSpec;
use super::envelope;
use super::header::RequiredFields;
use super::plan::ImportPlan;
use super::remarks::{RemarkFinder, Remarks};
use super::source::SourceFile;
use crate::export::{COLUMNS, ExportRecord};
use crate::format::Format;
use starling::Kind;

/// What the check of a file has found.
pub(super) struct Checked {
    /// The number of records.
    pub(super) count: u64,
    pub(super) remarks: Remarks,
}

/// Reads all records. `is_older_import` says that a release before 0.6.0 has written some of them.
///
/// # Errors
/// If the file cannot be read to its end, or if none of its records can be imported.
pub(super) fn check(
    source: &SourceFile,
    plan: &ImportPlan,
    is_older_import: bool,
) -> anyhow::Result<Checked> {
    let may_be_envelope = source.format == Format::Jsonl && source.records_in.is_none();
    let advice = || may_be_envelope.then(|| envelope::advice(&source.file))?;
    let checked = read_all(source, plan, is_older_import);
    let mut checked = checked.map_err(|error| match advice() {
        Some(advice) => anyhow!("{error:#}. {advice}"),
        None => error,
    })?;
    let file = source.file.display();
    checked.remarks.warnings.extend(match checked.count {
        0 => Some(format!(
            "{file} has no records, so there is nothing to import"
        )),
        1 if !plan.is_export() => advice().map(|it| format!("{file} is only one record. {it}")),
        _ => None,
    });
    Ok(checked)
}

fn read_all(
    source: &SourceFile,
    plan: &ImportPlan,
    is_older_import: bool,
) -> anyhow::Result<Checked> {
    let file = source.file.display();
    let mut records = source.records(&plan.required_fields())?;
    let mut count = 0;
    let mut has_valid = false;
    let mut first_error = None;
    let mut remarks = RemarkFinder::new();
    let mut unseen: Vec<&str> = plan
        .document()
        .into_iter()
        .flat_map(DocumentSpec::names)
        .collect();
    while let Some(entry) = records.next()? {
        count += 1;
        if !has_valid || plan.may_lose_expiry() {
            let record = entry.record.as_ref().map_err(String::clone);
            match record.and_then(|record| plan.convert(record)) {
                Ok(record) if plan.may_lose_expiry() && record.expires_as_whole() => bail!(
                    "{file}:{}: the key expires as a whole; nothing was imported: first create a \
                     bucket for it with `starling bucket create --key-expiry`",
                    entry.line
                ),
                Ok(_) => has_valid = true,
                Err(why) => {
                    first_error.get_or_insert((entry.line, why));
                }
            }
        }
        if let Ok(record) = entry.record {
            if let Some(document) = plan.document() {
                unseen.retain(|name| !document.has_field(&record, name));
                if is_older_import && document.was_read_differently(&record) {
                    bail!(
                        "{file}:{}: an earlier version began this import, and has misread a \
                         heading or a set in this row; nothing more was imported: import the \
                         file into a new bucket with --restart",
                        entry.line
                    );
                }
            }
            remarks.handle_record(entry.line, record, plan);
        }
    }
    if let Some((line, why)) = first_error.filter(|_| !has_valid) {
        let others = match count {
            1 => "the file has no other record",
            _ => "none of the other records can be imported either",
        };
        let advice = if plan.is_export() {
            format!("; {NO_EXPORT}")
        } else {
            String::new()
        };
        bail!("{file}:{line}: {why}; nothing was imported: {others}{advice}");
    }
    // After a typo in an option, the intended field would be stored with the wrong kind.
    if let Some(name) = unseen.first().filter(|_| count > 0) {
        bail!(
            "{file}: no record has the field {name}; nothing was imported: correct or remove the \
             option that names this field"
        );
    }
    let remarks = remarks.finish(&source.file, plan);
    Ok(Checked { count, remarks })
}

/// Returns the kind of an exported bucket, from the first record; `None` if there is none.
pub(super) fn exported_kind(source: &SourceFile) -> anyhow::Result<Option<Kind>> {
    let mut records = source.records(&RequiredFields {
        names: COLUMNS.to_vec(),
        all_columns: false,
    })?;
    let Some(first) = records.next()? else {
        return Ok(None);
    };
    let kind = first.record.and_then(|record| match record.json() {
        Some(line) => ExportRecord::from_json(line).map(|record| record.kind),
        None => record
            .field("kind")?
            .parse::<Kind>()
            .map_err(|error| format!("{error}")),
    });
    match kind {
        Ok(kind) => Ok(Some(kind)),
        Err(why) => bail!(
            "{}:{}: {why}; nothing was imported: {NO_EXPORT}",
            source.file.display(),
            first.line
        ),
    }
}

const NO_EXPORT: &str = "for a file from `export --redis`, pass --redis. For one that is no \
    export, name the field that holds the key with --key-field";
