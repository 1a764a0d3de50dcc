//! `list push|insert|remove|show`: ordered lists.
//!
//! An item has a position, which `show` prints and which never changes. An index can change
//! whenever someone else changes the list, so it is resolved when the command runs.

use std::ops::Bound;

use bytes::Bytes;
use clap::{Args, Subcommand};
use serde_json::json;

use super::options::{ScanOptions, WriteOptions};
use super::render::item_json;
use super::scan::print_scan;
use super::target::TargetArgs;
use super::{CommandEnv, write};
use crate::exit::{Exit, UsageError};
use starling::{Gap, Kind, List, ListItem, Position, Scan};
use views::bytes::{hex, parse_hex};

/// Commands on lists.
#[derive(Debug, Clone, Subcommand)]
pub enum ListCommand {
    /// Append items to a list, or prepend them.
    Push {
        #[command(flatten)]
        target: TargetArgs,
        /// The items.
        #[arg(required = true)]
        items: Vec<String>,
        /// Insert at the start of the list, in the given order.
        #[arg(long)]
        front: bool,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// Insert items at an index, or next to another item.
    Insert {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        point: InsertionPoint,
        /// The items.
        #[arg(required = true)]
        items: Vec<String>,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// Remove items by position or index.
    Remove {
        #[command(flatten)]
        target: TargetArgs,
        /// Positions of the items, as `list show` prints them.
        #[arg(required_unless_present = "at", value_parser = position)]
        positions: Vec<Position>,
        /// Index of an item in the current list, from 0; repeatable.
        #[arg(long, value_name = "INDEX")]
        at: Vec<u64>,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// Print the items of a list with their positions.
    Show {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        options: ScanOptions,
    },
}

/// Where to insert items.
#[derive(Debug, Clone, Args)]
#[group(required = true, multiple = false)]
pub struct InsertionPoint {
    /// Before the item with this index in the current list, from 0.
    #[arg(long, value_name = "INDEX")]
    at: Option<u64>,
    /// After the item at this position.
    #[arg(long, value_name = "POSITION", value_parser = position)]
    after: Option<Position>,
    /// Before the item at this position.
    #[arg(long, value_name = "POSITION", value_parser = position)]
    before: Option<Position>,
}

impl ListCommand {
    pub(super) async fn run(self, env: &CommandEnv) -> anyhow::Result<Exit> {
        match self {
            Self::Push {
                target,
                items,
                front,
                options,
            } => {
                let list = list_at(env, &target).await?;
                let scan = list.scan();
                let scan = if front { scan } else { scan.reverse() };
                let end = first(env, scan).await?;
                let gap = if front {
                    Gap::between(None, end.as_ref())
                } else {
                    Gap::between(end.as_ref(), None)
                };
                write::run(env, &target, &options, list.insert(&gap, items)).await
            }
            Self::Insert {
                target,
                point,
                items,
                options,
            } => {
                let list = list_at(env, &target).await?;
                let gap = point.gap(env, &list).await?;
                write::run(env, &target, &options, list.insert(&gap, items)).await
            }
            Self::Remove {
                target,
                mut positions,
                at,
                options,
            } => {
                let list = list_at(env, &target).await?;
                positions.extend(look_up(env, &list, at).await?);
                write::run(env, &target, &options, list.remove_all(positions)).await
            }
            Self::Show { target, options } => {
                let scan = list_at(env, &target).await?.scan();
                let scan = options.apply(env, scan);
                print_scan(env, scan, options.limit, json_line, text_line).await
            }
        }
    }
}

impl InsertionPoint {
    async fn gap(self, env: &CommandEnv, list: &List) -> anyhow::Result<Gap> {
        let Self { at, after, before } = self;
        if let Some(index) = at {
            return gap_at(env, list, index).await;
        }
        let scan = list.scan();
        let neighbour = match (&after, &before) {
            (Some(after), _) => {
                let behind = (Bound::Excluded(after.as_bytes()), Bound::Unbounded);
                first(env, scan.range::<&[u8]>(behind)).await?
            }
            (None, Some(before)) => first(env, scan.range(..before.as_bytes()).reverse()).await?,
            (None, None) => None,
        };
        Ok(match &after {
            Some(after) => Gap::between(Some(after), neighbour.as_ref()),
            None => Gap::between(neighbour.as_ref(), before.as_ref()),
        })
    }
}

async fn list_at(env: &CommandEnv, target: &TargetArgs) -> anyhow::Result<List> {
    target.kind(env, &[Kind::List]).await?;
    Ok(target.handle(env).list())
}

/// Returns the position of the first item of a scan.
async fn first(env: &CommandEnv, scan: Scan<ListItem>) -> anyhow::Result<Option<Position>> {
    let mut scan = with_timeout(env, scan.page_size(1));
    Ok(scan.try_next().await?.map(|item| item.position))
}

/// Finds the gap before the item with an index. The length of the list as index means its end.
async fn gap_at(env: &CommandEnv, list: &List, index: u64) -> anyhow::Result<Gap> {
    let mut scan = with_timeout(env, list.scan());
    let mut before = None;
    let mut left = index;
    while let Some(item) = scan.try_next().await? {
        if left == 0 {
            return Ok(Gap::between(before.as_ref(), Some(&item.position)));
        }
        before = Some(item.position);
        left -= 1;
    }
    if left > 0 {
        return Err(no_item(index));
    }
    Ok(Gap::between(before.as_ref(), None))
}

/// Finds the positions of the items with these indices.
async fn look_up(
    env: &CommandEnv,
    list: &List,
    mut indices: Vec<u64>,
) -> anyhow::Result<Vec<Position>> {
    indices.sort_unstable();
    indices.dedup();
    let mut scan = with_timeout(env, list.scan());
    let mut next = 0;
    let mut found = Vec::new();
    for index in indices {
        loop {
            let Some(item) = scan.try_next().await? else {
                return Err(no_item(index));
            };
            next += 1;
            if next > index {
                found.push(item.position);
                break;
            }
        }
    }
    Ok(found)
}

fn with_timeout(env: &CommandEnv, scan: Scan<ListItem>) -> Scan<ListItem> {
    match env.timeout {
        Some(timeout) => scan.timeout(timeout),
        None => scan,
    }
}

fn no_item(index: u64) -> anyhow::Error {
    anyhow::anyhow!(
        "the list has no item {index}; nothing was written: `list show` prints the items, and \
         indexes start at 0"
    )
}

fn json_line(item: &ListItem) -> serde_json::Value {
    let mut all = item_json(item);
    all["v"] = json!(1);
    all
}

fn text_line(item: &ListItem) -> Vec<Vec<u8>> {
    let position = hex(item.position.as_bytes());
    vec![[position.as_bytes(), b"\t", &item.value[..]].concat()]
}

/// Parses a position as `list show` prints it.
fn position(text: &str) -> Result<Position, UsageError> {
    let bytes = parse_hex(text).filter(|bytes| !bytes.is_empty());
    let bytes = bytes.ok_or_else(|| {
        UsageError(format!(
            "{text:?} is not a position: copy one that `list show` prints"
        ))
    })?;
    Ok(Position::from_bytes(Bytes::from(bytes)))
}

#[cfg(test)]
mod tests {
    use super::{hex, position};

    #[test]
    fn a_printed_position_can_be_passed_back() {
        let read = position("00ff10").unwrap();
        assert_eq!(hex(read.as_bytes()), "00ff10");
        for wrong in ["", "0", "0g", "+1"] {
            assert!(position(wrong).is_err(), "{wrong}");
        }
    }
}
