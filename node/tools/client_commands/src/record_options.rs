//! The options with which `export`, `find` and `get` print documents as plain records.

use anyhow::Context;
use clap::Args;

use starling::{Key, MapState};
use views::record::{PlainRecord, RecordForm};

/// Whether and how to print plain records.
#[derive(Debug, Clone, Args)]
pub struct RecordOptions {
    /// For documents: write plain records, which other programs can read. Registers are strings,
    /// and the key is in _key and _sort.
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
    pub(crate) fn form(&self) -> Option<RecordForm> {
        self.records
            .then(|| RecordForm::new(&self.json_fields, !self.no_key))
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
