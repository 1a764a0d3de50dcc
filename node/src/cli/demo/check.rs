//! Compares every replica of every key with the expected data.

use std::collections::BTreeSet;
use std::future::Future;
use std::time::Duration;

use anyhow::{Context, bail};
use tokio::task::JoinSet;

use super::packages::{PACKAGES, Packages, SECTIONS, SIZES};
use super::steps::Steps;
use super::word_count::{WORDS, WordCounts};
use starling::{Client, Error};
use starling_cli::clock::Stopwatch;
use starling_cli::status::ClusterReport;
use starling_cli::text::{excerpt, group_digits};

/// The differences between the replicas and the expected data.
#[derive(Debug, Default)]
pub(super) struct Differences {
    count: u64,
    /// At most [`MAX_SHOWN`] of them.
    first: Vec<String>,
}

/// The expected content of a key.
#[derive(Debug, Clone)]
enum Expected {
    Record(String),
    Members(BTreeSet<String>),
    Count(i64),
}

/// The result of checking one key: how many replicas were read, and the differences found.
type KeyCheck = Result<(u64, Vec<String>), Error>;

/// Checks many keys of a bucket at a time.
struct BucketCheck {
    client: Client,
    running: JoinSet<KeyCheck>,
    reads: u64,
    differences: Differences,
}

