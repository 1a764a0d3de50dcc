//! The client in a service: starting, updating, retrying and shutting down.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use starling::{ErrorKind, Kind, Right};
use starling_tests::access::{connect, everywhere};
use starling_tests::cluster::{Cluster, Options};

const LONG: Duration = Duration::from_secs(600);

/// Runs a future on a runtime that then ends.
fn on_other_runtime<T: Send>(future: impl Future<Output = T> + Send) -> T {
    let runtime = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
    };
    std::thread::scope(|scope| scope.spawn(|| runtime().block_on(future)).join().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lazy_client_starts_before_its_cluster_and_closes_after_its_leases() -> anyhow::Result<()>
{
    let mut cluster = Cluster::start_uninitialised(Options::default()).await?;
    let client = cluster.client_builder().connect_lazy()?;
    let (users, keys) = (
        client.session().bucket("users"),
        client.bucket("users").keys(),
    );
    ensure!(
        users
            .get("ada")
            .timeout(Duration::from_millis(300))
            .await
            .unwrap_err()
            .is_retryable()
    );
    ensure!(!client.has_quorums(|_| true).await);
    let creation = tokio::spawn(client.create_bucket("users").timeout(LONG).into_future());
    cluster.init(2).await?;
    cluster.wait_ready().await?;
    creation.await??;
    users.put("ada", "Ada").await?;
    ensure!(keys.collect().await?.len() == 1);

    client.create_bucket("jobs").strong().await?;
    let leases = (0..10).map(|job| {
        client
            .strong("jobs")
            .lease(job.to_string())
            .ttl(LONG)
            .into_future()
    });
    drop(try_join_all(leases).await?);
    client.close().await;
    ensure!(
        cluster
            .client()
            .await?
            .strong("jobs")
            .leases()
            .collect()
            .await?
            .is_empty()
    );
    let error = users.get("ada").await.unwrap_err();
    ensure!(!error.is_retryable() && error.attempts() == 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_lives_as_long_as_the_runtime_that_connected() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("prices").await?;
    let prices = client.typed::<u8>("prices");
    let mut live = on_other_runtime(prices.live("tea").into_future())?;
    prices.put("tea", &3).await?;
    live.changed().await?;
    ensure!(live.get()? == Some(vec![3]));

    let builder = cluster.client_builder();
    let mut orphan =
        on_other_runtime(async { builder.connect().await?.bucket("prices").live("tea").await })?;
    ensure!(
        orphan.age() == Duration::MAX && orphan.get().is_err() && orphan.changed().await.is_err()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_of_a_bucket_may_repeat_its_creation() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let admin = cluster.client().await?;
    admin.create_bucket("carts").await?;
    admin.create_bucket("secrets").await?;
    everywhere(|| admin.grant("shop", &[Right::Write], &["cart*"])).await?;
    everywhere(|| admin.enforce_access(true)).await?;
    let shop = connect(&cluster, &cluster.certificates().client("shop")?).await?;
    shop.create_bucket("carts").await?;
    for (name, kind) in [
        ("carts", Kind::Map),
        ("cartons", Kind::Value),
        ("secrets", Kind::Value),
    ] {
        ensure!(
            shop.create_bucket(name)
                .kind(kind)
                .await
                .unwrap_err()
                .kind()
                == ErrorKind::Denied
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn updates_take_turns_and_a_repeated_write_counts_once() -> anyhow::Result<()> {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Origin {
        Network { address: IpAddr },
    }

    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("values").await?;
    client.create_bucket("strong").strong().await?;
    client.create_bucket("lists").kind(Kind::List).await?;
    let (values, strong) = (
        client.typed::<u32>("values"),
        client.typed::<u32>("strong").strong(),
    );
    let merge = |all: Vec<u32>| all.into_iter().max().unwrap_or(0);
    let add = |old: Option<u32>| old.unwrap_or(0) + 1;
    try_join_all((0..100).map(|_| values.update("stock", merge, add))).await?;
    strong.put("stock", &90).ttl(LONG).await?;
    try_join_all((0..10).map(|_| strong.update("stock", add).keep_ttl().into_future())).await?;
    ensure!(
        strong
            .raw()
            .get_with_ttl("stock")
            .await?
            .context("no key")?
            .1
            .is_some()
    );

    // The second order's repetition finds too little stock, because it was applied.
    let sell = |old: Option<u32>| old.and_then(|old| old.checked_sub(40)).ok_or("sold out");
    for (order, left) in [
        ("a", Ok(60)),
        ("a", Ok(60)),
        ("b", Ok(20)),
        ("b", Ok(20)),
        ("c", Err("sold out")),
    ] {
        ensure!(
            values
                .try_update("stock", merge, sell)
                .idempotency_key(order)
                .await?
                .map(|(left, _)| left)
                == left
        );
        ensure!(
            strong
                .try_update("stock", sell)
                .keep_ttl()
                .idempotency_key(order)
                .await?
                .map(|left| left.value)
                == left
        );
        client
            .bucket("lists")
            .list("orders")
            .push_back(order)
            .idempotency_key(order)
            .await?;
        let unordered: HashMap<u8, u8> = (0..30).zip(0..).collect();
        client
            .typed("values")
            .put(order, &unordered)
            .idempotency_key(order)
            .await?;
    }
    ensure!(
        client
            .bucket("lists")
            .list("orders")
            .read()
            .await?
            .into_iter()
            .map(|item| item.value)
            .eq(["a", "b", "c"])
    );

    let origin = Origin::Network {
        address: Ipv4Addr::LOCALHOST.into(),
    };
    ensure!(
        client
            .typed("values")
            .put("origin", &origin)
            .await
            .unwrap_err()
            .kind()
            == ErrorKind::Codec
    );
    Ok(())
}
