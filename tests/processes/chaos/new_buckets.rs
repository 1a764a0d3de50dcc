//! Commands on a bucket that one node has not heard of.

use anyhow::{Context, ensure};
use tokio::process::Command;
use tokio::runtime::Builder;

use crate::chaos::{access, is_inside};
use starling::Kind;
use starling_tests::cluster::{starling, timeout_variable};
use starling_tests::netns::{Endpoint, Links, Network};

#[test]
fn commands_find_a_bucket_that_their_seed_does_not_know() -> anyhow::Result<()> {
    if !is_inside("new_buckets::commands_find_a_bucket_that_their_seed_does_not_know")? {
        return Ok(());
    }
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(run())
}

async fn run() -> anyhow::Result<()> {
    let mut network = Network::make(3)?;
    let cluster = access::start(&network).await?;
    let nodes = cluster.nodes();
    // A new client asks the node with the smallest id for the map.
    let alone = (0..3).min_by_key(|&at| nodes[at].id()).context("no node")?;
    let others = [1, 2].map(|next| (alone + next) % 3);
    let mut links = Links::default();
    for other in others {
        links.cut_both(Endpoint::Node(alone), Endpoint::Node(other));
    }
    network.set(&links)?;
    let client = cluster.client().await?;
    client.create_bucket("tags").kind(Kind::Set).await?;

    let url = cluster.url();
    let (_, certificates) = url.split_once("/?").context("the URL has no query")?;
    let url = format!("starling://{}/?{certificates}", nodes[alone].quic());
    for (line, expected) in [
        ("sadd tags key red", ""),
        ("get tags key", "red"),
        ("scan tags key", "red"),
        ("export tags", "red"),
        ("delete tags key", ""),
    ] {
        let mut command = Command::new(starling()?);
        command.env("STARLING_URL", &url).args(line.split(' '));
        command.envs(timeout_variable());
        let output = command.output().await?;
        let is_expected = String::from_utf8_lossy(&output.stdout).contains(expected);
        ensure!(output.status.success() && is_expected, "{line}: {output:?}");
    }
    cluster.finish()
}
