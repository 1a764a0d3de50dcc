//! Leases in programs, and `starling lock` without a terminal.

use std::fs;
use std::time::Duration;

use anyhow::{Context, ensure};

use super::{BUCKET, start, wait_for_status};
use starling::StrongBucket;
use starling_tests::cluster::{PATIENCE, Signal, until};

async fn wait_for_waiters(jobs: &StrongBucket, count: u32) -> anyhow::Result<()> {
    until("the queue", async || {
        (jobs.holder("nightly").await.ok()??.waiters == count).then_some(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiters_are_served_in_order_and_a_held_lease_keeps_its_bucket() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    let jobs = client.strong(BUCKET);
    let mut lease = jobs.lease("nightly").note("host-a").await?;
    let mut waiters = Vec::new();
    for count in 1..=4 {
        waiters.push(tokio::spawn(jobs.lease("nightly").into_future()));
        wait_for_waiters(&jobs, count).await?;
    }
    waiters.remove(1).abort();
    wait_for_waiters(&jobs, 3).await?;
    for (line, code, says) in [
        ("lock jobs nightly --wait 0s -- true", 4, "held by host-a"),
        ("bucket drop jobs --accept-data-loss", 1, "--end-leases"),
        ("lock jobs other --ttl 1ms -- true", 1, "1 second to 1 hour"),
        ("lock jobs other -- no-such-program", 1, "cannot be started"),
        ("lock jobs other --wait 0s -- sh -c 'exit 7'", 7, ""),
    ] {
        cluster.run_line(line).await?.expect(code, &[says])?;
    }
    for waiter in waiters {
        ensure!(!waiter.is_finished());
        let token = lease.fencing_token();
        lease.release().await?;
        lease = tokio::time::timeout(PATIENCE, waiter).await???;
        ensure!(lease.fencing_token() > token);
    }
    client.drop_bucket(BUCKET).end_leases().await?;
    tokio::time::timeout(PATIENCE, lease.lost()).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_node_does_not_acquire_a_lease_after_its_release() -> anyhow::Result<()> {
    let (mut cluster, client) = start().await?;
    let jobs = client.strong(BUCKET);
    let first = client.owners(BUCKET, "nightly")[0].node;
    let at = cluster.nodes().iter().position(|node| node.id() == first);
    let paused = cluster.node(at.context("the first owner is no node")?);
    jobs.holder("nightly").await?;
    paused.signal(Signal::Stop)?;
    let request = jobs.lease("nightly").ttl(Duration::from_secs(3_600));
    let lease = request.wait_at_most(Duration::ZERO).await?;
    lease.context("the lease was not free")?.release().await?;
    paused.signal(Signal::Continue)?;
    // The late attempt has arrived before this request, on the same connection.
    client.vnodes().on_node(first).timeout(PATIENCE).await?;
    wait_for_status(&cluster, 0, "").await?;
    ensure!(jobs.holder("nightly").await?.is_none());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_programs_take_turns_while_nodes_are_killed() -> anyhow::Result<()> {
    let (mut cluster, _client) = start().await?;
    let log = cluster.directory().join("turns");
    let work = format!(
        "echo $STARLING_FENCING_TOKEN >>{0}; sleep 0.1; echo $STARLING_FENCING_TOKEN >>{0}",
        log.display()
    );
    let line = format!("lock jobs nightly -- sh -c '{work}'");
    for at in 0..3 {
        cluster.node(at).kill()?;
        let (one, other) = tokio::try_join!(cluster.run_line(&line), cluster.run_line(&line))?;
        one.expect(0, &[]).and(other.expect(0, &[]))?;
        cluster.node(at).start()?;
        wait_for_status(&cluster, 0, "").await?;
    }
    let tokens: Vec<u64> = fs::read_to_string(log)?
        .lines()
        .map(str::parse)
        .collect::<Result<_, _>>()?;
    let turns: Vec<_> = tokens.chunk_by(|a, b| a == b).collect();
    ensure!(tokens.is_sorted() && turns.len() == 6, "{tokens:?}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_and_its_children_end_with_the_lease() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    let started = cluster.directory().join("started");
    // The command's output ends only when the process in the background has ended too.
    let line = format!(
        "lock jobs nightly --ttl 3s -- sh -c 'sleep 600 & touch {}; wait'",
        started.display()
    );
    let end = async {
        until("the command", async || started.exists().then_some(())).await?;
        let holder = client.strong(BUCKET).holder("nightly").await?;
        client.empty_bucket(BUCKET).end_leases().await?;
        holder.context("nobody holds the lease")
    };
    let (output, holder) = tokio::try_join!(cluster.run_line(&line), end)?;
    output.expect(137, &["was lost, so the command was killed"])?;
    let next = client
        .strong(BUCKET)
        .lease("nightly")
        .wait_at_most(Duration::ZERO)
        .await?;
    ensure!(next.is_some_and(|lease| lease.fencing_token() > holder.fencing_token));
    cluster.finish()
}
