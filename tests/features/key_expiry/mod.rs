//! Keys that expire as a whole, and the condition that a key is unchanged, on real nodes.

mod commands;
mod copies;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{bail, ensure};
use tokio::task::JoinSet;

use starling::{Client, ErrorKind, Key, KeyExpiry, Kind};
use starling_tests::cluster::{Cluster, Options, PATIENCE, until};

const HOUR: Duration = Duration::from_secs(3_600);
const MOMENT: Duration = Duration::from_millis(1);

async fn start() -> anyhow::Result<(Cluster, Client)> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    Ok((cluster, client))
}

/// Creates a bucket whose keys live for an hour.
async fn create(client: &Client, name: &str, kind: Kind) -> anyhow::Result<starling::Bucket> {
    let bucket = client.create_bucket(name).kind(kind);
    bucket.key_expiry(KeyExpiry::Fixed).ttl(HOUR).await?;
    Ok(client.bucket(name))
}

/// Lets a key expire, and waits until it has.
async fn let_expire(bucket: &starling::Bucket, key: impl Into<Key>) -> anyhow::Result<()> {
    let key = key.into();
    bucket.expire(key.clone(), MOMENT).w(3).await?;
    until("the key has expired", async || {
        let asked = bucket.expire_if_none(key.clone(), HOUR).await.ok()?;
        (asked.exists() == Some(false)).then_some(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_at_once_pass_exactly_the_limit_in_each_window() -> anyhow::Result<()> {
    const LIMIT: i64 = 100;
    let (cluster, client) = start().await?;
    let limits = create(&client, "limits", Kind::Counter).await?;
    let clients = [client, cluster.client().await?];
    // A stall makes the clients ask another owner, and such a window need not be exact.
    let mut exact_windows = 0;
    let mut key = Key::from("ada");
    for window in 0..100 {
        // Each client connects to the first owner, and measures how fast that is.
        for client in &clients {
            for _ in 0..50 {
                client
                    .bucket("limits")
                    .counter(key.clone())
                    .add(0)
                    .return_value()
                    .await?;
            }
        }
        let mut callers = JoinSet::new();
        for caller in 0..64 {
            let counter = clients[caller % 2].bucket("limits").counter(key.clone());
            callers.spawn(async move {
                let mut counts = Vec::new();
                for _ in 0..4 {
                    let counted = counter.add(1).return_value().timeout(PATIENCE).await?;
                    counts.extend(counted.count());
                }
                anyhow::Ok(counts)
            });
        }
        let mut counts = Vec::new();
        for of_caller in callers.join_all().await {
            counts.extend(of_caller?);
        }
        counts.sort_unstable();
        let passed = counts.iter().take_while(|&&count| count <= LIMIT);
        let is_exact = passed.copied().eq(1..=LIMIT);
        let total = limits.counter(key.clone()).read().r(3).await?.value();
        ensure!(
            total == 256 && counts.len() == 256,
            "window {window}: {total}, {counts:?}"
        );
        let owners = clients[0].inspect("limits", &key).await?.replicas;
        let rows = owners.iter().flat_map(|owner| &owner.rows);
        // The name of a share begins with its actor.
        let coordinators: BTreeSet<_> = rows
            .filter(|row| row.leaf == "share")
            .map(|row| row.part.split(|&byte| byte == b' ').next())
            .collect();
        ensure!(
            is_exact || coordinators.len() > 1,
            "window {window}: {counts:?}"
        );
        exact_windows += usize::from(is_exact);
        if exact_windows == 5 {
            return cluster.finish();
        } else if coordinators.len() > 1 {
            // The shares would stay for a while, and excuse the next windows too.
            key = Key::from(format!("user{window}"));
        } else {
            let_expire(&limits, key.clone()).await?;
        }
    }
    bail!("only {exact_windows} of 100 windows had a single coordinator")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_is_used_once_and_an_expired_key_is_not_brought_back() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    client.create_bucket("plain").await?;
    let expiring = create(&client, "expiring", Kind::Value).await?;
    for tokens in [client.bucket("plain"), expiring.clone()] {
        tokens.put("t", "secret").only_if_unchanged().await?;
        let read = tokens.get("t").await?;
        let mut users = JoinSet::new();
        for _ in 0..16 {
            let delete = tokens.delete("t").context(read.context());
            users.spawn(delete.only_if_unchanged().timeout(PATIENCE).into_future());
        }
        let outcomes = users.join_all().await;
        let refusals = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
        let refused = refusals.filter(|error| error.kind() == ErrorKind::NotCurrent);
        ensure!(refused.count() == 15, "{outcomes:?}");
        ensure!(outcomes.iter().any(Result::is_ok), "{outcomes:?}");
    }

    expiring.put("s", "one").await?;
    let read = expiring.get("s").await?;
    expiring.extend("s", 2 * HOUR).await?;
    let put = expiring.put("s", "two").context(read.context());
    put.only_if_unchanged().await?;
    let read = expiring.get("s").await?;
    let_expire(&expiring, "s").await?;
    let put = expiring.put("s", "three").context(read.context());
    let late = put.only_if_unchanged().await;
    ensure!(late.is_err_and(|error| error.kind() == ErrorKind::NotCurrent));
    ensure!(expiring.get("s").await?.siblings().is_empty());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_and_its_elements_have_their_own_times() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    let sets = client.create_bucket("sets").kind(Kind::Set);
    sets.key_expiry(KeyExpiry::Renewed).ttl(HOUR).await?;
    let sets = client.bucket("sets");
    let set = sets.set("k");
    set.add("a").ttl(HOUR / 10).await?;
    ensure!(set.members().await?.ttl() <= Some(HOUR / 10));
    set.add("b").element_ttl(MOMENT).await?;
    until("only the element has expired", async || {
        let members = set.members().await.ok()?;
        (members.len() == 1 && members.ttl() > Some(HOUR / 2)).then_some(())
    })
    .await?;
    let kept = sets.persist("k").await?;
    ensure!(kept.exists() == Some(true) && kept.ttl().is_none());
    set.add("c").await?;
    ensure!(set.members().await?.ttl().is_none());
    cluster.finish()
}
