//! The options that all reads, all writes or all scans have in common.

use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};

use super::CommandEnv;
use super::operation::Repetition;
use crate::connect::find_node;
use starling::{Context, Durability, Pager, Query, Scan, Source, Write};
use views::filters::Filters;

/// How to read.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Options of reads")]
pub struct ReadOptions {
    /// Replicas that must answer.
    #[arg(short, long, value_name = "COUNT")]
    r: Option<u8>,
    /// How many of the replicas that answer must be owners of the key.
    #[arg(long, value_name = "COUNT")]
    pr: Option<u8>,
    /// Read only the replica on the node that is asked, ignoring the others.
    #[arg(long)]
    local: bool,
    /// Return only what more than half of the owners hold, so that no later monotonic read returns
    /// an older state. Not for pages and counts.
    #[arg(long, conflicts_with = "local")]
    monotonic: bool,
    /// Ask only this node: its name, or the first digits of its id.
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Print the context for the next write, as a note on stderr.
    #[arg(long)]
    pub(super) show_context: bool,
}

/// How to write.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Options of writes")]
pub struct WriteOptions {
    /// Replicas that must acknowledge the write.
    #[arg(short, long, value_name = "COUNT")]
    pub(super) w: Option<u8>,
    /// How many of the replicas that acknowledge must be owners of the key.
    #[arg(long, value_name = "COUNT")]
    pw: Option<u8>,
    /// Let stand-ins accept the write for owners that are down; 'false' forbids it. The bucket's
    /// default if omitted.
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    sloppy: Option<bool>,
    /// Durability of the write at each replica.
    #[arg(long, value_enum, value_name = "LEVEL")]
    durability: Option<DurabilityName>,
    /// Context of an earlier read or write of this key. The write replaces exactly the versions
    /// that this context covers.
    #[arg(long, value_name = "TOKEN")]
    context: Option<String>,
    /// Write only if nobody has written the key since the read of --context. Without --context,
    /// write only if the key does not exist.
    #[arg(long)]
    if_current: bool,
    /// Write only if the key is exactly as the read of --context returned it. A delete or an expiry
    /// counts as a change. Without --context, write only if the key is empty.
    #[arg(long, conflicts_with = "if_current")]
    if_unchanged: bool,
    /// Time to live, 1ms to 10y. In a bucket with --key-expiry, it applies to the whole key.
    /// Elsewhere it applies to the written value, register, list items, or elements of `set` and
    /// `grow-set`. A strong key takes up to 366d.
    #[arg(long, value_name = "DURATION", value_parser = starling::parse_duration)]
    pub(super) ttl: Option<Duration>,
    /// Set the key's time to live, unless the key already has one. Needs a bucket with
    /// --key-expiry.
    #[arg(long, value_name = "DURATION", value_parser = starling::parse_duration)]
    #[arg(conflicts_with_all = ["ttl", "no_ttl"])]
    ttl_if_none: Option<Duration>,
    /// Time to live of only the elements that this write adds. Needs a bucket with --key-expiry.
    #[arg(long, value_name = "DURATION", value_parser = starling::parse_duration)]
    element_ttl: Option<Duration>,
    /// Write data that does not expire, although the bucket has a default time to live.
    #[arg(long, conflicts_with = "ttl")]
    no_ttl: bool,
    /// Print the key's state at the coordinator right after the write.
    #[arg(long)]
    pub(super) return_value: bool,
    /// Repeat a failed write with the id that its error names: it counts once. The id tells when
    /// the write was first tried, and is refused after the nodes' `limits.retry_window`.
    #[arg(long, value_name = "ID", conflicts_with = "idempotency_key")]
    pub(super) operation: Option<Repetition>,
    /// A name of your own for the operation, such as an order number. An operation that is repeated
    /// under its name within `limits.retry_window` counts once, and after that again.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    pub(super) idempotency_key: Option<String>,
    /// Print the context for the next write, as a note on stderr.
    #[arg(long)]
    pub(super) show_context: bool,
}

/// Which range to scan.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Options of ranges")]
pub struct RangeOptions {
    /// Only entries that start with this text.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Start at this entry.
    #[arg(long, value_name = "TEXT")]
    from: Option<String>,
    /// Stop before this entry.
    #[arg(long, value_name = "TEXT")]
    to: Option<String>,
    #[command(flatten)]
    pub(super) scan: ScanOptions,
}

/// Which maps to keep.
#[derive(Debug, Clone, Args)]
pub struct FilterOptions {
    /// Only maps that pass this test: city=Paris, name^=Pre, 'age>=18' or '!rider'. Can be
    /// repeated.
    ///
    /// `=` compares the stored text, and `^=` its beginning. `<`, `<=`, `>` and `>=` compare
    /// numbers, times, or texts that begin with a letter. `!` keeps the maps without the field,
    /// which fail every other test. A set passes if any of its elements does.
    #[arg(long, value_name = "TEST")]
    filter: Vec<Filters>,
}

impl FilterOptions {
    pub(super) fn apply<S: Source>(&self, pager: Pager<S>) -> Pager<S> {
        pager.passing(self.filter.iter().flat_map(|filters| filters.0.clone()))
    }
}

/// How to scan.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Options of pages")]
pub struct ScanOptions {
    /// Scan in reverse order.
    #[arg(long)]
    reverse: bool,
    /// Stop after this many entries, and print a cursor.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) limit: Option<u64>,
    /// Continue where an earlier scan of the same key stopped.
    #[arg(long, value_name = "CURSOR")]
    cursor: Option<String>,
    /// Replicas that must answer.
    #[arg(short, long, value_name = "COUNT")]
    r: Option<u8>,
}

