//! The options with which commands print documents as plain records.

use anyhow::Context;
use clap::Args;

use crate::exit::Exit;
use crate::output::Output;
use starling::{Client, Entry, Error, Found, Key, MapState, State};
use views::record::{PlainRecord, RecordForm};

/// Whether and how to print plain records.
#[derive(Debug, Clone, Args)]
pub struct RecordOptions {
    /// For documents: write plain records, which other programs can read. The key is in _key and
    /// _sort. A register is a string, unless the bucket's shape gives it another type.
    #[arg(long)]
    records: bool,
    /// With --records: a field that holds JSON, such as numbers, or a map of such fields. May be
    /// repeated.
    #[arg(long = "json-field", value_name = "FIELD", requires = "records")]
    #[arg(allow_hyphen_values = true)]
    json_fields: Vec<String>,
    /// With --records: leave out _key and _sort.
    #[arg(long, requires = "records")]
    no_key: bool,
}

impl RecordOptions {
    /// Returns the form of the records; `None` without `--records`.
    pub(crate) async fn form(
        &self,
        client: &Client,
        bucket: &str,
    ) -> Result<Option<RecordForm>, Error> {
        if !self.records {
            return Ok(None);
        }
        let form = RecordForm::new(&self.json_fields, !self.no_key);
        form.in_bucket(client, bucket).await.map(Some)
    }
}

/// Converts a document, or returns an error that names its key.
pub(crate) fn plain_record(
    form: &RecordForm,
    key: &Key,
    document: &MapState,
) -> anyhow::Result<PlainRecord> {
    let record = form.record(key, document);
    record.with_context(|| format!("document {key} is no plain record"))
}

/// Prints an entry of a scan or a find. One that is no record must not hide those behind it.
pub(crate) fn print_record(
    form: &RecordForm,
    entry: Entry<Found<State>>,
    output: Output,
) -> anyhow::Result<Exit> {
    let document = MapState::try_from(entry.read.into_value())?;
    match plain_record(form, &entry.key, &document) {
        Ok(record) => output.json(&record)?,
        Err(error) => {
            output.note(format_args!("warning: a map is left out: {error:#}"));
            return Ok(Exit::Failed);
        }
    }
    Ok(Exit::Done)
}
