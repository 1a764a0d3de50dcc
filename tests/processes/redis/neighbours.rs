//! Clients that take too much, or do not read, and the clients beside them.

use anyhow::ensure;

use super::{Connection, Front, start};
use starling_tests::cluster::{Cluster, Options, Signal, fetch, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_that_is_sent_before_any_reply_is_read_is_answered_within_the_budget()
-> anyhow::Result<()> {
    let cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    let front = Front::start_with(&cluster, "", "--client-memory 64MiB").await?;
    let mut other = front.connect().await?;
    // Both directions have far more than sockets hold.
    let word = "x".repeat(100_000);
    let mut patient = front.connect().await?;
    for _ in 0..300 {
        patient.send(&["ECHO", &word]).await?;
    }
    for _ in 0..300 {
        ensure!(patient.receive().await?.text() == word);
    }
    let mut greedy = front.connect().await?;
    let mut sent = 0;
    while greedy.send(&["ECHO", &word]).await.is_ok() {
        sent += word.len();
        ensure!(sent < 200 << 20, "it is not closed");
    }
    ensure!(sent > 60 << 20, "{sent}");
    other.expect("PING", "+PONG").await?;
    patient.expect("PING", "+PONG").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_more_is_carried_out_for_a_client_that_does_not_read() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let (mut stuck, mut other) = (front.connect().await?, front.connect().await?);
    other
        .expect(&format!("SET page {}", "x".repeat(500_000)), "+OK")
        .await?;
    stuck.write("GET page\r\nINCR done\r\n".repeat(400)).await?;
    for _ in 0..200 {
        let done = other.ask("GET done").await?.parse().unwrap_or(0);
        ensure!(done < 200, "{done}");
    }
    for done in 1..=400 {
        stuck.receive().await?;
        ensure!(stuck.receive().await?.text() == format!(":{done}"));
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_on_many_keys_takes_turns_with_others_and_outlasts_its_client()
-> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let (mut batch, mut other) = (front.connect().await?, front.connect().await?);
    let pairs = (0..4_000).flat_map(|key| [format!("k{key:04}"), "1".to_owned()]);
    batch
        .send(&Vec::from_iter(
            ["MSET".to_owned()].into_iter().chain(pairs),
        ))
        .await?;
    while other.ask("EXISTS k0000").await? == ":0" {}
    other.expect("EXISTS k3999", ":0").await?;
    drop(batch);
    until("all keys are written", async || {
        front
            .connect()
            .await
            .ok()?
            .expect("EXISTS k3999", ":1")
            .await
            .ok()
    })
    .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_command_that_was_applied_before_sigterm_is_answered() -> anyhow::Result<()> {
    let (cluster, mut front) = start(1).await?;
    let second = Front::start(&cluster).await?;
    let mut other = second.connect().await?;
    other
        .expect(&format!("SET page {}", "x".repeat(50_000)), "+OK")
        .await?;
    let mut redis = front.connect().await?;
    let pair = "INCR done\r\nGET page\r\n";
    redis.write(pair.repeat(2_000)).await?;
    let mut answered = 0;
    while let Ok(reply) = redis.receive().await {
        answered += usize::from(reply.text().starts_with(':'));
        if reply.text() == ":10" {
            Signal::Terminate.send(front.process.id().unwrap())?;
        }
        // Input that arrives at a closed socket resets the connection.
        redis.write(pair).await.ok();
    }
    other.expect("GET done", &answered.to_string()).await?;
    drop(redis);
    ensure!(front.process.wait().await?.success());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_front_that_reaches_one_owner_of_three_is_ready_but_has_no_quorum() -> anyhow::Result<()>
{
    let (mut cluster, front) = start(3).await?;
    let http = front.http;
    let until_status = async |path, status| {
        until("its readiness changes", async || {
            fetch(http, path).await.ok().filter(|it| it.0 == status)
        })
        .await
    };
    until_status("/readyz?quorum", 200).await?;
    cluster.node(1).kill()?;
    cluster.node(2).kill()?;
    until("it tells that a node answers", async || {
        let answer = fetch(http, "/readyz?quorum").await.ok()?;
        (answer.0 == 503 && answer.1.contains("too few owners")).then_some(())
    })
    .await?;
    until_status("/readyz", 200).await?;
    cluster.node(1).start()?;
    until_status("/readyz?quorum", 200).await?;
    Connection::with_token(front.address)
        .await?
        .expect("GET k", "nil")
        .await?;
    cluster.finish()
}
