//! Listing a bucket while nodes are down must return all keys or an error.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::ensure;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::cluster_basic::in_memory;
use starling::{Bucket, Client, Outcome};
use starling_tests::cluster::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_listing_is_complete_while_a_node_is_down_and_clients_write() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(in_memory()).await?;
    let client = cluster.client().await?;
    client.create_bucket("users").await?;
    let users = client.bucket("users");
    for first in (0..KEYS).step_by(AT_ONCE) {
        let mut puts = JoinSet::new();
        for number in first..first + AT_ONCE {
            puts.spawn(users.put(format!("old-{number}"), "x").into_future());
        }
        for put in puts.join_all().await {
            put?;
        }
    }
    cluster.node(1).kill()?;
    let (told, mut progress) = watch::channel(0);
    let writer = tokio::spawn(write_keys(users, told));
    // Wait until writes succeed without the killed node.
    progress.wait_for(|&written| written > 0).await?;
    let listed = list_in_parts(&cluster).await?;
    drop(progress);
    let written = writer.await??;

    let (old, new): (Vec<&String>, Vec<&String>) =
        listed.iter().partition(|key| key.starts_with("old-"));
    ensure!(old.len() == KEYS, "{} of {KEYS} keys", old.len());
    ensure!(!new.is_empty(), "no key was written during the listing");
    ensure!(new.iter().all(|key| written.contains(*key)), "{new:?}");
    // All keys written so far must be in a second listing.
    let second = list_in_parts(&cluster).await?;
    ensure!(second.is_superset(&written) && second.is_superset(&listed));

    cluster.node(2).kill()?;
    refuses_to_list(&client).await?;
    cluster.finish()
}

/// Checks that a listing fails with one of three owners, and returns neither a part nor nothing.
async fn refuses_to_list(client: &Client) -> anyhow::Result<()> {
    let short = Duration::from_secs(1);
    let error = client.bucket("users").keys().timeout(short).collect().await;
    let error = error.unwrap_err();
    ensure!(
        crate::cluster_basic::TOO_FEW.contains(&error.kind()),
        "{error}"
    );
    ensure!(error.outcome() == Outcome::NotApplied, "{error}");
    Ok(())
}

/// Writes new keys until the receiver of the progress is dropped, and returns them.
async fn write_keys(
    users: Bucket,
    told: watch::Sender<usize>,
) -> Result<BTreeSet<String>, starling::Error> {
    let mut written = BTreeSet::new();
    loop {
        let key = format!("new-{}", written.len());
        users.put(&key, "x").await?;
        written.insert(key);
        if told.send(written.len()).is_err() {
            return Ok(written);
        }
    }
}

/// Lists a bucket with several clients. Each one resumes at the cursor of the previous one, which
/// may be in the middle of a page.
async fn list_in_parts(cluster: &Cluster) -> anyhow::Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    let mut cursor: Option<String> = None;
    loop {
        let users = cluster.client().await?.bucket("users");
        let mut keys = users.keys();
        if let Some(cursor) = &cursor {
            keys = keys.resume(cursor);
        }
        for _ in 0..PART {
            let Some(key) = keys.try_next().await? else {
                return Ok(found);
            };
            found.insert(String::from_utf8(key.partition.into_vec())?);
        }
        let Some(next) = keys.cursor() else {
            return Ok(found);
        };
        cursor = Some(next);
    }
}

const KEYS: usize = 3_000;
/// The number of concurrent puts. Even a slow node accepts that many at the same time.
const AT_ONCE: usize = 500;
/// The number of keys that each client reads.
const PART: usize = 1_000;
