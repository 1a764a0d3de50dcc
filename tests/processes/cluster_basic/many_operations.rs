//! A program that starts thousands of operations before it waits for any of them.

use std::future::IntoFuture;
use std::time::Duration;

use anyhow::ensure;
use futures_util::future::join_all;

use super::in_memory;
use starling::{Error, Profile};
use starling_tests::cluster::{Cluster, Options};
use starling_tests::environment::number;

/// `STARLING_CROWD` sets the number of operations. The default is ten times what a node that has
/// just started accepts at the same time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thousands_of_concurrent_operations_all_succeed() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    // With a long timeout, because a single operation can be slow on a busy machine.
    let patient = Profile::new().timeout(Duration::from_secs(60));
    let builder = cluster.client_builder().default_profile(patient.clone());
    let client = builder.connect().await?;
    client.create_bucket("users").await?;
    let users = client.bucket("users");
    let keys: Vec<String> = (0..number("STARLING_CROWD").unwrap_or(10_000))
        .map(|number| format!("user-{number}"))
        .collect();

    let puts = keys
        .iter()
        .map(|key| users.put(key, key.clone()).into_future());
    let written = join_all(puts).await;
    ensure!(errors(&written).is_empty(), "puts: {:?}", errors(&written));
    let gets = keys.iter().map(|key| users.get(key).into_future());
    let read = join_all(gets).await;
    ensure!(errors(&read).is_empty(), "gets: {:?}", errors(&read));
    for (key, read) in keys.iter().zip(read) {
        ensure!(read?.single()? == Some(&key.clone().into()), "{key}");
    }

    // Other clients are served while one client sends thousands of requests.
    let crowd = keys.iter().map(|key| users.get(key).into_future());
    let crowd = tokio::spawn(join_all(crowd));
    let other = cluster.client_builder();
    let other = other.default_profile(patient.max_retries(0));
    let others = other.connect().await?.bucket("users");
    for key in keys.iter().take(100) {
        drop(others.get(key).await?);
    }
    ensure!(
        errors(&crowd.await?).is_empty(),
        "some of the many requests were refused"
    );
    cluster.finish()
}

/// Together the values are several times what a connection may queue.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hundreds_of_large_gets_wait_for_memory_and_need_no_retry() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options {
        nodes: 1,
        ..in_memory()
    })
    .await?;
    let client = cluster.client().await?;
    client.create_bucket("files").n(1).await?;
    let file = vec![7; 1_000_000];
    client.bucket("files").put("large", file).await?;
    let once = Profile::new()
        .timeout(Duration::from_secs(60))
        .max_retries(0);
    let client = cluster.client_builder().default_profile(once);
    let files = client.connect().await?.bucket("files");
    let read = join_all((0..256).map(|_| async { files.get("large").await.map(drop) })).await;
    ensure!(errors(&read).is_empty(), "gets: {:?}", errors(&read));
    cluster.finish()
}

/// Returns the distinct error messages.
fn errors<T>(results: &[Result<T, Error>]) -> Vec<String> {
    let errors = results.iter().filter_map(|result| result.as_ref().err());
    let mut texts: Vec<String> = errors.map(ToString::to_string).collect();
    texts.sort();
    texts.dedup_by(|one, other| one.get(..40) == other.get(..40));
    texts
}
