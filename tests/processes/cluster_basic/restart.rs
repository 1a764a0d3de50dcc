//! Data on disk: it survives `kill -9`, and a node without it gets it back from the others.

use std::fs;
use std::time::Duration;

use anyhow::ensure;
use tokio::task::JoinSet;

use starling::{Client, Durability, Kind};
use starling_tests::cluster::{Cluster, Options, read_local, read_while_catching_up, until};
use starling_tests::history::{Observed, Subject};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_deleted_just_before_kill_9_free_their_space() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    let client = cluster.client().await?;
    client.create_bucket("files").n(1).await?;
    let files = client.bucket("files");
    let mut file = vec![0; 1_000_000];
    fastrand::Rng::with_seed(1).fill(&mut file);
    for name in 0..50 {
        files.put(name.to_string(), file.clone()).await?;
    }
    for name in 0..50 {
        files.delete(name.to_string()).await?;
    }
    cluster.node(0).kill()?;
    cluster.node(0).start()?;
    let database = cluster.node(0).data_directory().join("db");
    until("the space is free", || async {
        let files = fs::read_dir(&database).ok()?.flatten();
        let lengths = files.filter_map(|file| Some(file.metadata().ok()?.len()));
        // Up to 4 MiB of garbage may stay, depending on which buffers were flushed at the kill.
        (lengths.sum::<u64>() < 5_000_000).then_some(())
    })
    .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_acknowledged_at_wal_by_a_single_node_survive_kill_9() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    let client = cluster.client().await?;
    client.create_bucket("users").n(1).await?;
    let users = client.bucket("users");
    for round in 0..3 {
        // Some writes are still in progress when the node is killed.
        let mut writes = JoinSet::new();
        for number in 0..200 {
            let write = users.put(format!("{round}-{number}"), "x");
            let write = write
                .w(1)
                .durability(Durability::Wal)
                .timeout(WRITE_TIMEOUT);
            writes.spawn(async move { write.await.map(|_| number) });
        }
        let mut acknowledged = Vec::new();
        while let Some(written) = writes.join_next().await {
            acknowledged.extend(written?.ok());
            if acknowledged.len() == 50 * (round + 1) {
                cluster.node(0).kill()?;
            }
        }
        cluster.node(0).kill()?;
        cluster.node(0).start()?;
        cluster.wait_ready().await?;
        ensure!(acknowledged.len() >= 50, "{}", acknowledged.len());
        for number in acknowledged {
            let key = format!("{round}-{number}");
            let read = read_when_up(&client, "users", &key).await?;
            ensure!(read == Observed::items(["x"]), "{key} is lost");
        }
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_empty_disk_does_not_count_until_it_has_caught_up() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("users").await?;
    let users = client.bucket("users");
    let keys: Vec<String> = (0..300).map(|number| format!("user-{number}")).collect();
    for key in &keys {
        users.put(key, key.clone()).w(3).await?;
    }
    cluster.node(1).kill()?;
    cluster.node(2).kill()?;
    cluster.node(2).wipe()?;
    cluster.node(2).start()?;
    cluster.node(2).wait_alive().await?;

    // It gets the ring and the rows from the only other running node.
    let fresh = cluster.node(2).id();
    let once = cluster.client_without_retries().await?;
    let answers = read_while_catching_up(&once, "users", &keys, fresh).await?;
    ensure!(answers > 0, "no read succeeded");
    cluster.node(1).start()?;
    cluster.wait_ready().await?;
    let subjects: Vec<Subject> = keys.iter().map(|key| Subject::new("users", key)).collect();
    cluster.wait_equal(&client, &subjects).await?;
    for (key, subject) in keys.iter().zip(&subjects) {
        let held = read_local(&client, subject, Kind::Value, fresh).await?;
        ensure!(held == Observed::items([key]), "{key}: {held}");
    }
    cluster.finish()
}

/// Retries a read until the client has reconnected to the node.
async fn read_when_up(client: &Client, bucket: &str, key: &str) -> anyhow::Result<Observed> {
    let read = until("a read is answered", || async {
        client.bucket(bucket).get(key).await.ok()
    });
    Ok(Observed::items(read.await?.siblings()))
}

const WRITE_TIMEOUT: Duration = Duration::from_secs(3);
