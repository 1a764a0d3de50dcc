//! A client that names no region, in a cluster that has several.

use std::sync::mpsc;

use anyhow::{Context, ensure};

use starling::{Client, ErrorKind, Kind, Notice, Outcome};
use starling_tests::cluster::{Certificates, Cluster, Engine, Node, Port, until};
use starling_tests::workload::make_bucket;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seeds_in_two_regions_serve_operators_and_backups_but_no_keys() -> anyhow::Result<()> {
    let cluster = start().await?;
    let east = cluster.client_builder_in(Some("east")).connect().await?;
    east.create_bucket("jobs").strong().await?;
    until("a strong key is written", async || {
        east.strong("jobs").put("owner", "ada").await.ok()
    })
    .await?;
    east.bucket("users").put("ada", "Ada").w(3).await?;

    for line in [
        "put users ada Eve",
        "get users ada",
        "delete users ada",
        "keys users",
        "scan users ada",
        "get jobs owner",
        "watch users --once",
        "lock jobs nightly -- true",
    ] {
        let refused = cluster.run_line(line).await?;
        refused.expect(1, &["add region=NAME to the URL"])?;
    }
    for (line, text) in [
        ("status", "west"),
        ("bucket create carts", "carts"),
        ("bucket show users", "users"),
        ("access grant shop read users", "granted"),
        ("inspect users ada", "Ada"),
        ("export users", "Ada"),
        ("export jobs", "owner"),
        ("backup create copies", ""),
    ] {
        until(line, async || {
            cluster.run_line(line).await.ok()?.expect(0, &[text]).ok()
        })
        .await?;
    }
    for bucket in ["users", "jobs"] {
        let restore = format!("restore copies --bucket {bucket} --into old-{bucket}");
        cluster.run_line(&restore).await?.expect(0, &[])?;
    }

    let undecided = cluster.client().await?;
    ensure!(!undecided.has_quorums(|_| true).await);
    ensure_refused(&undecided.background()).await?;
    let named = cluster.client_builder().region("east").connect().await?;
    let ada = named.bucket("users").get("ada").await?;
    ensure!(ada.single()?.is_some_and(|value| value == "Ada"));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_region_of_a_seed_decides_and_not_whether_it_answers() -> anyhow::Result<()> {
    let mut cluster = start().await?;
    let [dead_east, east, west] = [0, 1, 3].map(|at| cluster.nodes()[at].quic().to_string());
    cluster.node(0).kill()?;
    let connect = async |seeds: [&str; 2]| {
        let (sender, notices) = mpsc::channel();
        // No node is in this region, so the builder has no other seeds.
        let builder = cluster.client_builder_in(Some("nowhere")).seeds(seeds);
        let builder = builder.on_notice(move |notice| drop(sender.send(notice.clone())));
        anyhow::Ok((builder.connect().await?, notices.try_recv().ok()))
    };

    // This is the restart after which a program would read in another region than before.
    ensure_refused(&connect([&dead_east, &west]).await?.0).await?;
    let by_name = dead_east.replace("127.0.0.1", "localhost");
    ensure_refused(&connect([&by_name, &west]).await?.0).await?;

    let (client, notice) = connect([&dead_east, &east]).await?;
    client.bucket("users").put("ada", "Ada").await?;
    ensure!(notice.is_none(), "{notice:?}");

    let unused = Port::reserve()?;
    let (client, notice) = connect([&unused.address().to_string(), &west]).await?;
    client.bucket("users").put("grace", "Grace").await?;
    ensure!(
        matches!(notice, Some(Notice::RegionOfSeed { region, .. }) if region.as_str() == "west")
    );
    cluster.finish()
}

async fn ensure_refused(client: &Client) -> anyhow::Result<()> {
    let written = client.bucket("users").put("ada", "Eve").await;
    let error = written.err().context("the write was accepted")?;
    ensure!(
        error.kind() == ErrorKind::Setup
            && error.outcome() == Outcome::NotApplied
            && error.to_string().contains("regions east and west"),
        "{error}"
    );
    Ok(())
}

/// Starts a cluster of [`NODES`] with the bucket `users`.
async fn start() -> anyhow::Result<Cluster> {
    let directory = tempfile::tempdir()?;
    let certificates = Certificates::make(directory.path())?;
    let node = |name| Node::new(directory.path(), name, &certificates, Engine::Memory);
    let nodes = NODES.into_iter().map(node).collect::<Result<_, _>>()?;
    let mut cluster = Cluster::from_nodes(directory, certificates, nodes).await?;
    cluster.init(2).await?;
    cluster.wait_ready().await?;
    let admin = cluster.client_builder_in(Some("east")).connect().await?;
    make_bucket(&cluster, &admin, "users", Kind::Value).await?;
    Ok(cluster)
}

const NODES: [&str; 6] = ["east.1", "east.2", "east.3", "west.1", "west.2", "west.3"];
