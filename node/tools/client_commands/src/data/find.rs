//! `find`: reads the maps whose indexed field has a value.

use std::ops::Bound;

use clap::Args;
use serde_bytes::ByteBuf;

use super::CommandEnv;
use super::options::FilterOptions;
use super::scan::{entry_json, key_text, labelled_lines, next_entry, print_cursor};
use crate::exit::Exit;
use crate::record_options::{RecordOptions, print_record};
use crate::terminal::Content;
use starling::wire::Condition;
use starling::{ErrorKind, Find, Found, State};
use views::index_path::IndexPath;
use views::members::Members;

/// The options of `find`.
#[derive(Debug, Clone, Args)]
pub struct FindOptions {
    /// The bucket, of kind map.
    bucket: String,
    /// The name of the index, which by default is the path of its field, such as address.city.
    field: IndexPath,
    /// The value of the register, an element of the set, or the next member after --members.
    #[arg(allow_negative_numbers = true, conflicts_with_all = ["prefix", "from", "to"])]
    value: Option<String>,
    /// Only values that start with this text. Only for text.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["from", "to"])]
    prefix: Option<String>,
    /// Start at this value.
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    from: Option<String>,
    /// Stop before this value.
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    to: Option<String>,
    /// Compare --from and --to as text although they are numbers, as for postal codes.
    #[arg(long, conflicts_with_all = ["value", "prefix"])]
    as_text: bool,
    /// The values of the first members of a compound index, such as '["billing", null]'.
    #[arg(long, value_name = "JSON")]
    members: Option<Members>,
    /// Only maps with this partition key, from its owners. Equal values come in the order of their
    /// sort keys. Anything but equality needs an index with --within-partition-key.
    #[arg(long, value_name = "PARTITION")]
    within: Option<String>,
    #[command(flatten)]
    filters: FilterOptions,
    /// Return the greatest values first.
    #[arg(long)]
    descending: bool,
    /// Print only the number of matching maps, up to this limit.
    #[arg(long, value_name = "LIMIT", conflicts_with_all = ["limit", "records"])]
    count: Option<u32>,
    /// Stop after this many hits, and print a cursor.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Continue where an earlier find in the same index, direction and partition key stopped.
    #[arg(long, value_name = "CURSOR")]
    cursor: Option<String>,
    /// Owners of each partition that must answer.
    #[arg(short, long, value_name = "COUNT")]
    r: Option<u8>,
    #[command(flatten)]
    records: RecordOptions,
}

impl FindOptions {
    pub(super) async fn run(self, env: &CommandEnv) -> anyhow::Result<Exit> {
        let output = env.output;
        let name = self.field.resolve(&env.client, &self.bucket).await?;
        let mut find = self.find(env, &name.to_string());
        if let Some(limit) = self.count {
            let count = find.count(limit).await?;
            if output.is_json() {
                output.json(&serde_json::json!({ "v": 1, "count": count }))?;
            } else {
                output.line(count)?;
            }
            return Ok(Exit::Done);
        }
        let form = self.records.form(&env.client, &self.bucket).await?;
        let mut exit = Exit::Done;
        for _ in 0..self.limit.unwrap_or(u64::MAX) {
            match next_entry(&mut find).await {
                Ok(None) => break,
                Ok(Some(hit)) if let Some(form) = &form => {
                    exit = exit.max(print_record(form, hit, output)?);
                }
                Ok(Some(hit)) if output.is_json() => output.json(&entry_json(&hit))?,
                Ok(Some(hit)) => {
                    for line in labelled_lines(&key_text(&hit.key), &hit) {
                        output.bytes(&line, Content::Entry)?;
                    }
                }
                // One unreadable map must not hide the hits behind it.
                Err(error) if error.key().is_some() => {
                    output.note(format_args!("warning: a map is left out: {error}"));
                    exit = Exit::Failed;
                }
                Err(error) => {
                    // The cursor keeps the progress before a timeout.
                    let has_timed_out = error.kind() == ErrorKind::Timeout;
                    print_cursor(
                        env,
                        find.cursor()
                            .filter(|cursor| has_timed_out && !cursor.is_empty()),
                    )?;
                    return Err(error.into());
                }
            }
        }
        print_cursor(env, find.cursor())?;
        Ok(exit)
    }

    fn find(&self, env: &CommandEnv, name: &str) -> Find<Found<State>> {
        let bucket = env.bucket(&self.bucket);
        let find = match &self.within {
            Some(partition_key) => bucket.find_within(partition_key, name),
            None => bucket.find(name),
        };
        let find = self
            .members
            .iter()
            .flat_map(|members| &members.0)
            .fold(find, Find::eq);
        let mut find = self.filters.apply(find.matching(self.condition()));
        if self.as_text {
            find = find.as_text();
        }
        if self.descending {
            find = find.descending();
        }
        if let Some(limit) = self.limit {
            find = find.limit(usize::try_from(limit).unwrap_or(usize::MAX));
        }
        if let Some(cursor) = &self.cursor {
            find = find.resume(cursor);
        }
        if let Some(r) = self.r {
            find = find.r(r);
        }
        env.timeout.into_iter().fold(find, Find::timeout)
    }

    fn condition(&self) -> Condition {
        let [value, prefix, from, to] = [&self.value, &self.prefix, &self.from, &self.to]
            .map(|text| text.clone().map(ByteBuf::from));
        match (value, prefix) {
            (Some(value), _) => Condition::equals(value.into_vec()),
            (None, Some(prefix)) => Condition::Prefix(prefix),
            (None, None) => Condition::Range(
                from.map_or(Bound::Unbounded, Bound::Included),
                to.map_or(Bound::Unbounded, Bound::Excluded),
            ),
        }
    }
}
