//! The bulk of the keys, and what each of them must hold.
//!
//! Keys come in groups that share a partition key, so that one batch writes a whole group. Every
//! kind is written so that a read tells the number of its writes.

use std::ops::Range;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use anyhow::ensure;
use futures_util::{StreamExt, TryStreamExt, stream};

use starling::{Client, Entry, Error, KeyExpiry, Kind, Scan};

pub const BUCKETS: [(&str, Kind); 5] = [
    ("values", Kind::Value),
    ("counters", Kind::Counter),
    ("sets", Kind::Set),
    ("maps", Kind::Map),
    (EXPIRING, Kind::Counter),
];

pub struct Data {
    client: Client,
    /// How often each group was written; 0 after a delete, or [`CHANGING`].
    writes: Vec<AtomicU8>,
}

impl Data {
    /// Creates the buckets for so many keys.
    pub async fn create(client: Client, keys: usize) -> anyhow::Result<Self> {
        for (name, kind) in BUCKETS {
            let mut create = client.create_bucket(name).kind(kind);
            if name == EXPIRING {
                create = create
                    .key_expiry(KeyExpiry::Renewed)
                    .ttl(Duration::from_secs(86_400));
            }
            create.await?;
        }
        client.create_bucket(JOB).kind(Kind::Counter).await?;
        let writes = (0..keys / GROUP).map(|_| AtomicU8::new(0)).collect();
        Ok(Self { client, writes })
    }

    pub fn groups(&self) -> usize {
        self.writes.len()
    }

    /// Writes every key of these groups once more.
    pub async fn write(&self, groups: Range<usize>) -> anyhow::Result<()> {
        for_each(groups, async |group| {
            let writes = self.writes[group].swap(CHANGING, SeqCst) + 1;
            let (name, kind) = bucket_of(group);
            let batch = self.client.bucket(name).batch(group.to_string(), |keys| {
                for sort in 0..GROUP {
                    let mut key = keys.key(sort.to_string());
                    match kind {
                        Kind::Value => _ = key.value().put(random_value()),
                        Kind::Set => _ = key.set().add(writes.to_string()),
                        Kind::Map => _ = key.map().counter("field").add(1),
                        _ => _ = key.counter().add(1),
                    }
                }
            });
            batch.timeout(TIMEOUT).await?;
            self.writes[group].store(writes, SeqCst);
            Ok(())
        })
        .await
    }

    /// Writes an eighth as many keys again, in the large batches of a nightly job.
    pub async fn write_large_batches(&self) -> anyhow::Result<()> {
        for_each(0..self.groups() * GROUP / 8 / LARGE_BATCH, async |number| {
            let batch = self.client.bucket(JOB).batch(number.to_string(), |keys| {
                for sort in 0..LARGE_BATCH {
                    _ = keys.key(sort.to_string()).counter().add(1);
                }
            });
            batch.timeout(TIMEOUT).await?;
            Ok(())
        })
        .await
    }

    /// Deletes every second group, or lets it expire.
    pub async fn remove_half(&self) -> anyhow::Result<()> {
        let half = (0..self.groups()).step_by(2);
        for_each(half.clone(), async |group| {
            self.writes[group].store(CHANGING, SeqCst);
            let (name, _) = bucket_of(group);
            let mut batch = self.client.bucket(name).batch(group.to_string(), |keys| {
                for sort in 0..GROUP {
                    let mut key = keys.key(sort.to_string());
                    match name {
                        EXPIRING => _ = key.counter().add(1),
                        _ => _ = key.delete(),
                    }
                }
            });
            if name == EXPIRING {
                batch = batch.ttl(LAST_TTL);
            }
            batch.timeout(TIMEOUT).await?;
            Ok(())
        })
        .await?;
        tokio::time::sleep(2 * LAST_TTL).await;
        half.for_each(|group| self.writes[group].store(0, SeqCst));
        Ok(())
    }

    /// Checks every eleventh group, in the buckets whose names have this suffix.
    pub async fn check_sample(&self, suffix: &str) -> anyhow::Result<()> {
        let sample = (0..self.groups()).step_by(11);
        for_each(sample, async |group| {
            self.check(&self.client, group, suffix).await
        })
        .await
    }

    /// Reads a group, and compares it with the acknowledged writes.
    pub async fn check(&self, client: &Client, group: usize, suffix: &str) -> anyhow::Result<()> {
        let writes = self.writes[group].load(SeqCst);
        let (name, kind) = bucket_of(group);
        let (bucket, key) = (client.bucket(format!("{name}{suffix}")), group.to_string());
        let found = match kind {
            Kind::Value => counts(bucket.scan(key), |read| read.siblings().len() as i64).await?,
            Kind::Set => counts(bucket.scan_sets(key), |set| set.len() as i64).await?,
            Kind::Map => {
                counts(bucket.scan_maps(key), |map| {
                    map.into_value().counter("field")
                })
                .await?
            }
            _ => counts(bucket.scan_counters(key), |counter| counter.value()).await?,
        };
        let expected = vec![i64::from(writes); if writes == 0 { 0 } else { GROUP }];
        let has_changed = writes == CHANGING || writes != self.writes[group].load(SeqCst);
        ensure!(
            has_changed || found == expected,
            "group {group} of {name}{suffix} has {found:?} after {writes} writes"
        );
        Ok(())
    }
}

async fn counts<T: Send + 'static>(
    scan: Scan<Entry<T>>,
    count: fn(T) -> i64,
) -> Result<Vec<i64>, Error> {
    let entries = scan.collect().await?.into_iter();
    Ok(entries.map(|entry| count(entry.read)).collect())
}

async fn for_each(
    groups: impl Iterator<Item = usize>,
    action: impl AsyncFn(usize) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let groups = stream::iter(groups).map(Ok);
    groups
        .try_for_each_concurrent(CONCURRENCY, |group| action(group))
        .await
}

fn bucket_of(group: usize) -> (&'static str, Kind) {
    BUCKETS[group % BUCKETS.len()]
}

fn random_value() -> String {
    std::iter::repeat_with(fastrand::alphanumeric)
        .take(100)
        .collect()
}

const EXPIRING: &str = "sessions";
const JOB: &str = "job";
const LARGE_BATCH: usize = 500;
/// The keys in a group.
const GROUP: usize = 20;
/// A write to the group is under way, so a read may show either state.
const CHANGING: u8 = u8::MAX;
const CONCURRENCY: usize = 16;
const LAST_TTL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(60);
