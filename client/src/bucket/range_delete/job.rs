//! Finds the keys of a deletion, and deletes them in conditional batches.
//!
//! One changed key makes a node refuse its whole batch. The job then halves the batch until that
//! key is alone, which takes two requests for each halving. A batch that is too large is halved in
//! the same way.
//!
//! A key that the job does not find may be gone by a delete that is not durable yet, such as one of
//! an earlier attempt. So the job ends with a monotonic read in each partition of the ring that it
//! has searched, which makes all that the owners have seen there as durable as the deletion asks.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};

use futures_util::{StreamExt, TryFutureExt, TryStreamExt, stream};

use super::{PartitionKeys, RangeDelete, RangeDeleted};
use crate::answers::ReadAnswer;
use crate::context::Context;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use crate::operations::{Entry, Scan};
use wire::{Bucket as BucketProperties, Key, Kind, Outcome};

struct Job<'a> {
    request: &'a RangeDelete,
    kind: Kind,
    r: Option<u8>,
    /// `None` if a single replica acknowledges the deletes, which then must not wait for others.
    confirming_r: Option<u8>,
}

/// A key that a scan has found.
struct FoundKey {
    key: Key,
    /// `None` if the key must be deleted without a condition.
    context: Option<Context>,
}

pub(super) async fn run(request: RangeDelete) -> Result<RangeDeleted, Error> {
    let is_backwards = request.ranges.iter().any(|range| match range {
        (Included(from) | Excluded(from), Included(to) | Excluded(to)) => from > to,
        _ => false,
    });
    let result = match &request.partition_keys {
        _ if is_backwards => Err(Error::local(ErrorKind::BadRequest, BACKWARDS)),
        _ if request.prefixes.iter().any(Vec::is_empty) => {
            Err(Error::local(ErrorKind::BadRequest, EMPTY_SORT_PREFIX))
        }
        PartitionKeys::One(partition_key) => {
            let job = Job::new(&request).await?;
            let deleted = job.delete_within(partition_key.clone());
            deleted
                .and_then(|()| job.confirm(partition_key.clone()))
                .await
        }
        PartitionKeys::WithPrefix(prefix) if prefix.is_empty() => {
            Err(Error::local(ErrorKind::BadRequest, EMPTY_PREFIX))
        }
        PartitionKeys::WithPrefix(prefix) => {
            let job = Job::new(&request).await?;
            let deleted = job.delete_partition_keys(prefix);
            deleted.and_then(|()| job.confirm_everywhere()).await
        }
    };
    request.tally.finish(result)
}

impl<'a> Job<'a> {
    async fn new(request: &'a RangeDelete) -> Result<Self, Error> {
        let target = request.bucket.target("");
        wire::validate_bucket_name(&target.bucket)?;
        target.client.wait_until_connected(request.timeout).await?;
        let Some(bucket) = target.client.find_bucket(&target.bucket).await? else {
            let message = format!(
                "bucket {} does not exist; nothing was deleted: check its name",
                target.bucket
            );
            return Err(Error::local(ErrorKind::UnknownBucket, message));
        };
        check_kind(&bucket)?;
        let w = request.w.or_else(|| target.client.profile().default_w());
        let w = w.unwrap_or(bucket.w);
        Ok(Self {
            request,
            confirming_r: (w > 1 || owner_count(&target, &bucket) == 1).then_some(w),
            kind: bucket.kind,
            r: request.r.or_else(|| overlapping_r(&target, &bucket)),
        })
    }

    async fn delete_partition_keys(&self, prefix: &[u8]) -> Result<(), Error> {
        let request = self.request;
        let mut keys = request.bucket.keys().scope(request.scope);
        if let Some(r) = self.r {
            keys = keys.r(r);
        }
        if let Some(timeout) = request.timeout {
            keys = keys.timeout(timeout);
        }
        let mut last = Vec::new();
        while let Some(page) = keys.next_entries().await? {
            request.tally.add_listed(page.len());
            let mut matches = Vec::new();
            for listed in page {
                // The keys of a partition key are adjacent, and may fill several pages.
                let partition_key = listed.key.partition.into_vec();
                if partition_key.starts_with(prefix) && partition_key != last {
                    last.clone_from(&partition_key);
                    matches.push(partition_key);
                }
            }
            stream::iter(matches)
                .map(Ok)
                .try_for_each_concurrent(CONCURRENCY, |found| self.delete_within(found))
                .await?;
        }
        Ok(())
    }