/// Waits until no replica lacks a write that another has.
pub(super) async fn wait_until_equal(client: &Client, steps: &Steps) -> anyhow::Result<()> {
    let watch = Stopwatch::start();
    while watch.elapsed() < TIMEOUT {
        if ClusterReport::collect(client)
            .await
            .is_ok_and(|report| report.is_equal())
        {
            return steps.done("all replicas have received all writes", watch.elapsed());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    // The comparison will show which keys differ.
    steps.event(format_args!(
        "some replicas still lack writes after {} s: see starling status",
        TIMEOUT.as_secs()
    ))
}

/// Compares all data of the job.
pub(super) async fn compare(
    client: &Client,
    packages: &Packages,
    words: &WordCounts,
    steps: &Steps,
) -> anyhow::Result<Differences> {
    let mut all = Differences::default();
    let records = packages.records.iter();
    let records = records.map(|(key, text)| (key, Expected::Record(text.clone())));
    all.add(compare_bucket(client, PACKAGES, "records", records, steps).await?);
    let sections = packages.sections.iter();
    let sections = sections.map(|(key, keys)| (key, Expected::Members(keys.clone())));
    all.add(compare_bucket(client, SECTIONS, "sets", sections, steps).await?);
    let sizes = packages
        .sizes
        .iter()
        .map(|(key, size)| (key, Expected::Count(*size)));
    all.add(compare_bucket(client, SIZES, "sizes", sizes, steps).await?);
    let counts = words
        .iter()
        .map(|(word, count)| (word, Expected::Count(*count)));
    all.add(compare_bucket(client, WORDS, "word counters", counts, steps).await?);
    Ok(all)
}

/// Compares the keys of a bucket, and repeats this until all are equal or [`TIMEOUT`] has passed.
/// An increment that two coordinators have applied counts twice until every owner has it on disk.
async fn compare_bucket(
    client: &Client,
    bucket: &'static str,
    noun: &str,
    keys: impl Iterator<Item = (&String, Expected)>,
    steps: &Steps,
) -> anyhow::Result<Differences> {
    let keys: Vec<(&String, Expected)> = keys.collect();
    if keys.is_empty() {
        bail!("there is nothing to check in {bucket}");
    }
    let watch = Stopwatch::start();
    let mut checks = check_all(client, bucket, &keys).await?;
    while !checks.differences.is_empty() && watch.elapsed() < TIMEOUT {
        tokio::time::sleep(Duration::from_millis(250)).await;
        checks = check_all(client, bucket, &keys).await?;
    }
    let count = group_digits(keys.len() as u64);
    if checks.differences.is_empty() {
        let reads = group_digits(checks.reads);
        steps.done(
            format_args!(
                "{count} {noun} are correct in {reads} local reads, and their replicas are equal"
            ),
            watch.elapsed(),
        )?;
    } else {
        let differing = checks.differences.count;
        steps.event(format_args!("{differing} differences in {count} {noun}"))?;
    }
    Ok(checks.differences)
}

async fn check_all(
    client: &Client,
    bucket: &'static str,
    keys: &[(&String, Expected)],
) -> anyhow::Result<BucketCheck> {
    let mut checks = BucketCheck {
        client: client.clone(),
        running: JoinSet::new(),
        reads: 0,
        differences: Differences::default(),
    };
    for (key, expected) in keys {
        let (key, expected) = ((*key).clone(), expected.clone());
        let check = check_key(checks.client.clone(), bucket, key, expected);
        checks.start(check).await?;
    }
    checks.finish().await
}

impl BucketCheck {
    async fn start(
        &mut self,
        check: impl Future<Output = KeyCheck> + Send + 'static,
    ) -> anyhow::Result<()> {
        self.running.spawn(check);
        while self.running.len() >= CONCURRENCY {
            self.finish_one().await?;
        }
        Ok(())
    }

    async fn finish(mut self) -> anyhow::Result<Self> {
        while !self.running.is_empty() {
            self.finish_one().await?;
        }
        Ok(self)
    }

    async fn finish_one(&mut self) -> anyhow::Result<()> {
        let Some(finished) = self.running.join_next().await else {
            return Ok(());
        };
        let (reads, differences) = finished.context("the task of a check has failed")??;
        self.reads += reads;
        for difference in differences {
            self.differences.push(difference);
        }
        Ok(())
    }
}

impl Differences {
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Returns the first differences, for printing.
    pub(super) fn first(&self) -> &[String] {
        &self.first
    }

    fn push(&mut self, difference: String) {
        self.count += 1;
        if self.first.len() < MAX_SHOWN {
            self.first.push(difference);
        }
    }

    fn add(&mut self, other: Self) {
        self.count += other.count;
        let free = MAX_SHOWN.saturating_sub(self.first.len());
        self.first.extend(other.first.into_iter().take(free));
    }
}

/// Reads a key from the local replica of each owner, and compares the replicas' rows.
async fn check_key(
    client: Client,
    bucket: &'static str,
    key: String,
    expected: Expected,
) -> KeyCheck {
    let (mut reads, mut differences) = (0, Vec::new());
    for owner in client.owners(bucket, &key) {
        let handle = client.bucket(bucket);
        let found = match &expected {
            Expected::Record(text) => {
                let read = handle.get(&key).local().on_node(owner.node).await?;
                let is_equal = matches!(read.siblings(), [one] if one.as_ref() == text.as_bytes());
                (!is_equal).then(|| {
                    format!("{} values: {}", read.siblings().len(), {
                        let all = read.siblings().concat();
                        excerpt(&all, 60)
                    })
                })
            }
            Expected::Members(members) => {
                let read = handle
                    .set(&key)
                    .members()
                    .local()
                    .on_node(owner.node)
                    .await?;
                let is_equal = read
                    .elements()
                    .iter()
                    .eq(members.iter().map(String::as_bytes));
                (!is_equal).then(|| format!("{} of {} members", read.len(), members.len()))
            }
            Expected::Count(count) => {
                let read = handle
                    .counter(&key)
                    .read()
                    .local()
                    .on_node(owner.node)
                    .await?;
                (read.value() != *count).then(|| format!("{} instead of {count}", read.value()))
            }
        };
        reads += 1;
        if let Some(found) = found {
            differences.push(format!("{bucket} {key} at {}: {found}", owner.name));
        }
    }
    let inspection = client.inspect(bucket, &key).await?;
    if !inspection.equal {
        differences.push(format!("{bucket} {key}: {}", inspection.verdict));
    }
    Ok((reads, differences))
}

const TIMEOUT: Duration = Duration::from_secs(60);
const CONCURRENCY: usize = 64;
/// How many differences are printed.
const MAX_SHOWN: usize = 10;
