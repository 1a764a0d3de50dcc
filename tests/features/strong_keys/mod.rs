//! Strong keys and leases on real nodes.

mod commands;
mod job_control;
mod leases;

use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;

use starling::{Client, ErrorKind, Outcome};
use starling_tests::cluster::{Cluster, Options, until};
use starling_tests::workload::Registers;

const BUCKET: &str = "jobs";

/// Starts three nodes that all vote.
async fn start() -> anyhow::Result<(Cluster, Client)> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket(BUCKET).strong().await?;
    client.strong(BUCKET).get("first").await?;
    wait_for_status(&cluster, 0, "").await?;
    Ok((cluster, client))
}

async fn wait_for_status(cluster: &Cluster, code: i32, text: &str) -> anyhow::Result<()> {
    until(&format!("status {code} {text}"), async || {
        cluster
            .run_line("status")
            .await
            .ok()?
            .expect(code, &[text])
            .ok()
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conditions_hold_versions_grow_and_a_retry_gets_the_first_outcome() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    let jobs = client.strong(BUCKET);
    let first = jobs.create("7", "new").await?.version();
    let late = client.next_operation();
    let refused = jobs.create("7", "late").operation_id(late).await.err();
    ensure!(refused.is_some_and(|error| error.kind() == ErrorKind::NotCurrent));
    let run = || {
        jobs.compare_and_set("7", first, "running")
            .idempotency_key("run")
    };
    let second = run().await?.version();
    ensure!(jobs.delete("7").if_version(first).await.is_err());
    jobs.delete("7").if_version(second).await?;

    let again = run().await?;
    ensure!(again.is_repeated() && again.version() == second);
    ensure!(jobs.create("7", "late").operation_id(late).await.is_err());
    let reused = jobs.put("7", "other").operation_id(late).await.err();
    ensure!(reused.is_some_and(|error| error.kind() == ErrorKind::BadOperation));
    ensure!(jobs.get("7").await?.is_none());

    let third = jobs.create("7", "again").await?.version();
    client.empty_bucket(BUCKET).await?;
    let fourth = jobs.create("7", "anew").await?.version();
    ensure!(first < second && second < third && third < fourth);
    let weak = client.bucket(BUCKET).put("7", "weak").await.err();
    ensure!(weak.is_some_and(|error| error.kind() == ErrorKind::WrongKind));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thirty_two_writers_of_one_key_all_make_progress() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    let numbers = client.typed::<u32>(BUCKET).strong();
    let writers = (0..32).map(|_| async {
        for _ in 0..3 {
            numbers.update("count", |old| old.unwrap_or(0) + 1).await?;
        }
        anyhow::Ok(())
    });
    try_join_all(writers).await?;
    ensure!(numbers.get("count").await?.map(|found| found.value) == Some(96));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_the_error_says_whether_a_write_may_take_effect() -> anyhow::Result<()> {
    let (mut cluster, client) = start().await?;
    let jobs = client.strong(BUCKET);
    jobs.put("7", "new").await?;
    cluster.node(1).kill()?;
    cluster.node(2).kill()?;
    let put = || jobs.put("7", "running").idempotency_key("run");
    let error = put()
        .timeout(Duration::from_secs(1))
        .await
        .err()
        .context("one owner has decided")?;
    ensure!(
        error.is_retryable()
            && matches!(error.outcome(), Outcome::NotApplied | Outcome::MaybeApplied),
        "{error}"
    );
    ensure!(jobs.get("7").timeout(Duration::from_secs(1)).await.is_err());
    let text = error.to_string();
    let is_contradictory = text.contains("nothing was") && text.contains("may have been");
    ensure!(!is_contradictory, "{text}");
    cluster.node(1).start()?;
    let written = until("a majority", async || put().await.ok()).await?;
    ensure!(
        !written.is_repeated() || error.outcome() == Outcome::MaybeApplied,
        "{error}"
    );
    cluster.finish()
}

/// The history lacks an acknowledged write, so the checker of the chaos test must reject it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_say_beforehand_which_strong_keys_will_wait() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    cluster.node(2).kill()?;
    wait_for_status(&cluster, 2, "").await?;
    let created = cluster
        .run_line("bucket create jobs --kind strong --n 2")
        .await?;
    created.expect(0, &["fail until it is back"])?;
    cluster.node(2).start()?;
    wait_for_status(&cluster, 0, "").await?;
    let leave = format!("ring leave {}", cluster.node(0).name());
    let plan = cluster.run_line(&leave).await?;
    plan.expect(0, &["can fail until their data is copied"])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_two_lost_disks_keys_wait_until_an_operator_accepts_the_loss() -> anyhow::Result<()> {
    let (mut cluster, client) = start().await?;
    let registers = Registers::new(BUCKET);
    registers.write(&client, "k", 1, None).await?;
    until("all owners have it", async || {
        cluster
            .run_line("inspect jobs k")
            .await
            .ok()?
            .expect(0, &["all 3 replicas are equal"])
            .ok()
    })
    .await?;
    cluster.node(2).kill()?;
    registers.write(&client, "k", 2, None).await?;
    let lost = registers.read(&client, "k").await?.context("no value")?;
    registers.check()?;

    for at in 0..2 {
        cluster.node(at).kill()?;
        cluster.node(at).wipe()?;
    }
    for at in 0..3 {
        cluster.node(at).start()?;
    }
    cluster.wait_ready().await?;
    wait_for_status(&cluster, 3, "accept-loss").await?;
    cluster
        .run_line("get jobs k --timeout 1s")
        .await?
        .expect(3, &["nothing was read"])?;
    cluster
        .run_line("ring accept-loss")
        .await?
        .expect(64, &["--accept-data-loss"])?;
    cluster
        .run_line("ring accept-loss --accept-data-loss")
        .await?
        .expect(0, &[])?;

    ensure!(registers.read(&client, "k").await?.map(|found| found.value) == Some(1));
    ensure!(registers.check().is_err());
    ensure!(client.strong(BUCKET).put("k", "later").await?.version() > lost.version);
    cluster.finish()
}
