//! A node and a command whose output nobody reads.

use std::process::Stdio;

use anyhow::{Context, ensure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, Command};

use super::in_memory;
use starling_tests::cluster::{Cluster, Options, Signal, fetch, starling, until};

fn one_node() -> Options {
    Options {
        nodes: 1,
        ..in_memory()
    }
}

async fn terminate(child: &mut Child) -> anyhow::Result<Option<i32>> {
    Signal::Terminate.send(child.id().context("the process has ended")?)?;
    let ended = until("the process ends", || {
        let status = child.try_wait().ok().flatten();
        async move { status }
    });
    Ok(ended.await?.code())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_serves_and_stops_while_its_log_is_not_read() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(one_node()).await?;
    cluster.node(0).stop().await?;
    let mut node = Command::new(starling()?)
        .args(["server", "-c"])
        .arg(cluster.node(0).config_file())
        .env("STARLING_LOG", "trace")
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let http = cluster.node(0).http();
    let is_ready = async || (fetch(http, "/readyz").await.ok()?.0 == 200).then_some(());
    until("the node is ready", is_ready).await?;
    let client = cluster.client().await?;
    client.create_bucket("users").await?;
    let dropped = async || {
        let metrics = fetch(http, "/metrics").await?.1;
        let mut lines = metrics.lines();
        let count = lines.find_map(|line| line.strip_prefix("starling_dropped_log_lines_total "));
        anyhow::Ok(count.context("there is no such metric")?.parse::<u64>()?)
    };
    let mut keys = 0_u64..;
    let mut write_until_more_are_dropped = async || {
        let before = dropped().await?;
        while dropped().await? == before {
            for key in keys.by_ref().take(50) {
                client.bucket("users").put(key.to_string(), "x").await?;
            }
        }
        anyhow::Ok(())
    };
    write_until_more_are_dropped().await?;

    let mut log = BufReader::new(node.stderr.take().context("a pipe")?).lines();
    while !(log.next_line().await?.context("the log ends")?).contains("it was not read") {}
    write_until_more_are_dropped().await?;
    ensure!(terminate(&mut node).await? == Some(0));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_waits_for_its_reader_until_sigterm() -> anyhow::Result<()> {
    let cluster = Cluster::start(one_node()).await?;
    let client = cluster.client().await?;
    client.create_bucket("users").await?;
    // One line of it is longer than a pipe.
    let value = "x".repeat(500_000);
    client.bucket("users").put("ada", value).await?;
    let mut watch = Command::new(starling()?)
        .args(["watch", "users"])
        .env("STARLING_URL", cluster.url())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut output = watch.stdout.take().context("a pipe")?;
    output.read_u8().await?;
    ensure!(terminate(&mut watch).await? == Some(143));
    cluster.finish()
}
