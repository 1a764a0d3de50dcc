//! `starling export`: writes a bucket to a file that `starling import` reads, or documents as
//! plain records.
//!
//! Keys are listed in pages with their contents. Large and strong keys are read alone and
//! concurrently. All are written in the order of the list, so an interrupted export can continue at
//! the start of a page.
//!
//! Bytes that are not text are `{"hex":"ff00"}`. The second and later siblings of a value have
//! `"beside":true`.
//!
//! Files: `record` a line of the export · `record_builder` from the contents of a key to records ·
//! `table` records as CSV or TSV · `sink` the output and its progress · `scan` the loop ·
//! `source` whether the bucket is complete and still the same · `documents` plain records ·
//! `formulas` escapes for spreadsheets · `pages` the reads.

mod documents;
mod formulas;
mod pages;
mod record;
mod record_builder;
mod scan;
mod sink;
mod source;
mod table;

use std::path::PathBuf;

use anyhow::bail;
use clap::Args;
use serde_json::json;

use super::compression::{check_output_name, inner_name};
use super::exit::{Exit, UsageError};
use super::format::Format;
use super::output::Output;
use super::record_options::RecordOptions;
use super::redis::keys::Database;
use super::terminal::Content;
use documents::DocumentLines;
pub(crate) use formulas::Unescaper;
pub(crate) use record::{ExportRecord, parse_time, sold_out};
use scan::{Export, ExportSummary};
pub(crate) use sink::is_unfinished;
use sink::{Existing, Sink};
use source::ExportSource;
use starling::{Client, ErrorKind, Kind};
pub(crate) use table::COLUMNS;
use table::{Escapes, TableFormat};
use views::text::{quantity, seconds};

/// What to export, and where to.
#[derive(Debug, Clone, Args)]
pub struct ExportOptions {
    /// The bucket, of any kind.
    bucket: String,
    /// The file; standard output if omitted. A name that ends with .gz or .zst compresses it. If an
    /// export to a file was interrupted, the same command resumes it.
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Format of the file. By default it follows from the file's extension, and standard output
    /// gets JSON lines. A table cannot hold siblings, sketches, sets and lists that expire as a
    /// whole, or bytes that are not text. It holds maps only with --records.
    #[arg(long, value_enum)]
    format: Option<Format>,
    #[command(flatten)]
    records: RecordOptions,
    /// Replicas that must answer.
    #[arg(short, long, value_name = "COUNT")]
    r: Option<u8>,
    /// Keys to read at a time; if omitted, up to 1,000, depending on their size.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=4096))]
    concurrency: Option<u16>,
    /// Give a table the column of escapes even if no cell would run as a formula. This saves the
    /// search for such a cell, and suits a bucket that may get one during the export. Without it, a
    /// formula that is written after the search is left out and named, and the command fails at its
    /// end.
    #[arg(long)]
    escape_formulas: bool,
    /// Write the cells of a table as they are, even if a spreadsheet would run them as formulas.
    #[arg(long, conflicts_with = "escape_formulas")]
    raw_cells: bool,
    /// Start from the beginning, and overwrite the file if it is an earlier export.
    #[arg(long)]
    restart: bool,
    /// Start from the beginning, and overwrite the file regardless of its contents.
    #[arg(long)]
    overwrite: bool,
    /// Export a database of the Redis front with its strong keys, as JSON lines with the type,
    /// value and expiry of each key. It cannot be resumed.
    #[arg(long, conflicts_with_all = ["format", "r", "concurrency", "escape_formulas", "restart"])]
    #[arg(conflicts_with_all = ["records", "raw_cells"])]
    redis: bool,
}

impl ExportOptions {
    /// Returns how to write the table; `None` for JSON lines.
    fn table(&self, format: Format) -> Result<Option<TableFormat>, UsageError> {
        let separator = match format {
            Format::Csv => b',',
            Format::Tsv => b'\t',
            Format::Jsonl if self.escape_formulas || self.raw_cells => {
                let why = "--escape-formulas and --raw-cells are only for tables; nothing was \
                           exported: add --format csv or tsv";
                return Err(UsageError(why.to_owned()));
            }
            Format::Jsonl => return Ok(None),
        };
        let escapes = match (self.escape_formulas, self.raw_cells) {
            (true, _) => Escapes::Always,
            (false, true) => Escapes::Never,
            (false, false) => Escapes::IfNeeded,
        };
        Ok(Some(TableFormat { separator, escapes }))
    }

