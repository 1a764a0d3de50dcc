//! `restore`.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;

use anyhow::{Context, bail};
use clap::Args;
use serde_json::json;

use super::repository::{RepositoryOptions, named};
use super::{grants, lacks, time};
use crate::exit::Exit;
use crate::output::Output;
use crate::progress_bar;
use crate::text::bytes_json;
use backup::{
    BackupId, Event, Manifest, Mode, Outcome, Part, PartsReport, Reason, Repository,
    RestoreOptions, Selection,
};
use starling::wire::RevokedKey;
use starling::{Client, Key};
use views::text::{escape, group_digits, quantity};

/// The options of `restore`.
#[derive(Debug, Clone, Args)]
pub struct Options {
    #[command(flatten)]
    repository: RepositoryOptions,
    /// The backup to restore; by default the newest backup, or the backup before the one that
    /// --undo names. An incomplete backup is restored only if it is named.
    #[arg(long, value_name = "NAME")]
    backup: Option<BackupId>,
    /// Restore the last backup that had ended at this time, such as 2026-12-27T06:45:00Z or
    /// 2026-12-27T15:45+09:00. A date means the end of that day in this machine's zone. A time
    /// without a zone is refused, unless this machine uses UTC.
    #[arg(long, value_name = "TIME", value_parser = time::parse, conflicts_with = "backup")]
    at: Option<u64>,
    /// Restore only this bucket.
    #[arg(long)]
    bucket: Option<String>,
    /// Restore it under this name.
    #[arg(long, value_name = "BUCKET", requires = "bucket")]
    into: Option<String>,
    /// Restore only the keys with this partition key.
    #[arg(long, value_name = "KEY", requires = "bucket")]
    only_key: Option<String>,
    /// Restore only the key with this sort key.
    #[arg(long, value_name = "TEXT", requires = "only_key")]
    sort: Option<String>,
    /// Write the keys that do not exist, except flags.
    #[arg(long, group = "mode")]
    missing: bool,
    /// Write the keys that differ. What was written to them since the backup is lost.
    #[arg(long, group = "mode")]
    replace: bool,
    /// With --replace, also delete the keys that the backup lacks.
    #[arg(long, requires = "replace", conflicts_with_all = ["missing", "undo", "since"])]
    delete_extra: bool,
    /// Undo what changed between the restored backup and this later backup. Keys that have changed
    /// again since then stay as they are.
    #[arg(long, value_name = "NAME", group = "mode")]
    undo: Option<BackupId>,
    /// Write what changed between this earlier backup and the restored backup. Keys that differ
    /// from the earlier backup stay as they are.
    ///
    /// A bucket that is missing, or was emptied and has no keys, gets all keys. A bucket that has
    /// keys is refused unless a restore has filled it. A bucket that was dropped between the two
    /// backups is reported, but not dropped.
    #[arg(long, value_name = "NAME", group = "mode")]
    since: Option<BackupId>,
    /// Write only this part, such as 3/16, while other machines write the other parts with the same
    /// options. Only for a plain restore, or with --missing.
    ///
    /// There may be up to 256 parts, in any order. Exit code 0 only means that this part has
    /// finished. With --json, `complete` says whether the whole restore has, and `unfinished_parts`
    /// and `incomplete_parts` list the parts that have yet to run or have left out keys.
    ///
    /// The cluster remembers finished parts for 30 days, and does not write them again. To restore
    /// the same backup again within that time, empty the bucket first, or use another number of
    /// parts.
    #[arg(long, value_name = "I/N", conflicts_with_all = ["replace", "undo", "since", "only_key"])]
    part: Option<Part>,
    /// Give up an earlier restore in parts, which keeps other restores out of its buckets. The keys
    /// that it has written stay.
    #[arg(long, conflicts_with = "part")]
    forget_parts: bool,
    /// Raise live bounded counters, although what was sold can then be sold again.
    #[arg(long)]
    allow_oversell: bool,
    /// Leave out the keys that missing or damaged objects hold, and restore the others.
    #[arg(long, conflicts_with = "delete_extra")]
    skip_damaged: bool,
    /// Print what would change, and write nothing.
    #[arg(long)]
    dry_run: bool,
}

