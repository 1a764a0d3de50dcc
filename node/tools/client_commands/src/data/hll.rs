//! `hll add|count`: HyperLogLog sketches, which estimate the number of distinct elements.

use clap::Subcommand;
use serde_bytes::ByteBuf;

use super::options::{ReadOptions, WriteOptions};
use super::target::TargetArgs;
use super::{CommandEnv, read, write};
use crate::exit::Exit;
use starling::Kind;
use starling::wire::Mutation;

/// Commands on `HyperLogLog` sketches.
#[derive(Debug, Clone, Subcommand)]
pub enum SketchCommand {
    /// Add elements to a sketch. Repeated elements count once.
    Add {
        #[command(flatten)]
        target: TargetArgs,
        /// The elements.
        #[arg(required = true)]
        things: Vec<String>,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// Estimate how many distinct elements were added.
    Count {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        options: ReadOptions,
    },
}

impl SketchCommand {
    pub(super) async fn run(self, env: &CommandEnv) -> anyhow::Result<Exit> {
        match self {
            Self::Add {
                target,
                things,
                options,
            } => {
                let kind = target.kind(env, &[Kind::Sketch]).await?;
                let add = Mutation::Add(things.into_iter().map(ByteBuf::from).collect());
                let add = target.handle(env).change(kind, add);
                write::run(env, &target, &options, add).await
            }
            Self::Count { target, options } => {
                read::run(env, &target, &[Kind::Sketch], &options).await
            }
        }
    }
}
