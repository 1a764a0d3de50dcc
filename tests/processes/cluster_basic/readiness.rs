//! A node that has started is ready when the next one may stop.

use anyhow::ensure;

use starling::Kind;
use starling_tests::cluster::{Cluster, Options, Port, fetch, read_local, until};
use starling_tests::history::{Observed, Subject};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_ready_when_its_peers_reach_it_and_it_has_caught_up_and_then_stays_so()
-> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("b").await?;
    let silent = Port::reserve()?;
    let restarted = cluster.node(2);
    restarted.stop().await?;
    restarted.set_advertised(vec![silent.address().to_string()])?;
    // Otherwise its peers would still find it at the address that they know.
    restarted.relocate()?;
    let keys = Vec::from_iter((0..200).map(|number| number.to_string()));
    for key in &keys {
        client.bucket("b").put(key, key.clone()).await?;
    }
    let moved = restarted.http();
    restarted.start()?;
    until(
        "it has its data, and still waits for its peers",
        async || {
            let (status, text) = fetch(moved, "/readyz").await.ok()?;
            assert_eq!(status, 503, "{text}");
            let (_, metrics) = fetch(moved, "/metrics").await.ok()?;
            (text.contains("to connect to it") && metrics.contains("starling_peers_reachable 2"))
                .then_some(())
        },
    )
    .await?;

    restarted.kill()?;
    for key in &keys {
        client
            .bucket("b")
            .put(format!("later-{key}"), key.clone())
            .await?;
    }
    restarted.set_advertised(Vec::new())?;
    restarted.start()?;
    restarted.wait_ready().await?;
    let id = restarted.id();
    cluster.node(0).kill()?;
    cluster.node(1).kill()?;
    let alone = cluster.client().await?;
    for key in &keys {
        let subject = Subject::new("b", &format!("later-{key}"));
        ensure!(read_local(&alone, &subject, Kind::Value, id).await? == Observed::items([key]));
    }
    until("it has lost its peers", async || {
        let (_, metrics) = fetch(moved, "/metrics").await.ok()?;
        metrics.contains("starling_peers_reachable 0").then_some(())
    })
    .await?;
    ensure!(fetch(moved, "/readyz").await?.0 == 200);
    cluster.finish()
}
