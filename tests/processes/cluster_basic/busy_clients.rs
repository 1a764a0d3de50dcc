//! Clients with many calls in flight: their connections, and the memory that their reads take.

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;

use starling_tests::cluster::{Cluster, Node, Options, PATIENCE, fetch, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_busy_client_opens_a_connection_for_each_shard() -> anyhow::Result<()> {
    let options = Options {
        nodes: 2,
        ..Options::default()
    };
    let cluster = Cluster::start(options).await?;
    let client = cluster.client().await?;
    client.create_bucket("b").await?;
    let bucket = &client.bucket("b");
    let get = |key: usize| bucket.get(key.to_string()).into_future();
    let all_connections = async || try_join_all(cluster.nodes().iter().map(connections)).await;
    for key in 0..100 {
        ensure!(get(key).await?.siblings().is_empty());
    }
    // The command that has formed the cluster may still be connected.
    let has_one_each = async || all_connections().await.ok().filter(|all| all == &[1, 1]);
    until("a connection to each node", has_one_each).await?;
    // The second node has two shards.
    until("a second connection", || async {
        try_join_all((0..200).map(get)).await.ok()?;
        all_connections().await.ok().filter(|all| all == &[1, 2])
    })
    .await?;
    client.close().await;
    let has_none = async || all_connections().await.ok().filter(|all| all == &[0, 0]);
    until("the end of all connections", has_none).await?;
    cluster.finish()
}

async fn connections(node: &Node) -> anyhow::Result<u32> {
    let (_, metrics) = fetch(node.http(), "/metrics").await?;
    let mut lines = metrics.lines();
    let count = lines.find_map(|line| line.strip_prefix("starling_client_connections "));
    Ok(count.context("no such metric")?.parse()?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_scans_of_large_values_take_bounded_memory() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("b").await?;
    for sort in 0..4 {
        let value = Vec::from_iter(std::iter::repeat_with(|| fastrand::u8(..)).take(1_000_000));
        let put = client.bucket("b").put(("k", sort.to_string()), value);
        put.w(3).timeout(PATIENCE).await?;
    }
    let peaks =
        || -> anyhow::Result<Vec<_>> { cluster.nodes().iter().map(Node::peak_memory).collect() };
    let before = peaks()?;
    let clients = try_join_all((0..12).map(|_| cluster.client())).await?;
    let scans = clients.iter().cycle().take(96).map(async |client| {
        let scan = client.bucket("b").scan("k").page_size(4).timeout(PATIENCE);
        ensure!(scan.collect().await?.len() == 4);
        Ok(())
    });
    try_join_all(scans).await?;
    let grown = Vec::from_iter(
        peaks()?
            .into_iter()
            .zip(before)
            .map(|(now, then)| (now - then) >> 20),
    );
    // A node grows by 100 to 270 MiB, also with a hundred times the scans. Without the reservations
    // for pages, a node grows by about 500 MiB.
    ensure!(grown.iter().all(|&mebibytes| mebibytes < 368), "{grown:?}");
    cluster.finish()
}