    async fn delete_within(&self, partition_key: Vec<u8>) -> Result<(), Error> {
        let mut scan = self.scan(&partition_key);
        let mut batch = Vec::new();
        loop {
            match scan.try_next().await {
                Ok(Some(Entry { key, read })) => {
                    let context = Some(read);
                    batch.push(FoundKey { key, context });
                }
                Ok(None) => return self.delete(&batch).await,
                Err(error) => match error.key().filter(|_| error.is_about_content()) {
                    Some(key) => self.delete_unchecked(key).await?,
                    None => return Err(error),
                },
            }
            if batch.len() == KEYS_PER_BATCH {
                self.delete(&batch).await?;
                batch.clear();
            }
        }
    }

    /// Waits until the state of this partition key's partition of the ring is durable.
    async fn confirm(&self, partition_key: Vec<u8>) -> Result<(), Error> {
        let request = self.request;
        let Some(r) = self.confirming_r else {
            return Ok(());
        };
        let key = Key::new(partition_key, UNUSED_SORT_KEY);
        let read = request.bucket.state(key, self.kind).scope(request.scope);
        let profile = request
            .bucket
            .target("")
            .client
            .profile()
            .default_durability();
        let read = read
            .confirming(request.durability.or(profile))
            .before_removal();
        read.with_options(Some(r), request.timeout).await.map(drop)
    }

    async fn confirm_everywhere(&self) -> Result<(), Error> {
        let target = self.request.bucket.target("");
        let map = target.client.map();
        let mut partition_keys = BTreeMap::new();
        let mut number = 0_u64;
        while partition_keys.len() < map.partitions() as usize {
            let partition_key = number.to_string().into_bytes();
            let partition = map.partition_of(&target.bucket, &partition_key);
            partition_keys.insert(partition, partition_key);
            number += 1;
        }
        stream::iter(partition_keys.into_values())
            .map(Ok)
            .try_for_each_concurrent(CONCURRENCY, |found| self.confirm(found))
            .await
    }

    fn scan(&self, partition_key: &[u8]) -> Scan<Entry<Context>> {
        let request = self.request;
        let context_of = |answer: ReadAnswer| Ok(answer.any()?.context().clone());
        let scan = request.bucket.scan_of(partition_key, self.kind, context_of);
        let mut scan = scan.scope(request.scope);
        for range in &request.ranges {
            scan = scan.range::<Vec<u8>>(range.clone());
        }
        for prefix in &request.prefixes {
            scan = scan.prefix(prefix);
        }
        if let Some(r) = self.r {
            scan = scan.r(r);
        }
        match request.timeout {
            Some(timeout) => scan.timeout(timeout),
            None => scan,
        }
    }

    /// Deletes the unchanged keys of a batch.
    async fn delete(&self, batch: &[FoundKey]) -> Result<(), Error> {
        let mut parts = vec![batch];
        while let Some(part) = parts.pop() {
            let Err(error) = self.write(part).await else {
                continue;
            };
            // An attempt in doubt may still delete a part of a changed key, so the job cannot
            // report that key as kept.
            let refusal = (error.outcome() == Outcome::NotApplied).then(|| error.kind());
            match (refusal, part) {
                (Some(ErrorKind::NotCurrent), [found]) => self.count_changed(&found.key).await?,
                (Some(ErrorKind::TooLarge), [found]) => self.delete_unchecked(&found.key).await?,
                (Some(ErrorKind::NotCurrent | ErrorKind::TooLarge), _) => {
                    let (first, second) = part.split_at(part.len() / 2);
                    parts.extend([second, first]);
                }
                _ => return Err(error),
            }
        }
        Ok(())
    }

    /// Deletes a key that no read can return, or whose delete a node must split into steps. Neither
    /// can have a condition.
    async fn delete_unchecked(&self, key: &Key) -> Result<(), Error> {
        let (key, context) = (key.clone(), None);
        self.write(&[FoundKey { key, context }]).await
    }

