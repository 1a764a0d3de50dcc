//! The client: a cheap handle to the connections, the cluster map and the retry budget.

mod admin;
mod attempt;
mod builder;
mod call;
mod call_limit;
mod connections;
mod hedge;
mod map_refresh;
mod observe;
mod progress;
mod url;

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::AbortHandle;

use self::call_limit::CallLimiter;
use self::connections::Connections;
use crate::bucket::{Bucket, Bulk};
use crate::clock::Clock;
use crate::error::Error;
use crate::lock::lock;
use crate::observer::OptionalObserver;
use crate::retry::{Budget, Throttle};
use crate::routing::{ClusterMap, Latencies, NodeHealth, NodeInfo};
use crate::session::Session;
use crate::typed::Typed;
use wire::{Durability, Key, OperationId};

pub use admin::{AdminRequest, NewBucket};
pub use builder::{ClientBuilder, Tls};
pub(crate) use call::{CallOptions, CallReply, Route};

/// A client of a cluster. Clones are cheap and share all state; dropping the last one closes the
/// connections.
#[derive(Clone)]
pub struct Client {
    inner: Arc<ClientInner>,
}

/// The defaults for all operations of a client. The options of an operation override them, and they
/// override the defaults of the bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct Profile {
    timeout: Duration,
    queue_timeout: Option<Duration>,
    max_retries: u32,
    r: Option<u8>,
    w: Option<u8>,
    durability: Option<Durability>,
    requires_explicit_blind_puts: bool,
}

pub(crate) struct ClientInner {
    clock: Clock,
    connections: Arc<Connections>,
    map: RwLock<Arc<ClusterMap>>,
    health: Mutex<NodeHealth>,
    latencies: Mutex<Latencies>,
    budget: Mutex<Budget>,
    throttle: Mutex<Throttle>,
    call_limiter: CallLimiter,
    profile: Profile,
    observer: OptionalObserver,
    app_name: String,
    seeds: Vec<String>,
    /// When the map was last refreshed.
    refreshed: Mutex<Option<Duration>>,
    /// The first 128 bits of all operation ids.
    id: (u64, u64),
    sequence: AtomicU64,
    /// The task that refreshes the map.
    refresh_task: Mutex<Option<AbortHandle>>,
}

impl Client {
    /// Returns the settings for a new client.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::new()
    }

    /// Reads the settings from a URL, as [`connect_url`](Client::connect_url) does, so that more
    /// can be added.
    ///
    /// # Errors
    /// If the URL is malformed.
    pub fn builder_of_url(url: &str) -> Result<ClientBuilder, Error> {
        url::parse(url)
    }

    /// Connects to the cluster that a URL names:
    /// `starling://host:port,host:port/?ca=FILE&cert=FILE&key=FILE`. The default port is 7401. The
    /// parameters `timeout` (such as `800ms`; or `timeout_ms=800`) and `app` are optional. Special
    /// characters are escaped with `%`.
    ///
    /// # Errors
    /// If the URL is malformed, a file is unusable, and as for [`ClientBuilder::connect`].
    pub async fn connect_url(url: &str) -> Result<Self, Error> {
        url::parse(url)?.connect().await
    }

    /// Returns a handle to a bucket. Nothing is sent until it is used.
    pub fn bucket(&self, name: impl Into<String>) -> Bucket {
        Bucket::new(self.clone(), name.into())
    }

    /// Returns a handle to a bucket whose values have a Rust type, encoded as MessagePack.
    pub fn typed<T: Serialize + DeserializeOwned>(&self, bucket: impl Into<String>) -> Typed<T> {
        self.bucket(bucket).typed()
    }

    /// Starts a bulk write: many writes to any keys and buckets, each with its own result. It is
    /// not atomic.
    ///
    /// ```no_run
    /// # async fn run(client: starling::Client) {
    /// let (users, hits) = (client.bucket("users"), client.bucket("hits"));
    /// let report = client
    ///     .bulk()
    ///     .write(users.put("ada", "Ada"))
    ///     .write(hits.counter("/home").add(2))
    ///     .await;
    /// for (index, error) in report.failures() {
    ///     println!("write {index}: {error}");
    /// }
    /// # }
    /// ```
    pub fn bulk(&self) -> Bulk {
        Bulk::new()
    }

    /// Starts a session: operations that build on each other, whichever nodes answer.
    pub fn session(&self) -> Session {
        Session::new(self.clone())
    }

    /// Continues a session from its [token](Session::token), in any process.
    ///
    /// # Errors
    /// If the token is damaged. A forged token may pass here, but the nodes refuse it.
    pub fn resume(&self, token: &str) -> Result<Session, Error> {
        Session::resume(self.clone(), token)
    }

    /// Returns the cluster as this client knows it now.
    pub fn topology(&self) -> Arc<ClusterMap> {
        self.inner.map()
    }

    /// Returns the owners of a key in the order of their preference list, as this client knows them
    /// now.
    pub fn owners(&self, bucket: &str, key: impl Into<Key>) -> Vec<NodeInfo> {
        let map = self.inner.map();
        let nameless = |node| NodeInfo {
            node,
            name: String::new(),
            addresses: Vec::new(),
        };
        let owners = map.owners(bucket, &key.into());
        owners
            .iter()
            .map(|node| map.node(node).cloned().unwrap_or_else(|| nameless(node)))
            .collect()
    }

    /// Fetches the current map of the cluster. The client does this itself every ten seconds and
    /// whenever it notices a change; tests and tools may not want to wait.
    ///
    /// # Errors
    /// If no node answers.
    pub async fn refresh(&self) -> Result<(), Error> {
        self.inner.refresh(None).await
    }

    /// Closes the connections, so that the nodes need not wait for a timeout. Operations in flight
    /// fail with a lost connection; later operations of any clone fail as unreachable.
    pub async fn close(self) {
        self.inner.connections.close().await;
    }

    /// Returns a new operation id, like those of automatic retries. A program that stores the id
    /// can send the same operation again later.
    pub fn next_operation(&self) -> OperationId {
        let sequence = self.inner.sequence.fetch_add(1, Ordering::Relaxed);
        OperationId {
            client: self.inner.id,
            sequence,
        }
    }

    pub(crate) fn inner(&self) -> &Arc<ClientInner> {
        &self.inner
    }

    pub(crate) fn profile(&self) -> &Profile {
        &self.inner.profile
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("app_name", &self.inner.app_name)
            .field("cluster", &self.inner.map().cluster())
            .finish_non_exhaustive()
    }
}

