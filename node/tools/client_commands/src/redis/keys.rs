//! Shows the keys of a front as Redis does: type, value and time to live.

use std::time::Duration;

use serde_json::{Value, json};

use crate::exit::{Exit, UsageError};
use crate::output::Output;
use crate::terminal::Content;
use crate::text::bytes_json;
use redis_front::{Contents, Keyspace, Record, database_of};
use starling::Client;
use views::clock::wall;
use views::text::{escape, format_ttl, milliseconds};

/// One database of a front, with its strong keys.
#[derive(Debug)]
pub(crate) struct Database {
    pub(super) keyspace: Keyspace,
    pub(super) number: u8,
}

impl Database {
    /// Takes the name of either of its buckets.
    pub(crate) async fn open(client: &Client, bucket: &str) -> anyhow::Result<Self> {
        let (name, number) =
            database_of(bucket).ok_or_else(|| UsageError(NO_DATABASE.to_owned()))?;
        let keyspace = Keyspace::open(client, name).await?;
        Ok(Self { keyspace, number })
    }

    /// Carries out `get --redis`.
    pub(crate) async fn print(&self, key: &[u8], output: Output) -> anyhow::Result<Exit> {
        let record = self.keyspace.get(self.number, key).await?;
        match &record {
            _ if output.is_json() => output.json(&to_json(key, record.as_ref()))?,
            Some(record) => {
                match &record.contents {
                    Contents::String(string) => output.bytes(string, Content::Lines)?,
                    other => other
                        .lines()
                        .iter()
                        .try_for_each(|line| output.line(line))?,
                }
                output.note(format_args!(
                    "{}, {}",
                    record.contents.type_name(),
                    life(record)
                ));
            }
            None => output.note("there is no such key"),
        }
        Ok(record.map_or(Exit::Failed, |_| Exit::Done))
    }

    /// Prints a key that has changed as one line of `watch --redis`.
    pub(crate) async fn print_change(
        &self,
        partition: u32,
        key: &[u8],
        output: Output,
    ) -> anyhow::Result<()> {
        let record = self.keyspace.get(self.number, key).await?;
        let event = record.as_ref().map_or("removed", |_| "changed");
        if output.is_json() {
            let mut line = to_json(key, record.as_ref());
            (line["event"], line["partition"]) = (json!(event), json!(partition));
            return Ok(output.json(&line)?);
        }
        let mut columns = vec![event.to_owned(), escape(key)];
        if let Some(record) = record {
            columns.extend([record.contents.type_name().to_owned(), life(&record)]);
            columns.extend(record.contents.lines());
        }
        Ok(output.line(columns.join("\t"))?)
    }
}

/// Returns `None` for a key that does not expire, and zero for one that has.
pub(super) fn ttl(record: &Record) -> Option<Duration> {
    let end = Duration::from_millis(record.expires_ms?.max(0).unsigned_abs());
    Some(end.saturating_sub(wall()))
}

fn life(record: &Record) -> String {
    ttl(record).map_or_else(
        || "no expiry".to_owned(),
        |ttl| format!("expires in {}", format_ttl(ttl)),
    )
}

fn to_json(key: &[u8], record: Option<&Record>) -> Value {
    let Some(record) = record else {
        return json!({ "v": 1, "key": bytes_json(key), "type": "none" });
    };
    let mut line = record.to_json(key);
    line["ttl_ms"] = json!(ttl(record).map(milliseconds));
    line
}

const NO_DATABASE: &str =
    "--redis needs the bucket of a database, such as redis-0; nothing was done";
