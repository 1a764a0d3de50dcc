//! `get`, `put`, `delete`, `mget`: values, and operations on any kind of key.

use std::collections::BTreeMap;

use anyhow::bail;
use clap::Subcommand;
use serde_json::json;

use super::options::{ReadOptions, WriteOptions};
use super::read::exit_of;
use super::render::{lines, state_json};
use super::target::TargetArgs;
use super::value_files::{ValueArgs, ValueFile};
use super::{CommandEnv, kind_of, other_keys, read, strong, write};
use crate::exit::Exit;
use crate::record_options::RecordOptions;
use crate::redis::keys::Database;
use crate::terminal::Content;
use crate::text::bytes_json;
use starling::wire::State;
use starling::{Error, FieldState, Found, Key};
use views::text::{escape, milliseconds};

/// Commands on values, and on any kind of key.
#[derive(Debug, Clone, Subcommand)]
pub enum ValueCommand {
    /// Read a key or field of any kind.
    ///
    /// Prints the siblings of a value one per line. The version of a strong key is a note on
    /// stderr.
    Get {
        #[command(flatten)]
        target: TargetArgs,
        /// Show a key of the Redis front as Redis does: its type, value and time to live.
        #[arg(long, conflicts_with_all = ["field", "sort", "ReadOptions", "session", "records"])]
        redis: bool,
        #[command(flatten)]
        records: RecordOptions,
        #[command(flatten)]
        file: ValueFile,
        #[command(flatten)]
        options: ReadOptions,
    },
    /// Write a value. Without --context it becomes a sibling of the existing value.
    Put {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        value: ValueArgs,
        /// For a strong key: write only if its value has this version.
        #[arg(long, value_name = "VERSION", conflicts_with = "if_absent")]
        if_version: Option<u64>,
        /// Write only if the key has no value.
        #[arg(long, conflicts_with = "context")]
        if_absent: bool,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// Delete a key or field of any kind that can be deleted.
    ///
    /// Deletes what --context covers, or without it everything that w owners have.
    ///
    /// Without --sort, it deletes only the key that has no sort key, and says if others remain
    /// under the partition key. Exit code 1 if there are only others. `delete-range` deletes them
    /// all, and `--sort ''` skips this check.
    Delete {
        #[command(flatten)]
        target: TargetArgs,
        /// For a strong key: delete only if its value has this version.
        #[arg(long, value_name = "VERSION")]
        if_version: Option<u64>,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// Read several keys from a bucket of any kind.
    Mget {
        /// The bucket.
        bucket: String,
        /// The keys.
        #[arg(required = true)]
        keys: Vec<String>,
        /// Replicas that must answer.
        #[arg(short, long, value_name = "COUNT")]
        r: Option<u8>,
    },
}

impl ValueCommand {
    pub(super) async fn run(self, env: &CommandEnv) -> anyhow::Result<Exit> {
        match self {
            Self::Get {
                target,
                redis: true,
                ..
            } => {
                let database = Database::open(&env.client, &target.key.bucket).await?;
                database
                    .print(&target.key.key().partition, env.output)
                    .await
            }
            Self::Get {
                target,
                records,
                options,
                ..
            } if let Some(form) = records.form(&env.client, &target.key.bucket).await? => {
                read::run_record(env, &target, &form, &options).await
            }
            Self::Get {
                target,
                file,
                options,
                ..
            } => {
                let env = &CommandEnv {
                    value_file: file,
                    ..env.clone()
                };
                if strong::is_meant(env, &target).await {
                    strong::get(env, &target, &options).await
                } else {
                    read::run_any(env, &target, &options).await
                }
            }
            Self::Put {
                target,
                value,
                if_version,
                if_absent,
                options,
            } if if_version.is_some() || strong::is_meant(env, &target).await => {
                let bucket = env.client.strong(&target.key.bucket);
                let key = target.key.key();
                let value = value.read()?;
                let put = if if_absent {
                    bucket.create(key, value)
                } else {
                    bucket.put(key, value)
                };
                strong::write(env, &target, &options, if_version, put).await
            }
            Self::Put {
                target,
                value,
                if_absent: true,
                options,
                ..
            } => {
                let put = target.handle(env).put(value.read()?);
                write::create(env, &target, &options, put).await
            }
            Self::Put {
                target,
                value,
                options,
                ..
            } => {
                let put = target.handle(env).put(value.read()?);
                write::run(env, &target, &options, put).await
            }
            Self::Delete {
                target,
                if_version,
                options,
            } => delete(env, &target, if_version, &options).await,
            Self::Mget { bucket, keys, r } => get_many(env, &bucket, keys, r).await,
        }
    }
}

async fn delete(
    env: &CommandEnv,
    target: &TargetArgs,
    if_version: Option<u64>,
    options: &WriteOptions,
) -> anyhow::Result<Exit> {
    let key = &target.key;
    let found = match target.field {
        Some(_) => Ok(None),
        None => other_keys::find(&env.client, key, options.w).await,
    };
    let exit = if if_version.is_some() || strong::is_meant(env, target).await {
        let delete = env.client.strong(&key.bucket).delete(key.key());
        strong::write(env, target, options, if_version, delete).await?
    } else {
        write::run(env, target, options, target.handle(env).delete()).await?
    };
    match found {
        Ok(None) => {}
        // The first try of a repeated operation may have deleted the key.
        Ok(Some(others)) if others.has_key || options.operation.is_some() => {
            env.output
                .note(format_args!("the key was deleted, but {}", others.advice));
        }
        Ok(Some(others)) => bail!("there is no key without a sort key, and {}", others.advice),
        Err(error) => env.output.note(format_args!(
            "the key was deleted, but keys with a sort key may remain: {error}"
        )),
    }
    Ok(exit)
}

/// The result of reading one key.
type ReadResult = Result<Found<State>, Error>;

/// Reads several keys, and prints them in the given order. Returns the highest exit code.
async fn get_many(
    env: &CommandEnv,
    bucket: &str,
    keys: Vec<String>,
    r: Option<u8>,
) -> anyhow::Result<Exit> {
    let kind = kind_of(&env.client, bucket).await;
    let handle = env.bucket(bucket);
    let mut reads = handle.multi_get_states(keys.clone(), kind);
    if let Some(r) = r {
        reads = reads.r(r);
    }
    if let Some(timeout) = env.timeout {
        reads = reads.timeout(timeout);
    }
    let mut answers: BTreeMap<Key, ReadResult> = BTreeMap::new();
    while let Some((key, answer)) = reads.next().await {
        answers.insert(key, answer);
    }
    let mut exit = Exit::Done;
    for key in &keys {
        match answers.get(&Key::from(key)) {
            Some(Ok(found)) => exit = exit.max(print_one(env, key, found)?),
            Some(Err(error)) => {
                env.output.note(format_args!("{key}: {error}"));
                exit = exit.max(Exit::of_error(error));
            }
            None => {}
        }
    }
    Ok(exit)
}

fn print_one(env: &CommandEnv, key: &str, found: &Found<State>) -> anyhow::Result<Exit> {
    let output = env.output;
    let state = FieldState::from(found.value().clone());
    let exit = exit_of(&state);
    if output.is_json() {
        output.json(&json!({
            "v": 1,
            "key": bytes_json(key.as_bytes()),
            "state": state_json(&state),
            "ttl_ms": found.ttl().map(milliseconds),
            "context": found.context().to_token(),
        }))?;
    } else {
        for line in lines(&state) {
            let key = escape(key.as_bytes());
            output.bytes(&[key.as_bytes(), b"\t", &line].concat(), Content::Entry)?;
        }
    }
    if exit == Exit::Failed {
        output.note(format_args!("{key}: there is no value"));
    }
    Ok(exit)
}
