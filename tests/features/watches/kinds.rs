//! What a watch shows of each kind of key.

use std::time::Duration;

use anyhow::ensure;

use super::{catch_up, next, start};
use starling::wire::Mutation;
use starling::{Bucket, ErrorKind, Event, Key, Kind, Mirror, State, Watch};
use starling_tests::cluster::{PATIENCE, until};

/// Waits until a mirror shows what a read does.
async fn is_mirrored(mirror: &Mirror, bucket: &Bucket, kind: Kind) -> anyhow::Result<()> {
    let state = bucket.state("k", kind).await?.value().clone();
    until(kind.name(), async || {
        (mirror.get("k").ok()?? == state).then_some(())
    })
    .await
}

async fn next_event<T>(watch: &mut Watch<T>) -> anyhow::Result<Event<T>> {
    loop {
        if let Some(event) = next(watch).await?.into_events().pop() {
            return Ok(event);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_arrives_and_is_removed() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    for (kind, name) in Kind::ALL {
        client.create_bucket(name).kind(kind).await?;
        let bucket = client.bucket(name);
        let mirror = bucket.mirror().await?;
        let change = |mutation| bucket.change("k", kind, mutation);
        match kind {
            Kind::Value | Kind::Register => change(Mutation::Put(vec![1].into())).await?,
            Kind::Counter | Kind::BoundedCounter => change(Mutation::Increment(7)).await?,
            Kind::Max | Kind::Min => change(Mutation::Offer(7)).await?,
            Kind::Flag | Kind::DisableFlag => change(Mutation::Switch(true)).await?,
            Kind::List => {
                change(Mutation::Insert {
                    after: None,
                    before: None,
                    items: vec![vec![1].into()],
                })
                .await?
            }
            Kind::Map => bucket.map("k").counter("field").add(1).await?,
            _ => change(Mutation::Add(vec![vec![1].into()])).await?,
        };
        is_mirrored(&mirror, &bucket, kind).await?;
        if !matches!(kind, Kind::BoundedCounter | Kind::GrowSet) {
            bucket.delete("k").await?;
            until(name, async || mirror.keys().ok()?.is_empty().then_some(())).await?;
        }
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_follows_when_siblings_are_hidden_and_shown_again() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    client.create_bucket("notes").await?;
    let notes = client.bucket("notes");
    for value in ["a", "b"] {
        notes.put("k", value).w(3).timeout(PATIENCE).await?;
    }
    let mirror = notes.mirror().await?;
    for (siblings, count) in [("latest --accept-data-loss", 1), ("64", 2)] {
        let line = format!("bucket set notes --siblings {siblings}");
        cluster.run_line(&line).await?.expect(0, &[])?;
        until(&line, async || match mirror.get("k").ok()?? {
            State::Value(values) if values.len() == count => Some(()),
            _ => None,
        })
        .await?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_key_arrives_in_parts_and_a_mirror_has_a_limit() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    client.create_bucket("maps").kind(Kind::Map).await?;
    let bucket = client.bucket("maps");
    let early = bucket.mirror().await?;
    let map = bucket.map("k");
    for name in ["a", "b"] {
        map.set(name)
            .add_all((0..900).map(|number| number.to_string()))
            .timeout(PATIENCE)
            .await?;
    }
    let mut watch = bucket.watch_key("k");
    let events = catch_up(&mut watch).await?;
    ensure!(matches!(events[0], Event::Cleared { .. }), "{events:?}");
    ensure!(events.len() > 1_800, "{} events", events.len());
    map.counter("visits").add(1).await?;
    let is_visit =
        |event| matches!(event, Event::PartChanged { part, .. } if part.kind == Kind::Counter);
    while !is_visit(next_event(&mut watch).await?) {}
    let late = bucket.mirror().await?;
    map.remove("a").await?;
    map.set("b").remove("7").await?;
    for mirror in [early, late] {
        is_mirrored(&mirror, &bucket, Kind::Map).await?;
    }
    let small = bucket.mirror().limit(10_000).await;
    ensure!(small.is_err_and(|error| error.kind() == ErrorKind::TooLarge));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_range_shows_its_keys_their_contexts_and_their_expiry() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    client.create_bucket("days").await?;
    let raw = client.bucket("days");
    let typed = client.typed::<u32>("days");
    typed.put(("ada", "2"), &0).await?;
    let mut watch = typed.watch_range("ada", "2"..="4").from_now();
    ensure!(catch_up(&mut watch).await?.is_empty());
    for key in [("ada", "1"), ("eve", "3"), ("ada", "5"), ("ada", "4")] {
        typed.put(key, &1).await?;
    }
    let Event::Changed {
        key,
        value,
        context: Some(context),
        ..
    } = next_event(&mut watch).await?
    else {
        anyhow::bail!("no change");
    };
    ensure!(key == Key::new("ada", "4") && value == [1]);
    raw.put(&key, "text")
        .context(&context)
        .ttl(Duration::from_secs(3))
        .await?;
    let event = next_event(&mut watch).await?;
    ensure!(matches!(&event, Event::Unreadable { error, .. } if error.kind() == ErrorKind::Codec));
    ensure!(
        matches!(next_event(&mut watch).await?, Event::Removed { key: removed } if removed == key)
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_strong_key_shows_only_what_was_chosen() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    client.create_bucket("jobs").strong().await?;
    let jobs = client.typed::<u32>("jobs").strong();
    let mut watch = jobs.watch_key("7");
    ensure!(matches!(
        catch_up(&mut watch).await?[..],
        [Event::Removed { .. }]
    ));
    for number in 1..4 {
        let version = jobs.put("7", &number).await?.version();
        let Event::Changed { value, .. } = next_event(&mut watch).await? else {
            anyhow::bail!("no change");
        };
        ensure!((value.value, value.version) == (number, version));
        ensure!(jobs.create("7", &0).await.is_err());
        client.strong("jobs").lease("7").await?.release().await?;
    }
    jobs.delete("7").await?;
    ensure!(matches!(
        next_event(&mut watch).await?,
        Event::Removed { .. }
    ));
    cluster.finish()
}
