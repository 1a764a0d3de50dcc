//! Fronts in an installation of version 0.2.0, before and after `--finish-upgrade`.

use std::env;
use std::path::PathBuf;

use anyhow::{Context, ensure};
use tokio::process::Command;

use super::transactions::run;
use super::{Front, start};
use starling_tests::cluster::{Cluster, Options, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_types_and_patterns_wait_until_an_operator_finishes_the_upgrade() -> anyhow::Result<()>
{
    let cluster = one_node().await?;
    let client = cluster.client().await?;
    client.create_bucket("redis-settings").await?;
    let settings = client.bucket("redis-settings");
    settings.put("strong-prefixes", r#"["lock:"]"#).await?;
    let front = Front::start(&cluster).await?;
    stays_off(&front).await?;
    drop(front);

    // To change the prefixes, an operator deletes them. That must not finish the upgrade.
    let patterns = "--strong lock: --strong-pattern *_LOCK";
    settings.delete("strong-prefixes").await?;
    is_refused(
        Front::start_with(&cluster, "", patterns).await,
        "add --finish-upgrade",
    )?;
    let front = Front::start(&cluster).await?;
    stays_off(&front).await?;
    finish(&cluster, &front).await?;
    is_refused(
        Front::start_with(&cluster, "", patterns).await,
        "stop all fronts",
    )?;
    drop(front);

    settings.delete("strong-prefixes").await?;
    let front = Front::start_with(&cluster, "", patterns).await?;
    let dialogue = "ZCARD scores = :1; SET id_LOCK 1 NX = +OK; KEYS id* = [id_LOCK]";
    run(&mut front.connect().await?, "", dialogue).await?;
    ensure!(
        client
            .strong("redis-0-strong")
            .get("id_LOCK")
            .await?
            .is_some()
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of an earlier release: make upgrade"]
async fn an_old_front_serves_beside_a_new_one_until_the_upgrade_is_finished() -> anyhow::Result<()>
{
    let binary = env::var_os("STARLING_PREDECESSOR").map(PathBuf::from);
    let binary = binary.context("STARLING_PREDECESSOR is not set: run `make upgrade`")?;
    let help = Command::new(&binary)
        .args(["redis", "--help"])
        .output()
        .await?;
    if !help.status.success() {
        println!("this release has no front");
        return Ok(());
    }
    let start_old =
        async |cluster: &Cluster| Front::start_binary(&binary, cluster, "", "--strong lock:").await;
    let cluster = one_node().await?;
    let mut old = start_old(&cluster).await?;
    let new = Front::start(&cluster).await?;
    let (mut at_old, mut at_new) = (old.connect().await?, new.connect().await?);
    for key in ["cart", "lock:cart"] {
        run(&mut at_old, key, "HSET key tea 1 = :1").await?;
        run(&mut at_new, key, "RENAME key key2 = +OK; WATCH key2 = +OK").await?;
        run(&mut at_old, key, "EXISTS key = :0; HINCRBY key2 tea 1 = :2").await?;
        run(
            &mut at_new,
            key,
            "MULTI = +OK; DEL key2 = +QUEUED; EXEC = *-1",
        )
        .await?;
    }
    // Since 0.3.0, a front has all types, so there is no upgrade to finish.
    if String::from_utf8_lossy(&help.stdout).contains("--finish-upgrade") {
        run(&mut at_old, "", "ZADD scores 1 a = :1; RPUSH log a = :1").await?;
        run(&mut at_new, "", "ZADD scores 2 b = :1; RPUSH log b = :2").await?;
        run(&mut at_old, "", "ZCARD scores = :2; LLEN log = :2").await?;
        return cluster.finish();
    }
    stays_off(&new).await?;
    finish(&cluster, &new).await?;
    ensure!(!old.process.wait().await?.success());
    is_refused(start_old(&cluster).await, "this front does not serve")?;
    cluster.finish()?;

    let (cluster, _new) = start(1).await?;
    is_refused(start_old(&cluster).await, "this front does not serve")?;
    cluster.finish()
}

async fn one_node() -> anyhow::Result<Cluster> {
    Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await
}

async fn stays_off(front: &Front) -> anyhow::Result<()> {
    let dialogue = "ZADD key 1 a = -UNSUPPORTED; RPUSH lock:key a = -UNSUPPORTED; \
                    EXISTS key lock:key = :0";
    run(&mut front.connect().await?, "scores", dialogue).await
}

/// A front that runs already notices it.
async fn finish(cluster: &Cluster, running: &Front) -> anyhow::Result<()> {
    Front::start_with(cluster, "", "--strong lock: --finish-upgrade").await?;
    until("the other front takes sorted sets", async || {
        running
            .connect()
            .await
            .ok()?
            .expect("ZADD scores 1 a", ":1")
            .await
            .ok()
    })
    .await
}

pub(super) fn is_refused(started: anyhow::Result<Front>, why: &str) -> anyhow::Result<()> {
    let error = started.err().context("the front has started")?.to_string();
    ensure!(error.contains(why), "{error}");
    Ok(())
}