impl Profile {
    /// Returns the defaults: a timeout of 5 seconds, at most 10 retries, and the buckets' own r, w
    /// and durability.
    pub fn new() -> Self {
        Self {
            timeout: Duration::from_secs(5),
            queue_timeout: None,
            max_retries: 10,
            r: None,
            w: None,
            durability: None,
            requires_explicit_blind_puts: false,
        }
    }

    /// Sets how long an operation may take, all attempts together. The time starts when the
    /// operation is first sent; waiting [in the client's queue](crate#many-operations-at-once) does
    /// not count.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets how long an operation may wait in the client's queue. By default there is no fixed
    /// limit: the operation fails only if the nodes have completed nothing for this client for as
    /// long as the operation's timeout.
    pub fn queue_timeout(mut self, timeout: Duration) -> Self {
        self.queue_timeout = Some(timeout);
        self
    }

    /// Sets how many paid retries an operation may have. 0 turns automatic retries off.
    pub fn max_retries(mut self, max_retries: u32) -> Self {
        self.max_retries = max_retries;
        self
    }

    /// Sets how many replicas must answer a read.
    pub fn r(mut self, r: u8) -> Self {
        self.r = Some(r);
        self
    }

    /// Sets how many replicas must have a write.
    pub fn w(mut self, w: u8) -> Self {
        self.w = Some(w);
        self
    }

    /// Sets how durable a write must be at each of those replicas.
    pub fn durability(mut self, durability: Durability) -> Self {
        self.durability = Some(durability);
        self
    }

    /// Refuses puts that are blind by accident, before anything is sent. A put must have a
    /// [`context`](crate::Write::context), [`only_if_current`](crate::Write::only_if_current) or an
    /// explicit [`blind`](crate::Write::blind). A forgotten context is then an error during
    /// development, not a sibling in production.
    pub fn explicit_blind_puts(mut self) -> Self {
        self.requires_explicit_blind_puts = true;
        self
    }

    pub(crate) fn default_timeout(&self) -> Duration {
        self.timeout
    }

    pub(crate) fn requires_explicit_blind_puts(&self) -> bool {
        self.requires_explicit_blind_puts
    }

    pub(crate) fn default_r(&self) -> Option<u8> {
        self.r
    }

    pub(crate) fn default_w(&self) -> Option<u8> {
        self.w
    }

    pub(crate) fn default_durability(&self) -> Option<Durability> {
        self.durability
    }
}

impl Default for Profile {
    fn default() -> Self {
        Self::new()
    }
}

impl ClientInner {
    pub(crate) fn clock(&self) -> Clock {
        self.clock
    }

    pub(crate) fn map(&self) -> Arc<ClusterMap> {
        Arc::clone(&self.map.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the map by the result of `change`.
    fn change_map(&self, change: impl FnOnce(&ClusterMap) -> ClusterMap) {
        let mut map = self.map.write().unwrap_or_else(PoisonError::into_inner);
        *map = Arc::new(change(&map));
    }

    fn health(&self) -> MutexGuard<'_, NodeHealth> {
        lock(&self.health)
    }

    fn latencies(&self) -> MutexGuard<'_, Latencies> {
        lock(&self.latencies)
    }

    fn budget(&self) -> MutexGuard<'_, Budget> {
        lock(&self.budget)
    }

    fn throttle(&self) -> MutexGuard<'_, Throttle> {
        lock(&self.throttle)
    }
}

impl Drop for ClientInner {
    fn drop(&mut self) {
        if let Some(task) = lock(&self.refresh_task).take() {
            task.abort();
        }
    }
}
