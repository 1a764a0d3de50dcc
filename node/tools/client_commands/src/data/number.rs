//! `max offer|get`, `min offer|get`: maxima and minima.

use clap::Subcommand;

use super::options::{ReadOptions, WriteOptions};
use super::target::TargetArgs;
use super::{CommandEnv, read, write};
use crate::exit::Exit;
use starling::Kind;
use starling::wire::Mutation;

/// Commands on maxima and minima.
#[derive(Debug, Clone, Subcommand)]
pub enum NumberCommand {
    /// Offer a number. The largest one offered is kept, or for `min` the smallest.
    Offer {
        #[command(flatten)]
        target: TargetArgs,
        /// The number.
        #[arg(allow_negative_numbers = true)]
        number: i64,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// Read the largest number that was offered, or for `min` the smallest.
    Get {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        options: ReadOptions,
    },
}

impl NumberCommand {
    /// Runs the command on a key or field of kind `Max` or `Min`.
    pub(super) async fn run(self, env: &CommandEnv, kind: Kind) -> anyhow::Result<Exit> {
        match self {
            Self::Offer {
                target,
                number,
                options,
            } => {
                target.kind(env, &[kind]).await?;
                let offer = target.handle(env).change(kind, Mutation::Offer(number));
                write::run(env, &target, &options, offer).await
            }
            Self::Get { target, options } => read::run(env, &target, &[kind], &options).await,
        }
    }
}
