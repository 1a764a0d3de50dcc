//! Makes sure that an export shows all of a bucket, and only one generation of it.

use anyhow::{Context, ensure};

use crate::restore_guard::{check_restored, check_restored_if_known};
use starling::{Client, ErrorKind};
use views::generation::Generation;

/// The bucket of an export, as it was when this run began.
#[derive(Debug)]
pub(super) struct ExportSource {
    client: Client,
    bucket: String,
    /// The r that the user has chosen.
    r: Option<u8>,
    pub(super) generation: Generation,
}

impl ExportSource {
    pub(super) async fn open(client: &Client, bucket: &str, r: Option<u8>) -> anyhow::Result<Self> {
        let generation = Generation::of(client, bucket).await?;
        let source = Self {
            client: client.clone(),
            bucket: bucket.to_owned(),
            r,
            generation: generation
                .with_context(|| format!("bucket {bucket} was dropped; nothing was exported"))?,
        };
        source.check_restored().await?;
        Ok(source)
    }

    /// Checks the bucket after its last key was read.
    pub(super) async fn check_again(&self) -> anyhow::Result<()> {
        self.check_generation().await?;
        self.check_restored().await
    }

    /// Names the cause if a listing has failed because its bucket was emptied or dropped. The nodes
    /// then only say that they do not know its cursor or its bucket.
    pub(super) async fn explain(&self, error: anyhow::Error) -> anyhow::Error {
        match error.downcast_ref().map(starling::Error::kind) {
            Some(ErrorKind::BadRequest | ErrorKind::UnknownBucket) => {
                self.check_generation().await.err().unwrap_or(error)
            }
            _ => error,
        }
    }

    async fn check_generation(&self) -> anyhow::Result<()> {
        ensure!(
            Generation::of(&self.client, &self.bucket).await? == Some(self.generation),
            "bucket {} was emptied or dropped during the export, so the output has only some of \
             its former keys: export it again, with --restart for the same file",
            self.bucket
        );
        Ok(())
    }

    async fn check_restored(&self) -> anyhow::Result<()> {
        match self.r {
            Some(_) => check_restored_if_known(&self.client, &self.bucket).await,
            None => check_restored(&self.client, std::slice::from_ref(&self.bucket)).await,
        }
    }
}
