//! `starling import`: imports the records of a file into a bucket.
//!
//! Each record becomes one write, or a part of a load. The operation id is made from a random
//! number, which is drawn when the import starts, and the number of the record. The progress is
//! saved in a file next to the input, and the same command continues an interrupted import with the
//! same ids. So a record that is sent again counts once, for as long as the cluster remembers
//! operation ids. The progress file is removed when all records are imported. If a repetition would
//! count them again, a list of finished imports takes its place.
//!
//! | files | job |
//! |---|---|
//! | `reading`, `source`, `table`, `csv`, `header`, `json`, `envelope` | from a file to records |
//! | `record`, `names`, `number`, `conversion` | a record, and finding and parsing its fields |
//! | `plan`, `document` | from a record to a write |
//! | `precheck`, `remarks`, `doubt` | the check before the first write |
//! | `dialect`, `duplicates`, `notation`, `spellings`, `total` | what that check looks for |
//! | `sort_keys` | sort keys that would be out of order, and their padding |
//! | `existing` | the keys of an export that the bucket has |
//! | `indexes`, `kinds` | the values that an index would skip, or that do not fit the shape |
//! | `run`, `write` | the loop, and one write |
//! | `windows`, `loading`, `load` | which values form loads, the loop for them, and one load |
//! | `progress`, `finished`, `generation` | what is imported, and whether the bucket still has it |

mod conversion;
mod csv;
mod dialect;
mod document;
mod doubt;
mod duplicates;
mod envelope;
mod existing;
mod finished;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod generation;
mod header;
mod indexes;
mod json;
mod kinds;
mod load;
mod loading;
mod names;
mod notation;
mod number;
mod plan;
mod precheck;
mod progress;
mod reading;
mod record;
mod remarks;
mod run;
mod sort_keys;
mod source;
mod spellings;
mod table;
mod total;
mod windows;
mod write;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{bail, ensure};
use clap::Args;

use super::data::DurabilityName;
use super::exit::{Exit, UsageError};
use super::export::is_unfinished;
use super::output::Output;
use super::progress_file::progress_path;
use super::redis::keys::Database;
use crate::bucket::kind_parser;
use crate::bucket::shape::{self, read_shape};
pub use crate::format::Format;
use document::DocumentOptions;
pub use document::DocumentSpec;
pub use plan::{ImportPlan, KeySpec, ValueSpec};
use reading::ReadOptions;
use redis_front::Existing;
use remarks::Remarks;
pub use run::{Import, ImportSummary};
pub use source::SourceFile;
use starling::{BucketProperties, BucketTtl, Client, Kind, Shape, Siblings};
use views::bucket::BucketKind;
use views::text::{group_digits, per_second, quantity, seconds};

