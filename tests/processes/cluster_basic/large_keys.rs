//! Keys at and beyond the limits of size: many large siblings, a doubled document, and a long key
//! with many rows. Whatever was acknowledged can be read and copied.

use std::time::Duration;

use anyhow::ensure;

use super::in_memory;
use ring::NodeId;
use starling::wire::{Edit, MAX_KEY, MAX_VALUE, Mutation};
use starling::{Bucket, Client, ErrorKind, FailureCode, Kind, Outcome, Profile};
use starling_tests::cluster::{Cluster, until};

/// Connects a client with time for many megabytes on a busy machine.
async fn patient(cluster: &Cluster) -> anyhow::Result<Client> {
    let profile = Profile::new().timeout(Duration::from_secs(60));
    let builder = cluster.client_builder().default_profile(profile);
    Ok(builder.connect().await?)
}

async fn run(cluster: &Cluster, lines: &[&str]) -> anyhow::Result<()> {
    for line in lines {
        cluster.run_line(line).await?.expect(0, &[])?;
    }
    Ok(())
}

/// Copies the bucket `original` to `restored` by a backup, and to `imported` by an export.
async fn copy(cluster: &Cluster, kind: Kind) -> anyhow::Result<()> {
    let create = format!("bucket create imported --kind {}", kind.name());
    let lines = [
        "backup create backups",
        "restore backups --bucket original --into restored",
        "export original --output export.jsonl",
        &create,
        "import export.jsonl --bucket imported",
    ];
    run(cluster, &lines).await
}

/// Empties a node, and waits until it has copied what `is_whole` looks for.
async fn refill<F: Future<Output = Option<bool>>>(
    cluster: &mut Cluster,
    is_whole: impl Fn(NodeId) -> F,
) -> anyhow::Result<()> {
    cluster.node(2).kill()?;
    cluster.node(2).start()?;
    let node = cluster.node(2).id();
    let ask = || async { is_whole(node).await?.then_some(()) };
    until("the empty node has copied the key", ask).await
}

/// Stores siblings that no single request could carry. Only repeated puts get that far.
async fn overfill(bucket: &Bucket, key: &str) -> anyhow::Result<()> {
    for number in 0..SIBLINGS {
        let put = bucket.put(key, vec![number; MAX_VALUE]).w(3);
        put.tried_before(Duration::from_millis(1)).await?;
    }
    Ok(())
}

fn has_all_siblings(read: &starling::Read) -> bool {
    let mut siblings = read.siblings().to_vec();
    siblings.sort();
    let expected = (0..SIBLINGS).map(|number| vec![number; MAX_VALUE]);
    siblings.into_iter().eq(expected)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_put_that_makes_the_siblings_too_large_is_refused() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    let client = cluster.client_without_retries().await?;
    client.create_bucket("photos").await?;
    let photos = client.bucket("photos");
    let put = |number| photos.put("k", vec![number; 900_000]).w(3);
    for number in 0..4 {
        put(number).await?;
    }
    let Err(error) = put(4).await else {
        anyhow::bail!("the fifth put was accepted")
    };
    ensure!(
        error.code() == Some(&FailureCode::SIBLINGS_TOO_LARGE),
        "{error}"
    );
    ensure!((error.kind(), error.outcome()) == (ErrorKind::TooLarge, Outcome::NotApplied));
    let read = photos.get("k").await?;
    ensure!(read.siblings().len() == 4);
    put(4).context(read.context()).await?;
    ensure!(photos.get("k").await?.siblings().len() == 1);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn siblings_beyond_the_limit_are_read_copied_merged_and_deleted() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(in_memory()).await?;
    let client = patient(&cluster).await?;
    client.create_bucket("original").await?;
    let original = &client.bucket("original");
    overfill(original, "k").await?;
    ensure!(has_all_siblings(&original.get("k").r(3).await?));
    let scanned = original.scan("k").collect().await?;
    ensure!(scanned.len() == 1 && has_all_siblings(&scanned[0].read));
    refill(&mut cluster, |node| async move {
        let read = original.get("k").local().on_node(node).await;
        Some(has_all_siblings(&read.ok()?))
    })
    .await?;
    cluster.wait_ready().await?;

    copy(&cluster, Kind::Value).await?;
    let [restored, imported] = ["restored", "imported"].map(|name| client.bucket(name));
    for bucket in [&restored, &imported] {
        ensure!(has_all_siblings(&bucket.get("k").await?));
    }

    let seen = original.get("k").await?;
    original.put("k", "merged").context(seen.context()).await?;
    ensure!(original.get("k").await?.single()? == Some(&"merged".into()));
    imported.delete("k").await?;
    ensure!(imported.get("k").await?.siblings().is_empty());
    cluster.finish()
}

