//! `expire`, `persist`: the time to live of a whole key.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;

use super::CommandEnv;
use super::target::KeyArgs;
use crate::exit::Exit;
use crate::text::bytes_json;
use starling::{Plain, Write};
use views::text::{format_ttl, milliseconds};

/// Commands on the time to live of a key.
#[derive(Debug, Clone, Subcommand)]
pub enum ExpireCommand {
    /// Set the time to live of a key, in a bucket with --key-expiry.
    ///
    /// Changes nothing else, and fails if the key does not exist. `get` shows the time left.
    Expire {
        #[command(flatten)]
        target: ExpiringKey,
        /// The time to live from now on: 1ms to 10years.
        #[arg(value_parser = starling::parse_duration)]
        ttl: Duration,
        /// Only if the key has no time to live.
        #[arg(long, conflicts_with = "extend")]
        if_none: bool,
        /// Only if the key has less time left.
        #[arg(long)]
        extend: bool,
    },
    /// Remove the time to live of a key, in a bucket with --key-expiry.
    Persist(ExpiringKey),
}

/// A key whose time to live is changed.
#[derive(Debug, Clone, Args)]
pub struct ExpiringKey {
    #[command(flatten)]
    key: KeyArgs,
    /// Replicas that must acknowledge the change.
    #[arg(short, long, value_name = "COUNT")]
    w: Option<u8>,
}

impl ExpireCommand {
    pub(super) async fn run(self, env: &CommandEnv) -> anyhow::Result<Exit> {
        let (Self::Expire { target, .. } | Self::Persist(target)) = &self;
        let bucket = env.bucket(&target.key.bucket);
        let key = target.key.key();
        let write = match self {
            Self::Expire {
                ttl, if_none: true, ..
            } => bucket.expire_if_none(key, ttl),
            Self::Expire {
                ttl, extend: true, ..
            } => bucket.extend(key, ttl),
            Self::Expire { ttl, .. } => bucket.expire(key, ttl),
            Self::Persist(_) => bucket.persist(key),
        };
        target.change(env, write).await
    }
}

impl ExpiringKey {
    async fn change(&self, env: &CommandEnv, mut write: Write<Plain>) -> anyhow::Result<Exit> {
        if let Some(w) = self.w {
            write = write.w(w);
        }
        if let Some(timeout) = env.timeout {
            write = write.timeout(timeout);
        }
        let written = write.await?;
        let output = env.output;
        if output.is_json() {
            let key = self.key.key();
            output.json(&json!({
                "v": 1,
                "bucket": self.key.bucket,
                "key": bytes_json(&key.partition),
                "sort": bytes_json(&key.sort),
                "exists": written.exists(),
                "ttl_ms": written.ttl().map(milliseconds),
            }))?;
        }
        match (written.exists(), written.ttl()) {
            (Some(false), _) => {
                output.note("the key does not exist; nothing was changed");
                return Ok(Exit::Failed);
            }
            _ if output.is_json() => {}
            (_, Some(ttl)) => output.note(format_args!("expires in {}", format_ttl(ttl))),
            (Some(true), None) => output.note("does not expire"),
            // The client may not read the bucket.
            (None, None) => {}
        }
        Ok(Exit::Done)
    }
}
