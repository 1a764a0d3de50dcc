//! `backup` and `restore`.

pub mod create;
mod grants;
mod repository;
pub mod restore;
mod time;
pub mod unfinished;

use std::time::Duration;

use anyhow::Context;
use bytesize::ByteSize;
use clap::{ArgGroup, Subcommand};
use serde_json::{Value, json};

use crate::exit::Exit;
use crate::output::{Output, Style, TableCell};
use backup::{BackupId, Manifest, Repository, Retention};
pub use repository::newest_age;
use repository::{RepositoryOptions, age_of_newest};
use views::clock::wall;
use views::text::{format_age, group_digits};

/// The commands for backups.
#[derive(Debug, Clone, Subcommand)]
pub enum BackupCommand {
    /// Back up all buckets of a running cluster, and print the name of the backup.
    ///
    /// It holds every write that a majority acknowledged before it began, and stores only what has
    /// changed since the last one. After an interruption, the same command continues. Exit code 2
    /// if parts of keys could not be read, or strong keys had no majority. A bucket whose restore
    /// has not finished is saved too, and marked as incomplete. With --json, `incomplete_buckets`
    /// names such buckets, and `restored_backups` the backups that their restores read.
    Create(create::Options),
    /// Give up the unfinished restore of a bucket. The keys that it has written stay.
    ///
    /// Afterwards backups of the bucket count as complete, and `prune` may delete the backup that
    /// was being restored.
    AbandonRestore {
        /// The bucket that the restore was writing.
        bucket: String,
    },
    /// The others.
    #[command(flatten)]
    Repository(RepositoryCommand),
}

/// The commands that need no cluster.
#[derive(Debug, Clone, Subcommand)]
pub enum RepositoryCommand {
    /// List the backups of a repository.
    ///
    /// The size is that of the objects which a backup needs, so it does not fall at once when you
    /// delete keys. The objects of an emptied or dropped bucket are released by the next backup
    /// that reads all keys.
    List {
        /// Where the backups are.
        #[command(flatten)]
        repository: RepositoryOptions,
        /// Exit with code 2 unless a complete backup began within this time.
        #[arg(long, value_name = "DURATION", value_parser = starling::parse_duration)]
        max_age: Option<Duration>,
    },
    /// Check that all objects of the backups exist with their sizes.
    ///
    /// Exit code 1 if one is missing or damaged.
    Verify {
        /// Where the backups are.
        #[command(flatten)]
        repository: RepositoryOptions,
        /// Check only this backup.
        #[arg(long, value_name = "NAME")]
        backup: Option<BackupId>,
        /// Also read every object, check its hash, and decode it.
        #[arg(long)]
        read: bool,
    },
    /// Delete old backups, and the objects that no remaining backup needs. The newest backup always
    /// stays.
    ///
    /// Incomplete backups displace no complete one, and a backup stays while a kept backup names it
    /// as being restored. A restore that has not finished keeps its backup for 30 days, unless its
    /// credentials were read-only. The command first reads the newest backup and the newest
    /// complete one, and deletes nothing if either is damaged.
    ///
    /// The command can run during a backup. In S3 it needs permission to delete objects. `backup
    /// create` works without that permission, and under Object Lock.
    #[command(group = ArgGroup::new("keep").required(true).multiple(true))]
    Prune {
        /// Where the backups are.
        #[command(flatten)]
        repository: RepositoryOptions,
        /// Keep this many of the newest backups.
        #[arg(long, value_name = "COUNT", group = "keep")]
        keep_last: Option<usize>,
        /// Keep the last backup of each day (UTC), for this many days that have a backup.
        #[arg(long, value_name = "COUNT", group = "keep")]
        keep_daily: Option<usize>,
        /// Also delete a backup that is over twice as large as the next backup. Without this option
        /// it stays for a week, in case keys were lost by mistake.
        #[arg(long)]
        accept_shrinkage: bool,
        /// Show what would be deleted.
        #[arg(long)]
        dry_run: bool,
    },
}

