//! `sadd`, `srem`, `smembers`, `sismember`, `scard`, `sscan`: sets of all three kinds.

use bytes::Bytes;
use clap::Subcommand;
use serde_json::json;

use super::count::CountOptions;
use super::options::{RangeOptions, ReadOptions, WriteOptions};
use super::scan::print_scan;
use super::target::TargetArgs;
use super::{CommandEnv, read, write};
use crate::exit::Exit;
use crate::text::bytes_json;
use starling::{Kind, Scan};

/// Commands on sets.
#[derive(Debug, Clone, Subcommand)]
pub enum SetCommand {
    /// Add elements to a set.
    Sadd {
        #[command(flatten)]
        target: TargetArgs,
        /// The elements.
        #[arg(required = true)]
        elements: Vec<String>,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// Remove elements from a set.
    Srem {
        #[command(flatten)]
        target: TargetArgs,
        /// The elements.
        #[arg(required = true)]
        elements: Vec<String>,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// Read all elements of a set at once.
    Smembers {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        options: ReadOptions,
    },
    /// Test whether a set contains an element. Prints 1 or 0.
    Sismember {
        #[command(flatten)]
        target: TargetArgs,
        /// The element.
        element: String,
        #[command(flatten)]
        options: ReadOptions,
    },
    /// Count the elements of a set.
    Scard {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        options: CountOptions,
    },
    /// Page through the elements of a set, in byte order.
    Sscan {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        page: RangeOptions,
    },
}

impl SetCommand {
    pub(super) async fn run(self, env: &CommandEnv) -> anyhow::Result<Exit> {
        match self {
            Self::Sadd {
                target,
                elements,
                options,
            } => {
                let handle = target.handle(env);
                let kind = target.kind(env, &SETS).await?;
                if kind == Kind::GrowSet {
                    let add = handle.grow_set().add_all(elements);
                    return write::run(env, &target, &options, add).await;
                }
                let add = handle.set(kind).add_all(elements);
                write::run(env, &target, &options, add).await
            }
            Self::Srem {
                target,
                elements,
                options,
            } => {
                let kind = target.kind(env, &REMOVABLE).await?;
                let remove = target.handle(env).set(kind).remove_all(elements);
                write::run(env, &target, &options, remove).await
            }
            Self::Smembers { target, options } => read::run(env, &target, &SETS, &options).await,
            Self::Sismember {
                target,
                element,
                options,
            } => has_element(env, &target, element, &options).await,
            Self::Scard { target, options } => count(env, &target, options).await,
            Self::Sscan { target, page } => {
                let scan = page.apply(env, scan_of(env, &target).await?);
                let json = |element: &Bytes| json!({ "v": 1, "element": bytes_json(element) });
                let lines = |element: &Bytes| vec![element.to_vec()];
                print_scan(env, scan, page.scan.limit, json, lines).await
            }
        }
    }
}

async fn has_element(
    env: &CommandEnv,
    target: &TargetArgs,
    element: String,
    options: &ReadOptions,
) -> anyhow::Result<Exit> {
    let kind = target.kind(env, &SETS).await?;
    let handle = target.handle(env);
    let query = match kind {
        Kind::GrowSet => handle.grow_set().contains(element.clone()),
        kind => handle.set(kind).contains(element.clone()),
    };
    let is_member = options.apply(env, query)?.await?;
    if env.output.is_json() {
        let mut answer = target.json();
        answer["element"] = bytes_json(element.as_bytes());
        answer["contains"] = json!(is_member);
        env.output.json(&answer)?;
    } else {
        env.output.line(u8::from(is_member))?;
    }
    Ok(Exit::Done)
}

async fn count(
    env: &CommandEnv,
    target: &TargetArgs,
    options: CountOptions,
) -> anyhow::Result<Exit> {
    let handle = target.handle(env);
    let (length, estimate) = match target.kind(env, &SETS).await? {
        Kind::GrowSet => {
            let set = handle.grow_set();
            (set.len(), set.approximate_len())
        }
        kind => {
            let set = handle.set(kind);
            (set.len(), set.approximate_len())
        }
    };
    options.run(env, length, estimate, target.json()).await
}

async fn scan_of(env: &CommandEnv, target: &TargetArgs) -> anyhow::Result<Scan<Bytes>> {
    let kind = target.kind(env, &SETS).await?;
    let handle = target.handle(env);
    Ok(match kind {
        Kind::GrowSet => handle.grow_set().scan(),
        kind => handle.set(kind).scan(),
    })
}

/// The kinds of sets. A field is of the first kind unless --kind names another.
pub(super) const SETS: [Kind; 3] = [Kind::Set, Kind::GrowSet, Kind::RemoveSet];
/// The kinds of sets that elements can be removed from.
const REMOVABLE: [Kind; 2] = [Kind::Set, Kind::RemoveSet];
