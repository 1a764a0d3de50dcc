//! Restores in parts.

use anyhow::ensure;
use futures_util::future::try_join_all;
use tokio::sync::Notify;

use super::{back_up, run, single_node};
use backup::{Credentials, Event, Location, Repository, RestoreOptions, Selection};
use starling::Client;
use starling_tests::cluster::Cluster;

const KEYS: usize = 400;
const RESTORE: &str = "restore r --bucket b --into copy";

/// Backs up a bucket of counters that has a size limit.
async fn saved_counters() -> anyhow::Result<(Cluster, Client)> {
    let cluster = single_node(3).await?;
    run(&cluster, &["bucket create b --kind counter --max-size 1GB"]).await?;
    let client = cluster.client().await?;
    let add = |key: usize| {
        client
            .bucket("b")
            .counter(key.to_string())
            .add(7)
            .into_future()
    };
    try_join_all((0..KEYS).map(add)).await?;
    back_up(&cluster, "r").await?;
    Ok((cluster, client))
}

async fn copies(client: &Client) -> anyhow::Result<Vec<i64>> {
    let read = |key: usize| {
        client
            .bucket("copy")
            .counter(key.to_string())
            .read()
            .into_future()
    };
    let counters = try_join_all((0..KEYS).map(read)).await?;
    Ok(counters
        .into_iter()
        .map(|counter| counter.value())
        .collect())
}

async fn restore(cluster: &Cluster, options: &str, code: i32, text: &str) -> anyhow::Result<()> {
    cluster
        .run_line(&format!("{RESTORE} {options}"))
        .await?
        .expect(code, &[text])
}

async fn has_limit(client: &Client) -> anyhow::Result<bool> {
    Ok(client.bucket_details("copy").await?.max_size.is_some())
}

/// Drops a part once it has written a key, and leaves its claim behind.
async fn interrupt(cluster: &Cluster, client: &Client, part: &str) -> anyhow::Result<()> {
    let location = Location::Directory(cluster.directory().join("r"));
    let repository = Repository::open(&location, &Credentials::Environment, None).await?;
    let newest = repository.newest(None).await?;
    let options = RestoreOptions {
        selection: Some(Selection {
            bucket: "b".to_owned(),
            into: Some("copy".to_owned()),
            ..Selection::default()
        }),
        part: part.parse().ok(),
        ..RestoreOptions::default()
    };
    let has_written = Notify::new();
    let observer = |event: Event<'_>| {
        if matches!(event, Event::Key(..)) {
            has_written.notify_one();
        }
    };
    let restoring = backup::restore(&repository, client, &newest, &options, &observer);
    tokio::select! {
        biased;
        () = has_written.notified() => Ok(()),
        ended = restoring => anyhow::bail!("the part has ended with {ended:?}"),
    }
}

#[tokio::test]
async fn four_parts_write_each_counter_once_although_one_is_interrupted() -> anyhow::Result<()> {
    let (cluster, client) = saved_counters().await?;
    let others = ["--part 1/4", "--part 2/4", "--part 4/4"]
        .map(|part| restore(&cluster, part, 0, "is not complete"));
    tokio::try_join!(try_join_all(others), interrupt(&cluster, &client, "3/4"))?;
    ensure!(!has_limit(&client).await?);
    for other in [
        "--replace",
        "--missing --dry-run",
        "--part 1/2",
        "--part 3/4 --missing",
    ] {
        restore(&cluster, other, 1, "unfinished restore in 4 parts").await?;
    }
    restore(&cluster, "--part 1/4", 0, "have not finished: 3").await?;
    restore(&cluster, "--part 3/4", 0, "the restore is complete").await?;
    ensure!(copies(&client).await? == [7; KEYS] && has_limit(&client).await?);

    client.bucket("copy").delete("0").await?;
    for part in 1..=4 {
        restore(&cluster, &format!("--part {part}/4"), 0, "no keys").await?;
    }
    ensure!(copies(&client).await?[0] == 0);
    restore(&cluster, "--missing", 0, "1 created").await?;
    cluster.finish()
}

#[tokio::test]
async fn parts_with_missing_share_one_backup_and_can_be_given_up() -> anyhow::Result<()> {
    let (cluster, client) = saved_counters().await?;
    restore(&cluster, "--missing --part 2/2", 0, "have not finished: 1").await?;
    ensure!(!has_limit(&client).await?);
    restore(
        &cluster,
        "--missing --part 1/2",
        0,
        "the restore is complete",
    )
    .await?;
    ensure!(has_limit(&client).await?);
    restore(&cluster, "--part 1/2", 1, "has keys").await?;

    restore(
        &cluster,
        "--missing --part 1/3",
        0,
        "have not finished: 2, 3",
    )
    .await?;
    back_up(&cluster, "r").await?;
    restore(&cluster, "--missing --part 2/3", 1, "--forget-parts").await?;
    restore(&cluster, "--missing --forget-parts", 0, "400 equal").await?;
    restore(&cluster, "--missing", 0, "400 equal").await?;

    run(
        &cluster,
        &[
            "restore r --bucket b --into other --part 1/2",
            "restore r --bucket b --into other --missing --forget-parts",
        ],
    )
    .await?;
    ensure!(client.bucket_details("other").await?.max_size.is_some());
    ensure!(copies(&client).await? == [7; KEYS]);
    cluster.finish()
}
