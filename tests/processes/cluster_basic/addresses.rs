//! Nodes with host names, IPv4 and IPv6 addresses, all on this machine.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};

use anyhow::{Context, ensure};

use starling_tests::cluster::{
    Certificates, Cluster, Engine, LaunchOptions, Node, Options, Signal, until,
};

const V4: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const V6: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);

/// `localhost` often resolves to `::1` first, where a node that listens on IPv4 does not answer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_works_after_its_nodes_start_to_advertise_localhost() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    cluster.client().await?.create_bucket("users").await?;
    for at in 0..3 {
        cluster.node(at).signal(Signal::Terminate)?;
    }
    for at in 0..3 {
        let node = cluster.node(at);
        node.wait_end().await?;
        node.set_advertised(vec![localhost(node)])?;
        node.start()?;
    }
    cluster.wait_ready().await?;
    check_all_links(&cluster).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_only_ipv6_addresses_form_a_cluster() -> anyhow::Result<()> {
    if !has_v6() {
        return Ok(());
    }
    let mut cluster = start_on([V6; 3], |_| Vec::new()).await?;
    cluster.init(4).await?;
    cluster.wait_ready().await?;
    cluster.client().await?.create_bucket("users").await?;
    check_all_links(&cluster).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_different_address_families_form_a_cluster() -> anyhow::Result<()> {
    if !has_v6() {
        return Ok(());
    }
    let mut cluster = start_on([V4, V6, V4], both_families).await?;
    cluster.init(4).await?;
    cluster.wait_ready().await?;
    cluster.client().await?.create_bucket("users").await?;
    check_all_links(&cluster).await?;
    cluster.finish()
}

/// Starts nodes on these addresses. They are not initialised as a cluster.
async fn start_on(
    addresses: [IpAddr; 3],
    advertise: impl Fn(&Node) -> Vec<String>,
) -> anyhow::Result<Cluster> {
    let directory = tempfile::tempdir()?;
    let certificates = Certificates::make(directory.path())?;
    let mut nodes = Vec::new();
    for (at, address) in addresses.into_iter().enumerate() {
        let name = format!("n{}", at + 1);
        let launch = LaunchOptions::on(address, &directory.path().join(&name))?;
        let parent = directory.path();
        let mut node = Node::at(launch, parent, &name, &certificates, Engine::Memory)?;
        node.set_advertised(advertise(&node))?;
        nodes.push(node);
    }
    Cluster::from_nodes(directory, certificates, nodes).await
}

/// Checks that every node reaches every other one: writes with `w = 3` must succeed, whichever node
/// coordinates them.
async fn check_all_links(cluster: &Cluster) -> anyhow::Result<()> {
    let client = cluster.client().await?;
    let users = client.bucket("users");
    for number in 0..30 {
        let key = format!("user-{number}");
        let written = until("all three nodes hold a write", || async {
            users.put(&key, "here").w(3).await.ok()
        });
        ensure!(written.await?.acks() == 3);
        let read = users.get(&key).r(3).await.context("r=3 of 3")?;
        ensure!(read.answered() == 3, "{} answered", read.answered());
    }
    Ok(())
}

fn localhost(node: &Node) -> String {
    format!("localhost:{}", node.quic().port())
}

/// Returns a name with addresses of both families, of which one leads to the node. If `localhost`
/// has only one family, returns the two addresses instead.
fn both_families(node: &Node) -> Vec<String> {
    let name = localhost(node);
    let found: Vec<SocketAddr> = name.to_socket_addrs().into_iter().flatten().collect();
    if found.iter().any(SocketAddr::is_ipv4) && found.iter().any(SocketAddr::is_ipv6) {
        return vec![name];
    }
    let port = node.quic().port();
    [V4, V6]
        .map(|ip| SocketAddr::new(ip, port).to_string())
        .to_vec()
}

/// Returns whether this machine has IPv6. Many containers do not, not even on loopback.
fn has_v6() -> bool {
    UdpSocket::bind((V6, 0)).is_ok()
}