#[cfg(feature = "rocksdb")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_document_that_a_repeated_write_has_doubled_is_read_and_copied() -> anyhow::Result<()> {
    const FIELDS: [&str; 4] = ["a", "b", "c", "d"];
    let mut cluster = Cluster::start(starling_tests::cluster::Options::default()).await?;
    let client = patient(&cluster).await?;
    client.create_bucket("original").kind(Kind::Map).await?;
    let map = client.bucket("original").map("k");
    let value = "x".repeat(1_000_000);
    let operation = client.next_operation();
    // Each owner applies the write without the others.
    for at in [1, 2] {
        cluster.node(at).stop().await?;
    }
    for at in 0..3 {
        if at > 0 {
            cluster.node(at - 1).stop().await?;
            cluster.node(at).start()?;
        }
        let write = || async {
            let write = map.update(|fields| {
                for name in FIELDS {
                    fields.register(name).set(&value);
                }
            });
            write.operation_id(operation).w(1).await.ok()
        };
        until("the only running owner takes the write", write).await?;
    }
    for at in [0, 1] {
        cluster.node(at).start()?;
    }
    cluster.wait_ready().await?;
    let subject = starling_tests::history::Subject::new("original", "k");
    cluster.wait_equal(&client, &[subject]).await?;

    let is_whole = |state: &starling::MapState| {
        let is_set = |name| state.register(name).is_some_and(|held| *held == value);
        FIELDS.into_iter().all(is_set)
    };
    ensure!(is_whole(map.read().r(3).await?.value()));
    run(&cluster, &["get original k"]).await?;
    copy(&cluster, Kind::Map).await?;
    for name in ["restored", "imported"] {
        ensure!(is_whole(client.bucket(name).map("k").read().await?.value()));
    }
    map.clear().await?;
    ensure!(map.read().await?.value().is_empty());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_key_takes_its_rows_in_parts_and_is_copied_whole() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(in_memory()).await?;
    let client = patient(&cluster).await?;
    client.create_bucket("original").kind(Kind::Map).await?;
    let original = &client.bucket("original");
    // A node stores each zero of a sort key as two bytes.
    let key = &starling::Key::new("k", vec![0; MAX_KEY - 1]);
    let add = |field: u8| Edit {
        path: vec![vec![b'a' + field].into()],
        kind: Kind::Set,
        mutation: Mutation::Add(
            (0..ELEMENTS)
                .map(|at| at.to_be_bytes().to_vec().into())
                .collect(),
        ),
    };
    let Err(error) = original.change_all(key, (0..3).map(add)).await else {
        anyhow::bail!("the write was accepted")
    };
    ensure!(error.code() == Some(&FailureCode::TOO_MANY_ROWS), "{error}");
    ensure!(error.outcome() == Outcome::NotApplied, "{error}");
    for field in 0..3 {
        original.change_all(key, [add(field)]).w(3).await?;
    }
    let last = &(ELEMENTS - 1).to_be_bytes();
    refill(&mut cluster, |node| async move {
        let set = original.map(key).set("c");
        set.contains(last).local().on_node(node).await.ok()
    })
    .await?;
    cluster.wait_ready().await?;

    copy(&cluster, Kind::Map).await?;
    for name in ["original", "restored", "imported"] {
        for field in ["a", "b", "c"] {
            let set = client.bucket(name).map(key).set(field);
            ensure!(set.len().r(3).await? == ELEMENTS, "{name}: {field}");
        }
    }
    cluster.finish()
}

const SIBLINGS: u8 = 9;
const ELEMENTS: u64 = 400;
