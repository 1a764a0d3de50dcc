//! Watches, scans, starts and knocks beside an owner that stays down.

use std::time::Duration;

use anyhow::ensure;

use starling::wire::{Edit, KnockResult, Mutation, Request, Response};
use starling::{Kind, Siblings};
use starling_tests::cluster::{Cluster, Options, Signal, until};
use starling_tests::raw::Raw;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_run_of_watch_resets_an_expired_cursor() -> anyhow::Result<()> {
    let options = Options {
        partition_bits: 8,
        ..Options::default()
    };
    let mut cluster = Cluster::start(options).await?;
    let client = cluster.client().await?;
    client.create_bucket("b").siblings(Siblings::Latest).await?;
    let [old, copy] = ["old", "copy"].map(|name| cluster.directory().join(name));
    let watch = |file: &std::path::Path| {
        format!(
            "watch b --once --json --keep 1s --cursor {}",
            file.display()
        )
    };
    cluster.run_line(&watch(&old)).await?.expect(0, &[])?;
    cluster.node(2).kill()?;
    let run = async || {
        for key in 0..500 {
            client.bucket("b").put(key.to_string(), "new").await?;
        }
        // A run renews the journals, so they need this pause to expire.
        tokio::time::sleep(Duration::from_secs(15)).await;
        std::fs::copy(&old, &copy)?;
        let output = cluster.run_line(&watch(&copy)).await?;
        output.expect(0, &["new"])?;
        anyhow::Ok(output.out.contains(r#""reset""#).then_some(()))
    };
    until("the cursor has expired", || async {
        run().await.transpose()
    })
    .await?
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scan_passes_a_deleted_map_whose_counters_wait_for_an_owner() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("views").kind(Kind::Map).await?;
    cluster.node(2).kill()?;
    let views = client.bucket("views");
    for batch in 0..5 {
        let increments = (0..1_000).map(|number| Edit {
            path: vec![format!("{batch}.{number}").into_bytes().into()],
            kind: Kind::Counter,
            mutation: Mutation::Increment(1),
        });
        views
            .change_all(("site", "a"), Vec::from_iter(increments))
            .await?;
    }
    views.map(("site", "b")).counter("home").add(1).await?;
    views.delete(("site", "a")).await?;
    let output = cluster.run_line("scan views site").await?;
    output.expect(0, &["home"])?;
    ensure!(!output.out.contains("4.999"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_memory_of_a_start_does_not_grow_with_the_missed_batches() -> anyhow::Result<()> {
    let options = Options {
        nodes: 2,
        partition_bits: 0,
        ..Options::default()
    };
    let mut cluster = Cluster::start(options).await?;
    let client = cluster.client().await?;
    client.create_bucket("b").kind(Kind::Set).n(2).await?;
    client.bucket("b").set("k").add("first").w(2).await?;
    cluster.node(1).kill()?;
    let mut peaks = Vec::new();
    for batches in [0..50, 50..500] {
        for batch in batches {
            let batch = client.bucket("b").batch(format!("{batch:0200}"), |keys| {
                for sort in 0..500 {
                    _ = keys.key(sort.to_string()).set().add("element");
                }
            });
            batch.w(1).await?;
        }
        cluster.node(0).kill()?;
        cluster.node(0).start()?;
        until("the vnode has started", || async {
            client.bucket("b").set("k").add("next").w(1).await.ok()
        })
        .await?;
        peaks.push(cluster.node(0).peak_memory()?);
    }
    // The margin is for the write buffers. The events would take more than 100 MiB.
    ensure!(peaks[1] < peaks[0] + (48 << 20), "{peaks:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_knock_tells_a_killed_node_from_one_that_runs_or_hangs() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let (asker, other) = (Raw::client(&cluster).await?, cluster.node(2).id());
    let knock = async |node| match asker.ask(&Request::Knock { node }).await {
        Ok(Response::Knocked(result)) => Some(result),
        _ => None,
    };
    let finds = async |expected| knock(other.0).await.filter(|&result| result == expected);
    until("the node answers", || finds(KnockResult::Answered)).await?;
    ensure!(knock(0).await == Some(KnockResult::Unanswered), "no member");
    cluster.node(2).signal(Signal::Stop)?;
    ensure!(knock(other.0).await == Some(KnockResult::Unanswered));
    cluster.node(2).kill()?;
    until("the port refuses", || finds(KnockResult::Refused)).await?;
    Ok(())
}
