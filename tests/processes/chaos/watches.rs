//! Watchers that live through all rounds: mirrors of the buckets, and one of growing numbers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};

use starling::{Client, Event, Key, Kind, Mirror, State};
use starling_tests::cluster::{Cluster, until};
use starling_tests::workload::{BUCKETS, Shared, make_bucket};

const GROWING: &str = "growing";

/// The watchers of a run.
pub struct Watchers {
    client: Client,
    mirrors: Vec<(&'static str, Kind, Mirror)>,
    cursors: BTreeMap<u32, String>,
    numbers: BTreeMap<(u32, Key), i64>,
    offered: i64,
    pub resets: usize,
    pub keys_compared: usize,
}

impl Watchers {
    pub async fn start(cluster: &Cluster) -> anyhow::Result<Self> {
        let client = cluster.client().await?;
        make_bucket(cluster, &client, GROWING, Kind::Max).await?;
        let mut mirrors = Vec::new();
        for &(name, kind) in BUCKETS.iter().chain(&[(GROWING, Kind::Max)]) {
            mirrors.push((name, kind, client.bucket(name).mirror().await?));
        }
        Ok(Self {
            client,
            mirrors,
            cursors: BTreeMap::new(),
            numbers: BTreeMap::new(),
            offered: 0,
            resets: 0,
            keys_compared: 0,
        })
    }

    /// Raises numbers until the round is over, and checks that a watch never shows one fall. The
    /// watch continues from the cursors of the last round.
    pub async fn follow(&mut self, shared: Arc<Shared>) -> anyhow::Result<()> {
        let bucket = self.client.bucket(GROWING);
        let mut watch = bucket.watch().resume(self.cursors.values());
        let mut ticks = tokio::time::interval(Duration::from_millis(50));
        while !shared.is_over() {
            let changes = tokio::select! {
                next = watch.try_next() => next?.context("the watch has ended")?,
                _ = ticks.tick() => {
                    self.offered += 1;
                    let offer = bucket.max((self.offered % 8).to_string()).offer(self.offered);
                    tokio::spawn(offer.w(1).into_future());
                    continue;
                }
            };
            let partition = changes.partition();
            self.resets += usize::from(changes.must_save());
            self.cursors.insert(partition, changes.cursor().to_owned());
            for event in changes.into_events() {
                match event {
                    Event::Changed {
                        key,
                        value: State::Number(Some(new)),
                        ..
                    } => {
                        let old = self.numbers.insert((partition, key), new);
                        ensure!(
                            old <= Some(new),
                            "a watch has stepped back from {old:?} to {new}"
                        );
                    }
                    Event::Reset => self.numbers.retain(|(of, _), _| *of != partition),
                    other => anyhow::bail!("{other:?}"),
                }
            }
        }
        Ok(())
    }

    /// Waits until each mirror equals its bucket.
    pub async fn check(&mut self) -> anyhow::Result<()> {
        for (name, kind, mirror) in &self.mirrors {
            let bucket = self.client.bucket(*name);
            let compare = async || {
                let mut keys = bucket.keys().collect().await.ok()?;
                keys.extend(mirror.keys().ok()?);
                keys.sort();
                keys.dedup();
                for key in &keys {
                    let state = bucket.state(key, *kind).await.ok()?.value().clone();
                    let is_empty = [State::Counter(0), State::Set(Vec::new())].contains(&state);
                    mirror
                        .get(key)
                        .ok()?
                        .map_or(is_empty, |found| found == state)
                        .then_some(())?;
                }
                Some(keys.len())
            };
            self.keys_compared += until(&format!("the mirror of {name} is equal"), compare).await?;
        }
        Ok(())
    }
}
