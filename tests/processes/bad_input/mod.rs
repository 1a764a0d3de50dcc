//! Bad input of every kind to real nodes. Each must be answered with a clear error, no node may
//! panic, and other clients must not notice.
//!
//! Truncated and garbled frames (`streams`) are sent by a QUIC client of the tests' own.
//! `client/tests/transport/garbage.rs` does the same to an endpoint without a node.

mod access;
#[cfg(feature = "rocksdb")]
mod damaged_database;
#[cfg(feature = "rocksdb")]
mod damaged_log;
mod frames;
mod operations;
mod peers;
mod requests;
mod startup;
mod streams;

use anyhow::ensure;

use starling::{Client, Context};
use starling_tests::cluster::{Cluster, Engine, Options};

/// A well-behaved client, which must not be affected by the bad input.
struct Bystander {
    client: Client,
    context: Context,
}

impl Bystander {
    /// Connects, and writes a value before the bad input is sent.
    async fn of(cluster: &Cluster) -> anyhow::Result<Self> {
        let client = cluster.client().await?;
        client.create_bucket(BUCKET).await?;
        let bucket = client.bucket(BUCKET);
        let before = bucket.get("bystander").await?;
        let written = bucket
            .put("bystander", "before")
            .context(before.context())
            .w(3)
            .await?;
        let context = written.context().clone();
        Ok(Self { client, context })
    }

    /// Reads and writes after the bad input, over the connections that existed before it.
    async fn assert_undisturbed(self) -> anyhow::Result<()> {
        let bucket = self.client.bucket(BUCKET);
        let read = bucket.get("bystander").r(3).await?;
        ensure!(
            read.single()? == Some(&"before".into()),
            "{:?}",
            read.siblings()
        );
        bucket
            .put("bystander", "after")
            .context(&self.context)
            .w(3)
            .await?;
        let read = bucket.get("bystander").r(3).await?;
        ensure!(
            read.single()? == Some(&"after".into()),
            "{:?}",
            read.siblings()
        );
        Ok(())
    }
}

/// Starts three nodes with the memory engine, which is enough for these tests.
async fn cluster() -> anyhow::Result<Cluster> {
    let engine = Engine::Memory;
    Cluster::start(Options {
        engine,
        ..Options::default()
    })
    .await
}

const BUCKET: &str = "bystander";
