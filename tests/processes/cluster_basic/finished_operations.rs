//! Nodes free the records of finished operations early, and no others.

use anyhow::ensure;

use super::in_memory;
use starling::Kind;
use starling_tests::cluster::{Cluster, Node, fetch, until};

async fn metric(node: &Node, name: &str) -> Option<u64> {
    let (_, text) = fetch(node.http(), "/metrics").await.ok()?;
    let mut lines = text.lines();
    lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_with_an_id_of_the_program_is_recognised_after_others_were_freed()
-> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    let client = cluster.client().await?;
    client.create_bucket("visits").kind(Kind::Counter).await?;
    let counter = client.bucket("visits").counter("home");
    let given = client.next_operation();
    counter.add(1).operation_id(given).await?;
    counter.add(1).idempotency_key("order").await?;
    for node in cluster.nodes() {
        until("a record is freed", || async {
            counter.add(1).await.ok()?;
            let freed = metric(node, "starling_records_freed").await?;
            (freed > 0).then_some(())
        })
        .await?;
    }
    ensure!(counter.add(1).operation_id(given).await?.is_repeated());
    ensure!(counter.add(1).idempotency_key("order").await?.is_repeated());
    cluster.finish()
}
