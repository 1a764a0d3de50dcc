//! The mistakes and accidents of operators who change the ring of real nodes. No command loses a
//! write unless a flag says so, and the reports tell what clients experience.
#![cfg(feature = "rocksdb")]

use std::process::Command;

use anyhow::ensure;
use futures_util::future::try_join_all;

use starling::wire::{RingRequest, RoleChange};
use starling::{Client, ErrorKind};
use starling_tests::cluster::{Cluster, Options, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_nodes_hand_over_their_data_before_they_are_removed() -> anyhow::Result<()> {
    let mut cluster = start(3, &[1, 3]).await?;
    for number in 1..=3 {
        let new = format!("n{}", number + 3);
        add(&mut cluster, &new).await?;
        run(&cluster, &format!("ring replace n{number} {new}"), 0).await?;
    }
    let plan = run(&cluster, "ring plan", 0).await?;
    ensure!(plan.contains("after it has handed over"), "{plan}");
    ensure!(!plan.contains("degraded"), "{plan}");
    run(&cluster, "ring apply", 0).await?;
    run(&cluster, SETTLE, 0).await?;
    for at in 0..3 {
        cluster.node(at).kill()?;
    }
    wait_for_status(&cluster, 0).await?;
    let status = run(&cluster, "status", 0).await?;
    ensure!(status.contains("3 nodes, 3 reachable"), "{status}");
    ensure!(status.contains("zone-n1"), "n4 has its zone: {status}");
    let again = run(&cluster, "ring join n1", 64).await?;
    ensure!(again.contains("there is no node n1"), "{again}");
    ensure!(again.contains("a new node appears"), "{again}");
    expect_keys(&cluster, &[1, 3]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pause_is_shown_although_nothing_moves() -> anyhow::Result<()> {
    let cluster = start(1, &[]).await?;
    run(&cluster, SETTLE, 0).await?;
    for (command, expected) in [
        ("ring pause", "will wait for `starling ring resume`"),
        ("ring transfers", "will wait for `starling ring resume`"),
        ("ring resume", "every node has its share"),
    ] {
        let said = run(&cluster, command, 0).await?;
        ensure!(said.contains(expected), "{command}: {said}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_from_three_nodes_warns_and_is_shown_although_it_moves_no_copy()
-> anyhow::Result<()> {
    let cluster = start(3, &[3]).await?;
    run(&cluster, SETTLE, 0).await?;
    run(&cluster, "ring pause", 0).await?;
    for command in ["ring remove n3", "ring apply --accept-fewer-copies"] {
        let said = run(&cluster, command, 0).await?;
        let warning = "`starling status` stays degraded until a node joins";
        ensure!(said.contains(warning), "{command}: {said}");
    }
    for command in ["ring plan", "ring revert"] {
        let said = run(&cluster, command, 0).await?;
        ensure!(said.contains("of the applied plan"), "{command}: {said}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_two_nodes_is_healthy_after_one_is_replaced() -> anyhow::Result<()> {
    let mut cluster = start(2, &[3]).await?;
    add(&mut cluster, "n3").await?;
    run(&cluster, "ring replace n2 n3 --apply", 0).await?;
    run(&cluster, SETTLE, 0).await?;
    cluster.node(1).kill()?;
    wait_for_status(&cluster, 0).await?;
    expect_keys(&cluster, &[3]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_copy_of_a_key_is_neither_drained_nor_removed_by_mistake() -> anyhow::Result<()> {
    let mut cluster = start(4, &[1, 3]).await?;
    let refused = run(&cluster, "node drain n4", 1).await?;
    ensure!(refused.contains("--accept-outage"), "{refused}");
    run(&cluster, "node drain n4 --accept-outage", 0).await?;
    run(&cluster, "status", 3).await?;
    cluster.node(3).kill()?;
    let status = run(&cluster, "status", 3).await?;
    ensure!(
        status.contains("25.0 % of the keys of bucket b1"),
        "{status}"
    );
    let refused = run(&cluster, "ring remove n4 --apply", 1).await?;
    ensure!(
        refused.contains("lose 25.0 % of the keys of bucket b1"),
        "{refused}"
    );
    let plan = run(&cluster, "ring plan", 0).await?;
    ensure!(plan.contains("nothing is staged"), "{plan}");

    // The plan is harmless when it is staged, and the node checks it when a program applies it.
    cluster.node(3).start()?;
    wait_for_status(&cluster, 0).await?;
    let client = cluster.client().await?;
    let asked = cluster.nodes()[0].id();
    let node = cluster.nodes()[3].id().0;
    let stage = RingRequest::Stage(vec![RoleChange::Remove { node }]);
    client.change_ring(stage).on_node(asked).await?;
    cluster.node(3).kill()?;
    let applied = client.change_ring(RingRequest::Apply).on_node(asked).await;
    ensure!(applied.is_err_and(|error| error.kind() == ErrorKind::BadRequest));

    cluster.node(3).start()?;
    wait_for_status(&cluster, 0).await?;
    run(&cluster, "ring apply", 0).await?;
    run(&cluster, SETTLE, 0).await?;
    cluster.node(3).kill()?;
    expect_keys(&cluster, &[1, 3]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_shrinks_to_one_copy_only_with_a_flag_and_says_so() -> anyhow::Result<()> {
    let cluster = start(3, &[3]).await?;
    let refused = run(&cluster, "ring leave n2 n3 --apply", 1).await?;
    ensure!(refused.contains("default w from 2 to 1"), "{refused}");
    let plan = run(&cluster, "ring leave n2 n3", 0).await?;
    ensure!(plan.contains("will be refused"), "{plan}");
    ensure!(plan.contains("fails afterwards, 16 partitions"), "{plan}");
    run(&cluster, "ring apply --accept-fewer-copies", 0).await?;
    run(&cluster, SETTLE, 0).await?;
    let status = run(&cluster, "status", 2).await?;
    ensure!(status.contains("has only one copy"), "{status}");
    let refused = run(&cluster, "put b3 key value -w 2", 3).await?;
    ensure!(refused.contains("ask for at most 1"), "{refused}");
    ensure!(!refused.contains("try again"), "{refused}");
    expect_keys(&cluster, &[3]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_has_lost_all_owners_serves_again_after_they_are_given_up()
-> anyhow::Result<()> {
    let mut cluster = start(1, &[1]).await?;
    add(&mut cluster, "n2").await?;
    cluster.node(0).kill()?;
    run(&cluster, "ring replace n1 n2 --apply", 1).await?;
    run(&cluster, "ring replace n1 n2 --apply --accept-data-loss", 0).await?;
    run(&cluster, SETTLE, 0).await?;
    fill(&cluster.client().await?, 1).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joining_node_that_fails_is_reported_and_can_leave_again() -> anyhow::Result<()> {
    let mut cluster = start_slow_join().await?;
    cluster.node(3).kill()?;
    let status = run(&cluster, "status", 2).await?;
    ensure!(status.contains("n4"), "{status}");
    run(&cluster, "bucket create b2 --n 2", 0).await?;
    // No disk has that much free space.
    cluster.node(3).configure("reserve = \"1000TiB\"\n")?;
    cluster.node(3).start()?;
    until("the change is said to wait for the disk", || async {
        let shown = run(&cluster, "ring transfers", 0).await.ok()?;
        shown
            .contains("waiting for n4: the disk is full")
            .then_some(())
    })
    .await?;
    let status = run(&cluster, "status", 3).await?;
    ensure!(status.contains("of the keys of bucket b2"), "{status}");
    run(&cluster, "ring leave n4 --apply", 0).await?;
    run(&cluster, SETTLE, 0).await?;
    wait_for_status(&cluster, 0).await?;
    expect_keys(&cluster, &[3]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_go_past_a_node_that_lost_its_disk_during_a_change() -> anyhow::Result<()> {
    let mut cluster = start_slow_join().await?;
    let seeds = vec![cluster.nodes()[0].quic().to_string()];
    let node = cluster.node(1);
    node.kill()?;
    node.wipe()?;
    node.set_seeds(seeds)?;
    node.start()?;
    until("the node is back", || async {
        let shown = cluster.run_line("status --json").await.ok()?;
        shown.out.contains("awaiting_layout").then_some(())
    })
    .await?;
    fill(&cluster.client().await?, 3).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_restored_from_before_a_join_follows_the_ring() -> anyhow::Result<()> {
    let mut cluster = start(3, &[3]).await?;
    let data = cluster.nodes()[0].data_directory().to_owned();
    let copy = cluster.directory().join("copy");
    cluster.node(0).stop().await?;
    ensure!(
        Command::new("cp")
            .arg("-a")
            .args([&data, &copy])
            .status()?
            .success()
    );
    cluster.node(0).start()?;
    add(&mut cluster, "n4").await?;
    run(&cluster, "ring join n4 --apply", 0).await?;
    run(&cluster, SETTLE, 0).await?;
    cluster.node(0).stop().await?;
    cluster.node(0).wipe()?;
    std::fs::rename(copy, &data)?;
    std::fs::remove_file(data.join("boot.toml"))?;
    cluster.node(0).start()?;
    wait_for_status(&cluster, 0).await?;
    run(&cluster, SETTLE, 0).await?;
    expect_keys(&cluster, &[3]).await?;
    cluster.finish()
}

/// Starts a cluster with a filled bucket for each n. That with n = 3 is called `b3`.
async fn start(nodes: usize, counts: &[u8]) -> anyhow::Result<Cluster> {
    let options = Options {
        nodes,
        ..Options::default()
    };
    let cluster = Cluster::start(options).await?;
    let client = cluster.client().await?;
    for &n in counts {
        run(&cluster, &format!("bucket create b{n} --n {n}"), 0).await?;
        wait_for_status(&cluster, 0).await?;
        fill(&client, n).await?;
    }
    Ok(cluster)
}

/// Starts three nodes, and a fourth whose first step would take minutes.
async fn start_slow_join() -> anyhow::Result<Cluster> {
    let mut cluster = start(3, &[3]).await?;
    run(&cluster, "bucket create large", 0).await?;
    let large = cluster.client().await?.bucket("large");
    for key in 0..64 {
        let value: Vec<u8> = std::iter::repeat_with(|| fastrand::u8(..))
            .take(500_000)
            .collect();
        large.put(format!("k{key}"), value).await?;
    }
    add(&mut cluster, "n4").await?;
    run(&cluster, "ring limit 100kB", 0).await?;
    run(&cluster, "ring join n4 --apply", 0).await?;
    until("the new node receives data", || async {
        let shown = run(&cluster, "ring transfers", 0).await.ok()?;
        shown.contains("n4 is receiving").then_some(())
    })
    .await?;
    Ok(cluster)
}

/// Starts a new node, and waits until all nodes know it.
async fn add(cluster: &mut Cluster, name: &str) -> anyhow::Result<()> {
    cluster.add(name).await?;
    let cluster = &*cluster;
    let line = format!("node info {name} --json");
    until("all nodes know the new one", || async {
        let shown = run(cluster, &line, 0).await.ok()?;
        (!shown.contains("\"error\"")).then_some(())
    })
    .await?;
    wait_for_status(cluster, 0).await
}

async fn fill(client: &Client, n: u8) -> anyhow::Result<()> {
    let bucket = client.bucket(format!("b{n}"));
    let put = |key| bucket.put(format!("k{key}"), "v").into_future();
    try_join_all((0..KEYS).map(put)).await?;
    Ok(())
}

async fn expect_keys(cluster: &Cluster, counts: &[u8]) -> anyhow::Result<()> {
    for n in counts {
        let keys = run(cluster, &format!("keys b{n}"), 0).await?;
        let found = keys.lines().filter(|key| key.starts_with('k')).count();
        ensure!(found == KEYS, "b{n} has {found} keys");
    }
    Ok(())
}

async fn wait_for_status(cluster: &Cluster, code: i32) -> anyhow::Result<()> {
    let shown = || async { run(cluster, "status", code).await.ok().map(drop) };
    until(&format!("status exits with {code}"), shown).await
}

/// Runs a command that must exit with this code, and returns all that it has printed.
async fn run(cluster: &Cluster, line: &str, code: i32) -> anyhow::Result<String> {
    let output = cluster.run_line(line).await?;
    let printed = output.out + &output.err;
    ensure!(output.code == code, "{line}: {}: {printed}", output.code);
    Ok(printed)
}

const KEYS: usize = 100;
const SETTLE: &str = "ring transfers --wait 2min";
