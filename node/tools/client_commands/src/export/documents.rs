//! Exports documents as plain records.
//!
//! Each document is read at once, so that its record is one state of it. A table needs all of its
//! columns before the first row, so the bucket is read twice for that.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use futures_util::{Stream, TryStreamExt};

use super::formulas::ESCAPED_CELLS;
use super::table::{self, Lines, TableFormat};
use starling::wire::{Held, KEY_MEMBER, ListedKey, SORT_MEMBER};
use starling::{Bucket, Error, Key, MapState, OuterRetries};
use views::record::RecordForm;

/// How documents become lines.
#[derive(Debug)]
pub(super) struct DocumentLines {
    pub(super) form: RecordForm,
    /// The columns, if the output is a table.
    pub(super) columns: Vec<String>,
}

/// Returns a listed document. Reads the document if its page does not show it, with retries for as
/// long as a cluster may need to recover.
pub(super) async fn read(
    bucket: &Bucket,
    key: &Key,
    held: Held,
    r: Option<u8>,
) -> Result<MapState, Error> {
    if let Held::State(listed) = held {
        return MapState::try_from(listed.state);
    }
    let mut retries = OuterRetries::start();
    loop {
        let query = bucket.map(key).read();
        match r.into_iter().fold(query, |query, r| query.r(r)).await {
            Ok(found) => return Ok(found.into_value()),
            Err(error) => retries.wait(error).await?,
        }
    }
}

impl DocumentLines {
    /// Reads the documents with these keys, and collects their columns. Returns whether a
    /// spreadsheet may run a cell or a heading.
    pub(super) async fn find_columns(
        &mut self,
        bucket: &Bucket,
        keys: impl Stream<Item = anyhow::Result<ListedKey>>,
        r: Option<u8>,
        table: TableFormat,
    ) -> anyhow::Result<bool> {
        let reads = keys.map_ok(|ListedKey { key, held }| async move {
            match read(bucket, &key, held, r).await {
                Err(error) if error.is_retryable() => Err(error.into()),
                // The second pass reports a document that cannot be exported.
                document => Ok((key, document.unwrap_or_default())),
            }
        });
        let mut documents = std::pin::pin!(reads.try_buffer_unordered(READS_AT_ONCE));
        let mut columns = BTreeSet::new();
        let mut has_formula = false;
        while let Some((key, document)) = documents.try_next().await.context(NOT_EXPORTED)? {
            let record = self.form.record(&key, &document);
            let cells = record.and_then(|record| record.into_cells());
            let cells = cells.unwrap_or_default();
            has_formula = has_formula || cells.values().any(|cell| table.runs(cell.as_bytes()));
            columns.extend(cells.into_keys());
            ensure!(
                columns.len() <= MAX_COLUMNS,
                "the documents have more than {MAX_COLUMNS} different fields, which is too many \
                 for a table; {NOT_EXPORTED}: use --format jsonl"
            );
        }
        ensure!(
            !columns.contains(ESCAPED_CELLS),
            "a document has the field {ESCAPED_CELLS}, which in a table names the escaped cells; \
             {NOT_EXPORTED}: use --format jsonl"
        );
        let of_key = [KEY_MEMBER, SORT_MEMBER].map(|name| columns.take(name));
        self.columns = of_key.into_iter().flatten().chain(columns).collect();
        Ok(has_formula || self.columns.iter().any(|name| table.runs(name.as_bytes())))
    }

    /// Formats a document as a line of JSON, or as a row.
    pub(super) fn format(
        &self,
        key: &Key,
        document: &MapState,
        table: Option<TableFormat>,
    ) -> anyhow::Result<Lines> {
        let record = self.form.record(key, document)?;
        let Some(table) = table else {
            let mut bytes = serde_json::to_vec(&record)?;
            bytes.push(b'\n');
            return Ok(Lines { bytes, formulas: 0 });
        };
        let mut cells = record.into_cells()?;
        let row = self.columns.iter().map(|column| cells.remove(column));
        let row = row.map(Option::unwrap_or_default).collect();
        if let Some((column, _)) = cells.first_key_value() {
            anyhow::bail!(
                "no document had the field {column} when the header was written: export again \
                 with --restart, or use --format jsonl"
            );
        }
        table::plain_row(table, &self.columns, row)
    }
}

const NOT_EXPORTED: &str = "nothing was exported";
/// Each document takes up to 4 MiB.
const READS_AT_ONCE: usize = 64;
/// The width of a sheet in common spreadsheets.
const MAX_COLUMNS: usize = 16_384;
