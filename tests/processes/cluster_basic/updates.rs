//! Concurrent updates of one value, and retries of an update.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::ensure;
use bytes::Bytes;

use super::in_memory;
use starling::Bucket;
use starling_tests::cluster::Cluster;

/// Merges the lines of all siblings and adds one.
fn with_line(siblings: &[Bytes], line: &str) -> String {
    let texts = siblings.iter().map(|text| String::from_utf8_lossy(text));
    let mut lines: BTreeSet<String> = texts
        .flat_map(|text| text.lines().map(str::to_owned).collect::<Vec<_>>())
        .collect();
    lines.insert(line.to_owned());
    lines.into_iter().collect::<Vec<_>>().join("\n")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_updates_by_thirty_two_writers_all_succeed() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    let client = cluster.client().await?;
    client.create_bucket("guests").await?;
    let guests = client.bucket("guests");
    let updates = (0..32).map(|guest| {
        let update = guests.update("party", move |all| {
            with_line(all, &format!("guest {guest}"))
        });
        tokio::spawn(update.timeout(Duration::from_secs(60)))
    });
    for update in updates.collect::<Vec<_>>() {
        update.await??;
    }
    let read = guests.get("party").await?;
    let all = with_line(read.siblings(), "the host");
    ensure!(all.lines().count() == 33, "{all}");
    cluster.finish()
}

/// Appends one `x` to the longest sibling, with the name of the order as idempotency key.
async fn sell(stock: &Bucket, order: &str) -> Result<starling::Written, starling::Error> {
    let sell = |siblings: &[Bytes]| {
        let longest = siblings.iter().max_by_key(|text| text.len()).cloned();
        [&longest.unwrap_or_default()[..], b"x"].concat()
    };
    let update = stock.update("book", sell).idempotency_key(order);
    update.timeout(Duration::from_secs(60)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retried_update_counts_once_at_any_node() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(in_memory()).await?;
    let client = cluster.client().await?;
    client.create_bucket("stock").await?;
    let stock = client.bucket("stock");
    for order in ["order-1", "order-2"] {
        for is_repeated in [false, true, true] {
            let written = sell(&stock, order).await?;
            ensure!(written.is_repeated() == is_repeated, "{written:?}");
        }
    }
    // The retries go to other nodes, from another client.
    let first = client.owners("stock", "book")[0].node;
    let first = cluster.nodes().iter().position(|node| node.id() == first);
    cluster.node(first.unwrap_or(0)).kill()?;
    let stock = cluster.client().await?.bucket("stock");
    for order in ["order-1", "order-2"] {
        ensure!(sell(&stock, order).await?.is_repeated(), "{order}");
    }
    ensure!(stock.get("book").await?.into_single()? == Some("xx".into()));
    cluster.finish()
}
