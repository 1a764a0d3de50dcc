//! `incr`, `reset`: counters and bounded counters.

use clap::Subcommand;

use super::options::WriteOptions;
use super::target::TargetArgs;
use super::{CommandEnv, write};
use crate::exit::Exit;
use starling::Kind;
use starling::wire::Mutation;

/// Commands on counters.
#[derive(Debug, Clone, Subcommand)]
pub enum CounterCommand {
    /// Add to a counter.
    ///
    /// A negative amount subtracts, or spends from a bounded counter.
    Incr {
        #[command(flatten)]
        target: TargetArgs,
        /// The amount to add.
        #[arg(default_value_t = 1, allow_negative_numbers = true)]
        amount: i64,
        #[command(flatten)]
        options: WriteOptions,
    },
    /// Reset a counter to zero.
    ///
    /// Removes the increments that w owners have.
    Reset {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        options: WriteOptions,
    },
}

impl CounterCommand {
    pub(super) async fn run(self, env: &CommandEnv) -> anyhow::Result<Exit> {
        let (target, options) = match &self {
            Self::Incr {
                target, options, ..
            }
            | Self::Reset { target, options } => (target, options),
        };
        let (kinds, mutation) = match &self {
            Self::Incr { amount, .. } => {
                let kinds = &[Kind::Counter, Kind::BoundedCounter][..];
                (kinds, Mutation::Increment(*amount))
            }
            Self::Reset { .. } => (&[Kind::Counter][..], Mutation::Delete),
        };
        let kind = target.kind(env, kinds).await?;
        let change = target.handle(env).change(kind, mutation);
        write::run(env, target, options, change).await
    }
}
