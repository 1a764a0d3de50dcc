//! `map get|scan|len|update|remove`: whole maps, and several fields in one write.
//!
//! To read or write a single field, use the command for its kind with `--field`.

use clap::Subcommand;
use serde_json::json;

use super::count::CountOptions;
use super::field_change::{FieldChange, FieldMutation, REMOVAL};
use super::options::{RangeOptions, ReadOptions, WriteOptions};
use super::render::{lines, state_json};
use super::scan::print_scan;
use super::target::TargetArgs;
use super::{CommandEnv, read, write};
use crate::exit::Exit;
use crate::text::bytes_json;
use starling::wire::FieldPath;
use starling::{FieldState, Kind, MapEntry};

/// Commands on maps.
#[derive(Debug, Clone, Subcommand)]
pub enum MapCommand {
    /// Read all fields of a map, as a tree.
    Get {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        options: ReadOptions,
    },
    /// Page through the fields of a map, in byte order of their names.
    Scan {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        page: RangeOptions,
    },
    /// Count the distinct field names of a map.
    Len {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        options: CountOptions,
    },
    /// Change several fields of a map in one atomic write.
    Update {
        #[command(flatten)]
        target: TargetArgs,
        /// Changes, each in quotes: a command, FIELD, and the arguments of the command. The
        /// commands are put, incr, reset, sadd, srem, register set, max offer, min offer, flag on,
        /// flag off, hll add and delete.
        #[arg(required = true, value_name = "CHANGE")]
        changes: Vec<FieldChange>,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// Remove fields of any kind, and all fields below them.
    Remove {
        #[command(flatten)]
        target: TargetArgs,
        /// Paths of the fields.
        #[arg(required = true)]
        fields: Vec<FieldPath>,
        #[command(flatten)]
        options: WriteOptions,
    },
}

impl MapCommand {
    pub(super) async fn run(self, env: &CommandEnv) -> anyhow::Result<Exit> {
        match self {
            Self::Get { target, options } => read::run(env, &target, &[Kind::Map], &options).await,
            Self::Scan { target, page } => {
                target.kind(env, &[Kind::Map]).await?;
                let scan = page.apply(env, target.handle(env).map().scan());
                print_scan(env, scan, page.scan.limit, entry_json, entry_lines).await
            }
            Self::Len { target, options } => {
                target.kind(env, &[Kind::Map]).await?;
                let map = target.handle(env).map();
                let length = map.len();
                let estimate = map.approximate_len();
                options.run(env, length, estimate, target.json()).await
            }
            Self::Update {
                target,
                changes,
                options,
            } => {
                let changes = changes.into_iter().map(FieldChange::into_mutation);
                let changes = changes.collect::<anyhow::Result<Vec<_>>>()?;
                change_fields(env, &target, &changes, &options).await
            }
            Self::Remove {
                target,
                fields,
                options,
            } => {
                let removals: Vec<_> = fields.into_iter().map(|field| (field, REMOVAL)).collect();
                change_fields(env, &target, &removals, &options).await
            }
        }
    }
}

fn entry_json(entry: &MapEntry) -> serde_json::Value {
    let fields = state_json(&FieldState::Map(entry.fields.clone()));
    json!({ "v": 1, "name": bytes_json(&entry.name), "fields": fields })
}

fn entry_lines(entry: &MapEntry) -> Vec<Vec<u8>> {
    lines(&FieldState::Map(entry.fields.clone()))
}

async fn change_fields(
    env: &CommandEnv,
    target: &TargetArgs,
    changes: &[(FieldPath, FieldMutation)],
    options: &WriteOptions,
) -> anyhow::Result<Exit> {
    target.kind(env, &[Kind::Map]).await?;
    let update = target.handle(env).map().update(|map| {
        for (field, mutation) in changes {
            mutation.add_to(map, field);
        }
    });
    write::run(env, target, options, update).await
}
