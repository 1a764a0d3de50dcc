//! The access rules on both sides of a network partition, and after it has healed.

use anyhow::ensure;
use tokio::runtime::Builder;

use crate::chaos::is_inside;
use ring::NodeId;
use starling::{Client, Right};
use starling_tests::access::{connect, denial, everywhere};
use starling_tests::cluster::{Certificates, Cluster, Engine, LaunchOptions, Node, until};
use starling_tests::netns::{Endpoint, Links, Network};

#[test]
fn both_sides_of_a_partition_decide_and_the_revocation_wins() -> anyhow::Result<()> {
    if !is_inside("access::both_sides_of_a_partition_decide_and_the_revocation_wins")? {
        return Ok(());
    }
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(run())
}

async fn run() -> anyhow::Result<()> {
    let mut network = Network::make(3)?;
    let cluster = start(&network).await?;
    let [alone, one, other] = [0, 1, 2].map(|at| cluster.nodes()[at].id());
    let admin = cluster.client().await?;
    for bucket in ["carts", "orders"] {
        admin.create_bucket(bucket).await?;
    }
    everywhere(|| admin.grant("shop", READ, &["carts"])).await?;
    let shop = connect(&cluster, &cluster.certificates().client("shop")?).await?;
    let mut links = Links::default();
    links.cut_both(Endpoint::Node(0), Endpoint::Node(1));
    links.cut_both(Endpoint::Node(0), Endpoint::Node(2));
    network.set(&links)?;

    let revoked = admin
        .revoke("shop", READ, &["carts"])
        .on_node(alone)
        .await?;
    ensure!(
        [one, other]
            .iter()
            .all(|node| revoked.unconfirmed.contains(&node.0)),
        "{revoked:?}"
    );
    // The larger side revokes it too, and then grants it again, and more.
    admin.revoke("shop", READ, &["carts"]).on_node(one).await?;
    let granted = admin.grant("shop", READ, &["carts", "orders"]);
    ensure!(granted.on_node(one).await?.unconfirmed.contains(&alone.0));
    for bucket in ["carts", "orders"] {
        denial(shop.inspect(bucket, "ada").on_node(alone).await)?;
        until("the larger side allows it", || {
            reads(&shop, other, bucket, true)
        })
        .await?;
    }

    network.set(&Links::default())?;
    for node in [alone, one, other] {
        until("the revocation wins", || reads(&shop, node, "carts", false)).await?;
        until("the other grant stays", || {
            reads(&shop, node, "orders", true)
        })
        .await?;
    }
    cluster.finish()
}

pub(super) async fn start(network: &Network) -> anyhow::Result<Cluster> {
    let directory = tempfile::tempdir()?;
    let certificates = Certificates::make(directory.path())?;
    let node = |at: usize| {
        let name = format!("n{}", at + 1);
        let data = directory.path().join(&name).join("data");
        let launch = LaunchOptions::at(network.address(at), data).launcher(network.launcher(at));
        Node::at(
            launch,
            directory.path(),
            &name,
            &certificates,
            Engine::Rocks,
        )
    };
    let nodes = (0..3).map(node).collect::<Result<_, _>>()?;
    let mut cluster = Cluster::from_nodes(directory, certificates, nodes).await?;
    cluster.init_with(2, &["--enforce-access"]).await?;
    cluster.wait_ready().await?;
    Ok(cluster)
}

/// Returns `Some` if a node allows the client to read a bucket, or denies it, as expected.
async fn reads(client: &Client, node: NodeId, bucket: &str, is_allowed: bool) -> Option<()> {
    let result = client.bucket(bucket).get("ada").on_node(node).await;
    let is_expected = if is_allowed {
        result.is_ok()
    } else {
        denial(result).is_ok()
    };
    is_expected.then_some(())
}

const READ: &[Right] = &[Right::Read];
