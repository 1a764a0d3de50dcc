//! `starling init` is run again on a cluster that exists.

use anyhow::ensure;

use starling_tests::cluster::{Cluster, Engine, Node, Options, fetch};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_init_does_not_give_an_empty_node_a_cluster_of_its_own() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options {
        nodes: 1,
        engine: Engine::Memory,
        ..Options::default()
    })
    .await?;
    let member = &cluster.nodes()[0];
    let certificates = cluster.certificates();
    let mut empty = Node::new(cluster.directory(), "n2", certificates, Engine::Memory)?;
    empty.start()?;
    empty.wait_alive().await?;

    let config = member.config_file().display().to_string();
    let first = empty.member();
    let second = member.member();
    let line = format!("init -c {config} --n 1 --member {first} --member {second}");
    let output = cluster.run_line(&line).await?;
    let is_told = output.code == 0 && output.out.contains("got no plan");
    ensure!(is_told, "{}{}", output.out, output.err);
    let (_, text) = fetch(empty.http(), "/readyz").await?;
    ensure!(text.contains("has not joined a cluster"), "{text}");
    cluster.finish()
}
