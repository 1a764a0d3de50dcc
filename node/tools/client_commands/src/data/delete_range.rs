//! `delete-range`: deletes the keys of a partition key, or of all partition keys with a prefix.

use std::ops::Bound;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use indicatif::ProgressBar;
use serde_json::json;

use super::scan::{key_json, key_text};
use super::{CommandEnv, DurabilityName};
use crate::exit::{Exit, UsageError};
use crate::output::Output;
use crate::progress_bar;
use starling::{RangeDelete, RangeDeleted};
use views::clock::Stopwatch;
use views::text::group_digits;

/// Which keys to delete. No text may be empty, because an unset variable of a script would widen
/// the range.
#[derive(Debug, Clone, Args)]
pub struct DeleteRangeOptions {
    /// The bucket.
    bucket: String,
    /// The partition key.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    #[arg(required_unless_present = "key_prefix", conflicts_with = "key_prefix")]
    key: Option<String>,
    /// All partition keys that start with this text. End it with a separator: `acme` also matches
    /// `acme-labs`. Lists the whole bucket, and cannot be used with --session.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    key_prefix: Option<String>,
    /// Only sort keys that start with this text.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// Start at this sort key.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    from: Option<String>,
    /// Stop before this sort key.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    to: Option<String>,
    /// Confirm that the keys are deleted for good. The command needs this.
    #[arg(long)]
    accept_data_loss: bool,
    /// Replicas that must answer each read; by default enough to overlap the bucket's w.
    #[arg(short, long, value_name = "COUNT")]
    r: Option<u8>,
    /// Replicas that must acknowledge each batch of deletes.
    #[arg(short, long, value_name = "COUNT")]
    w: Option<u8>,
    /// Durability of the deletes at each replica.
    #[arg(long, value_enum, value_name = "LEVEL")]
    durability: Option<DurabilityName>,
}

impl DeleteRangeOptions {
    pub(super) async fn run(self, env: &CommandEnv) -> anyhow::Result<Exit> {
        if !self.accept_data_loss {
            return Err(UsageError(self.warning()).into());
        }
        let bar = progress_bar::draw(None, "{elapsed}  {msg}");
        let show = show_progress(bar.clone(), env.output);
        let report = self.deletion(env).on_progress(show).await;
        bar.finish_and_clear();
        print_report(&report?, env.output)
    }

    /// Says what the command would delete.
    fn warning(&self) -> String {
        let parts = [
            ("the partition key", &self.key),
            ("every partition key that starts with", &self.key_prefix),
            ("a sort key that starts with", &self.prefix),
            ("a sort key from", &self.from),
            ("a sort key before", &self.to),
        ];
        let parts = parts
            .iter()
            .filter_map(|(what, text)| Some(format!("{what} '{}'", text.as_ref()?)));
        format!(
            "this deletes for good all keys of bucket {} with {}; nothing was deleted: pass \
             --accept-data-loss to confirm",
            self.bucket,
            Vec::from_iter(parts).join(" and ")
        )
    }

    fn deletion(self, env: &CommandEnv) -> RangeDelete {
        let bucket = env.bucket(&self.bucket);
        let deletion = match self.key_prefix {
            Some(prefix) => bucket.delete_partition_keys(prefix),
            None => bucket.delete_within(self.key.unwrap_or_default()),
        };
        let mut deletion = deletion.range::<String>((
            self.from.map_or(Bound::Unbounded, Bound::Included),
            self.to.map_or(Bound::Unbounded, Bound::Excluded),
        ));
        if let Some(prefix) = self.prefix {
            deletion = deletion.prefix(prefix);
        }
        if let Some(r) = self.r {
            deletion = deletion.r(r);
        }
        if let Some(w) = self.w {
            deletion = deletion.w(w);
        }
        if let Some(durability) = self.durability {
            deletion = deletion.durability(durability.into());
        }
        match env.timeout {
            Some(timeout) => deletion.timeout(timeout),
            None => deletion,
        }
    }
}

/// Shows the totals on a terminal, and otherwise prints them as a note now and then.
fn show_progress(bar: ProgressBar, output: Output) -> impl FnMut(&RangeDeleted) + Send {
    let mut printed = Stopwatch::start();
    move |report| {
        let mut text = totals(report);
        if report.listed > 0 {
            text = format!("{text}, searched {}", group_digits(report.listed));
        }
        if !bar.is_hidden() {
            bar.set_message(text);
        } else if printed.elapsed() >= NOTE_EVERY {
            printed = Stopwatch::start();
            output.note(format_args!("so far: {text}"));
        }
    }
}

fn print_report(report: &RangeDeleted, output: Output) -> anyhow::Result<Exit> {
    if output.is_json() {
        output.json(&json!({
            "v": 1,
            "deleted": report.deleted,
            "kept": report.kept,
            "kept_keys": Vec::from_iter(report.kept_keys.iter().map(key_json)),
        }))?;
    } else {
        for key in &report.kept_keys {
            output.line(format_args!("kept\t{}", key_text(key)))?;
        }
        output.line(totals(report))?;
    }
    if report.kept == 0 {
        return Ok(Exit::Done);
    }
    output.note("the kept keys have changed meanwhile: repeat the command to delete them");
    Ok(Exit::Conflict)
}

fn totals(report: &RangeDeleted) -> String {
    let [deleted, kept] = [report.deleted, report.kept].map(group_digits);
    format!("deleted {deleted}, kept {kept}")
}

const NOTE_EVERY: Duration = Duration::from_secs(5);
