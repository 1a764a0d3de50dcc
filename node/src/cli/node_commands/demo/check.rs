//! Compares every replica of every key with the expected data.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, bail};
use tokio::task::JoinSet;

use super::packages::{PACKAGES, Package, Packages, SECTIONS, SIZES};
use super::steps::Steps;
use super::word_count::{WORDS, WordCounts};
use starling::{Client, Error};
use views::clock::Stopwatch;
use views::report::ClusterReport;
use views::text::{group_digits, quantity};

/// The expected content of a key.
#[derive(Debug, Clone)]
enum Expected {
    Document(Package),
    Members(BTreeSet<String>),
    Count(i64),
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

/// Compares all data of the job, and returns the differences.
pub(super) async fn compare(
    client: &Client,
    packages: &Packages,
    words: &WordCounts,
    steps: &Steps,
) -> anyhow::Result<Vec<String>> {
    // Each key is read from its owners, and the job has just changed those.
    client.refresh().await?;
    let mut all = Vec::new();
    let records = packages.records.iter();
    let records = records.map(|(key, package)| (key, Expected::Document(package.clone())));
    all.extend(compare_bucket(client, PACKAGES, "documents", records, steps).await?);
    all.extend(find_by_section(client, packages, steps).await?);
    let sections = packages.sections.iter();
    let sections = sections.map(|(key, keys)| (key, Expected::Members(keys.clone())));
    all.extend(compare_bucket(client, SECTIONS, "sets", sections, steps).await?);
    let sizes = packages
        .sizes
        .iter()
        .map(|(key, size)| (key, Expected::Count(*size)));
    all.extend(compare_bucket(client, SIZES, "sizes", sizes, steps).await?);
    let counts = words
        .iter()
        .map(|(word, count)| (word, Expected::Count(*count)));
    all.extend(compare_bucket(client, WORDS, "word counters", counts, steps).await?);
    Ok(all)
}

/// Finds the packages of each section, and returns the differences.
async fn find_by_section(
    client: &Client,
    packages: &Packages,
    steps: &Steps,
) -> anyhow::Result<Vec<String>> {
    let watch = Stopwatch::start();
    let documents = client.documents::<Package>(PACKAGES);
    let (mut total, mut differences) = (0, Vec::new());
    // An import stores no empty field.
    for (section, keys) in packages
        .sections
        .iter()
        .filter(|(name, _)| !name.is_empty())
    {
        let mut hits = documents
            .find("section")
            .eq(section)
            .timeout(TIMEOUT)
            .collect()
            .await?;
        hits.sort_by(|one, other| one.key.cmp(&other.key));
        total += hits.len() as u64;
        if !hits
            .iter()
            .map(|hit| &hit.key.partition[..])
            .eq(keys.iter().map(String::as_bytes))
        {
            differences.push(format!(
                "the find of section {section} has {} hits for {} packages",
                hits.len(),
                keys.len()
            ));
        }
    }
    if differences.is_empty() {
        steps.done(
            format_args!(
                "finds by section return exactly the {} packages",
                group_digits(total)
            ),
            watch.elapsed(),
        )?;
    }
    Ok(differences)
}

/// Compares the keys of a bucket, and repeats this until all are equal or [`TIMEOUT`] has passed.
/// An increment that two coordinators have applied counts twice until every owner has it on disk.
async fn compare_bucket(
    client: &Client,
    bucket: &'static str,
    noun: &str,
    keys: impl Iterator<Item = (&String, Expected)>,
    steps: &Steps,
) -> anyhow::Result<Vec<String>> {
    let keys: Vec<(&String, Expected)> = keys.collect();
    if keys.is_empty() {
        bail!("there is nothing to check in {bucket}");
    }
    let watch = Stopwatch::start();
    let (reads, differences) = loop {
        let (reads, differences) = check_all(client, bucket, &keys).await?;
        if differences.is_empty() || watch.elapsed() >= TIMEOUT {
            break (group_digits(reads), differences);
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    };
    let count = group_digits(keys.len() as u64);
    if differences.is_empty() {
        steps.done(
            format_args!(
                "{count} {noun} are correct in {reads} local reads, and their replicas are equal"
            ),
            watch.elapsed(),
        )?;
    } else {
        let differing = quantity(differences.len() as u64, "difference");
        steps.event(format_args!("{differing} in {count} {noun}"))?;
    }
    Ok(differences)
}

/// Checks many keys at a time. Returns how many replicas were read, and the differences.
async fn check_all(
    client: &Client,
    bucket: &'static str,
    keys: &[(&String, Expected)],
) -> anyhow::Result<(u64, Vec<String>)> {
    let mut keys = keys.iter().cloned();
    let mut running = JoinSet::new();
    let mut reads = 0;
    let mut differences = Vec::new();
    loop {
        for (key, expected) in keys.by_ref().take(CONCURRENCY - running.len()) {
            running.spawn(check_key(client.clone(), bucket, key.clone(), expected));
        }
        let Some(checked) = running.join_next().await else {
            return Ok((reads, differences));
        };
        let (read, found) = checked.context("the task of a check has failed")??;
        reads += read;
        differences.extend(found);
    }
}

/// Reads a key from the local replica of each owner, and compares the replicas' rows.
async fn check_key(
    client: Client,
    bucket: &'static str,
    key: String,
    expected: Expected,
) -> Result<(u64, Vec<String>), Error> {
    let mut reads = 0;
    let mut differences = Vec::new();
    for owner in client.owners(bucket, &key) {
        let handle = client.bucket(bucket);
        let found = match &expected {
            Expected::Document(package) => {
                let read = client.documents::<Package>(bucket).get_or_default(&key);
                let read = read.local().on_node(owner.node).await?.into_value();
                (read != *package).then(|| format!("{read:?} instead of {package:?}"))
            }
            Expected::Members(members) => {
                let read = handle.set(&key).members();
                let read = read.local().on_node(owner.node).await?;
                let expected = members.iter().map(String::as_bytes);
                let is_equal = read.elements().iter().eq(expected);
                (!is_equal).then(|| format!("{} of {} members", read.len(), members.len()))
            }
            Expected::Count(count) => {
                let read = handle.counter(&key).read();
                let read = read.local().on_node(owner.node).await?;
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
