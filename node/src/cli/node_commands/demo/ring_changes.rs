//! Changes the nodes of the demo while it runs: the cluster grows, shrinks, or replaces a machine.

use std::time::Duration;

use anyhow::{bail, ensure};

use super::cluster::DemoCluster;
use ring::NodeId;
use starling::Client;
use starling::wire::{RingRequest, RoleChange};
use views::clock::Stopwatch;
use views::report::ClusterReport;
use views::ring_view::{under_way, wait_for_change};

/// Starts a new node and gives it a share of the data. Returns its index before the data moves.
pub(super) async fn join(client: &Client, cluster: &mut DemoCluster) -> anyhow::Result<usize> {
    let new = cluster.add().await?;
    let node = cluster.id(new)?;
    let change = RoleChange::Join {
        node: node.0,
        weight: None,
        zone: None,
    };
    apply(client, node, change).await?;
    Ok(new)
}

/// Starts to move the data of a node to the others. [`retire`] then stops the node.
pub(super) async fn leave(client: &Client, node: NodeId) -> anyhow::Result<()> {
    apply(client, node, RoleChange::Leave { node: node.0 }).await
}

/// Loses a node with its disk, and replaces it with a new one. Returns the new node's index.
pub(super) async fn replace(
    client: &Client,
    cluster: &mut DemoCluster,
    lost: usize,
) -> anyhow::Result<usize> {
    let lost_id = cluster.id(lost)?;
    if cluster.is_running(lost) {
        cluster.kill(lost).await?;
    }
    cluster.forget(lost)?;
    let new = cluster.add().await?;
    let node = cluster.id(new)?;
    let change = RoleChange::Replace {
        lost: lost_id.0,
        new: node.0,
    };
    apply(client, node, change).await?;
    Ok(new)
}

/// Waits until no data moves, and returns the report that shows it.
pub(super) async fn wait(client: &Client) -> anyhow::Result<ClusterReport> {
    let report = wait_for_change(client, PATIENCE).await?;
    match under_way(&report) {
        Some(waiting) => bail!("the ring is still changing; {waiting}"),
        None => Ok(report),
    }
}

/// Waits until a leaving node has handed over its data, and stops it.
pub(super) async fn retire(
    client: &Client,
    cluster: &mut DemoCluster,
    node: usize,
) -> anyhow::Result<()> {
    // The only node that knows of the plan may be too busy to answer.
    ensure!(
        !wait(client).await?.owns_data(cluster.id(node)?),
        "{} still owns data, so it keeps running: see `ring transfers`",
        cluster.name(node)
    );
    cluster.retire(node).await
}

/// Applies one change through a node that knows `node`.
async fn apply(client: &Client, node: NodeId, change: RoleChange) -> anyhow::Result<()> {
    let watch = Stopwatch::start();
    let asked = loop {
        let report = client.change_ring(RingRequest::Show).await?;
        if report.nodes.iter().any(|known| known.node == node.0) {
            break NodeId(report.node);
        }
        if watch.elapsed() > PATIENCE {
            bail!("the cluster has not heard from the new node");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let stage = RingRequest::Stage(vec![change]);
    client.change_ring(stage).on_node(asked).await?;
    client
        .change_ring(RingRequest::Apply)
        .on_node(asked)
        .await?;
    Ok(())
}

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(120);
