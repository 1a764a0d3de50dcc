//! `watch`: prints the keys of a bucket, and then their changes.

mod cursor_file;
mod print;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use tokio::signal::unix::{SignalKind, signal};

use crate::exit::Exit;
use crate::output::Output;
use crate::record_options::RecordOptions;
use crate::redis::keys::Database;
use cursor_file::CursorFile;
use starling::wire::{MAX_KEEP_MS, MIN_KEEP_MS};
use starling::{Client, Event, Key, Watch};
use views::record::RecordForm;
use views::text::quantity;

/// The options of `watch`.
#[derive(Debug, Clone, Args)]
pub struct WatchOptions {
    /// The bucket, of any kind.
    bucket: String,
    /// Only the keys with this partition key.
    key: Option<String>,
    /// Only the key with this sort key.
    #[arg(long, value_name = "TEXT", requires = "key")]
    sort: Option<String>,
    /// Continue from the cursors in this file, and keep them there.
    #[arg(long, value_name = "FILE")]
    cursor: Option<PathBuf>,
    /// Do not print the keys that exist at the start.
    #[arg(long)]
    from_now: bool,
    /// Stop when everything is printed, instead of waiting for more.
    #[arg(long)]
    once: bool,
    /// Follow only a share of the partitions: 0/4 to 3/4 for four workers.
    #[arg(long, value_name = "WORKER/WORKERS", value_parser = parse_share, conflicts_with = "key")]
    share: Option<(u32, u32)>,
    /// How long a cursor stays usable, up to 7d; 24h with --cursor, and otherwise 10m.
    #[arg(long, value_name = "DURATION", value_parser = parse_keep)]
    keep: Option<Duration>,
    /// Replicas that must hold a change before it is printed.
    #[arg(short, long, value_name = "COUNT")]
    r: Option<u8>,
    /// Show the keys of the Redis front as Redis does: type, time to live and value.
    #[arg(long, conflicts_with_all = ["sort", "records"])]
    redis: bool,
    #[command(flatten)]
    records: RecordOptions,
}

impl WatchOptions {
    fn watch(&self, client: &Client, cursors: &CursorFile) -> Watch {
        let bucket = client.bucket(&self.bucket);
        let watch = match (&self.key, &self.sort) {
            (Some(key), Some(sort)) => bucket.watch_key(Key::new(key, sort)),
            (Some(key), None) => bucket.watch_range(key, ""..),
            (None, _) => bucket.watch(),
        };
        let keep = Duration::from_secs(if self.cursor.is_some() {
            24 * 3_600
        } else {
            600
        });
        let (worker, workers) = self.share.unwrap_or((0, 1));
        let mut watch = watch
            .keep(self.keep.unwrap_or(keep))
            .share(worker, workers)
            .resume(cursors.all());
        if self.from_now {
            watch = watch.from_now();
        }
        self.r.into_iter().fold(watch, Watch::r)
    }
}

/// Runs the command until a signal or an error ends it.
pub async fn run(client: &Client, options: WatchOptions, output: Output) -> anyhow::Result<Exit> {
    let mut cursors = CursorFile::open(options.cursor.clone())?;
    let mut watch = options.watch(client, &cursors);
    let form = options.records.form(client, &options.bucket).await?;
    if form.is_some() {
        watch = watch.without_parts();
    }
    let database = match options.redis {
        true => Some(Database::open(client, &options.bucket).await?),
        false => None,
    };
    let strong = format!("{}-strong", options.bucket);
    if options.redis
        && client
            .topology()
            .buckets()
            .any(|bucket| bucket.name == strong)
    {
        output.note(format_args!(
            "strong keys are not included: to see them, watch {strong}"
        ));
    }
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = crate::sigterm::listen()?;
    let database = database.as_ref();
    let mut unreadable = 0;
    let printing = follow(
        &mut watch,
        &mut cursors,
        &mut unreadable,
        options.once,
        database,
        form.as_ref(),
        output,
    );
    let result = tokio::select! {
        result = printing => result,
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    };
    cursors.save()?;
    let file = options.cursor.filter(|_| !cursors.all().is_empty());
    result.map_err(|error| match file {
        Some(file) => error.context(format!(
            "the watch with the cursors in {} has ended",
            file.display()
        )),
        None => error,
    })?;
    ensure!(
        unreadable == 0,
        "the contents of {} could not be printed; all others were: read the keys that are listed \
         as unreadable",
        quantity(unreadable, "change")
    );
    Ok(Exit::Done)
}