impl Options {
    async fn backup(&self, repository: &Repository, output: Output) -> anyhow::Result<Manifest> {
        let found = match (self.backup, self.at) {
            (Some(id), _) => Ok(named(repository, id).await?),
            (None, Some(time_ms)) => repository.backup_before(time_ms).await,
            (None, None) => repository.newest(self.undo).await,
        };
        let backup = match found {
            Err(error) if error.is_damage() => {
                bail!("{error}; nothing was written: choose another one with --backup")
            }
            found => found?,
        };
        let is_affected = |bucket: &String| backup.may_lack_keys_of(bucket);
        if let Some(lacks) = lacks(&backup).filter(|_| self.bucket.iter().all(is_affected)) {
            if self.backup.is_none() {
                let id = backup.id;
                let complete = repository.complete_before(id).await?;
                let other = complete.map_or_else(String::new, |complete| {
                    format!(", or the last complete one before it with --backup {complete}")
                });
                bail!(
                    "backup {id} {lacks}; nothing was written: restore this backup anyway with \
                     --backup {id}{other}"
                );
            }
            output.note(format_args!("warning: backup {} {lacks}", backup.id));
        }
        if let Some(larger) = backup.larger_backups().last() {
            output.note(format_args!(
                "note: the earlier backup {larger} is more than twice as large as the one after it"
            ));
        }
        Ok(backup)
    }

    async fn wanted(&self, repository: &Repository) -> anyhow::Result<RestoreOptions> {
        let mode = match (self.undo, self.since) {
            (Some(later), _) => Mode::Undo(Box::new(named(repository, later).await?)),
            (_, Some(earlier)) => Mode::Since(Box::new(named(repository, earlier).await?)),
            _ if self.missing => Mode::Missing,
            _ if self.replace => Mode::Replace {
                deletes_extra: self.delete_extra,
            },
            _ => Mode::Empty,
        };
        let sort = self.sort.clone().map(String::into_bytes);
        let key = self.only_key.clone().map(String::into_bytes);
        Ok(RestoreOptions {
            selection: self.bucket.clone().map(|bucket| Selection {
                bucket,
                into: self.into.clone(),
                key,
                sort,
            }),
            mode,
            allows_oversell: self.allow_oversell,
            skips_damage: self.skip_damaged,
            is_dry_run: self.dry_run,
            part: self.part,
            forgets_parts: self.forget_parts,
        })
    }

    /// Returns whether a key gets a line of its own.
    fn shows(&self, outcome: &Outcome) -> bool {
        match outcome {
            Outcome::Failed(_) => true,
            Outcome::Kept(_) => !self.missing,
            outcome => self.dry_run && outcome.writes(),
        }
    }
}

