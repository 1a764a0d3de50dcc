//! Changes which nodes own data while faults are injected.

use anyhow::ensure;

use ring::{NodeRole, RingState};
use starling::Client;
use starling::wire::{RingRequest, RoleChange};
use starling_tests::cluster::Cluster;

/// Lets a node leave, or join if it has left before. At least three nodes keep their data.
pub async fn change(cluster: &Cluster, client: &Client, at: usize) -> anyhow::Result<()> {
    let id = cluster.nodes()[at].id();
    let report = client.change_ring(RingRequest::Show).await?;
    let ring: RingState = rmp_serde::from_slice(&report.ring)?;
    let roles = ring.roles();
    let owners = roles.iter().filter(|(_, role)| role.may_own()).count();
    let node = id.0;
    let change = match roles.role(id).is_some_and(NodeRole::may_own) {
        true if owners <= 3 => return Ok(()),
        true => RoleChange::Leave { node },
        false => RoleChange::Join {
            node,
            weight: None,
            zone: None,
        },
    };
    println!("  {change:?}");
    let stage = RingRequest::Stage(vec![change]);
    let asked = ring::NodeId(report.node);
    client.change_ring(stage).on_node(asked).await?;
    client
        .change_ring(RingRequest::Apply)
        .on_node(asked)
        .await?;
    Ok(())
}

/// Waits until every node has its share.
pub async fn wait(cluster: &Cluster) -> anyhow::Result<()> {
    let output = cluster.run_line("ring transfers --wait 50s").await?;
    ensure!(output.code == 0, "{}{}", output.out, output.err);
    Ok(())
}
