//! Checks the whole file before anything is written.
//!
//! After a correction, a file counts as a new one, and all of its records are written again. So
//! errors that concern the whole file must be found while nothing is in the cluster yet.

use anyhow::{anyhow, bail};

use super::document::DocumentSpec;
use super::doubt::{self, Doubt, Objection};
use super::duplicates::Repeats;
use super::envelope;
use super::header::{NO_EXPORT, RequiredFields};
use super::indexes::MisfitFinder;
use super::names::quote;
use super::plan::ImportPlan;
use super::remarks::{RemarkFinder, Remarks};
use super::source::{NumberedRecord, SourceFile};
use super::spellings::SpellingFinder;
use super::windows::{WindowFinder, Windows};
use crate::export::{COLUMNS, ExportRecord};
use crate::format::Format;
use starling::{IndexDefinition, Kind};
use views::text::quantity;

/// What the check of a file has found.
pub(super) struct Checked {
    /// The number of records.
    pub(super) count: u64,
    pub(super) remarks: Remarks,
    pub(super) windows: Windows,
}

/// Reads all records.
///
/// # Errors
/// If the file cannot be read to its end, if none of its records can be imported, or if the import
/// would lose or misread data in a way that the options do not accept.
pub(super) fn check(
    source: &SourceFile,
    plan: &ImportPlan,
    indexes: &[IndexDefinition],
) -> anyhow::Result<Checked> {
    let may_be_envelope = source.format == Format::Jsonl && source.options.records_in.is_none();
    let advice = || may_be_envelope.then(|| envelope::advice(source.text().ok()?))?;
    let read = read_all(source, plan, indexes);
    let (checked, mut objections) = read.map_err(|error| match advice() {
        Some(advice) => anyhow!("{error:#}. Or, {advice}"),
        None => error,
    })?;
    if checked.count == 1 && !plan.is_export() {
        let cause = "the whole file is only one record".to_owned();
        objections.extend(advice().map(|advice| Doubt::OneRecord.at(1, cause, advice)));
    }
    let accepted = &source.options.accepted;
    if !accepted.contains(&Doubt::RepeatedKeys) {
        objections.extend(repeated_keys(source, plan, checked.remarks.repeats)?);
    }
    doubt::refuse(&source.file, objections, accepted)?;
    Ok(checked)
}

fn read_all(
    source: &SourceFile,
    plan: &ImportPlan,
    indexes: &[IndexDefinition],
) -> anyhow::Result<(Checked, Vec<Objection>)> {
    let file = source.file.display();
    let mut records = source.records(&plan.required_fields())?;
    let is_export = plan.is_export() || records.is_exported_table();
    let mut count = 0;
    let mut has_valid = false;
    let mut first_error = None;
    let mut spellings = SpellingFinder::default();
    let mut misfits = MisfitFinder::new(indexes);
    let mut remarks = RemarkFinder::new(&source.options.conversions, plan);
    let mut windows = WindowFinder::default();
    let mut unseen: Vec<&str> = plan
        .document()
        .into_iter()
        .flat_map(DocumentSpec::names)
        .collect();
    while let Some(NumberedRecord {
        number,
        line,
        record,
    }) = records.next()?
    {
        count += 1;
        let record = match record {
            Ok(record) => record,
            Err(why) => {
                windows.handle_record(Err(&why));
                first_error.get_or_insert((line, why));
                continue;
            }
        };
        match plan.convert(&record) {
            Ok(write) if plan.may_lose_expiry() && write.expires_as_whole() => bail!(
                "{file}:{line}: the key expires as a whole; nothing was imported: first create a \
                 bucket for it with `starling bucket create --key-expiry`"
            ),
            Ok(write) => {
                has_valid = true;
                windows.handle_record(Ok(&write));
                if !is_export {
                    spellings.handle_key(line, &write.key);
                }
                misfits.handle_write(line, &write);
                remarks.handle_write(number, line, &record, &write, plan)?;
            }
            Err(why) => {
                windows.handle_record(Err(&why));
                first_error.get_or_insert((line, why));
            }
        }
        if let Some(document) = plan.document() {
            unseen.retain(|name| !document.has_field(&record, name));
        }
        if !is_export {
            remarks.handle_record(line, record, plan);
        }
    }
    let unseen = unseen.first().copied().or_else(|| records.unseen_field());
    let unseen = unseen.filter(|_| count > 0).map(str::to_owned);
    let (remarks, of_records) = remarks.finish(plan)?;
    let mut objections = Vec::from_iter(wrong_encoding(source)?);
    objections.extend(records.objections());
    objections.extend(of_records);
    objections.extend(misfits.objections());
    objections.extend(spellings.objection(source, plan)?);
    if let Some((line, why)) = first_error.filter(|_| !has_valid) {
        // An objection names the option with which the records may be valid.
        doubt::refuse(&source.file, objections, &source.options.accepted)?;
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
    if let Some(name) = unseen {
        bail!(
            "{file}: no record has the field {name}; nothing was imported: correct or remove the \
             option that names this field"
        );
    }
    let windows = windows.finish();
    Ok((
        Checked {
            count,
            remarks,
            windows,
        },
        objections,
    ))
}

/// Objects to an `--encoding` for a file that is UTF-8, wholly or in part.
fn wrong_encoding(source: &SourceFile) -> anyhow::Result<Option<Objection>> {
    Ok(source.text()?.garbled_utf8()?.map(|(line, text)| {
        let cause = format!(
            "{} is in UTF-8, which --encoding would garble",
            quote(&text)
        );
        let remedy = "remove --encoding, and correct any lines that are not UTF-8";
        Doubt::Encoding.at(line, cause, remedy)
    }))
}

/// Objects to repeated keys. Only their hashes were kept, so the first one is read again.
fn repeated_keys(
    source: &SourceFile,
    plan: &ImportPlan,
    repeats: Repeats,
) -> anyhow::Result<Option<Objection>> {
    let Some((later, earlier)) = repeats.first else {
        return Ok(None);
    };
    let mut records = source.records(&plan.required_fields())?;
    let mut find = |number| loop {
        match records.next()? {
            Some(entry) if entry.number < number => {}
            Some(entry) => return Ok(entry),
            None => bail!(
                "{} has changed; nothing was imported",
                source.file.display()
            ),
        }
    };
    let earlier = find(earlier)?;
    let later = find(later)?;
    let write = later.record.and_then(|record| plan.convert(&record));
    let cause = format!(
        "the key {} is also that of line {}, and the file has {} with the key of an earlier one",
        quote(&write.map(|write| write.key.to_string()).unwrap_or_default()),
        earlier.line,
        quantity(repeats.count, "record")
    );
    let remedy = "tell the records apart with --sort-field or --key-template";
    Ok(Some(Doubt::RepeatedKeys.at(later.line, cause, remedy)))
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
