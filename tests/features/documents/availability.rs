//! Conditional writes need votes, but must not wait where plain writes do not.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;

use super::cluster_with_orders;
use super::races::Order;
use starling::{Client, Kind};
use starling_tests::cluster::{Cluster, Options, PATIENCE, STALLING_DISK, Signal, until};

/// Updates documents of many partitions, each of which must then be at this revision.
async fn revise(client: &Client, bucket: &str, revision: u32) -> anyhow::Result<()> {
    let orders = client.documents::<Order>(bucket);
    let revise = async |key: u32| {
        let order = orders.edit(key.to_string(), |order| order.revision += 1);
        let order = order.await.context(format!("revision {revision}"))?;
        ensure!(order.revision == revision, "{key}: {order:?}");
        Ok(())
    };
    try_join_all((0..32).map(revise)).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_conditions_of_a_cluster_and_of_an_n_need_only_a_majority() -> anyhow::Result<()>
{
    let options = Options {
        nodes: 4,
        ..Options::default()
    };
    let mut cluster = Cluster::start(options).await?;
    cluster.node(0).kill()?;
    let client = cluster.client().await?;
    for (bucket, n) in [("three", 3), ("four", 4)] {
        client.create_bucket(bucket).kind(Kind::Map).n(n).await?;
        revise(&client, bucket, 1).await?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conditions_go_on_while_one_owner_hangs_is_down_or_has_a_new_disk() -> anyhow::Result<()> {
    let (mut cluster, client) = cluster_with_orders().await?;
    revise(&client, "orders", 1).await?;
    cluster.node(0).signal(Signal::Stop)?;
    revise(&client, "orders", 2).await?;
    cluster.node(0).signal(Signal::Continue)?;
    revise(&client, "orders", 3).await?;
    cluster.node(1).kill()?;
    revise(&client, "orders", 4).await?;
    cluster.node(1).wipe()?;
    cluster.node(1).start()?;
    cluster.node(1).wait_alive().await?;
    revise(&cluster.client().await?, "orders", 5).await?;
    // A node is ready before it votes again, so the next one may go only after this.
    until("all nodes vote", async || {
        let status = cluster.run_line("status --nodes").await.ok()?;
        status.expect(0, &[]).ok()
    })
    .await?;
    cluster.node(2).kill()?;
    revise(&client, "orders", 6).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conditions_go_on_while_one_disk_stalls_and_its_node_falls_sick() -> anyhow::Result<()> {
    let (mut cluster, client) = cluster_with_orders().await?;
    cluster.preload(STALLING_DISK).await?;
    let mut revisions = 1..;
    let mut revise = async || revise(&client, "orders", revisions.next().unwrap_or(0)).await;
    revise().await?;
    let flag = cluster.directory().join("n1.syncs-stall");
    fs::write(&flag, "")?;
    let began = Instant::now();
    while !cluster.run_line("status").await?.out.contains("lagging") {
        ensure!(began.elapsed() < PATIENCE, "n1 does not fall sick");
        revise().await?;
    }
    revise().await?;
    fs::remove_file(flag)?;
    revise().await?;
    let flag = cluster.directory().join("n2.writes-stall");
    fs::write(&flag, "")?;
    revise().await?;
    fs::remove_file(flag)?;
    revise().await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conditions_go_on_while_one_owner_is_full() -> anyhow::Result<()> {
    let (mut cluster, client) = cluster_with_orders().await?;
    revise(&client, "orders", 1).await?;
    cluster.node(0).stop().await?;
    cluster.node(0).configure("reserve = '1000TiB'")?;
    cluster.node(0).start()?;
    cluster.node(0).wait_alive().await?;
    revise(&cluster.client().await?, "orders", 2).await?;
    revise(&client, "orders", 3).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_two_lost_disks_the_error_and_status_name_the_command() -> anyhow::Result<()> {
    let (mut cluster, client) = cluster_with_orders().await?;
    revise(&client, "orders", 1).await?;
    let orders = client.documents::<Order>("orders");
    orders.delete("17").w(3).await?;
    for at in 0..2 {
        cluster.node(at).kill()?;
        cluster.node(at).wipe()?;
    }
    // A survivor that was still the proposer would leave its next write in doubt.
    cluster.node(2).stop().await?;
    for at in 0..3 {
        cluster.node(at).start()?;
    }
    cluster.wait_ready().await?;
    until("status names the command", async || {
        let status = cluster.run_line("status").await.ok()?;
        status.out.contains("ring accept-loss").then_some(())
    })
    .await?;
    let create = || orders.create("17", Order::default());
    let refused = create().timeout(Duration::from_secs(2)).await.err();
    let refused = refused.context("a condition has passed")?;
    ensure!(
        refused.to_string().contains("ring accept-loss"),
        "{refused}"
    );
    let accept = cluster.run_line("ring accept-loss --accept-data-loss");
    accept.await?.expect(0, &[])?;
    create().await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conditions_go_on_while_one_node_grows_to_three_to_six_and_by_a_region()
-> anyhow::Result<()> {
    let options = Options {
        nodes: 1,
        ..Options::default()
    };
    let mut cluster = Cluster::start(options).await?;
    let client = cluster.client().await?;
    client.create_bucket("orders").kind(Kind::Map).await?;
    let is_over = AtomicBool::new(false);
    let keep_revising = async {
        for revision in (1..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
            revise(&client, "orders", revision).await?;
        }
        anyhow::Ok(())
    };
    let grow = async {
        for names in ["n2 n3", "n4 n5 n6", "west.1 west.2 west.3"] {
            for name in names.split(' ') {
                cluster.add(name).await?;
            }
            let join = format!("ring join {names} --apply");
            for line in [&join, "ring transfers --wait 200s"] {
                cluster.run_line(line).await?.expect(0, &[])?;
            }
        }
        is_over.store(true, Ordering::Relaxed);
        Ok(())
    };
    tokio::try_join!(keep_revising, grow)?;
    let west = cluster.client_builder_in(Some("west")).connect().await?;
    west.create_bucket("local").kind(Kind::Map).await?;
    revise(&west, "local", 1).await?;
    cluster.finish()
}