/// Restores a backup.
pub async fn run(client: &Client, options: &Options, output: Output) -> anyhow::Result<Exit> {
    let repository = options.repository.open().await?;
    let wanted = options.wanted(&repository).await?;
    let backup = options.backup(&repository, output).await?;
    let bar = progress_bar::draw(None, "{bar:30} {pos}/{len} partitions, {eta} left");
    let counts = RefCell::new(BTreeMap::from(NAMES.map(|name| (name, 0))));
    let [has_skipped, has_flags, has_kept] = [false; 3].map(Cell::new);
    let parts = Cell::new(None);
    let [obstructed, not_revoked] = [0; 2].map(Cell::new);
    let observer = |event: Event<'_>| match event {
        Event::Bucket(change) => output.note(format_args!(
            "{} {change}",
            if options.dry_run { "would" } else { "will" }
        )),
        Event::Notice(text) => bar.suspend(|| output.note(format_args!("note: {text}"))),
        Event::Read(done, all) => {
            bar.set_length(all as u64);
            bar.set_position(done as u64);
        }
        Event::Skipped(error) => {
            has_skipped.set(true);
            bar.suspend(|| output.note(format_args!("warning: {error}; some keys are left out")));
        }
        Event::Parts(report) => parts.set(Some(report.clone())),
        Event::Writing => {}
        Event::Obstructed => obstructed.update(|count| count + 1),
        Event::NotRevoked(key, reason) => {
            not_revoked.update(|count| count + 1);
            bar.suspend(|| print_not_revoked(key, reason, output)).ok();
        }
        Event::Key(bucket, key, outcome) => {
            *counts.borrow_mut().entry(name_of(outcome)).or_default() += 1;
            if *outcome == Outcome::Kept(Reason::Flag) && !has_flags.replace(true) {
                bar.suspend(|| output.note(FLAGS_STAY));
            }
            if *outcome == Outcome::Kept(Reason::Changed)
                && options.shows(outcome)
                && !has_kept.replace(true)
            {
                bar.suspend(|| output.note(KEPT_KEYS));
            }
            if options.shows(outcome) {
                // A closed output must not interrupt the writes. The summary reports it.
                bar.suspend(|| print_key(bucket, key, outcome, output)).ok();
            }
        }
    };
    let result = backup::restore(&repository, client, &backup, &wanted, &observer).await;
    bar.finish_and_clear();
    let counts = counts.into_inner();
    match result {
        Err(refused @ backup::Error::Refused(_)) => return Err(refused.into()),
        Err(error) if error.is_damage() => bail!(
            "{error}; the restore has stopped after {}: choose another --backup, or add \
             --skip-damaged",
            summary(&counts)
        ),
        result => result.with_context(|| stopped(backup.id, &counts))?,
    }
    if options.bucket.is_none() && !options.dry_run {
        grants::print_missing(client, &backup, output).await?;
    }
    let exit = match options.part.zip(parts.take()) {
        Some((part, report)) => finish_part(part, &report, backup.id, &counts, output)?,
        None => finish(options, backup.id, &counts, output)?,
    };
    let has_gaps = report_gaps(obstructed.get(), not_revoked.get(), output);
    Ok(if has_gaps || has_skipped.get() {
        Exit::Failed
    } else {
        exit
    })
}

/// Explains what a finished restore has left undone. Returns whether there is anything.
fn report_gaps(obstructed: u64, not_revoked: u64, output: Output) -> bool {
    if obstructed > 0 {
        output.note(format_args!(
            "the restore is not complete: other clients have written {} first, listed as `kept`. \
             The other keys are restored: stop those clients, and overwrite their writes with \
             --replace, or compare the keys in a copy that --bucket and --into restore",
            quantity(obstructed, "key")
        ));
    }
    if not_revoked > 0 {
        output.note(format_args!(
            "the data is written, but {} may work again: remove the cause above. Then, as an \
             admin, run `starling cert revoke`, or repeat the restore with --missing before \
             programs write",
            quantity(not_revoked, "revoked private key")
        ));
    }
    obstructed > 0 || not_revoked > 0
}

fn print_not_revoked(key: &RevokedKey, reason: &str, output: Output) -> io::Result<()> {
    let RevokedKey { id, holder, .. } = key;
    if output.is_json() {
        return output.json(&json!({
            "v": 1,
            "outcome": "not_revoked",
            "holder": holder.to_string(),
            "key_id": format!("sha256:{id}"),
            "reason": reason,
        }));
    }
    output.note(format_args!(
        "the key of {holder} is not revoked, sha256:{id}: {reason}"
    ));
    Ok(())
}

fn finish(
    options: &Options,
    id: BackupId,
    counts: &BTreeMap<&str, u64>,
    output: Output,
) -> anyhow::Result<Exit> {
    if counts.values().all(|&count| count == 0)
        && options.only_key.is_some()
        && options.undo.or(options.since).is_none()
    {
        bail!(
            "backup {id} does not have this key; no key was written: try an older one with --backup"
        );
    } else if NAMES[..3].iter().all(|&name| counts[name] == 0)
        && options.since.is_none()
        && options.part.is_none()
    {
        output.note(
            "note: no key changes; if this backup is from after the mistake, choose an older one \
             with --backup",
        );
    }
    if output.is_json() {
        output.json(&json!({
            "v": 1,
            "backup": id.to_string(),
            "dry_run": options.dry_run,
            "keys": counts,
        }))?;
    } else {
        let what = if options.dry_run {
            "nothing was written; a restore of"
        } else {
            "restored"
        };
        output.note(format_args!("{what} backup {id}: {}", summary(counts)));
    }
    Ok(if counts["failed"] > 0 {
        Exit::Failed
    } else {
        Exit::Done
    })
}