/// What to import, and how.
#[derive(Debug, Clone, Args)]
pub struct ImportOptions {
    /// The file, which may be compressed with gzip or zstd.
    file: PathBuf,
    /// The bucket to write to.
    #[arg(long)]
    bucket: String,
    /// Create the bucket with this kind if it does not exist. A map stores records as documents.
    #[arg(long, value_parser = kind_parser())]
    kind: Option<BucketKind>,
    /// Format of the file; inferred from its extension if omitted.
    #[arg(long, value_enum)]
    format: Option<Format>,
    #[command(flatten)]
    reading: ReadOptions,
    /// The field that holds the key, such as 'id' or 'Item.id.S'. Without this and --key-template,
    /// the file must be one that `starling export` wrote.
    #[arg(long, value_name = "FIELD")]
    key_field: Option<String>,
    /// A key made from several fields, such as '{name}:{architecture}'.
    #[arg(long, value_name = "TEMPLATE", conflicts_with = "key_field")]
    key_template: Option<String>,
    /// The field that holds the sort key, which orders the records that have the same key.
    #[arg(long, value_name = "FIELD")]
    sort_field: Option<String>,
    /// Pad the sort keys to one width, so that they scan in order: a number to this many digits,
    /// and a time to this many decimals of a second. The field itself stays as it is.
    #[arg(
        long,
        value_name = "COUNT",
        requires = "sort_field",
        overrides_with = "sort_digits"
    )]
    #[arg(value_parser = clap::value_parser!(u8).range(1..))]
    sort_digits: Option<u8>,
    /// The field to write: a value, amount, element, number, or on/off. Without it, a value or
    /// register gets the whole record, a counter counts the records, and a flag is switched on.
    #[arg(long, value_name = "FIELD")]
    value_field: Option<String>,
    #[command(flatten)]
    document: DocumentOptions,
    /// For documents: declare the shape in this file, as `bucket create --shape` does. The shape of
    /// the bucket gives each field its kind, and every record must fit it.
    #[arg(long, value_name = "FILE", value_parser = read_shape)]
    shape: Option<Shape>,
    /// For values: read each key first and replace what it has, instead of adding a sibling.
    #[arg(long)]
    replace: bool,
    /// Writes in flight at a time; if omitted, up to 512, depending on their size.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=4096))]
    concurrency: Option<u16>,
    /// Replicas that must acknowledge the write.
    #[arg(short, long, value_name = "COUNT")]
    w: Option<u8>,
    /// Durability of the write at each replica.
    #[arg(long, value_enum, value_name = "LEVEL")]
    durability: Option<DurabilityName>,
    /// Time to live of the imported data. If omitted, an export keeps its own times, and other
    /// records get the default of the bucket. Documents need a bucket with --key-expiry.
    #[arg(long, value_name = "DURATION", value_parser = starling::parse_duration)]
    ttl: Option<Duration>,
    /// Give the records no time to live, even if the bucket has a default.
    #[arg(long, conflicts_with = "ttl")]
    no_ttl: bool,
    /// Stop after this many records that cannot be imported.
    #[arg(long, default_value_t = 1000, value_name = "COUNT")]
    max_errors: usize,
    /// Where to save the progress; FILE.starling-progress if omitted.
    #[arg(long, value_name = "FILE")]
    progress_file: Option<PathBuf>,
    /// Start a new import, even if an earlier one is interrupted or finished. All records are
    /// written again, so counters count them again.
    ///
    /// A finished import of counters, lists or values needs this option if the file was saved again
    /// with the same contents, or if the bucket was emptied and has keys again. A file with another
    /// name or other contents is always a new import.
    #[arg(long)]
    restart: bool,
    /// Resume an import even if some of its records may count twice, because the import is old or a
    /// node is down. Use it for a missing node only if that node is gone for good.
    #[arg(long)]
    force: bool,
    /// Import what `export --redis` wrote into a database of the Redis front. A key that has
    /// another value keeps it, unless --replace is given.
    #[arg(long, conflicts_with_all = NOT_WITH_REDIS)]
    redis: bool,
}

/// Imports a file, and prints a summary.
pub async fn run(client: &Client, options: ImportOptions, output: Output) -> anyhow::Result<Exit> {
    ensure!(
        !is_unfinished(&options.file),
        "{} is an export that has not finished; nothing was imported: let `starling export` \
         finish it. To import only the keys that it has, remove {}",
        options.file.display(),
        progress_path(&options.file).display()
    );
    if options.redis {
        let existing = if options.replace {
            Existing::Replace
        } else {
            Existing::Keep
        };
        let database = Database::open(client, &options.bucket).await?;
        return database.import(&options.file, existing, output).await;
    }
    let source = options.source()?;
    let properties = find_bucket(client, &options).await;
    let existing = properties.as_ref().map(BucketKind::of);
    let keeps_latest = properties.is_some_and(|bucket| bucket.siblings == Siblings::Latest);
    let kind = match (existing, options.wanted_kind()) {
        (Some(existing), Some(requested)) if existing != requested => {
            let bucket = &options.bucket;
            bail!("bucket {bucket} has kind {existing}, not {requested}; nothing was imported")
        }
        (Some(kind), _) | (None, Some(kind)) => kind,
        (None, None) if options.is_exported() => match precheck::exported_kind(&source)? {
            Some(kind) => BucketKind::Of(kind),
            None => {
                output.note("the export is empty, so no bucket was created");
                return Ok(Exit::Done);
            }
        },
        (None, None) => {
            let bucket = &options.bucket;
            bail!(
                "there is no bucket {bucket} that this client may use; nothing was imported: add \
                 --kind KIND to create it, or have an admin grant `write` on it"
            )
        }
    };
    let bucket = options.bucket.clone();
    let file = options.file.clone();
    let max_errors = options.max_errors;
    let declared = options.shape.clone();
    let mut import = options.into_import(source, kind)?;
    if existing.is_some() {
        import.plan.bucket_ttl = client.bucket_ttl(&bucket).await?;
        import.plan.shape = client.shape(&bucket).await?;
    }
    ensure!(
        !import.plan.lacks_key_expiry(),
        "--ttl needs a bucket in which a {kind} expires as a whole; nothing was imported: first \
         create one with `starling bucket create NAME --kind {kind} --key-expiry fixed`"
    );
    if let Some(declared) = declared.clone() {
        let known = import.plan.shape.map(Arc::unwrap_or_clone).into_iter();
        import.plan.shape = Some(Arc::new(known.fold(declared, Shape::united)));
    }
    let progress_file = import.progress.clone();
    let _lock = progress_file.as_deref().map(progress::lock).transpose()?;
    let mut prepared = import.prepare(client).await?;
    if existing.is_none() {
        kind.create(client, &bucket).await?;
    }
    if let Some(declared) = &declared {
        shape::declare(client, &bucket, declared, output).await?;
    }
    let remarks = prepared.remarks().clone();
    // A bucket that keeps only the latest value gets no siblings from a repetition.
    let counts_again = remarks.counts_again && !(keeps_latest && kind.of_keys() == Kind::Value);
    let finished = prepared.completion(client).await?;
    if counts_again && let Some(summary) = prepared.already_done(client, &finished).await? {
        print(&summary, &remarks, &bucket, output)?;
        output.note(
            "this import is already done, so nothing was written: add --restart to write all \
             records again, on top of the first import",
        );
        return Ok(Exit::Done);
    }
    if existing.is_some() {
        prepared.check_existing_keys(client).await?;
    }
    let summary = prepared.run(client, max_errors, output).await?;
    let printed = print(&summary, &remarks, &bucket, output);
    if summary.errors > 0 || !summary.is_complete {
        return printed.map(|()| Exit::Failed);
    }
    // Only after the summary: a command that is killed before it must not start over next time.
    if let Some(path) = &progress_file {
        if counts_again {
            finished.save(path, &file)?;
        }
        progress::remove(path)?;
    }
    printed.map(|()| Exit::Done)
}

