//! Unfinished restores in `status`, and `backup abandon-restore`.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::exit::Exit;
use crate::output::Output;
use backup::{Event, UnfinishedRestore, UnfinishedRestores, list_buckets};
use starling::Client;

/// Gives up the unfinished restores of a bucket.
pub async fn abandon(client: &Client, bucket: &str, output: Output) -> anyhow::Result<Exit> {
    let observer = |event: Event<'_>| {
        if let Event::Notice(text) = event {
            output.note(format_args!("note: {text}"));
        }
    };
    let abandoned = backup::abandon(client, bucket, &observer).await?;
    if output.is_json() {
        let backups = abandoned.iter().map(backup_name);
        output.json(&json!({ "v": 1, "bucket": bucket, "abandoned": Vec::from_iter(backups) }))?;
    } else if abandoned.is_empty() {
        output.note(format_args!(
            "bucket {bucket} has no unfinished restore; nothing was done"
        ));
    } else {
        for restore in &abandoned {
            output.note(format_args!(
                "gave up {} into bucket {bucket}; the keys that it has written stay",
                title(restore)
            ));
        }
    }
    Ok(Exit::Done)
}

/// Returns a paragraph of `status` for each restore.
pub(crate) fn advice(restores: &UnfinishedRestores) -> impl Iterator<Item = String> {
    restores.found.iter().map(|(restore, buckets)| {
        format!(
            "→ {} has not finished in {}. Keys may be missing there, and backups count as \
             incomplete.\n  Next: {}",
            title(restore),
            list_buckets(buckets.iter()),
            next_step(restore, buckets)
        )
    })
}

/// Returns the restores for `status --json`.
pub(crate) fn to_json(restores: &UnfinishedRestores) -> Vec<Value> {
    let objects = restores.found.iter().map(|(restore, buckets)| {
        json!({
            "backup": backup_name(restore),
            "buckets": buckets,
            "parts": restore.parts,
            "unfinished_parts": restore.unfinished_parts,
            "next": next_step(restore, buckets),
        })
    });
    objects.collect()
}

fn title(restore: &UnfinishedRestore) -> String {
    restore.backup.map_or_else(
        || "a restore".to_owned(),
        |id| format!("the restore of backup {id}"),
    )
}

fn backup_name(restore: &UnfinishedRestore) -> Option<String> {
    restore.backup.map(|id| id.to_string())
}

fn next_step(restore: &UnfinishedRestore, buckets: &BTreeSet<String>) -> String {
    let options = restore.options.as_deref().unwrap_or("the same --backup");
    let numbers = Vec::from_iter(restore.unfinished_parts.iter().map(u32::to_string));
    let parts = match (restore.parts, &numbers[..]) {
        (None, _) => String::new(),
        // All parts are done, and the last one was interrupted in its final step.
        (Some(count), []) => format!(" --part 1/{count}"),
        (Some(count), [number]) => format!(" --part {number}/{count}"),
        (Some(count), _) => format!(" --part I/{count}, for I = {}", numbers.join(", ")),
    };
    let bucket = buckets.first().filter(|_| buckets.len() == 1);
    format!(
        "unless the restore is still running, repeat its command with {options}{parts}. To give \
         it up: starling backup abandon-restore {}",
        bucket.map_or("BUCKET", String::as_str)
    )
}
