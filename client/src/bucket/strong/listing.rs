//! Confirms what a listing of a strong bucket has found. Nodes list candidates: only votes tell
//! whether a key has a value, or a lease a holder.

use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};

use crate::error::Error;
use crate::key_target::KeyTarget;
use wire::{Bucket, Key};

/// Returns whether the target's bucket exists and is strong.
pub(super) async fn is_strong(target: &KeyTarget) -> Result<bool, Error> {
    let known = || {
        target
            .client
            .map()
            .bucket(&target.bucket)
            .map(Bucket::is_strong)
    };
    if known().is_none() {
        target.client.refresh(None).await?;
    }
    Ok(known().unwrap_or(false))
}

/// Returns the listed keys or leases that exist. In other buckets that is all of them.
pub(in crate::bucket) async fn confirmed(
    bucket: &KeyTarget,
    candidates: Vec<Key>,
    are_leases: bool,
    timeout: Option<Duration>,
) -> Result<Vec<Key>, Error> {
    if candidates.is_empty() || !is_strong(bucket).await? {
        return Ok(candidates);
    }
    let timeout = timeout.unwrap_or_else(|| bucket.client.profile().default_timeout());
    let reads = candidates.into_iter().map(|key| {
        confirm(
            KeyTarget {
                key,
                ..bucket.clone()
            },
            are_leases,
            timeout,
        )
    });
    let reads = stream::iter(reads.collect::<Vec<_>>()).buffered(READS_AT_ONCE);
    Ok(reads
        .try_collect::<Vec<_>>()
        .await?
        .into_iter()
        .flatten()
        .collect())
}

async fn confirm(
    target: KeyTarget,
    is_lease: bool,
    timeout: Duration,
) -> Result<Option<Key>, Error> {
    let key = target.key.clone();
    let exists = if is_lease {
        super::holder(target).timeout(timeout).await?.is_some()
    } else {
        super::get(target, |_, _| Ok(()))
            .timeout(timeout)
            .await?
            .is_some()
    };
    Ok(exists.then_some(key))
}

const READS_AT_ONCE: usize = 16;