    fn existing(&self) -> Existing {
        match (self.overwrite, self.restart) {
            (true, _) => Existing::OverwriteAny,
            (false, true) => Existing::OverwriteExport,
            (false, false) => Existing::Continue,
        }
    }
}

/// Exports a bucket, and prints a summary on stderr.
pub async fn run(client: &Client, options: ExportOptions, output: Output) -> anyhow::Result<Exit> {
    let name = &options.bucket;
    options
        .output
        .as_deref()
        .map_or(Ok(()), check_output_name)?;
    if options.redis {
        let existing = match options.overwrite {
            true => redis_front::Existing::Replace,
            false => redis_front::Existing::Keep,
        };
        let database = Database::open(client, name).await?;
        return database
            .export(client, options.output.as_deref(), existing, output)
            .await;
    }
    client.refresh().await?;
    let Some(bucket) = client.find_bucket(name).await? else {
        // The map leaves out the buckets on which the client has no right.
        let denied = client.bucket(name).keys().try_next().await.err();
        if let Some(denied) = denied.filter(|error| error.kind() == ErrorKind::Denied) {
            return Err(denied.into());
        }
        bail!(
            "there is no bucket {name}; nothing was exported: `starling bucket list` shows all \
             buckets"
        );
    };
    let (kind, map) = (bucket.kind, client.topology());
    let by_name = || Format::from_name(&inner_name(options.output.as_deref()?)).ok();
    let format = options.format.or_else(by_name).unwrap_or(Format::Jsonl);
    let table = options.table(format)?;
    let form = options.records.form(client, name).await?;
    if form.is_some() && kind != Kind::Map {
        bail!(UsageError(format!(
            "--records is only for documents, and bucket {name} has kind {kind}; nothing was \
             exported: remove --records"
        )));
    }
    if table.is_some() && form.is_none() {
        table::check(kind)?;
    }
    let source = ExportSource::open(client, name, options.r).await?;
    let (sink, cursor) = match &options.output {
        Some(path) => {
            let escaped = match table.map(|table| table.escapes) {
                Some(Escapes::Always) => " escaped",
                Some(Escapes::IfNeeded) => " escaped if needed",
                Some(Escapes::Never) | None => "",
            };
            // Releases up to 0.6.0 did not compress, so their files cannot be continued.
            let compressed = match inner_name(path) == *path {
                true => "",
                false => " compressed",
            };
            let form = form
                .as_ref()
                .map_or_else(String::new, |form| format!(" {form:?}"));
            let cluster = map.cluster();
            let description = format!("{cluster:?} {name} {format:?}{escaped}{form}{compressed}");
            Sink::file(path, &description, source.generation, options.existing())?
        }
        None if table.is_some() => (Sink::stdout(output, Content::Lines), None),
        None => (Sink::stdout(output, Content::Json), None),
    };
    if bucket.is_strong() {
        output.note("note: versions and leases are left out; import it with --kind strong");
    }
    let export = Export {
        source,
        bucket: client.bucket(name),
        kind,
        table,
        records: form.map(|form| DocumentLines {
            form,
            columns: Vec::new(),
        }),
        r: options.r,
        concurrency: options.concurrency,
    };
    let summary = export.run(sink, cursor, output).await?;
    print(&summary, options.output.is_some(), output)?;
    Ok(if summary.errors == 0 && summary.is_complete {
        Exit::Done
    } else {
        Exit::Failed
    })
}

/// Prints the summary. It can go to standard output only if the data is in a file.
fn print(summary: &ExportSummary, is_in_file: bool, output: Output) -> anyhow::Result<()> {
    if output.is_json() && is_in_file {
        output.json(&json!({
            "v": 1,
            "keys": summary.keys,
            "lines": summary.lines,
            "errors": summary.errors,
            "formulas": summary.formulas,
            "complete": summary.is_complete,
            "seconds": summary.elapsed.as_secs_f64(),
        }))?;
        return Ok(());
    }
    output.note(format_args!(
        "exported {} as {} in {}, {}",
        quantity(summary.keys, "key"),
        quantity(summary.lines, "line"),
        seconds(summary.elapsed),
        quantity(summary.errors, "error")
    ));
    if !summary.is_complete {
        output.note(if is_in_file {
            "the export is incomplete: run the same command again to resume it"
        } else {
            "the export is incomplete. Only an export to a file (--output) can be resumed"
        });
    }
    Ok(())
}
