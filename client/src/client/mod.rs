//! The client: the handle from which a program reaches buckets, sessions and the cluster itself.

mod access;
mod admin;
mod backup;
mod buckets;
mod builder;
mod index_creation;
mod index_survey;
mod indexes;
mod quorums;
mod shapes;
mod url;

use std::fmt;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::bucket::documents::Documents;
use crate::bucket::strong::StrongBucket;
use crate::bucket::typed::Typed;
use crate::bucket::{Bucket, Session};
use crate::call::ClientCore;
use crate::error::{Error, ErrorKind};
use crate::key_target::SessionState;
use crate::operations::Bulk;
use crate::routing::{ClusterMap, NodeInfo};
use wire::{ForeignNode, Key, OperationId};

pub use admin::AdminRequest;
pub use buckets::{BucketSize, BucketTtl, NewBucket};
pub use builder::{ClientBuilder, Tls};
pub use index_creation::IndexCreation;
pub use index_survey::IndexSurvey;
pub use indexes::NewIndex;

/// A client of a cluster. Clones are cheap and share all state; dropping the last one closes the
/// connections.
#[derive(Clone)]
pub struct Client {
    core: Arc<ClientCore>,
    tls: Arc<Tls>,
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
    /// parameters `timeout` (such as `800ms`; or `timeout_ms=800`), `app`, `region`, `zone` and
    /// `failover` are optional.
    /// Special characters are escaped with `%`.
    ///
    /// # Errors
    /// If the URL is malformed, a file is unusable, and as for [`ClientBuilder::connect`].
    pub async fn connect_url(url: &str) -> Result<Self, Error> {
        url::parse(url)?.connect().await
    }

    /// Returns a clone whose operations are background work. Nodes give them the time that live
    /// traffic leaves, and always a small share. Their guarantees are the same.
    ///
    /// Access rules and quotas apply as usual. A node may hold a background request back for half
    /// of an attempt's timeout, so give a job a generous timeout. Leases are never held back.
    ///
    /// ```no_run
    /// # async fn run(client: starling::Client) -> Result<(), starling::Error> {
    /// let reports = client.background().bucket("reports");
    /// reports.delete("2019").await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn background(&self) -> Self {
        Self {
            core: self.core.background(),
            tls: Arc::clone(&self.tls),
        }
    }

    /// Returns a clone that reads and writes keys even if the client names no
    /// [region](ClientBuilder::region) and its seeds lie in several. The clone uses the region of
    /// the seed that has answered. That suits a job that relies on no earlier write of its own,
    /// such as a backup.
    #[must_use]
    pub fn in_any_region(&self) -> Self {
        Self {
            core: self.core.in_any_region(),
            tls: Arc::clone(&self.tls),
        }
    }

    /// Returns a handle to a bucket. Nothing is sent until it is used.
    pub fn bucket(&self, name: impl Into<String>) -> Bucket {
        Bucket::new(Arc::clone(&self.core), name.into())
    }

    /// Returns a handle to a bucket of strong keys and leases ([`NewBucket::strong`]).
    pub fn strong(&self, name: impl Into<String>) -> StrongBucket {
        StrongBucket::new(self.bucket(name))
    }

    /// Returns a handle to a bucket whose values have a Rust type, encoded as MessagePack.
    pub fn typed<T: Serialize + DeserializeOwned>(&self, bucket: impl Into<String>) -> Typed<T> {
        self.bucket(bucket).typed()
    }

    /// Returns a handle to a bucket of maps that are read and written as the struct `T`.
    pub fn documents<T: Serialize + DeserializeOwned + 'static>(
        &self,
        bucket: impl Into<String>,
    ) -> Documents<T> {
        self.bucket(bucket).documents()
    }

    /// Starts a bulk write: many independent writes to any keys and buckets, each with a separate
    /// result. A bulk write is not atomic.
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
        Session(SessionState::new(Arc::clone(&self.core)))
    }

    /// Continues a session from its [token](Session::token), in any process.
    ///
    /// # Errors
    /// If the token is damaged. A forged token may pass here, but the nodes refuse it.
    pub fn resume(&self, token: &str) -> Result<Session, Error> {
        SessionState::resume(Arc::clone(&self.core), token).map(Session)
    }

    /// Returns the cluster as this client knows it now.
    pub fn topology(&self) -> Arc<ClusterMap> {
        self.core.map()
    }

    /// Returns the owners of a key in the order of their preference list, as this client knows them
    /// now.
    pub fn owners(&self, bucket: &str, key: impl Into<Key>) -> Vec<NodeInfo> {
        let map = self.core.map();
        if map.is_placeholder() {
            return Vec::new();
        }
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
        self.core.refresh(None).await
    }

    /// Checks that a node answers, and refreshes the map of the cluster if it has changed. This
    /// usually costs a few bytes, so it suits a readiness check.
    ///
    /// # Errors
    /// If no node answers.
    pub async fn ping(&self) -> Result<(), Error> {
        self.core.check_map().await
    }

    /// Asks the seeds that are not members for their [forming](ClusterMap::forming), and returns
    /// those that belong to another one. Waits up to a second for seeds that are down.
    #[doc(hidden)]
    pub async fn foreign_seeds(&self) -> Vec<ForeignNode> {
        self.core.foreign_seeds().await
    }

    /// Waits for the release of dropped leases, and closes the connections of all clones.
    /// Operations in flight fail, and later ones fail at once as `Unreachable`. Neither error is
    /// retryable.
    pub async fn close(self) {
        self.core.close().await;
    }

    /// Returns a new operation id, like those of automatic retries. A program that stores the id
    /// can send the same operation again later.
    pub fn next_operation(&self) -> OperationId {
        self.core.next_operation()
    }

    /// Reloads the certificate files for new connections, and returns whether the files have
    /// changed. Call this regularly in a program that outlives its certificate. This function does
    /// blocking file I/O.
    ///
    /// # Errors
    /// If the files are unusable, or name another client. The previous certificates stay in use.
    pub fn reload_certificates(&self) -> Result<bool, Error> {
        let unusable = |error: &dyn fmt::Display| {
            let message = format!("{error}; the previous certificates stay in use");
            Error::local(ErrorKind::Setup, message)
        };
        let identity = self.tls.identity().map_err(|error| unusable(&error))?;
        let roots = self.tls.roots().map_err(|error| unusable(&error))?;
        self.core
            .renew(identity, roots)
            .map_err(|error| unusable(&error))
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.core.fmt(f)
    }
}
