//! Keeps a half-restored bucket from being copied as if it were complete.

use std::time::Duration;

use anyhow::ensure;

use backup::has_unfinished_restore;
use starling::{Client, OuterRetries};

/// Fails if a restore into one of the buckets is running or was interrupted.
pub(crate) async fn check_restored(client: &Client, buckets: &[String]) -> anyhow::Result<()> {
    for bucket in buckets {
        let mut retries = OuterRetries::start();
        let is_unfinished = loop {
            match has_unfinished_restore(client, bucket, TIMEOUT).await {
                Ok(is_unfinished) => break is_unfinished,
                Err(error) => retries.wait(error).await?,
            }
        };
        refuse_if(is_unfinished, bucket)?;
    }
    Ok(())
}

/// Does the same, but passes if the check lacks its majority, which a read with a low r may too.
pub(crate) async fn check_restored_if_known(client: &Client, bucket: &str) -> anyhow::Result<()> {
    match has_unfinished_restore(client, bucket, TIMEOUT).await {
        Err(error) if error.is_transient() => Ok(()),
        is_unfinished => refuse_if(is_unfinished?, bucket),
    }
}

fn refuse_if(is_unfinished: bool, bucket: &str) -> anyhow::Result<()> {
    ensure!(
        !is_unfinished,
        "a restore into bucket {bucket} has not finished, so a copy of the bucket would lack keys: \
         finish the restore as `starling status` says, or give it up with `starling backup \
         abandon-restore {bucket}`. Then start this command from the beginning"
    );
    Ok(())
}

const TIMEOUT: Duration = Duration::from_secs(5);
