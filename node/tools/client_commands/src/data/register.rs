//! `register set|get`: registers.

use clap::Subcommand;
use serde_bytes::ByteBuf;

use super::options::{ReadOptions, WriteOptions};
use super::target::TargetArgs;
use super::value_files::ValueArgs;
use super::{CommandEnv, read, write};
use crate::exit::Exit;
use starling::Kind;
use starling::wire::Mutation;

/// Commands on registers.
#[derive(Debug, Clone, Subcommand)]
pub enum RegisterCommand {
    /// Assign a value. Of two assignments, the later one wins.
    Set {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        value: ValueArgs,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// Read the last value that was assigned.
    Get {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        options: ReadOptions,
    },
}

impl RegisterCommand {
    pub(super) async fn run(self, env: &CommandEnv) -> anyhow::Result<Exit> {
        match self {
            Self::Set {
                target,
                value,
                options,
            } => {
                let kind = target.kind(env, &[Kind::Register]).await?;
                let assigned = Mutation::Put(ByteBuf::from(value.read()?));
                let set = target.handle(env).change(kind, assigned);
                write::run(env, &target, &options, set).await
            }
            Self::Get { target, options } => {
                read::run(env, &target, &[Kind::Register], &options).await
            }
        }
    }
}
