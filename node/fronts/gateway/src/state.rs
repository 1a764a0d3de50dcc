//! What all requests share.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use crate::monitor::Monitor;
use crate::secrets::Link;
use listener::{Credentials, Readiness};
use starling::{BucketProperties, Client};
use views::bucket::BucketView;
use views::clock::Stopwatch;

/// How a gateway behaves.
#[derive(Debug, Default)]
pub struct Settings {
    /// Whether it refuses every change.
    pub is_read_only: bool,
    /// The names under which it is reached, beside `localhost` and any IP address.
    pub hosts: Vec<String>,
    /// A path such as `/starling`, below which it serves everything too.
    pub base_path: Option<String>,
    /// The bytes of requests and answers that all connections may hold, if not the default.
    pub client_memory: Option<usize>,
    /// The controls of a demo.
    pub demo: Option<Demo>,
}

/// Lets the dashboard of a demo change its cluster.
#[derive(Debug)]
pub struct Demo {
    /// Takes the controls that are pressed.
    pub controls: mpsc::Sender<Pressed>,
    /// Whether the demo keeps its cluster busy.
    pub has_load: Arc<AtomicBool>,
}

/// A control, and the channel for its result.
pub type Pressed = (Control, oneshot::Sender<anyhow::Result<()>>);

/// A change of the nodes of a demo.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Control {
    /// Kills the node with this name.
    Kill(String),
    /// Starts it again.
    Start(String),
    /// Starts a new node, and gives it a share of the data.
    Add,
}

#[derive(Debug)]
pub(crate) struct Gateway {
    pub(crate) client: Client,
    pub(crate) settings: Settings,
    pub(crate) uses_tls: bool,
    pub(crate) credentials: Credentials,
    pub(crate) link: Link,
    pub(crate) monitor: Monitor,
    pub(crate) watches: Arc<Semaphore>,
    /// For the requests that wait for a lease.
    pub(crate) waiters: Semaphore,
    /// The buckets whose keys it may write and not read, and when a node last said so.
    pub(crate) write_only: Mutex<BTreeMap<String, Stopwatch>>,
    pub(crate) readiness: Readiness,
    pub(crate) is_stopping: watch::Sender<bool>,
}

pub(crate) type Shared = axum::extract::State<Arc<Gateway>>;

impl Gateway {
    /// Returns the properties of a bucket, also of one that is newer than the client's map.
    pub(crate) async fn bucket(&self, name: &str) -> Result<BucketProperties, starling::Error> {
        if let Some(known) = self.client.topology().bucket(name) {
            return Ok(known.clone());
        }
        let details = self.client.bucket_details(name).await?;
        self.client.refresh().await.map(|()| details.properties)
    }

    /// Completes when the gateway begins to stop.
    pub(crate) fn stopping(&self) -> impl Future<Output = ()> + use<> {
        let mut is_stopping = self.is_stopping.subscribe();
        async move {
            is_stopping
                .wait_for(|is_stopping| *is_stopping)
                .await
                .map(drop)
                .unwrap_or_default();
        }
    }

    /// Returns the buckets on which the gateway has a right.
    pub(crate) async fn buckets(&self) -> Result<Vec<BucketView>, starling::Error> {
        self.client.refresh().await?;
        let buckets = self.client.topology().buckets().cloned().collect();
        BucketView::load(&self.client, buckets).await
    }
}
