//! The kinds of requests. Each has a client and a bucket of its own, so that it has to notice a
//! dead node by itself.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use self::RequestKind::{
    Create, Find, Get, IdleWatch, Increment, Lease, Listing, Put, Refused, Scan, Strong, Update,
    Watch,
};
use crate::cluster::Cluster;
use starling::{Client, ErrorKind, Event, Key, Kind};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    Get,
    Find,
    Put,
    Scan,
    Listing,
    /// An increment that returns its value, as `INCR` does.
    Increment,
    Create,
    Update,
    Refused,
    Strong,
    Lease,
    /// A put, until the watch of the same client shows it.
    Watch,
    /// The same with the watch of a client that sends no requests.
    IdleWatch,
}

/// A row of the table: its title, and the kinds whose slowest request it shows.
pub type Row = (&'static str, &'static [RequestKind]);

pub const ROWS: [Row; 8] = [
    ("conditional write", &[Increment, Create, Update]),
    ("conditional write that is refused", &[Refused]),
    ("get, find, plain write", &[Get, Find, Put]),
    ("scan, listing", &[Scan, Listing]),
    ("strong write", &[Strong]),
    ("acquiring a lease", &[Lease]),
    ("put and its event in a watch", &[Watch]),
    ("the same, if the client only watches", &[IdleWatch]),
];

pub struct Workload {
    pub kind: RequestKind,
    client: Client,
    bucket: String,
    /// Partition keys whose first owners take turns.
    keys: Vec<String>,
    awaited: Arc<AwaitedEvents>,
    /// Ends the watch when it is dropped.
    watching: JoinSet<anyhow::Result<()>>,
}

#[derive(Default)]
struct AwaitedEvents(Mutex<HashMap<Key, oneshot::Sender<()>>>);

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Ticket {
    title: String,
    revision: usize,
}

impl Workload {
    /// Creates and fills a bucket. `round` tells it from those of earlier faults.
    pub async fn prepare(cluster: &Cluster, kind: RequestKind, round: u8) -> anyhow::Result<Self> {
        let client = cluster.client().await?;
        let bucket = format!("{kind:?}-{round}").to_lowercase();
        let create = client.create_bucket(&bucket);
        match kind {
            Strong | Lease => create.strong().await?,
            Find | Create | Update => create.kind(Kind::Map).await?,
            Increment => create.kind(Kind::Counter).await?,
            Get | Put | Scan | Listing | Refused | Watch | IdleWatch => create.await?,
        };
        if kind == Find {
            client.create_index(&bucket, "title").await?;
        }
        let mut workload = Self {
            kind,
            keys: keys_of_each_node(&client, &bucket)?,
            client,
            bucket,
            awaited: Arc::default(),
            watching: JoinSet::new(),
        };
        for key in &workload.keys {
            workload.fill(key).await?;
        }
        match kind {
            Watch => workload.watch(workload.client.clone()).await?,
            IdleWatch => workload.watch(cluster.client().await?).await?,
            _ => {}
        }
        Ok(workload)
    }

    async fn fill(&self, key: &str) -> anyhow::Result<()> {
        let bucket = self.client.bucket(&self.bucket);
        match self.kind {
            Get | Scan | Listing | Refused => _ = bucket.put(key, "old").await?,
            Find | Update => _ = bucket.documents().create(key, Ticket::new(key)).await?,
            Strong | Lease => _ = self.client.strong(&self.bucket).put(key, "old").await?,
            Put | Increment | Create | Watch | IdleWatch => {}
        }
        Ok(())
    }

    async fn watch(&mut self, client: Client) -> anyhow::Result<()> {
        let mut watch = client.bucket(&self.bucket).watch();
        while !watch.is_caught_up() {
            watch.try_next().await?;
        }
        let awaited = Arc::clone(&self.awaited);
        self.watching.spawn(async move {
            while let Some(changes) = watch.try_next().await? {
                for event in changes.into_events() {
                    if let Event::Changed { key, .. } = event
                        && let Some(waiter) = awaited.lock().remove(&key)
                    {
                        waiter.send(()).ok();
                    }
                }
            }
            Ok(())
        });
        Ok(())
    }

