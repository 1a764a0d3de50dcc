//! Failure detection with real processes. All nodes must notice that a node has died, a node that
//! was frozen must not suspect others when it continues, a node with a new address must be found,
//! a node without any known peer must contact its seeds, and nodes
//! that own nothing must not count.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use ring::{MemberState, NodeId};
use starling::Client;
use starling::wire::MemberStatus;
use starling_tests::cluster::{Cluster, Engine, Options, Signal, fetch, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_notice_when_a_node_is_killed_and_when_it_restarts() -> anyhow::Result<()> {
    for nodes in [3, 5] {
        let mut cluster = Cluster::start(in_memory(nodes)).await?;
        let client = cluster.client().await?;
        let ids = ids(&cluster);
        wait_all_report(&client, &ids, &ids, MemberState::Alive).await?;
        let (killed, running) = ids.split_last().context("the cluster has no nodes")?;
        for &asked in running {
            until("the node has been observed", async || {
                let info = client.member_info(*killed).on_node(asked).await.ok()?;
                (info.edge?.intervals_us.len() > 2).then_some(())
            })
            .await?;
        }
        cluster.node(nodes - 1).kill()?;
        let since = Instant::now();
        wait_all_report(&client, running, &[*killed], MemberState::Down).await?;
        let took = since.elapsed();
        println!("{nodes} nodes: all know after {took:?} that one is down");
        for &asked in running {
            // It may have heard the verdict before its own phi has reached the threshold.
            let member = until("its own phi is high", async || {
                let member = seen(&client, asked, *killed).await?;
                (member.view.phi_hundredths > Some(800)).then_some(member)
            })
            .await?;
            ensure!(!member.reachable, "{member:?}");
            ensure!(!member.view.suspected_by.is_empty(), "{member:?}");
        }
        let http = cluster.node(0).http();
        let text = until("the metrics count the verdict", async || {
            let (_, text) = fetch(http, "/metrics").await.ok()?;
            (value(&text, "starling_members_down_total") >= Some(1.0)).then_some(text)
        })
        .await?;
        ensure!(text.contains(&format!("starling_member_state{{peer=\"{killed}\"")));
        ensure!(value(&text, "starling_gossip_sent_bytes_total") > Some(0.0));

        cluster.node(nodes - 1).start()?;
        wait_all_report(&client, &ids, &ids, MemberState::Alive).await?;
        cluster.finish()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_frozen_does_not_declare_others_down() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(in_memory(3)).await?;
    let client = cluster.client().await?;
    let ids = ids(&cluster);
    wait_all_report(&client, &ids, &ids, MemberState::Alive).await?;
    for _ in 0..2 {
        cluster.node(0).signal(Signal::Stop)?;
        wait_all_report(&client, &ids[1..], &ids[..1], MemberState::Down).await?;
        cluster.node(0).signal(Signal::Continue)?;
        wait_all_report(&client, &ids, &ids, MemberState::Alive).await?;
    }
    let text = metrics(&mut cluster, 0).await?;
    ensure!(
        value(&text, "starling_members_down_total") == Some(0.0),
        "{text}"
    );
    ensure!(value(&text, "starling_pauses_total") >= Some(2.0), "{text}");
    ensure!(
        value(&text, "starling_refutations_total") >= Some(2.0),
        "{text}"
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_new_address_is_found_without_a_command() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(in_memory(3)).await?;
    let client = cluster.client().await?;
    client.create_bucket("users").await?;
    let ids = ids(&cluster);
    cluster.node(2).stop().await?;
    cluster.node(2).relocate()?;
    cluster.node(2).start()?;
    let address = cluster.node(2).quic().to_string();
    for &asked in &ids[..2] {
        until("the node is reached at its new address", || async {
            let member = seen(&client, asked, ids[2]).await?;
            (member.address == address && member.reachable).then_some(())
        })
        .await?;
    }
    until("all three owners accept a write", || async {
        client.bucket("users").put("ada", "1").w(3).await.ok()
    })
    .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_known_peers_contacts_its_seeds() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(in_memory(3)).await?;
    let client = cluster.client().await?;
    client.create_bucket("users").await?;
    let ids = ids(&cluster);
    let port = cluster.node(0).quic().port();
    cluster.node(2).stop().await?;
    cluster.node(2).wipe()?;
    cluster.node(2).relocate()?;
    // Nothing listens at the first address; the second one is a host name.
    let seeds = vec!["127.0.0.1:9".to_owned(), format!("localhost:{port}")];
    cluster.node(2).set_seeds(seeds)?;
    cluster.node(2).start()?;
    cluster.wait_ready().await?;
    wait_all_report(&client, &ids, &ids, MemberState::Alive).await?;
    until("all three owners accept a write", || async {
        client.bucket("users").put("ada", "1").w(3).await.ok()
    })
    .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_without_a_role_count_for_nothing_when_they_are_gone() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(in_memory(3)).await?;
    let client = cluster.client().await?;
    let members = ids(&cluster);
    for guest in ["g1", "g2", "g3", "g4"] {
        cluster.add(guest).await?;
    }
    let guests = ids(&cluster).split_off(3);
    wait_all_report(&client, &members, &guests, MemberState::Alive).await?;
    for at in 3..7 {
        cluster.node(at).kill()?;
    }
    until("the status is healthy without the guests", || async {
        let status = cluster.run_line("status").await.ok()?;
        (status.code == 0 && !status.out.contains("g1")).then_some(())
    })
    .await?;
    client.create_bucket("users").await?;
    let http = cluster.nodes()[0].http();
    until("the metrics do not show them", || async move {
        let (_, text) = fetch(http, "/metrics").await.ok()?;
        (!text.contains("name=\"g1\"")).then_some(())
    })
    .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_that_returns_is_refused_and_says_so() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(in_memory(4)).await?;
    let client = cluster.client().await?;
    client.create_bucket("users").await?;
    cluster.node(3).kill()?;
    for line in ["ring remove n4 --apply", "ring transfers --wait 50s"] {
        let output = cluster.run_line(line).await?;
        ensure!(output.code == 0, "{line}: {}{}", output.out, output.err);
    }
    cluster.node(3).start()?;
    cluster.node(3).wait_alive().await?;
    let http = cluster.nodes()[3].http();
    until("it says that it was removed", || async move {
        let (status, text) = fetch(http, "/readyz").await.ok()?;
        (status == 503 && text.contains("removed permanently")).then_some(())
    })
    .await?;
    let status = cluster.run_line("status").await?;
    ensure!(status.code == 0, "{}", status.out);
    client.bucket("users").put("ada", "1").w(3).await?;
    cluster.finish()
}

fn in_memory(nodes: usize) -> Options {
    Options {
        nodes,
        engine: Engine::Memory,
        ..Options::default()
    }
}

fn ids(cluster: &Cluster) -> Vec<NodeId> {
    cluster.nodes().iter().map(|node| node.id()).collect()
}

/// Waits until each node of `asked` reports each of `subjects` in this state, and as reachable
/// exactly if it is alive.
async fn wait_all_report(
    client: &Client,
    asked: &[NodeId],
    subjects: &[NodeId],
    state: MemberState,
) -> anyhow::Result<()> {
    for &asked in asked {
        for &subject in subjects.iter().filter(|subject| **subject != asked) {
            let what = format!("{asked} reports {subject} as {state:?}");
            until(&what, || async {
                let member = seen(client, asked, subject).await?;
                let is_there = state == MemberState::Alive;
                (member.view.state == state && member.reachable == is_there).then_some(())
            })
            .await?;
        }
    }
    Ok(())
}

/// Returns what one node reports about another.
async fn seen(client: &Client, asked: NodeId, subject: NodeId) -> Option<MemberStatus> {
    let status = client.status().on_node(asked).timeout(TIMEOUT).await.ok()?;
    let mut members = status.members.into_iter();
    members.find(|member| member.node == subject.0)
}

async fn metrics(cluster: &mut Cluster, at: usize) -> anyhow::Result<String> {
    let (_, text) = fetch(cluster.node(at).http(), "/metrics").await?;
    Ok(text)
}

/// Returns the value of a metric without labels.
fn value(text: &str, name: &str) -> Option<f64> {
    let mut lines = text.lines();
    lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

const TIMEOUT: Duration = Duration::from_secs(3);
