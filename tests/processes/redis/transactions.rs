//! `WATCH` and `RENAME`, beside other clients.

use anyhow::{Context, ensure};

use super::{Connection, Front, start};
use starling_tests::cluster::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_notices_every_kind_of_change() -> anyhow::Result<()> {
    let (cluster, first) = start(3).await?;
    let second = Front::start(&cluster).await?;
    let (mut own, mut other) = (first.connect().await?, second.connect().await?);
    for key in ["stock", "lock:stock"] {
        for (change, expected) in [
            ("GET key", "[:4]"),
            ("SET key 5", "*-1"),
            ("INCRBY key 0", "*-1"),
            ("EXPIRE key 1000", "*-1"),
            ("DEL key", "*-1"),
        ] {
            run(&mut own, key, "SET key 5 = +OK; WATCH key = +OK").await?;
            other.ask(&change.replace("key", key)).await?;
            run(&mut own, key, "MULTI = +OK; DECR key = +QUEUED").await?;
            own.expect("EXEC", expected).await?;
        }
        // The key is missing at both ends, but the client has seen a value.
        run(&mut own, key, "WATCH key = +OK").await?;
        run(&mut other, key, "SET key 5 = +OK").await?;
        run(&mut own, key, "GET key = 5").await?;
        run(&mut other, key, "DEL key = :1").await?;
        run(
            &mut own,
            key,
            "MULTI = +OK; SET key 4 = +QUEUED; EXEC = *-1; GET key = nil",
        )
        .await?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_multi_that_cannot_honour_its_watch_is_aborted() -> anyhow::Result<()> {
    let (mut cluster, front) = super::start_impatient().await?;
    let mut redis = front.connect().await?;
    let aborted = "MULTI = +OK; INCR key = +QUEUED; EXEC = -EXECABORT; EXISTS key = :0";
    for watch in [
        "WATCH key other = -UNSUPPORTED",
        "WATCH key = +OK; WATCH other = -UNSUPPORTED",
        "WATCH other = +OK",
        "SELECT 1 = +OK; WATCH key = +OK; SELECT 0 = +OK",
    ] {
        run(&mut redis, "a", &format!("{watch}; {aborted}")).await?;
    }
    cluster.node(0).kill()?;
    run(&mut redis, "a", "WATCH key = -TRYAGAIN").await?;
    cluster.node(0).start()?;
    cluster.wait_ready().await?;
    until("the front serves again", async || {
        front
            .connect()
            .await
            .ok()?
            .expect("GET a", "nil")
            .await
            .ok()
    })
    .await?;
    run(&mut redis, "a", aborted).await?;
    let unwatched =
        "WATCH key other = -UNSUPPORTED; UNWATCH = +OK; MULTI = +OK; INCR key = +QUEUED";
    run(&mut redis, "a", &format!("{unwatched}; EXEC = [:1]")).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rename_loses_no_concurrent_write_and_reports_when_it_is_half_done() -> anyhow::Result<()>
{
    let (cluster, first) = start(1).await?;
    let second = Front::start(&cluster).await?;
    let (mut own, mut other) = (first.connect().await?, second.connect().await?);
    let mut half_done = 0;
    for round in 0.. {
        ensure!(round < 1_000, "no rename meets a write");
        own.expect("SET old 1", "+OK").await?;
        let increments = async {
            let mut last = String::new();
            for _ in 0..3 {
                last = other.ask("INCR old").await?;
            }
            anyhow::Ok(last[1..].parse::<u32>()?)
        };
        let (renamed, last) = tokio::try_join!(own.ask("RENAME old new"), increments)?;
        let old = own.ask("GET old").await?.parse().unwrap_or(0);
        let new: u32 = own.ask("GET new").await?.parse()?;
        if renamed == "+OK" {
            ensure!(old + new == 4, "{old} and {new}");
        } else {
            ensure!(
                renamed.starts_with("-INCOMPLETE") && (old, last) == (4, 4),
                "{renamed}"
            );
            half_done += 1;
        }
        if half_done > 0 && round > 20 {
            break;
        }
    }
    let too_large = format!("HSET key a {0} b {0} = :2", "x".repeat(700_000));
    run(&mut own, "h", &too_large).await?;
    run(&mut own, "h", "RENAME key lock:key = -LIMIT; HLEN key = :2").await?;
    cluster.finish()
}

/// Runs `COMMAND = REPLY; ..`, in which `key` stands for a key.
pub(super) async fn run(redis: &mut Connection, key: &str, dialogue: &str) -> anyhow::Result<()> {
    for step in dialogue.split("; ") {
        let (line, expected) = step.split_once(" = ").context("a step has no reply")?;
        redis.expect(&line.replace("key", key), expected).await?;
    }
    Ok(())
}