/// Prints the result of one part, and the state of the whole restore.
fn finish_part(
    part: Part,
    report: &PartsReport,
    id: BackupId,
    counts: &BTreeMap<&str, u64>,
    output: Output,
) -> anyhow::Result<Exit> {
    let PartsReport {
        unfinished,
        incomplete,
    } = report;
    let is_complete = unfinished.is_empty() && incomplete.is_empty();
    if output.is_json() {
        output.json(&json!({
            "v": 1,
            "backup": id.to_string(),
            "dry_run": false,
            "keys": counts,
            "part": part.to_string(),
            "unfinished_parts": unfinished,
            "incomplete_parts": incomplete,
            "complete": is_complete,
        }))?;
    } else {
        output.note(format_args!(
            "finished part {part} of backup {id}: {}",
            summary(counts)
        ));
        for (numbers, state) in [
            (unfinished, "have not finished"),
            (incomplete, "have left out keys"),
        ] {
            let numbers = Vec::from_iter(numbers.iter().map(u32::to_string)).join(", ");
            if !numbers.is_empty() {
                output.note(format_args!(
                    "the restore is not complete; parts that {state}: {numbers}"
                ));
            }
        }
        if is_complete {
            output.note("all parts have finished: the restore is complete");
        }
    }
    Ok(if incomplete.is_empty() {
        Exit::Done
    } else {
        Exit::Failed
    })
}

fn stopped(id: BackupId, counts: &BTreeMap<&str, u64>) -> String {
    format!(
        "the restore of backup {id} has stopped after {}; the same command continues it, with \
         --backup {id} if there is a newer one by then",
        summary(counts)
    )
}

fn summary(counts: &BTreeMap<&str, u64>) -> String {
    let parts = NAMES.iter().filter(|&name| counts[name] > 0);
    let parts: Vec<_> = parts
        .map(|name| format!("{} {name}", group_digits(counts[name])))
        .collect();
    if parts.is_empty() {
        "no keys".to_owned()
    } else {
        parts.join(", ")
    }
}

fn print_key(bucket: &str, key: &Key, outcome: &Outcome, output: Output) -> io::Result<()> {
    let reason = match outcome {
        Outcome::Failed(reason) => Some(&reason[..]),
        Outcome::Kept(_) => Some("it has changed since"),
        _ => None,
    };
    let name = name_of(outcome);
    if output.is_json() {
        return output.json(&json!({
            "v": 1,
            "outcome": name,
            "bucket": bucket,
            "key": bytes_json(&key.partition),
            "sort": bytes_json(&key.sort),
            "reason": reason,
        }));
    }
    let columns = [
        name,
        bucket,
        &escape(&key.partition),
        &escape(&key.sort),
        reason.unwrap_or_default(),
    ];
    output.line(columns.join("\t").trim_end_matches('\t'))
}

fn name_of(outcome: &Outcome) -> &'static str {
    NAMES[match outcome {
        Outcome::Created => 0,
        Outcome::Replaced => 1,
        Outcome::Deleted => 2,
        Outcome::Equal => 3,
        Outcome::Kept(_) => 4,
        Outcome::Failed(_) => 5,
    }]
}

const NAMES: [&str; 6] = ["created", "replaced", "deleted", "equal", "kept", "failed"];
const KEPT_KEYS: &str = "note: a key that is `kept` may lack what the backup has: restore it with \
                         --only-key and --into to compare, or with --replace to overwrite it";
const FLAGS_STAY: &str = "note: flags that are off stay off, because they cannot be told from \
                          deleted ones: --undo or --replace switches them on";
