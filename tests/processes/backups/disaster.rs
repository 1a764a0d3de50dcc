//! Backs up under load and faults, destroys the cluster, and restores into another shape.

use std::fs;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

use anyhow::{Context, ensure};

use super::contents::{Dump, dump, expect, fill, fill_more};
use super::s3::{ACCESS_KEY, S3, SECRET_KEY};
use super::{back_up, run};
use starling::{Client, Kind};
use starling_tests::cluster::{Cluster, Options, PATIENCE, until};

/// What a writer was told. Its nth round adds 1 to a counter, and sets two registers to n at once.
#[derive(Default)]
struct Rounds {
    begun: AtomicI64,
    acknowledged: AtomicI64,
}

async fn write(client: Client, name: String, rounds: Arc<Rounds>) {
    let visits = client.bucket("visits");
    let pairs = client.bucket("pairs");
    loop {
        let round = rounds.begun.fetch_add(1, SeqCst) + 1;
        let counted = visits.counter(&name).add(1).timeout(PATIENCE).await;
        let batch = pairs.batch(&name, |batch| {
            for side in ["left", "right"] {
                batch.key(side).register().set(round.to_string());
            }
        });
        counted
            .and(batch.timeout(PATIENCE).await)
            .expect("a majority is up");
        rounds.acknowledged.store(round, SeqCst);
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}

/// What the last backup must hold.
struct Promised {
    contents: Dump,
    version: u64,
    rounds: Vec<RangeInclusive<i64>>,
}

async fn back_up_under_faults(repository: &str) -> anyhow::Result<Promised> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    fill(&client).await?;
    client.create_bucket("visits").kind(Kind::Counter).await?;
    client.create_bucket("pairs").kind(Kind::Register).await?;
    let rounds: Vec<Arc<Rounds>> = (0..4).map(|_| Arc::default()).collect();
    let mut writers = tokio::task::JoinSet::new();
    for (at, rounds) in rounds.iter().enumerate() {
        writers.spawn(write(client.clone(), at.to_string(), Arc::clone(rounds)));
    }
    back_up(&cluster, repository).await?;
    fill_more(&client).await?;
    client.bucket("set").delete(("small", "sort\0")).await?;
    cluster.add("n4").await?;
    let joins = async || {
        cluster
            .run_line("ring join n4 --apply")
            .await
            .ok()?
            .expect(0, &[])
            .ok()
    };
    until("n4 joins", joins).await?;
    back_up(&cluster, repository).await?;

    client.bucket("set").delete(("large", "sort\0")).await?;
    client
        .bucket("set")
        .set(("large", "sort\0"))
        .add("after the clear")
        .await?;
    let contents = dump(&client).await?;
    let version = strong_version(&client).await?;
    cluster.node(1).kill()?;
    let least: Vec<_> = rounds
        .iter()
        .map(|round| round.acknowledged.load(SeqCst))
        .collect();
    // The note also names any running node that has stalled for a second.
    cluster
        .run_line(&format!("backup create {repository}"))
        .await?
        .expect(0, &[" n2", " did not answer"])?;
    let most: Vec<_> = rounds
        .iter()
        .map(|round| round.begun.load(SeqCst))
        .collect();
    ensure!(writers.try_join_next().is_none(), "a writer has failed");
    writers.shutdown().await;
    cluster.finish()?;
    let rounds = least.into_iter().zip(most).map(|(a, b)| a..=b).collect();
    Ok(Promised {
        contents,
        version,
        rounds,
    })
}

async fn survives_a_disaster(repository: &str) -> anyhow::Result<()> {
    let promised = back_up_under_faults(repository).await?;
    let cluster = Cluster::start(Options {
        nodes: 2,
        partition_bits: 3,
        ..Options::default()
    })
    .await?;
    for command in [
        "backup prune --keep-last 1",
        "backup verify --read",
        "restore",
    ] {
        run(&cluster, &[&format!("{command} {repository}")]).await?;
    }
    let client = cluster.client().await?;
    expect(&client, &promised.contents).await?;
    ensure!(strong_version(&client).await? > promised.version);
    for (at, range) in promised.rounds.into_iter().enumerate() {
        check_writer(&client, &at.to_string(), range).await?;
    }
    cluster
        .run_line(&format!("backup create {repository}"))
        .await?
        .expect(1, &["another cluster"])?;
    cluster.finish()
}

async fn check_writer(
    client: &Client,
    name: &str,
    rounds: RangeInclusive<i64>,
) -> anyhow::Result<()> {
    let visits = client.bucket("visits").counter(name).read().await?.value();
    let side = |side| client.bucket("pairs").register((name, side)).read();
    let left = side("left").await?.into_value();
    let right = side("right").await?.into_value();
    ensure!(left == right, "a batch is torn");
    let round = str::from_utf8(&left.context("no round")?)?.parse()?;
    ensure!(
        rounds.contains(&visits) && rounds.contains(&round),
        "{visits} and {round} for {rounds:?}"
    );
    Ok(())
}

async fn strong_version(client: &Client) -> anyhow::Result<u64> {
    let found = client.strong("strong").get(("twice", "sort\0")).await?;
    Ok(found.context("the strong key is missing")?.version)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_destroyed_cluster_comes_back_from_a_directory() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    survives_a_disaster(&directory.path().join("backups").display().to_string()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_destroyed_cluster_comes_back_from_s3_and_no_credential_is_shown() -> anyhow::Result<()> {
    let Some(s3) = S3::start().await? else {
        return Ok(());
    };
    let key = tempfile::NamedTempFile::new()?;
    fs::write(&key, "0123456789abcdef0123456789abcdef\n")?;
    survives_a_disaster(&format!(
        "{} --key-file {}",
        s3.repository(SECRET_KEY)?,
        key.path().display()
    ))
    .await?;

    let cluster = super::single_node(1).await?;
    for (repository, code, says) in [
        (s3.repository("a-wrong-secret")?, 1, "SignatureDoesNotMatch"),
        (s3.repository(SECRET_KEY)?, 1, "--key-file"),
        (s3.repository("")?, 1, "no credentials"),
        (
            format!("s3://{ACCESS_KEY}:{SECRET_KEY}@backups/shop"),
            64,
            "without credentials",
        ),
    ] {
        let output = cluster
            .run_line(&format!("backup list {repository}"))
            .await?;
        output.expect(code, &[says])?;
        ensure!(
            ![ACCESS_KEY, SECRET_KEY, "a-wrong"]
                .iter()
                .any(|secret| output.err.contains(secret)),
            "{output:?}"
        );
    }
    cluster.finish()
}
