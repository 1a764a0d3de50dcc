//! `scan`, `keys`: read many keys in pages.

use std::time::Duration;

use clap::Subcommand;
use serde_json::{Value, json};

use super::options::{FilterOptions, RangeOptions};
use super::render::{lines, state_json};
use super::{CommandEnv, kind_of};
use crate::exit::Exit;
use crate::record_options::{RecordOptions, print_record};
use crate::terminal::Content;
use crate::text::bytes_json;
use starling::wire::State;
use starling::{Entry, Error, ErrorKind, FieldState, Found, Key, Pager, Scan, Source};
use views::text::escape;

/// Commands that read many keys.
#[derive(Debug, Clone, Subcommand)]
pub enum ScanCommand {
    /// Read all keys with the same partition key, in the order of their sort keys.
    ///
    /// Prints the sort key, a tab, and the content.
    Scan {
        /// The bucket, of any kind.
        bucket: String,
        /// The partition key.
        partition: String,
        #[command(flatten)]
        filters: FilterOptions,
        #[command(flatten)]
        page: RangeOptions,
        #[command(flatten)]
        records: RecordOptions,
    },
    /// List the keys of a bucket, in no particular order.
    ///
    /// Prints one key per line, with a tab before its sort key. Cannot be used with --session.
    ///
    /// To count the keys exactly, pipe the list to `wc -l`. The list is not a snapshot: keys that
    /// are created or deleted meanwhile may or may not appear.
    Keys {
        /// The bucket, of any kind.
        bucket: String,
        /// Stop after this many keys, and print a cursor.
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
        limit: Option<u64>,
        /// Continue where an earlier listing stopped.
        #[arg(long, value_name = "CURSOR")]
        cursor: Option<String>,
        /// Replicas that must answer.
        #[arg(short, long, value_name = "COUNT")]
        r: Option<u8>,
        /// Pause between pages, to reduce the load on the cluster.
        #[arg(long, value_name = "DURATION", value_parser = starling::parse_duration)]
        pause: Option<Duration>,
        #[command(flatten)]
        filters: FilterOptions,
    },
}

impl ScanCommand {
    pub(super) async fn run(self, env: &CommandEnv) -> anyhow::Result<Exit> {
        match self {
            Self::Scan {
                bucket,
                partition,
                filters,
                page,
                records,
            } => {
                let kind = kind_of(&env.client, &bucket).await;
                let scan = env.bucket(&bucket).scan_states(partition, kind);
                let mut scan = filters.apply(page.apply(env, scan));
                let Some(form) = records.form(&env.client, &bucket).await? else {
                    return print_scan(env, scan, page.scan.limit, entry_json, entry_lines).await;
                };
                let mut exit = Exit::Done;
                for _ in 0..page.scan.limit.unwrap_or(u64::MAX) {
                    let Some(entry) = next_entry(&mut scan).await? else {
                        break;
                    };
                    exit = exit.max(print_record(&form, entry, env.output)?);
                }
                Ok(exit.max(print_cursor(env, scan.cursor())?))
            }
            Self::Keys {
                bucket,
                limit,
                cursor,
                r,
                pause,
                filters,
            } => {
                let mut keys = filters.apply(env.bucket(&bucket).keys());
                if let Some(cursor) = &cursor {
                    keys = keys.resume(cursor);
                }
                if let Some(r) = r {
                    keys = keys.r(r);
                }
                if let Some(timeout) = env.timeout {
                    keys = keys.timeout(timeout);
                }
                if let Some(pause) = pause {
                    keys = keys.pause(pause);
                }
                print_keys(env, keys, limit).await
            }
        }
    }
}

/// Prints the entries of a scan, and the cursor if the scan stops before its end.
pub(super) async fn print_scan<T: 'static>(
    env: &CommandEnv,
    mut scan: Scan<T>,
    limit: Option<u64>,
    to_json: impl Fn(&T) -> Value,
    to_lines: impl Fn(&T) -> Vec<Vec<u8>>,
) -> anyhow::Result<Exit> {
    let output = env.output;
    let mut left = limit.unwrap_or(u64::MAX);
    while left > 0
        && let Some(item) = next_entry(&mut scan).await?
    {
        left -= 1;
        if output.is_json() {
            output.json(&to_json(&item))?;
        } else {
            for line in to_lines(&item) {
                output.bytes(&line, Content::Entry)?;
            }
        }
    }
    print_cursor(env, scan.cursor())
}

async fn print_keys(
    env: &CommandEnv,
    keys: starling::Keys,
    limit: Option<u64>,
) -> anyhow::Result<Exit> {
    let output = env.output;
    let mut keys = keys.limit(
        limit
            .and_then(|it| it.try_into().ok())
            .unwrap_or(usize::MAX),
    );
    while let Some(key) = next_entry(&mut keys).await? {
        if output.is_json() {
            output.json(&key_json(&key))?;
        } else {
            output.line(key_text(&key))?;
        }
    }
    print_cursor(env, keys.cursor())
}

/// Returns the next entry. A timeout that has moved the cursor, as behind many maps that fail a
/// filter or have expired, is no failure.
pub(super) async fn next_entry<S: Source>(pager: &mut Pager<S>) -> Result<Option<S::Item>, Error> {
    loop {
        let before = pager.cursor();
        match pager.try_next().await {
            Err(error) if error.kind() == ErrorKind::Timeout && pager.cursor() != before => {}
            next => return next,
        }
    }
}

pub(super) fn print_cursor(env: &CommandEnv, cursor: Option<String>) -> anyhow::Result<Exit> {
    if let Some(cursor) = cursor {
        if env.output.is_json() {
            env.output.json(&json!({ "v": 1, "cursor": cursor }))?;
        } else {
            env.output.note(format_args!("more with --cursor {cursor}"));
        }
    }
    Ok(Exit::Done)
}

/// Formats a key on one line. Bytes that are not text are escaped, and a tab precedes the sort key.
pub(super) fn key_text(key: &Key) -> String {
    let partition = escape(&key.partition);
    if key.sort.is_empty() {
        partition
    } else {
        format!("{partition}\t{}", escape(&key.sort))
    }
}

pub(super) fn key_json(key: &Key) -> Value {
    json!({ "v": 1, "key": bytes_json(&key.partition), "sort": bytes_json(&key.sort) })
}

pub(super) fn entry_json(entry: &Entry<Found<State>>) -> Value {
    let mut all = key_json(&entry.key);
    all["state"] = state_json(&FieldState::from(entry.read.value().clone()));
    all["context"] = json!(entry.read.context().to_token());
    all
}

fn entry_lines(entry: &Entry<Found<State>>) -> Vec<Vec<u8>> {
    labelled_lines(&escape(&entry.key.sort), entry)
}

/// Formats the content of an entry, with a label and a tab before each line.
pub(super) fn labelled_lines(label: &str, entry: &Entry<Found<State>>) -> Vec<Vec<u8>> {
    let state = FieldState::from(entry.read.value().clone());
    let lines = lines(&state).into_iter();
    lines
        .map(|line| [label.as_bytes(), b"\t", &line].concat())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{Key, key_text};

    #[test]
    fn a_key_takes_one_line() {
        assert_eq!(key_text(&Key::new("größe", "")), "größe");
        assert_eq!(key_text(&Key::new("a\tb", "c\n")), "a\\tb\tc\\n");
        assert_eq!(key_text(&Key::new([0xff_u8], "1")), "\\xff\t1");
    }
}