/// Returns the bucket, or `None` if it does not exist. A new bucket may not be known to all nodes
/// yet. So this asks for a while, unless the bucket would be created anyway.
async fn find_bucket(client: &Client, options: &ImportOptions) -> Option<BucketProperties> {
    for _ in 0..ATTEMPTS {
        // If no node answers, use what the client already knows.
        client.refresh().await.unwrap_or_default();
        if let Ok(Some(bucket)) = client.find_bucket(&options.bucket).await {
            return Some(bucket);
        }
        if options.wanted_kind().is_some() || options.is_exported() {
            return None;
        }
        tokio::time::sleep(PAUSE).await;
    }
    None
}

impl ImportOptions {
    fn source(&self) -> anyhow::Result<SourceFile> {
        let source = SourceFile::new(self.file.clone(), self.format)?;
        self.reading.check(source.format)?;
        Ok(SourceFile {
            options: self.reading.clone(),
            ..source
        })
    }

    fn wanted_kind(&self) -> Option<BucketKind> {
        let of_shape = self.shape.as_ref().map(|_| BucketKind::Of(Kind::Map));
        self.kind.or(of_shape)
    }

    /// Whether the file is an export, whose records contain their keys and kinds.
    fn is_exported(&self) -> bool {
        self.key_field.is_none() && self.key_template.is_none()
    }

    fn into_import(self, source: SourceFile, kind: BucketKind) -> anyhow::Result<Import> {
        let is_strong = kind == BucketKind::Strong;
        let kind = kind.of_keys();
        if is_strong && (self.w.is_some() || self.durability.is_some() || self.ttl.is_some()) {
            let why =
                "-w, --durability and --ttl do not apply to strong keys; nothing was imported";
            return Err(UsageError(why.to_owned()).into());
        }
        if (!self.document.is_empty() || self.shape.is_some()) && kind != Kind::Map {
            return Err(UsageError(format!(
                "--counter-field, --set-field, --whole-field and --shape are only for documents; \
                 nothing was imported: use a bucket of kind map, not {kind}"
            ))
            .into());
        }
        let (key, value) = if self.is_exported() {
            if self.sort_field.is_some() || self.value_field.is_some() || !self.document.is_empty()
            {
                let why = "--key-field is missing; nothing was imported: name the field that holds \
                           the key";
                return Err(UsageError(why.to_owned()).into());
            }
            if self.no_ttl {
                let why = "an export keeps its own expiry; nothing was imported: remove --no-ttl";
                return Err(UsageError(why.to_owned()).into());
            }
            (KeySpec::field("key"), ValueSpec::Exported)
        } else {
            let key = match (&self.key_field, &self.key_template) {
                (None, Some(template)) => KeySpec::template(template)?,
                (field, _) => KeySpec::field(field.as_deref().unwrap_or_default()),
            };
            let value = value_spec(kind, self.value_field, self.document)?;
            (key.sorted_by(self.sort_field, self.sort_digits), value)
        };
        if self.replace && kind != Kind::Value {
            let why = format!(
                "--replace is only for values; nothing was imported: a {kind} has no siblings"
            );
            return Err(UsageError(why).into());
        }
        let progress = self
            .progress_file
            .unwrap_or_else(|| progress_path(&self.file));
        Ok(Import {
            source,
            plan: ImportPlan {
                bucket: self.bucket,
                kind,
                key,
                value,
                replaces: self.replace,
                w: self.w,
                durability: self.durability.map(Into::into),
                ttl: self.ttl,
                is_permanent: self.no_ttl,
                bucket_ttl: BucketTtl::default(),
                is_strong,
                shape: None,
            },
            concurrency: self.concurrency,
            progress: Some(progress),
            restarts: self.restart,
            is_forced: self.force,
        })
    }
}