/// A durability, by its name on the command line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum DurabilityName {
    /// Not durable: lost when the process exits.
    Memory,
    /// Survives kill -9, but not a power loss.
    Wal,
    /// Survives a power loss.
    Synced,
}

impl ReadOptions {
    /// Returns the options that mean nothing for a strong key, and whether each is given.
    pub(super) fn weak_options(&self) -> [(&'static str, bool); 6] {
        [
            ("-r", self.r.is_some()),
            ("--pr", self.pr.is_some()),
            ("--local", self.local),
            ("--monotonic", self.monotonic),
            ("--node", self.node.is_some()),
            ("--show-context", self.show_context),
        ]
    }

    /// Applies the options to a read.
    pub(super) fn apply<T>(
        &self,
        env: &CommandEnv,
        mut query: Query<T>,
    ) -> anyhow::Result<Query<T>> {
        if let Some(r) = self.r {
            query = query.r(r);
        }
        if let Some(pr) = self.pr {
            query = query.pr(pr);
        }
        if self.local {
            query = query.local();
        }
        if self.monotonic {
            query = query.monotonic();
        }
        if let Some(node) = &self.node {
            query = query.on_node(find_node(&env.client, node)?);
        }
        Ok(match env.timeout {
            Some(timeout) => query.timeout(timeout),
            None => query,
        })
    }
}

impl WriteOptions {
    /// Returns the options that mean nothing for a strong key, and whether each is given.
    pub(super) fn weak_options(&self) -> [(&'static str, bool); 12] {
        [
            ("-w", self.w.is_some()),
            ("--pw", self.pw.is_some()),
            ("--sloppy", self.sloppy.is_some()),
            ("--durability", self.durability.is_some()),
            ("--context", self.context.is_some()),
            ("--if-current", self.if_current),
            ("--if-unchanged", self.if_unchanged),
            ("--ttl-if-none", self.ttl_if_none.is_some()),
            ("--element-ttl", self.element_ttl.is_some()),
            ("--no-ttl", self.no_ttl),
            ("--return-value", self.return_value),
            ("--show-context", self.show_context),
        ]
    }

    /// Applies the options to a write.
    pub(super) fn apply<M>(
        &self,
        env: &CommandEnv,
        mut write: Write<M>,
    ) -> anyhow::Result<Write<M>> {
        if let Some(w) = self.w {
            write = write.w(w);
        }
        if let Some(pw) = self.pw {
            write = write.pw(pw);
        }
        if let Some(sloppy) = self.sloppy {
            write = write.sloppy(sloppy);
        }
        if let Some(durability) = self.durability {
            write = write.durability(durability.into());
        }
        if let Some(token) = &self.context {
            write = write.context(&Context::from_token(token)?);
        }
        if self.if_current {
            write = write.only_if_current();
        }
        if self.if_unchanged {
            write = write.only_if_unchanged();
        }
        if let Some(ttl) = self.element_ttl {
            write = write.element_ttl(ttl);
        }
        if let Some(ttl) = self.ttl {
            write = write.ttl(ttl);
        } else if let Some(ttl) = self.ttl_if_none {
            write = write.ttl_if_none(ttl);
        } else if self.no_ttl {
            write = write.no_ttl();
        }
        if let Some(operation) = self.operation {
            write = write
                .operation_id(operation.id)
                .tried_before(operation.age());
        }
        if let Some(name) = &self.idempotency_key {
            write = write.idempotency_key(name);
        }
        if self.return_value {
            write = write.return_value();
        }
        Ok(match env.timeout {
            Some(timeout) => write.timeout(timeout),
            None => write,
        })
    }
}

impl RangeOptions {
    /// Applies the options to a scan.
    pub(super) fn apply<T>(&self, env: &CommandEnv, mut scan: Scan<T>) -> Scan<T> {
        if let Some(prefix) = &self.prefix {
            scan = scan.prefix(prefix);
        }
        scan = match (&self.from, &self.to) {
            (Some(from), Some(to)) => scan.range(from.as_str()..to.as_str()),
            (Some(from), None) => scan.range(from.as_str()..),
            (None, Some(to)) => scan.range(..to.as_str()),
            (None, None) => scan,
        };
        self.scan.apply(env, scan)
    }
}

impl ScanOptions {
    /// Applies the options to a scan.
    pub(super) fn apply<T>(&self, env: &CommandEnv, mut scan: Scan<T>) -> Scan<T> {
        if self.reverse {
            scan = scan.reverse();
        }
        if let Some(limit) = self.limit {
            let page = u32::try_from(limit).unwrap_or(u32::MAX);
            scan = scan.page_size(page.min(FULL_PAGE));
        }
        if let Some(cursor) = &self.cursor {
            scan = scan.resume(cursor);
        }
        if let Some(r) = self.r {
            scan = scan.r(r);
        }
        match env.timeout {
            Some(timeout) => scan.timeout(timeout),
            None => scan,
        }
    }
}

impl From<DurabilityName> for Durability {
    fn from(name: DurabilityName) -> Self {
        match name {
            DurabilityName::Memory => Self::Memory,
            DurabilityName::Wal => Self::Wal,
            DurabilityName::Synced => Self::Synced,
        }
    }
}

/// Entries on a full page.
const FULL_PAGE: u32 = 1_000;
