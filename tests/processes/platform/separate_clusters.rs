//! Clusters that have formed separately with the certificates of one authority stay apart.

#![cfg(feature = "rocksdb")]

use std::sync::mpsc;

use anyhow::{Context, ensure};
use serde_json::Value;

use starling::{Client, ErrorKind, Notice};
use starling_tests::cluster::{Cluster, Options, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_that_have_each_formed_a_cluster_are_not_taken_for_one() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_uninitialised(Options::default()).await?;
    for at in 0..3 {
        form_alone(&cluster, at).await?;
    }
    cluster.wait_ready().await?;
    // The nodes have never met, so only the seeds of the command can tell.
    for (line, code) in [("put users ada Ada", 1), ("status", 1), ("doctor", 2)] {
        until_says(&cluster, line, code, "lead to 3 clusters").await?;
    }

    let seeds: Vec<_> = cluster
        .nodes()
        .iter()
        .map(|node| node.quic().to_string())
        .collect();
    for at in 0..3 {
        cluster.node(at).stop().await?;
        cluster.node(at).set_seeds(seeds.clone())?;
        cluster.node(at).start()?;
    }
    until_says(&cluster, "put users ada Ada", 1, "lead to 3 clusters").await?;
    for at in 0..3 {
        let client = client_of(&cluster, at).await?;
        client.refresh().await?;
        ensure!(
            client.topology().nodes().count() == 1,
            "members were merged"
        );
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_has_formed_its_own_cluster_counts_as_down() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("users").await?;
    let forming = client.topology().forming().context("no forming")?;
    (0..3).try_for_each(|at| cluster.node(at).kill())?;
    cluster.node(2).wipe()?;
    cluster.node(2).start()?;
    cluster.node(2).wait_alive().await?;
    form_alone(&cluster, 2).await?;
    cluster.node(2).wait_ready().await?;
    let stray = client_of(&cluster, 2).await?;
    stray.create_bucket("users").await?;
    stray.bucket("users").put("stray", "x").await?;
    // One node does not take the place of a cluster whose other nodes are down.
    ensure!(client.refresh().await.is_err());

    (0..2).try_for_each(|at| cluster.node(at).start())?;
    until_says(&cluster, "status", 2, "n3 belongs to another cluster").await?;
    let status = cluster.run_line("status --json").await?;
    let status: Value = serde_json::from_str(&status.out)?;
    ensure!(status["forming"] == forming.to_string(), "{status}");
    let users = client.bucket("users");
    until("a write succeeds", async || {
        users.put("ada", "Ada").await.ok()
    })
    .await?;
    ensure!(
        users.put("bob", "Bob").w(3).await.is_err(),
        "n3 has acknowledged a write"
    );
    let refused = users
        .get("stray")
        .local()
        .on_node(cluster.nodes()[2].id())
        .await;
    ensure!(refused.is_err_and(|error| error.to_string().contains("formed separately")));
    ensure!(users.get("stray").await?.siblings().is_empty());
    ensure!(
        stray
            .bucket("users")
            .get("ada")
            .await?
            .siblings()
            .is_empty()
    );
    ensure!(
        stray
            .bucket("users")
            .get("stray")
            .await?
            .single()?
            .is_some()
    );

    cluster.node(2).kill()?;
    cluster.node(2).wipe()?;
    cluster.node(2).start()?;
    until_says(&cluster, "status", 0, "3 nodes, 3 reachable").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_whose_cluster_has_formed_again_says_so_and_goes_on() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let (sender, notices) = mpsc::channel();
    let builder = cluster
        .client_builder()
        .on_notice(move |notice| drop(sender.send(notice.clone())));
    let client = builder.connect().await?;
    client.create_bucket("users").await?;
    client.create_bucket("orders").await?;
    let users = client.bucket("users");
    let session = client.session();
    session.bucket("users").put("ada", "Ada").await?;
    let context = users.get("ada").await?.context().clone();
    let old = client.topology().forming().context("no forming")?;

    (0..3).try_for_each(|at| cluster.node(at).kill())?;
    for at in 0..3 {
        cluster.node(at).wipe()?;
        cluster.node(at).start()?;
        cluster.node(at).wait_alive().await?;
    }
    cluster.init(3).await?;
    cluster.wait_ready().await?;
    until_says(&cluster, "bucket create users", 0, "").await?;
    until("a write succeeds", async || {
        users.put("eve", "Eve").await.ok()
    })
    .await?;

    let map = client.topology();
    let new = map.forming().context("no forming")?;
    ensure!(notices.try_iter().eq([Notice::FormedAgain { old, new }]));
    ensure!(map.partitions() == 8 && map.bucket("orders").is_none());
    let stale = users.put("ada", "Ida").context(&context).await;
    ensure!(stale.is_err_and(|error| error.kind() == ErrorKind::BadContext));
    let forgotten = session.bucket("users").get("ada").await;
    ensure!(forgotten.is_err_and(|error| error.kind() == ErrorKind::SessionLost));
    cluster.finish()
}

async fn form_alone(cluster: &Cluster, at: usize) -> anyhow::Result<()> {
    let node = &cluster.nodes()[at];
    let config = node.config_file();
    let member = node.member();
    let line = format!(
        "init -c {} --partition-bits 4 --member {member}",
        config.display()
    );
    cluster.run_line(&line).await?.expect(0, &[])
}

/// Connects a client whose only seed is one node.
async fn client_of(cluster: &Cluster, at: usize) -> anyhow::Result<Client> {
    let url = cluster.url();
    let seed = cluster.nodes()[at].quic();
    let (_, parameters) = url.split_once('?').context("no parameters")?;
    let url = format!("starling://{seed}/?{parameters}");
    until("the node answers", async || {
        Client::connect_url(&url).await.ok()
    })
    .await
}

async fn until_says(cluster: &Cluster, line: &str, code: i32, text: &str) -> anyhow::Result<()> {
    until(&format!("`{line}` says {text:?}"), async || {
        cluster
            .run_line(line)
            .await
            .ok()?
            .expect(code, &[text])
            .ok()
    })
    .await
}