impl RepositoryCommand {
    /// Runs the command.
    pub async fn run(self, output: Output) -> anyhow::Result<Exit> {
        match self {
            Self::List {
                repository,
                max_age,
            } => list(&repository.open().await?, max_age, output).await,
            Self::Verify {
                repository,
                backup,
                read,
            } => verify(&repository.open().await?, backup, read, output).await,
            Self::Prune {
                repository,
                keep_last,
                keep_daily,
                accept_shrinkage,
                dry_run,
            } => {
                let retention = Retention {
                    last: keep_last.unwrap_or(0),
                    daily: keep_daily.unwrap_or(0),
                    accepts_shrinkage: accept_shrinkage,
                };
                prune(&repository.open().await?, retention, dry_run, output).await
            }
        }
    }
}

async fn list(
    repository: &Repository,
    max_age: Option<Duration>,
    output: Output,
) -> anyhow::Result<Exit> {
    let mut rows = Vec::new();
    let mut objects = Vec::new();
    let mut exit = Exit::Done;
    for id in repository.backups().await? {
        let manifest = match repository.backup(id).await {
            Err(error) if error.is_damage() => {
                output.note(format_args!(
                    "warning: {error}, so that backup cannot be restored"
                ));
                exit = Exit::Failed;
                continue;
            }
            manifest => manifest?,
        };
        rows.push(row_of(&manifest));
        objects.push(manifest_json(&manifest));
    }
    if output.is_json() {
        output.json(&json!({ "v": 1, "backups": objects }))?;
    } else if rows.is_empty() {
        output.note("there is no backup");
    } else {
        output.table(
            &["BACKUP", "AGE", "BUCKETS", "CHANGES", "ADDED", "SIZE", ""],
            rows,
        )?;
    }
    if let Some(max_age) = max_age
        && age_of_newest(repository)
            .await?
            .is_none_or(|age| age > max_age)
    {
        output.note(format_args!(
            "no complete backup began within {}: check the job that takes them",
            starling::wire::format_duration(max_age)
        ));
        exit = Exit::Degraded;
    }
    Ok(exit)
}

fn row_of(manifest: &Manifest) -> Vec<TableCell> {
    let age = wall().checked_sub(Duration::from_millis(manifest.id.began_ms()));
    let age_ms = age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
    let cells = [
        manifest.id.to_string(),
        age_ms.map_or_else(|| "future".to_owned(), format_age),
        manifest.buckets.len().to_string(),
        group_digits(manifest.changes),
        size(manifest.added_bytes),
        size(manifest.bytes()),
    ];
    let lacks = TableCell::styled(Style::Error, lacks(manifest).unwrap_or_default());
    cells
        .into_iter()
        .map(TableCell::from)
        .chain([lacks])
        .collect()
}

/// Says what a backup may lack, unless it is complete.
fn lacks(manifest: &Manifest) -> Option<String> {
    (!manifest.is_complete()).then(|| format!("may lack {}", manifest.gaps().join(", ")))
}

async fn verify(
    repository: &Repository,
    only: Option<BackupId>,
    reads: bool,
    output: Output,
) -> anyhow::Result<Exit> {
    let verified = backup::verify(repository, only, reads).await?;
    for (id, gaps) in &verified.incomplete {
        output.note(format_args!(
            "warning: backup {id} may lack {}",
            gaps.join(", ")
        ));
    }
    if output.is_json() {
        let damage = verified.damage.iter().map(|damage| {
            let problem = damage.error.to_string();
            json!({ "problem": problem, "backups": names(&damage.backups) })
        });
        output.json(&json!({
            "v": 1,
            "backups": names(&verified.backups),
            "objects": verified.objects,
            "bytes": verified.bytes,
            "damage": Vec::from_iter(damage),
            "incomplete": names(verified.incomplete.iter().map(|(id, _)| id)),
        }))?;
    } else {
        for damage in &verified.damage {
            output.line(format_args!(
                "{}; needed by {}",
                damage.error,
                names(&damage.backups).join(", ")
            ))?;
        }
        output.line(format_args!(
            "backups: {}, objects: {} with {}, {}: {}",
            verified.backups.len(),
            verified.objects,
            size(verified.bytes),
            if reads {
                "missing or damaged"
            } else {
                "missing or of another size"
            },
            verified.damage.len(),
        ))?;
    }
    if verified.damage.is_empty() {
        return Ok(Exit::Done);
    }
    output.note(
        "the other backups are whole: if the newest backup is damaged, take a new one with \
         `starling backup create --full`",
    );
    Ok(Exit::Failed)
}