/// Returns what a record writes into a key of this kind.
fn value_spec(
    kind: Kind,
    field: Option<String>,
    document: DocumentOptions,
) -> Result<ValueSpec, UsageError> {
    match (kind, field) {
        (Kind::List, _) => Err(UsageError(
            "only an export can be imported into a list, because other records are written in any \
             order; nothing was imported: use `starling list push`"
                .to_owned(),
        )),
        (Kind::Map, None) => document.into_spec().map(ValueSpec::Document),
        (Kind::Map, Some(_)) => Err(UsageError(
            "a map stores the whole record as a document; nothing was imported: remove \
             --value-field"
                .to_owned(),
        )),
        (_, Some(field)) => Ok(ValueSpec::Field(field)),
        (Kind::Value | Kind::Register, None) => Ok(ValueSpec::Record),
        (Kind::Counter | Kind::BoundedCounter | Kind::Flag | Kind::DisableFlag, None) => {
            Ok(ValueSpec::One)
        }
        (kind, None) => {
            let why =
                format!("a {kind} needs --value-field, the field to write; nothing was imported");
            Err(UsageError(why))
        }
    }
}

fn print(
    summary: &ImportSummary,
    remarks: &Remarks,
    bucket: &str,
    output: Output,
) -> anyhow::Result<()> {
    if output.is_json() {
        let mut json = serde_json::json!({
            "v": 1,
            "written": summary.written,
            "repeated": summary.repeated,
            "skipped": summary.skipped,
            "ended": summary.expired,
            "errors": summary.errors,
            "complete": summary.is_complete,
            "seconds": summary.elapsed.as_secs_f64(),
        });
        remarks.add_to(&mut json);
        return Ok(output.json(&json)?);
    }
    let rate = per_second(summary.written, summary.elapsed);
    output.line(format_args!(
        "{} written in {} ({rate} per second), {} of them already present; {} skipped, {}",
        quantity(summary.written, "record"),
        seconds(summary.elapsed),
        group_digits(summary.repeated),
        group_digits(summary.skipped),
        quantity(summary.errors, "error")
    ))?;
    if summary.written > 0 {
        let notes = remarks.notes(bucket);
        notes.iter().for_each(|note| output.note(note));
    }
    advice(summary).for_each(|advice| output.note(advice));
    Ok(())
}

/// Returns what to do about each reason why records are missing.
fn advice(summary: &ImportSummary) -> impl Iterator<Item = &'static str> {
    let refused = summary.errors > summary.invalid + summary.conflicts + summary.misfits;
    let all = [
        (
            !summary.is_complete,
            "the import was interrupted; the records written so far are kept: run the same command \
             again to import the rest",
        ),
        (
            summary.invalid > 0,
            "invalid records were left out: correct them in a new file that has only these \
             records, and import that file. If you change this file instead, all of its records \
             are imported again",
        ),
        (
            summary.conflicts > 0,
            "strong keys that have other values were left as they are: run the command again with \
             --replace to overwrite them",
        ),
        (
            summary.misfits > 0,
            "documents that have a field as another kind were left as they are: run the command \
             with --restart and the --counter-field and --set-field options of the first import, \
             or import into a new bucket",
        ),
        (
            refused,
            "the cluster refused some records: remove the cause, and run the same command again to \
             import only these records",
        ),
    ];
    all.into_iter()
        .filter_map(|(applies, advice)| applies.then_some(advice))
}

const NOT_WITH_REDIS: [&str; 32] = [
    "shape",
    "kind",
    "format",
    "encoding",
    "separator",
    "dialect",
    "nulls",
    "null_in_quotes",
    "skip_footer",
    "times",
    "time_zone",
    "decimals",
    "booleans",
    "accepted",
    "records_in",
    "key_field",
    "key_template",
    "sort_field",
    "sort_digits",
    "value_field",
    "counters",
    "sets",
    "wholes",
    "concurrency",
    "w",
    "durability",
    "ttl",
    "no_ttl",
    "max_errors",
    "progress_file",
    "restart",
    "force",
];
/// How often to ask whether the bucket exists, and the pause after each time.
const ATTEMPTS: u32 = 10;
const PAUSE: Duration = Duration::from_millis(200);
