//! Background work beside live traffic, and the memory that a node reports.

use anyhow::ensure;
use futures_util::future::try_join_all;
use serde_json::Value;

use starling::Kind;
use starling_tests::cluster::{Cluster, Options, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn background_work_ends_beside_constant_live_traffic() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("b").kind(Kind::Counter).await?;
    let live = async {
        loop {
            if let Err(error) = client.bucket("b").counter(("k", "live")).add(1).await {
                return error;
            }
        }
    };
    let job = client.background().bucket("b").counter("k");
    let write_and_read = async {
        try_join_all((0..300).map(|_| job.add(1).into_future())).await?;
        try_join_all((0..300).map(|_| job.read().into_future())).await
    };
    let totals = tokio::select! {
        error = live => return Err(error.into()),
        totals = write_and_read => totals?,
    };
    ensure!(
        totals.iter().all(|total| total.value() == 300),
        "{totals:?}"
    );
    cluster
        .run_line("--background get b k")
        .await?
        .expect(0, &["300"])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_info_shows_where_the_memory_goes() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    let client = cluster.client().await?;
    client.create_bucket("b").await?;
    client.bucket("b").put("k", "v").await?;
    until("the store reports its memory", || async {
        let output = cluster.run_line("--json node info n1").await.ok()?;
        let info: Value = serde_json::from_str(&output.out).ok()?;
        let parts = ["resident_bytes", "cache_bytes", "write_buffer_bytes"];
        parts
            .iter()
            .all(|part| info["memory"][part].as_u64() > Some(0))
            .then_some(())
    })
    .await?;
    let output = cluster.run_line("node info n1").await?;
    ensure!(output.out.contains("requests 0 B"), "{output:?}");
    cluster.finish()
}
