//! Backups of a cluster in trouble, and what keeps the last good one from being deleted.

use std::fs;

use anyhow::ensure;

use super::{back_up, run, single_node};
use starling_tests::cluster::{Cluster, Options, until};

pub(super) async fn form_again(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.node(0).kill()?;
    cluster.node(0).wipe()?;
    cluster.node(0).start()?;
    cluster.node(0).wait_alive().await?;
    cluster.init(1).await?;
    cluster.wait_ready().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_has_formed_again_adds_no_backup_by_itself() -> anyhow::Result<()> {
    let mut cluster = single_node(1).await?;
    run(
        &cluster,
        &["bucket create b", "put b k v", "backup create r"],
    )
    .await?;
    form_again(&mut cluster).await?;
    for (line, code, says) in [
        ("backup create r --new-cluster", 1, "formed again"),
        ("bucket create b", 0, ""),
        ("backup create r", 1, "formed again"),
        ("restore r", 0, "1 created"),
        ("backup create r --new-cluster", 0, ""),
        ("backup create r", 0, ""),
    ] {
        cluster.run_line(line).await?.expect(code, &[says])?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_stays_when_the_next_one_has_lost_most_keys() -> anyhow::Result<()> {
    let cluster = single_node(1).await?;
    let client = cluster.client().await?;
    // Neither loss makes the objects of the next backup smaller.
    for loss in ["delete b large", "bucket empty b --accept-data-loss"] {
        client.create_bucket("b").await?;
        let large: Vec<u8> = std::iter::repeat_with(|| fastrand::u8(..))
            .take(50_000)
            .collect();
        client.bucket("b").put("large", large).await?;
        client.bucket("b").put("small", "v").await?;
        let (good, _) = back_up(&cluster, "r").await?;
        run(&cluster, &[loss]).await?;
        for (line, says) in [
            ("backup create r", format!("% of the size of {good}")),
            ("backup create r", "changes: 0".to_owned()),
            ("backup prune r --keep-last 1", format!("{good} stays")),
            (
                "backup prune r --keep-last 1 --accept-shrinkage",
                format!("deleted {good}"),
            ),
        ] {
            cluster.run_line(line).await?.expect(0, &[&says])?;
        }
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prune_leaves_no_staged_file_and_no_empty_directory() -> anyhow::Result<()> {
    let cluster = single_node(1).await?;
    run(&cluster, &["bucket create b", "put b k v"]).await?;
    let (first, _) = back_up(&cluster, "r").await?;
    let folder = cluster.directory().join("r/data").join(first);
    fs::write(folder.join("0123456789abcdef#1"), "half")?;
    run(
        &cluster,
        &["backup create r --full", "backup prune r --keep-last 1"],
    )
    .await?;
    ensure!(!folder.exists());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_works_while_a_lost_node_is_replaced() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options {
        nodes: 4,
        partition_bits: 2,
        ..Options::default()
    })
    .await?;
    run(
        &cluster,
        &["bucket create b", "put b k v -w 3", "ring pause"],
    )
    .await?;
    cluster.node(3).kill()?;
    let removes = async || {
        let said = cluster.run_line("ring remove n4 --apply").await.ok()?;
        said.expect(0, &[]).ok()
    };
    until("n4 is removed", removes).await?;
    ensure!(back_up(&cluster, "r").await?.1 == 1);
    cluster.finish()
}