    /// Counts a key whose condition has failed, which a removal or an expiry causes too.
    async fn count_changed(&self, key: &Key) -> Result<(), Error> {
        let request = self.request;
        let read = request.bucket.state(key, self.kind).scope(request.scope);
        let is_gone = match read.with_options(self.r, request.timeout).await {
            Ok(found) => !(found.value()).is_of_existing_key(found.context().fingerprint()),
            Err(error) if error.is_about_content() => false,
            Err(error) => return Err(error),
        };
        match is_gone {
            true => request.tally.add_deleted(1),
            false => request.tally.add_kept(key),
        }
        Ok(())
    }

    /// Deletes all of these keys, or none.
    async fn write(&self, keys: &[FoundKey]) -> Result<(), Error> {
        let request = self.request;
        let Some(first) = keys.first() else {
            return Ok(());
        };
        let batch = request.bucket.batch(&first.key.partition, |edits| {
            for FoundKey { key, context } in keys {
                let mut item = edits.key(&key.sort);
                item.delete();
                if let Some(context) = context {
                    item.context(context).only_if_unchanged();
                }
            }
        });
        let mut batch = batch.scope(request.scope);
        if let Some(w) = request.w {
            batch = batch.w(w);
        }
        if let Some(durability) = request.durability {
            batch = batch.durability(durability);
        }
        if let Some(timeout) = request.timeout {
            batch = batch.timeout(timeout);
        }
        request.tally.begin_write();
        let written = batch.await.map(drop);
        match &written {
            Ok(()) => request.tally.add_deleted(keys.len()),
            Err(error) if error.outcome() == Outcome::NotApplied => request.tally.take_back_write(),
            Err(_) => {}
        }
        written
    }
}

/// Refuses a bucket whose keys cannot be deleted, even if the range is empty.
fn check_kind(bucket: &BucketProperties) -> Result<(), Error> {
    let (keys, advice) = match bucket.kind {
        _ if bucket.is_strong() => ("strong keys", "delete them one at a time"),
        Kind::GrowSet => ("grow-only sets", "only the whole bucket can be emptied"),
        Kind::BoundedCounter => ("bounded counters", "only the whole bucket can be emptied"),
        _ => return Ok(()),
    };
    let message = format!(
        "bucket {} holds {keys}, which cannot be deleted by range; nothing was deleted: {advice}",
        bucket.name
    );
    Err(Error::local(ErrorKind::WrongKind, message))
}

/// Returns the r that overlaps writes at the default w, if the default r is lower. Otherwise the
/// job could miss an acknowledged key, and still succeed.
fn overlapping_r(target: &KeyTarget, bucket: &BucketProperties) -> Option<u8> {
    let profile = target.client.profile();
    let owners = owner_count(target, bucket);
    let w = profile.default_w().map_or(bucket.w, |w| w.min(bucket.w));
    let r = owners.saturating_sub(w.saturating_sub(1));
    (r > profile.default_r().unwrap_or(bucket.r)).then_some(r)
}

fn owner_count(target: &KeyTarget, bucket: &BucketProperties) -> u8 {
    let owners = target.client.map().owners(&bucket.name, &target.key).len();
    u8::try_from(owners).unwrap_or(bucket.n)
}

/// The key of the final read. Any key serves, and one that does not exist costs least.
const UNUSED_SORT_KEY: &str = "the end of a deletion";
/// A node applies a batch at once, while its other writes wait.
const KEYS_PER_BATCH: usize = 128;
/// How many partition keys are deleted at a time. Each holds one page in memory.
const CONCURRENCY: usize = 8;
const BACKWARDS: &str = "the range starts after its end; nothing was deleted: sort keys are \
                         compared as bytes, so 9 comes after 10";
const EMPTY_SORT_PREFIX: &str = "an empty prefix matches every sort key; nothing was deleted: to \
                                 delete all of them, leave the prefix out";
const EMPTY_PREFIX: &str = "an empty prefix matches every partition key; nothing was deleted: to \
                            delete all keys, empty the bucket";
