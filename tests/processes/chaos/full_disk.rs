//! Full disks under real nodes. Writes that need space must be refused, everything else must work,
//! and no node may need a restart afterwards.

use anyhow::{Context, ensure};
use tokio::runtime::Builder;

use crate::chaos::is_inside;
use crate::chaos::nemesis::Nemesis;
use starling::{Client, ErrorKind, Kind, Outcome};
use starling_tests::cluster::{Engine, fetch, until};
use starling_tests::workload::make_bucket;

#[test]
fn full_disks_refuse_only_writes_and_writes_resume_without_a_restart() -> anyhow::Result<()> {
    let name = "full_disk::full_disks_refuse_only_writes_and_writes_resume_without_a_restart";
    if !is_inside(name)? {
        return Ok(());
    }
    let mut builder = Builder::new_multi_thread();
    let runtime = builder.worker_threads(2).enable_all().build()?;
    runtime.block_on(run())
}

async fn run() -> anyhow::Result<()> {
    let mut nemesis = Nemesis::start(Engine::Rocks).await?;
    let client = nemesis.cluster.client().await?;
    let once = nemesis.cluster.client_without_retries().await?;
    make_bucket(&nemesis.cluster, &client, BUCKET, Kind::Value).await?;
    for number in 0..KEYS {
        client.bucket(BUCKET).put(key(number), "small").await?;
    }

    // Less free space than the reserve, but more than a quarter of it.
    nemesis.leave(Some(128 << 10))?;
    wait_until_all_report(&nemesis, NEARLY_FULL).await?;
    ensure!(refused(&once).await? == Outcome::NotApplied);
    for number in 0..KEYS / 2 {
        let read = client.bucket(BUCKET).get(key(number)).await?;
        let delete = client.bucket(BUCKET).delete(key(number));
        let delete = match number % 2 {
            0 => delete.context(read.context()),
            _ => delete.context(read.context()).only_if_unchanged(),
        };
        delete.await.context("a delete was refused")?;
    }
    check(&client, &[]).await?;

    // The disks fill up faster than the nodes check them, so some writes fail in the storage
    // engine.
    nemesis.leave(None)?;
    wait_until_all_report(&nemesis, ENOUGH_SPACE).await?;
    let mut acknowledged = Vec::new();
    for number in 0..LARGE {
        if number == LARGE / 4 {
            nemesis.leave(Some(64))?;
        }
        let name = format!("large-{number}");
        let put = once.bucket(BUCKET).put(&name, vec![7; 256 << 10]);
        if put.await.is_ok() {
            acknowledged.push(name);
        }
    }
    wait_until_all_report(&nemesis, FULL).await?;
    // An idle shard meets the failed store with its next batch, whose requests all stay in doubt.
    let outcomes = [refused(&once).await?, refused(&once).await?];
    ensure!(outcomes.contains(&Outcome::NotApplied), "{outcomes:?}");
    check(&client, &acknowledged).await?;

    nemesis.leave(None)?;
    nemesis.cluster.wait_ready().await?;
    for at in 0..nemesis.cluster.nodes().len() {
        ensure!(!nemesis.cluster.node(at).has_ended()?, "n{} exited", at + 1);
    }
    let put = client.bucket(BUCKET).put("after", "small");
    put.w(3)
        .await
        .context("a write was refused after space was freed")?;
    check(&client, &acknowledged).await?;
    nemesis.cluster.finish()
}

/// Checks that a write is refused with the right error. Returns its outcome.
async fn refused(client: &Client) -> anyhow::Result<Outcome> {
    let put = client.bucket(BUCKET).put("refused", "small").await;
    let error = put.err().context("a full disk accepted a write")?;
    ensure!(error.kind() == ErrorKind::DiskFull, "{error}");
    Ok(error.outcome())
}

/// Checks that all acknowledged keys exist, and all deleted ones do not.
async fn check(client: &Client, large: &[String]) -> anyhow::Result<()> {
    for number in 0..KEYS {
        let read = client.bucket(BUCKET).get(key(number)).await?;
        let is_there = read.single()?.is_some();
        ensure!(is_there == (number >= KEYS / 2), "{number}: {is_there}");
    }
    for name in large {
        let read = client.bucket(BUCKET).get(name).await?;
        ensure!(
            read.single()?.is_some(),
            "{name} was acknowledged, but is gone"
        );
    }
    Ok(())
}

async fn wait_until_all_report(nemesis: &Nemesis, expected: DiskReport) -> anyhow::Result<()> {
    for node in nemesis.cluster.nodes() {
        let what = format!("{} reports {expected:?}", node.name());
        let http = node.http();
        let is_reported = || async move {
            let (status, text) = fetch(http, "/readyz").await.ok()?;
            let of_disk = text.split("disk is ").nth(1).unwrap_or_default();
            (status == expected.0 && of_disk.split([':', ';']).next() == Some(expected.1))
                .then_some(())
        };
        until(&what, is_reported).await?;
    }
    Ok(())
}

/// The status of `/readyz`, and what it says about the disk.
type DiskReport = (u16, &'static str);

fn key(number: usize) -> String {
    format!("key-{number}")
}

const ENOUGH_SPACE: DiskReport = (200, "");
const NEARLY_FULL: DiskReport = (200, "nearly full");
const FULL: DiskReport = (503, "full");
const BUCKET: &str = "filling";
const KEYS: usize = 40;
const LARGE: usize = 80;
