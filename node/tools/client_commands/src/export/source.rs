//! Makes sure that an export shows all of a bucket, and only one generation of it.

use anyhow::{Context, ensure};

use starling::Client;
use views::generation::Generation;

/// The bucket of an export, as it was when this run began.
#[derive(Debug)]
pub(super) struct ExportSource {
    client: Client,
    bucket: String,
    pub(super) generation: Generation,
}

impl ExportSource {
    pub(super) async fn open(client: &Client, bucket: &str) -> anyhow::Result<Self> {
        let generation = Generation::of(client, bucket).await?;
        Ok(Self {
            client: client.clone(),
            bucket: bucket.to_owned(),
            generation: generation
                .with_context(|| format!("bucket {bucket} was dropped; nothing was exported"))?,
        })
    }

    /// Checks the bucket after its last key was read.
    pub(super) async fn check_again(&self) -> anyhow::Result<()> {
        ensure!(
            Generation::of(&self.client, &self.bucket).await? == Some(self.generation),
            "bucket {} was emptied or dropped during the export, so the output has only some of \
             its former keys: export it again, with --restart for the same file",
            self.bucket
        );
        Ok(())
    }
}
