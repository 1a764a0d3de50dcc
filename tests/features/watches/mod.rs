//! Watches on real nodes.

mod commands;
mod handlers;
mod kinds;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, ensure};

use starling::{Changes, Client, ErrorKind, Event, Key, Kind, Right, Watch};
use starling_tests::access::{connect, denial, everywhere};
use starling_tests::cluster::{Cluster, Options, PATIENCE, fetch, until};

const BUCKET: &str = "numbers";

async fn start() -> anyhow::Result<(Cluster, Client)> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket(BUCKET).kind(Kind::Register).await?;
    Ok((cluster, client))
}

async fn next<T>(watch: &mut Watch<T>) -> anyhow::Result<Changes<T>> {
    let next = tokio::time::timeout(PATIENCE, watch.try_next()).await;
    next.context("no batch arrives")??
        .context("the watch has ended")
}

/// Returns the events until the watch has caught up.
async fn catch_up<T>(watch: &mut Watch<T>) -> anyhow::Result<Vec<Event<T>>> {
    let mut events = next(watch).await?.into_events();
    while !watch.is_caught_up() {
        events.extend(next(watch).await?.into_events());
    }
    Ok(events)
}

/// Sets the first keys to a number.
async fn write(client: &Client, keys: u32, number: u32) -> anyhow::Result<()> {
    for key in 0..keys {
        let register = client.bucket(BUCKET).register(key.to_string());
        register
            .typed::<u32>()
            .set(&number)
            .timeout(PATIENCE)
            .await?;
    }
    Ok(())
}

/// A program that keeps a copy, and its cursors with it.
#[derive(Default)]
struct Consumer {
    copy: BTreeMap<(u32, Key), u32>,
    cursors: BTreeMap<u32, String>,
    resets: usize,
}

impl Consumer {
    fn watch(&self, client: &Client) -> Watch<Vec<u32>> {
        client.typed(BUCKET).watch().resume(self.cursors.values())
    }