async fn prune(
    repository: &Repository,
    retention: Retention,
    is_dry_run: bool,
    output: Output,
) -> anyhow::Result<Exit> {
    let pruned = match backup::prune(repository, retention, is_dry_run).await {
        Err(error) if error.is_damage() => Err(error).context(
            "a backup that would be kept cannot be restored, so the prune has stopped: run \
             `starling backup verify`, take a new backup, and delete a damaged manifest by hand",
        ),
        pruned => Ok(pruned?),
    }?;
    for id in &pruned.complete {
        output.note(format_args!(
            "note: {id} stays, because incomplete backups do not displace the newest complete \
             backups"
        ));
    }
    for id in &pruned.restored {
        output.note(format_args!(
            "note: {id} stays, because its restore has not finished, or had not during a later \
             backup"
        ));
    }
    for id in &pruned.larger {
        output.note(format_args!(
            "warning: {id} stays for up to a week, because the next backup had less than half of \
             its size: --accept-shrinkage deletes it"
        ));
    }
    if output.is_json() {
        output.json(&json!({
            "v": 1,
            "dry_run": is_dry_run,
            "deleted": names(&pruned.deleted),
            "kept": names(&pruned.kept),
            "bytes": pruned.bytes,
        }))?;
        return Ok(Exit::Done);
    }
    let verb = if is_dry_run {
        "would delete"
    } else {
        "deleted"
    };
    for id in &pruned.deleted {
        output.line(format_args!("{verb} {id}"))?;
    }
    output.note(format_args!(
        "{verb} {} of objects; backups that stay: {}",
        size(pruned.bytes),
        pruned.kept.len()
    ));
    Ok(Exit::Done)
}

fn manifest_json(manifest: &Manifest) -> Value {
    json!({
        "v": 1,
        "backup": manifest.id.to_string(),
        "began_ms": manifest.id.began_ms(),
        "ended_ms": manifest.ended_ms,
        "cluster": manifest.cluster.to_string(),
        "buckets": Vec::from_iter(manifest.buckets.iter().map(|bucket| &bucket.name)),
        "changes": manifest.changes,
        "added_bytes": manifest.added_bytes,
        "bytes": manifest.bytes(),
        "unheard": manifest.unheard,
        "omitted_regions": manifest.omitted_regions,
        "unreadable": manifest.unreadable,
        "unconfirmed": manifest.unconfirmed,
        "complete": manifest.is_complete(),
        "incomplete_buckets": Vec::from_iter(manifest.restoring.keys()),
        "restored_backups": names(manifest.restored_backups()),
        "forming": manifest.forming.map(|forming| forming.to_string()),
        "revoked_keys": manifest.revoked_keys.len(),
        "access_commands": manifest.access.as_ref().map(|saved| grants::commands(saved, None)),
        "larger_backups": names(manifest.larger_backups()),
    })
}

fn names(ids: impl IntoIterator<Item: ToString>) -> Vec<String> {
    ids.into_iter().map(|id| id.to_string()).collect()
}

fn size(bytes: u64) -> String {
    ByteSize(bytes).display().si().to_string()
}