    /// Sends one request, and checks its answer.
    pub async fn send(&self, number: usize) -> anyhow::Result<()> {
        let (bucket, strong) = (
            self.client.bucket(&self.bucket),
            self.client.strong(&self.bucket),
        );
        let tickets = bucket.documents::<Ticket>();
        let key = self.keys[number % self.keys.len()].as_str();
        let new_key = Key::new(key, number.to_string());
        match self.kind {
            Get => ensure!(bucket.get(key).await?.siblings().len() == 1),
            Find => ensure!(tickets.find("title").eq(key).collect().await?.len() == 1),
            Put => _ = bucket.put(new_key, "new").await?,
            Scan => ensure!(bucket.scan(key).collect().await?.len() == 1),
            Listing => {
                let key = Key::from(key);
                let partition = partition_of(&self.client, &self.bucket, &key);
                let listing = bucket.keys().partition(partition.try_into()?);
                ensure!(listing.collect().await?.contains(&key));
            }
            Increment => _ = bucket.counter(key).add(1).return_value().await?,
            Create => _ = tickets.create(new_key, Ticket::new(key)).await?,
            Update => _ = tickets.update(key, move |it| it.revision = number).await?,
            Refused => {
                let refusal = bucket.put(key, "new").only_if_unchanged().await.err();
                let refusal = refusal.context("the write was not refused")?;
                ensure!(refusal.kind() == ErrorKind::NotCurrent, refusal);
            }
            Strong => _ = strong.put(key, "new").await?,
            Lease => {
                let lease = strong.lease(new_key).ttl(Duration::from_secs(3_600));
                ensure!(lease.detached(PATIENCE).await?.is_some());
            }
            Watch | IdleWatch => {
                let (waiter, event) = oneshot::channel();
                self.awaited.lock().insert(new_key.clone(), waiter);
                bucket.put(new_key, "new").await?;
                tokio::time::timeout(PATIENCE, event).await??;
            }
        }
        Ok(())
    }

    /// Closes the client. Returns the sum of the counters, if this kind increments any.
    pub async fn finish(&self) -> anyhow::Result<Option<usize>> {
        let mut total = None;
        for key in self.keys.iter().filter(|_| self.kind == Increment) {
            let counter = self.client.bucket(&self.bucket).counter(key);
            *total.get_or_insert(0) += usize::try_from(counter.read().r(3).await?.value())?;
        }
        self.client.clone().close().await;
        Ok(total)
    }
}

impl AwaitedEvents {
    fn lock(&self) -> MutexGuard<'_, HashMap<Key, oneshot::Sender<()>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Ticket {
    fn new(title: &str) -> Self {
        let title = title.to_owned();
        Self { title, revision: 0 }
    }
}

/// Makes a conditional write in every partition, so that each has a proposer.
pub async fn activate_all_partitions(cluster: &Cluster, round: u8) -> anyhow::Result<()> {
    let (client, name) = (cluster.client().await?, format!("active-{round}"));
    client.create_bucket(&name).await?;
    let (bucket, mut active) = (client.bucket(&name), HashSet::new());
    let keys = (0_u64..).map(|number| Key::from(number.to_string()));
    let keys = keys.filter(|key| active.insert(partition_of(&client, &name, key)));
    let keys = keys.take(client.topology().partitions().try_into()?);
    let create = |key| bucket.put(key, "x").only_if_unchanged().into_future();
    let created = stream::iter(keys).map(create).buffer_unordered(32);
    created.try_for_each(async |_| Ok(())).await?;
    client.close().await;
    Ok(())
}

fn partition_of(client: &Client, bucket: &str, key: &Key) -> u64 {
    let map = client.topology();
    map.token(bucket, key) >> (64 - map.partitions().ilog2())
}

fn keys_of_each_node(client: &Client, bucket: &str) -> anyhow::Result<Vec<String>> {
    let nodes = Vec::from_iter(client.topology().nodes().map(|info| info.node));
    let mut candidates = (0..100_000).map(|number| format!("key-{number}"));
    let keys = nodes.iter().cycle().take(KEYS).map(|&node| {
        let key = candidates.find(|key| client.owners(bucket, key)[0].node == node);
        key.context("a node is the first owner of no key")
    });
    keys.collect()
}

/// Each key is then used every three seconds, so that two updates of one key hardly overlap.
const KEYS: usize = 30;
const PATIENCE: Duration = Duration::from_secs(20);
