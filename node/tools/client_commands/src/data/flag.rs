//! `flag on|off|get`: flags.

use clap::Subcommand;

use super::options::{ReadOptions, WriteOptions};
use super::target::TargetArgs;
use super::{CommandEnv, read, write};
use crate::exit::Exit;
use starling::Kind;
use starling::wire::Mutation;

/// Commands on flags.
#[derive(Debug, Clone, Subcommand)]
pub enum FlagCommand {
    /// Turn a flag on.
    On {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// Turn a flag off.
    Off {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// Read a flag. Prints on or off.
    Get {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        options: ReadOptions,
    },
}

impl FlagCommand {
    pub(super) async fn run(self, env: &CommandEnv) -> anyhow::Result<Exit> {
        let (target, options, is_on) = match &self {
            Self::On { target, options } => (target, options, true),
            Self::Off { target, options } => (target, options, false),
            Self::Get { target, options } => {
                return read::run(env, target, &FLAGS, options).await;
            }
        };
        let kind = target.kind(env, &FLAGS).await?;
        let switch = target.handle(env).change(kind, Mutation::Switch(is_on));
        write::run(env, target, options, switch).await
    }
}

/// The kinds of flags. A field is of the first kind unless --kind names another.
pub(super) const FLAGS: [Kind; 2] = [Kind::Flag, Kind::DisableFlag];
