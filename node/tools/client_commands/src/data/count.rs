//! Counts the elements of a set, or the fields of a map.

use clap::Args;
use serde_json::{Value, json};

use super::CommandEnv;
use crate::exit::Exit;
use starling::{Length, Query};

/// How to count.
#[derive(Debug, Clone, Copy, Args)]
pub struct CountOptions {
    /// Estimate the count, at the same low cost for any size. Exact up to 4,096, unless a map's
    /// fields take more than 64 MiB. Usually within 6 % above 4,096, and within 3 % above 16,000.
    #[arg(long)]
    approximate: bool,
    /// Replicas that must answer.
    #[arg(short, long, value_name = "COUNT")]
    r: Option<u8>,
}

impl CountOptions {
    /// Counts or estimates, and prints the result. `answer` has the other fields of the JSON
    /// output.
    pub(super) async fn run(
        self,
        env: &CommandEnv,
        length: Length,
        estimate: Query<u64>,
        mut answer: Value,
    ) -> anyhow::Result<Exit> {
        let count = if self.approximate {
            let estimate = self.r.into_iter().fold(estimate, Query::r);
            let timeout = env.timeout.into_iter();
            timeout.fold(estimate, Query::timeout).await?
        } else {
            let length = self.r.into_iter().fold(length, Length::r);
            let timeout = env.timeout.into_iter();
            timeout.fold(length, Length::timeout).await?
        };
        if env.output.is_json() {
            answer["approximate"] = json!(self.approximate);
            answer["count"] = json!(count);
            env.output.json(&answer)?;
        } else {
            env.output.line(count)?;
        }
        Ok(Exit::Done)
    }
}
