//! Checks the log of slow requests.

use std::fs;
use std::time::Duration;

use anyhow::{Context, ensure};

use super::in_memory;
use starling_tests::cluster::{Cluster, Node, Signal, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_delayed_by_a_frozen_node_is_logged_with_the_nodes_name() -> anyhow::Result<()> {
    let line = slow_request(|_| Ok(())).await?;
    ensure!(!line.contains("ada"), "{line}");
    let line = slow_request(|node| {
        let config = fs::read_to_string(node.config_file())?;
        let (before, after) = config.split_once("[log]\n").unwrap_or((&config, ""));
        fs::write(
            node.config_file(),
            format!("{before}[log]\nkey_names = true\n{after}"),
        )?;
        node.signal(Signal::Hangup)
    });
    ensure!(line.await?.contains("ada\\"));
    Ok(())
}

/// Returns its line in the log, after each node was prepared.
async fn slow_request(prepare: fn(&Node) -> anyhow::Result<()>) -> anyhow::Result<String> {
    let mut cluster = Cluster::start(in_memory()).await?;
    cluster.nodes().iter().try_for_each(prepare)?;
    let client = cluster.client().await?;
    client.create_bucket("users").await?;
    let frozen = client.owners("users", "ada\n")[2].clone();
    let place = cluster
        .nodes()
        .iter()
        .position(|node| node.id() == frozen.node);
    let place = place.context("the owner is not a node of the cluster")?;
    cluster.node(place).signal(Signal::Stop)?;
    // Longer than the threshold of slow requests, but shorter than it takes to detect the failure.
    let put = client.bucket("users").put("ada\n", "x").w(3);
    let refused = put.timeout(Duration::from_secs(3)).await;
    ensure!(refused.is_err(), "{refused:?}");
    let line = until("a slow request is logged", || {
        let logs = cluster.nodes().iter().filter_map(|node| node.log().ok());
        let lines = logs.flat_map(|log| log.lines().map(str::to_owned).collect::<Vec<_>>());
        let slow = lines
            .into_iter()
            .find(|line| line.contains("a slow request"));
        async move { slow }
    });
    let line = line.await?;
    let silent = format!("{} no answer in", frozen.name);
    for part in [
        "request=\"write\"",
        "bucket=users",
        "queue_ms=",
        "store_ms=",
        &silent,
    ] {
        ensure!(line.contains(part), "{part} is missing from {line}");
    }
    cluster.node(place).signal(Signal::Continue)?;
    cluster.finish().map(|()| line)
}
