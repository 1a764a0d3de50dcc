//! Nodes form a cluster once, and follow their configuration on SIGHUP.

use anyhow::ensure;

use super::logs;
use starling_tests::cluster::{Cluster, Options, Signal, fetch, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_forms_when_all_seeds_answer_and_not_again_after_disks_are_lost()
-> anyhow::Result<()> {
    let mut cluster = Cluster::start_uninitialised(Options::default()).await?;
    let seeds: Vec<_> = cluster
        .nodes()
        .iter()
        .map(|node| node.quic().to_string())
        .collect();
    let section = |nodes| format!("[cluster]\nexpect = {nodes}\npartition_bits = 4\n");
    cluster.node(2).kill()?;
    for at in 0..3 {
        cluster.node(at).set_seeds(seeds.clone())?;
        cluster.node(at).configure(&section(2))?;
    }
    // Two nodes answer, as expected, but a third seed does not.
    (0..2).try_for_each(|at| cluster.node(at).signal(Signal::Hangup))?;
    logs(
        cluster.node(0),
        "cluster.expect has changed, and applies from now on",
    )
    .await?;
    logs(cluster.node(0), "no cluster is formed yet").await?;
    cluster.node(2).start()?;
    logs(
        cluster.node(2),
        "the seeds lead to 3 nodes, and cluster.expect is 2",
    )
    .await?;
    for at in 0..3 {
        cluster.node(at).configure(&section(3))?;
        cluster.node(at).signal(Signal::Hangup)?;
    }
    cluster.wait_ready().await?;
    let admin = cluster.client().await?;
    admin.create_bucket("users").await?;
    admin.bucket("users").put("ada", "Ada").w(3).await?;
    let shop = cluster.certificates().client("shop")?;
    cluster
        .run_line_as(&shop, "get users ada")
        .await?
        .expect(1, &["lacks `read`"])?;
    until("the founder says how to get an admin", async || {
        let mut logs = cluster.nodes().iter().filter_map(|node| node.log().ok());
        logs.find(|log| log.contains("cert client NAME --admin"))
    })
    .await?;

    for at in 0..3 {
        cluster.node(at).kill()?;
    }
    for at in 0..2 {
        cluster.node(at).wipe()?;
        cluster.node(at).start()?;
        cluster.node(at).wait_alive().await?;
        ensure!(fetch(cluster.node(at).http(), "/readyz").await?.0 == 503);
    }
    cluster.node(2).start()?;
    cluster.wait_ready().await?;
    cluster
        .run_line("get users ada --timeout 60s")
        .await?
        .expect(0, &["Ada"])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seeds_that_have_lost_their_disks_get_the_cluster_from_a_member_that_is_no_seed()
-> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    cluster
        .run_line("bucket create users")
        .await?
        .expect(0, &[])?;
    let seeds: Vec<_> = cluster.nodes()[..2]
        .iter()
        .map(|node| node.quic().to_string())
        .collect();
    for at in 0..2 {
        cluster.node(at).kill()?;
        cluster.node(at).wipe()?;
        cluster.node(at).set_seeds(seeds.clone())?;
        cluster.node(at).configure("[cluster]\nexpect = 2\n")?;
    }
    // The member is silent until the seeds have found nothing that speaks against a new cluster.
    cluster.node(2).signal(Signal::Stop)?;
    (0..2).try_for_each(|at| cluster.node(at).start())?;
    logs(cluster.node(0), "all nodes are there").await?;
    cluster.node(2).signal(Signal::Continue)?;
    cluster.wait_ready().await?;
    for node in cluster.nodes() {
        ensure!(!node.log()?.contains("a cluster was formed"));
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_reports_a_silent_seed_but_not_its_own_address() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_uninitialised(Options::default()).await?;
    let seeds = [0, 1].map(|at| cluster.nodes()[at].quic().to_string());
    (0..3).try_for_each(|at| cluster.node(at).kill())?;
    let node = cluster.node(0);
    node.set_seeds(seeds.to_vec())?;
    node.start()?;
    logs(node, "a seed does not answer").await?;
    ensure!(!node.log()?.contains("leads back to this node"));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn config_check_refuses_seeds_that_cannot_be_the_expected_nodes() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_uninitialised(Options::default()).await?;
    let seeds = cluster
        .nodes()
        .iter()
        .map(|node| node.quic().to_string())
        .collect();
    cluster.node(0).set_seeds(seeds)?;
    let check = format!(
        "config check -c {}",
        cluster.node(0).config_file().display()
    );
    for (expect, code, text) in [
        (3, 0, "is valid"),
        (4, 1, "never form"),
        (2, 1, "never form"),
    ] {
        cluster
            .node(0)
            .configure(&format!("[cluster]\nexpect = {expect}\n"))?;
        cluster.run_line(&check).await?.expect(code, &[text])?;
    }
    // A node that joins a cluster names only other nodes.
    let seeds: Vec<_> = cluster
        .nodes()
        .iter()
        .map(|node| node.quic().to_string())
        .collect();
    cluster.node(0).set_seeds(seeds[1..2].to_vec())?;
    cluster.run_line(&check).await?.expect(0, &["is valid"])?;
    cluster.node(0).set_seeds(seeds)?;
    // A cluster that has grown has more seeds than it had first members.
    cluster.init(4).await?;
    cluster.run_line(&check).await?.expect(0, &["is valid"])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sighup_applies_what_it_can_and_names_the_rest() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    let node = cluster.node(0);
    node.configure("[log]\nlevel = \"loud\"\n")?;
    node.signal(Signal::Hangup)?;
    logs(node, "the node keeps its configuration").await?;
    node.configure("[log]\nlevel = \"debug\"\n[limits]\nsiblings = 5\n")?;
    node.signal(Signal::Hangup)?;
    logs(node, "limits.siblings has changed; restart the node").await?;
    cluster.run_line("bucket create users").await?;
    until("the level is debug", async || {
        cluster.run_line("get users ada -r 7").await.ok()?;
        cluster.nodes()[0]
            .log()
            .ok()?
            .contains(" DEBUG ")
            .then_some(())
    })
    .await?;
    cluster.finish()
}
