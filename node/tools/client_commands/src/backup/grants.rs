//! The grants and quotas of a backup, as commands. A restore never runs them: a right may have been
//! revoked since the backup.

use std::io;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::json;

use crate::output::Output;
use backup::Manifest;
use common::shell::shell_word;
use starling::wire::AccessList;
use starling::{Client, Grant, Quota};

/// Prints the commands for the saved rules that a new cluster lacks.
pub(super) async fn print_missing(
    client: &Client,
    backup: &Manifest,
    output: Output,
) -> io::Result<()> {
    let is_new_cluster = backup.forming != client.topology().forming();
    let Some(saved) = backup.access.as_ref().filter(|_| is_new_cluster) else {
        return Ok(());
    };
    // A client that may not list the rules is shown all commands.
    let live = client.access_list().await.ok();
    let commands = commands(saved, live.as_ref());
    if commands.is_empty() {
        return Ok(());
    }
    let ended = UNIX_EPOCH + Duration::from_millis(backup.ended_ms);
    let date = humantime::format_rfc3339_seconds(ended).to_string();
    if output.is_json() {
        let outcome = "not_granted";
        return output.json(&json!({"v": 1, "outcome": outcome, "as_of": date, "run": commands}));
    }
    output.note(format_args!(
        "no right was granted. On {date}, the old cluster had the rules below. Leave out any that \
         you have revoked since, and run the others as an admin:"
    ));
    for command in commands {
        output.note(format_args!("  {command}"));
    }
    Ok(())
}

/// Returns the commands that set the `saved` rules, except for those among the `live` ones.
pub(super) fn commands(saved: &AccessList, live: Option<&AccessList>) -> Vec<String> {
    let present = live.map(all_commands).unwrap_or_default();
    let mut commands = all_commands(saved);
    commands.retain(|command| !present.contains(command));
    commands
}

fn all_commands(rules: &AccessList) -> Vec<String> {
    let grants = rules.grants.iter().map(grant_command);
    let quotas = (rules.quotas.iter()).map(|(client, quota)| limit_command(client, *quota));
    let enforce = rules
        .is_enforced
        .then(|| "starling access enforce".to_owned());
    grants.chain(quotas).chain(enforce).collect()
}

fn grant_command(grant: &Grant) -> String {
    let rights = Vec::from_iter(grant.rights.iter().map(ToString::to_string)).join(",");
    let has_buckets = grant.rights.iter().any(|right| right.has_bucket());
    let buckets = grant.buckets.iter().filter(|_| has_buckets);
    let buckets = buckets.map(|pattern| format!(" {}", shell_word(&pattern.to_string())));
    let client = shell_word(&grant.client);
    format!(
        "starling access grant {client} {rights}{}",
        String::from_iter(buckets)
    )
}

fn limit_command(client: &str, quota: Quota) -> String {
    let limit = |limit: u64| match limit {
        0 => "none".to_owned(),
        limit => limit.to_string(),
    };
    format!(
        "starling access limit {} --requests {} --bytes {}",
        shell_word(client),
        limit(quota.requests_per_second),
        limit(quota.bytes_per_second)
    )
}