async fn follow(
    watch: &mut Watch,
    cursors: &mut CursorFile,
    unreadable: &mut u64,
    is_once: bool,
    database: Option<&Database>,
    form: Option<&RecordForm>,
    output: Output,
) -> anyhow::Result<()> {
    let mut has_caught_up = false;
    let mut is_waiting = false;
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    while !(is_once && has_caught_up) {
        let changes = tokio::select! {
            next = watch.try_next() => next?,
            _ = ticks.tick() => {
                cursors.save()?;
                is_waiting = report_outage(watch, is_waiting, is_once, output)?;
                continue;
            }
        };
        let Some(changes) = changes else { break };
        // At the very first start, the reader has nothing to forget.
        let has_history = cursors.has_history(changes.partition());
        cursors.begin(changes.partition())?;
        let events = changes.events().iter();
        let mut printed = BTreeSet::new();
        for event in events.filter(|event| has_history || !matches!(event, Event::Reset)) {
            match database.zip(print::key_of(event)) {
                // An event has only a part of a key, so the whole key is read, once.
                Some((database, key)) if printed.insert(key) => {
                    database
                        .print_change(changes.partition(), &key.partition, output)
                        .await?;
                }
                Some(_) => {}
                None => {
                    let is_readable = print::event(changes.partition(), event, form, output)?;
                    *unreadable += u64::from(!is_readable);
                }
            }
        }
        cursors.set(changes.partition(), changes.cursor());
        if changes.must_save() {
            cursors.save()?;
        }
        if !has_caught_up && watch.is_caught_up() {
            has_caught_up = true;
            // Without cursors, the next `--from-now` would skip what is written from here on.
            cursors.save()?;
            print::caught_up(output)?;
        }
    }
    Ok(())
}

/// Says when a long outage begins and ends. Returns whether there is one.
fn report_outage(
    watch: &Watch,
    was_waiting: bool,
    is_once: bool,
    output: Output,
) -> anyhow::Result<bool> {
    let outage = watch
        .outage()
        .filter(|outage| outage.duration >= LONG_OUTAGE);
    match (outage, was_waiting) {
        (Some(outage), _) if is_once && outage.duration >= PATIENCE => {
            return Err(outage.error.into());
        }
        (Some(outage), false) => output.note(format_args!(
            "waiting for enough owners of a partition; the last error: {}",
            outage.error
        )),
        (None, true) => output.note("the changes arrive again"),
        (Some(_), true) | (None, false) => return Ok(was_waiting),
    }
    Ok(!was_waiting)
}

fn parse_keep(text: &str) -> Result<Duration, String> {
    let keep = starling::parse_duration(text).map_err(|error| error.to_string())?;
    let allowed = Duration::from_millis(MIN_KEEP_MS)..=Duration::from_millis(MAX_KEEP_MS);
    let keep = allowed.contains(&keep).then_some(keep);
    keep.ok_or_else(|| "changes can be kept for 1 second to 7 days".to_owned())
}

fn parse_share(text: &str) -> Result<(u32, u32), &'static str> {
    let numbers = text
        .split_once('/')
        .and_then(|(a, b)| a.parse().ok().zip(b.parse().ok()));
    let share = numbers.filter(|(worker, workers)| worker < workers);
    share.ok_or("expected WORKER/WORKERS, with workers numbered from 0, such as 0/4")
}

/// A shorter outage is not worth a note: another owner takes over.
const LONG_OUTAGE: Duration = Duration::from_secs(3);
/// After so long an outage, `--once` gives up. A reset comes sooner.
const PATIENCE: Duration = Duration::from_secs(15);
