//! `backup create`.

use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use bytesize::ByteSize;
use clap::Args;

use super::repository::RepositoryOptions;
use super::{manifest_json, size};
use crate::exit::{Exit, UsageError};
use crate::output::Output;
use crate::progress_bar;
use backup::{CreateOptions, Manifest, Progress};
use starling::Client;
use starling::wire::MAX_KEEP_MS;
use views::text::{group_digits, seconds};

/// The options of `backup create`.
#[derive(Debug, Clone, Args)]
pub struct Options {
    #[command(flatten)]
    repository: RepositoryOptions,
    /// How long the nodes remember which keys have changed, up to 7d. A backup within that time
    /// reads only the changed keys.
    #[arg(long, value_name = "DURATION", default_value = "1h")]
    #[arg(value_parser = starling::parse_duration)]
    keep_journal: Duration,
    /// Read at most this many bytes a second from the cluster, such as 50MB.
    #[arg(long, value_name = "BYTES")]
    rate: Option<ByteSize>,
    /// Store everything again, and share no object with earlier backups.
    #[arg(long)]
    full: bool,
    /// Use the repository even if its last backup is of another cluster, or from before this
    /// cluster was formed again.
    #[arg(long)]
    new_cluster: bool,
    /// Do not wait for this region. The backup then lacks the writes that have not arrived from
    /// there. Repeat the option for several.
    #[arg(long, value_name = "REGION")]
    without_region: Vec<String>,
}

/// Takes a backup.
pub async fn run(client: &Client, options: &Options, output: Output) -> anyhow::Result<Exit> {
    if options.keep_journal > Duration::from_millis(MAX_KEEP_MS)
        || options.rate.is_some_and(|rate| rate < ByteSize::kb(10))
    {
        bail!(UsageError(
            "--keep-journal is 7d at most, and --rate 10kB at least; nothing was done".to_owned()
        ));
    }
    options.repository.refuse_foreign_directory()?;
    let _new_directories = options.repository.location()?.prepare()?;
    let repository = options.repository.open().await?;
    let bar = progress_bar::draw(
        None,
        "{bar:30} {pos}/{len} partitions, {msg} read, {eta} left",
    );
    let report = |progress| match progress {
        Progress::Resumes(id) => bar.suspend(|| {
            output.note(format_args!("builds on the unfinished run {id}"));
        }),
        Progress::First => {
            output.note("this is the first backup in this repository");
            if !options.repository.is_encrypted() {
                output.note(NOT_ENCRYPTED);
            }
        }
        Progress::Warning(text) => bar.suspend(|| output.note(format_args!("warning: {text}"))),
        Progress::Read(bytes) => bar.set_message(size(bytes)),
        Progress::Finished { done, all } => {
            bar.set_length(all as u64);
            bar.set_position(done as u64);
        }
    };
    let wanted = CreateOptions {
        keep_journal: options.keep_journal,
        rate: options.rate.map(|rate| rate.0),
        is_full: options.full,
        is_new_cluster: options.new_cluster,
        without_regions: options.without_region.iter().cloned().collect(),
    };
    let result = match backup::create(&repository, client, &wanted, &report).await {
        Err(backup::Error::Cluster(error)) => Err(error.into()),
        Err(refused @ backup::Error::Refused(_)) => Err(refused.into()),
        Err(full @ backup::Error::Full(_)) => Err(anyhow!(
            "{full}; no backup was made, and the earlier ones are unharmed: make space, for \
             example with `starling backup prune`"
        )),
        result => result.context(
            "no backup was made; the earlier ones are unharmed, and the same command continues",
        ),
    };
    bar.finish_and_clear();
    print(&result?, output)
}

fn print(manifest: &Manifest, output: Output) -> anyhow::Result<Exit> {
    if output.is_json() {
        output.json(&manifest_json(manifest))?;
    } else {
        output.line(manifest.id)?;
        output.note(format_args!(
            "buckets: {}, changes: {}, added: {} of {}, in {}",
            manifest.buckets.len(),
            group_digits(manifest.changes),
            size(manifest.added_bytes),
            size(manifest.bytes()),
            seconds(Duration::from_millis(
                manifest.ended_ms - manifest.id.began_ms()
            )),
        ));
    }
    if !manifest.unheard.is_empty() {
        let names = Vec::from_iter(manifest.unheard.iter().cloned()).join(", ");
        output.note(format_args!(
            "note: {names} did not answer; the backup lacks only writes that no majority has \
             acknowledged"
        ));
    }
    for gap in manifest.gaps() {
        output.note(format_args!("note: the backup may lack {gap}"));
    }
    Ok(if manifest.unreadable > 0 || manifest.unconfirmed > 0 {
        Exit::Degraded
    } else {
        Exit::Done
    })
}

const NOT_ENCRYPTED: &str = "warning: the repository is not encrypted, so anyone who can read it \
                             can read all data. To encrypt, start another one with --key-file";
