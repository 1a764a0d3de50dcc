//! `status` after most owners have lost their disks.

use anyhow::ensure;

use starling_tests::cluster::{Cluster, Options, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_is_degraded_after_a_loss_until_an_operator_acknowledges_it() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("orders").await?;
    cluster.node(2).kill()?;
    client.bucket("orders").put("17", "teapot").await?;
    for at in 0..2 {
        cluster.node(at).kill()?;
        cluster.node(at).wipe()?;
    }
    for at in 0..3 {
        cluster.node(at).start()?;
    }
    // The lost disks took their votes along too.
    until("the votes are given up", async || {
        let accepted = cluster.run_line("ring accept-loss --accept-data-loss");
        accepted.await.ok()?.expect(0, &[]).ok()
    })
    .await?;
    reports_loss_on_sound_nodes(&cluster).await?;

    for at in 0..3 {
        ensure!(cluster.node(at).stop().await?.success());
        cluster.node(at).start()?;
        cluster.wait_ready().await?;
    }
    reports_loss_on_sound_nodes(&cluster).await?;

    let acknowledged = cluster.run_line("node acknowledge-loss").await?;
    acknowledged.expect(0, &["is acknowledged"])?;
    cluster.run_line("status").await?.expect(0, &["OK"])?;
    cluster.finish()
}

async fn reports_loss_on_sound_nodes(cluster: &Cluster) -> anyhow::Result<()> {
    until("the nodes have caught up", async || {
        let status = cluster.run_line("status --nodes").await.ok()?;
        status.expect(0, &["may be lost"]).ok()
    })
    .await?;
    let status = cluster.run_line("status").await?;
    status.expect(2, &["DEGRADED", "may be lost", "acknowledge-loss"])
}