    /// Reads until the copy has exactly so many keys, all with this number.
    async fn follow(
        &mut self,
        watch: &mut Watch<Vec<u32>>,
        keys: usize,
        number: u32,
    ) -> anyhow::Result<()> {
        while !watch.is_caught_up()
            || self.copy.len() != keys
            || self.copy.values().any(|&value| value != number)
        {
            let changes = next(watch).await?;
            let partition = changes.partition();
            let before = self.cursors.insert(partition, changes.cursor().to_owned());
            for event in changes.into_events() {
                match event {
                    Event::Changed { key, value, .. } => {
                        let old = self.copy.insert((partition, key), value[0]);
                        ensure!(old <= Some(value[0]), "a key has stepped back");
                    }
                    Event::Removed { key } => drop(self.copy.remove(&(partition, key))),
                    Event::Reset => {
                        ensure!(
                            before.as_ref().is_none_or(|cursor| cursor.ends_with(':')),
                            "{before:?}"
                        );
                        self.resets += usize::from(before.is_some());
                        self.copy.retain(|(of, _), _| *of != partition);
                    }
                    other => anyhow::bail!("{other:?}"),
                }
            }
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_lives_through_a_killed_node_a_join_and_its_own_restart() -> anyhow::Result<()> {
    let (mut cluster, client) = start().await?;
    let mut consumer = Consumer::default();
    write(&client, 100, 1).await?;
    let mut watch = consumer.watch(&client);
    consumer.follow(&mut watch, 100, 1).await?;

    cluster.node(0).kill()?;
    write(&client, 100, 2).await?;
    consumer.follow(&mut watch, 100, 2).await?;
    cluster.node(0).start()?;
    cluster.wait_ready().await?;

    drop(watch);
    write(&client, 99, 3).await?;
    client.bucket(BUCKET).delete("99").await?;
    cluster.add("n4").await?;
    for line in [
        "ring join n4 --apply",
        "ring transfers --wait 50s",
        "ring leave n2 --apply",
        "ring transfers --wait 50s",
    ] {
        until(line, async || {
            cluster.run_line(line).await.ok()?.expect(0, &[]).ok()
        })
        .await?;
    }
    cluster.node(2).kill()?;
    let client = cluster.client().await?;
    consumer.follow(&mut consumer.watch(&client), 99, 3).await?;
    ensure!(consumer.resets == 0, "{} resets", consumer.resets);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cursor_that_is_too_old_or_of_an_emptied_bucket_is_reset() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    let mut consumer = Consumer::default();
    let mut brief = consumer.watch(&client).keep(Duration::from_secs(1));
    write(&client, 50, 1).await?;
    consumer.follow(&mut brief, 50, 1).await?;
    drop(brief);
    write(&client, 49, 2).await?;
    client.bucket(BUCKET).delete("49").await?;
    for node in cluster.nodes() {
        until("journal and event log are gone", async || {
            let (_, metrics) = fetch(node.http(), "/metrics").await.ok()?;
            let is_zero = |name| metrics.contains(&format!("\nstarling_{name} 0\n"));
            // Metrics from before the writes have no records either.
            (is_zero("journals") && is_zero("event_log_bytes") && !is_zero("records")).then_some(())
        })
        .await?;
    }
    let mut watch = consumer.watch(&client);
    consumer.follow(&mut watch, 49, 2).await?;
    ensure!(consumer.resets == 16, "{} resets", consumer.resets);

    client.empty_bucket(BUCKET).await?;
    write(&client, 3, 3).await?;
    consumer.follow(&mut watch, 3, 3).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_share_a_bucket_and_continue_from_their_checkpoints() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    client.create_bucket("cursors").kind(Kind::Register).await?;
    let bucket = client.bucket(BUCKET);
    let cursors = client.bucket("cursors");
    let run = async |workers| {
        let mut changed = 0;
        for worker in 0..workers {
            let mut watch = bucket
                .watch()
                .share(worker, workers)
                .checkpoints(&cursors, "job");
            let mut last = BTreeMap::new();
            while !watch.is_caught_up() {
                let changes = next(&mut watch).await?;
                changed += changes
                    .events()
                    .iter()
                    .filter(|event| matches!(event, Event::Changed { .. }))
                    .count();
                last.insert(changes.partition(), changes.cursor().to_owned());
            }
            watch.finish().await?;
            for (partition, cursor) in last {
                let saved = cursors
                    .register(("job", partition.to_string()))
                    .read()
                    .await?;
                ensure!(saved.value().as_deref() == Some(cursor.as_bytes()));
            }
        }
        anyhow::Ok(changed)
    };
    write(&client, 60, 1).await?;
    ensure!(run(2).await? == 60);
    write(&client, 10, 2).await?;
    let changed = run(3).await?;
    ensure!((10..20).contains(&changed), "{changed}");
    let own = bucket.watch().checkpoints(&bucket, "job").try_next().await;
    ensure!(own.is_err_and(|error| error.kind() == ErrorKind::BadRequest));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_from_now_has_its_checkpoint_before_the_program_sees_a_batch() -> anyhow::Result<()>
{
    let (cluster, client) = start().await?;
    client.create_bucket("cursors").kind(Kind::Register).await?;
    let bucket = client.bucket(BUCKET);
    let cursors = client.bucket("cursors");
    let mut watch = bucket.watch().from_now().checkpoints(&cursors, "job");
    let first = next(&mut watch).await?;
    let checkpoint = cursors.register(("job", first.partition().to_string()));
    ensure!(checkpoint.read().await?.value().is_some());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_ends_when_its_right_is_revoked_or_its_bucket_dropped() -> anyhow::Result<()> {
    let (cluster, admin) = start().await?;
    everywhere(|| admin.grant("reader", &[Right::Read], &[BUCKET])).await?;
    everywhere(|| admin.enforce_access(true)).await?;
    let reader = connect(&cluster, &cluster.certificates().client("reader")?).await?;
    let mut revoked = reader.bucket(BUCKET).live("0").await?;
    let mut dropped = admin.bucket(BUCKET).mirror().await?;
    everywhere(|| admin.revoke("reader", &[Right::Read], &[BUCKET])).await?;
    write(&admin, 1, 1).await?;
    denial(tokio::time::timeout(PATIENCE, revoked.changed()).await?)?;
    denial(revoked.get())?;

    admin.drop_bucket(BUCKET).await?;
    while tokio::time::timeout(PATIENCE, dropped.changed())
        .await?
        .is_ok()
    {}
    ensure!(
        dropped
            .get("0")
            .is_err_and(|error| error.kind() == ErrorKind::UnknownBucket)
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_live_key_stays_readable_and_ages_without_a_quorum() -> anyhow::Result<()> {
    let (mut cluster, client) = start().await?;
    write(&client, 1, 1).await?;
    let live = client.typed::<u32>(BUCKET).live("0").await?;
    cluster.node(0).kill()?;
    cluster.node(1).kill()?;
    until("the copy ages", async || {
        (live.age() > Duration::from_secs(1)).then_some(())
    })
    .await?;
    ensure!(live.get()? == Some(vec![1]));
    cluster.node(0).start()?;
    write(&client, 1, 2).await?;
    let is_current =
        || live.get().is_ok_and(|value| value == Some(vec![2])) && live.age().is_zero();
    until("the copy is current", async || is_current().then_some(())).await?;
    cluster.finish()
}
