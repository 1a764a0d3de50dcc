//! Clients that use a real cluster during faults and record what they do, and the check of their
//! records afterwards ([`crate::history`]).
//!
//! ```text
//!   Session 0 ..  --\                          /--> HistorySummary: numbers of operations
//!   Session 1 ..  ----> Shared (one Recorder) ----> HistoryCheck: violations
//!   Session n ..  --/                          \--> failures, by kind
//! ```

mod bank;
mod history_check;
mod registers;
mod session;
mod summary;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;

pub use bank::Bank;
pub use history_check::{HistoryCheck, check_history};
pub use registers::Registers;
pub use session::Session;
pub use summary::HistorySummary;

use crate::cluster::{Cluster, until};
use crate::history::{Quorums, Recorder};
use starling::transport::Limits;
use starling::{Client, Error, ErrorKind, Kind, Profile, Scope};

/// The state that all sessions share.
#[derive(Debug, Default)]
pub struct Shared {
    /// The record of all operations.
    pub recorder: Recorder,
    prefix: String,
    /// Whether sessions in several regions use local quorums, so that reads may miss writes.
    pub spans_regions: bool,
    is_over: AtomicBool,
    attempts: watch::Sender<usize>,
    failures: Mutex<BTreeMap<String, Failures>>,
    refused_retries: AtomicUsize,
}

impl Shared {
    /// Creates the state for sessions whose keys begin with `prefix`. Each history needs a new
    /// prefix, because its keys must be unused.
    pub fn new(prefix: &str) -> Self {
        Self {
            prefix: prefix.to_owned(),
            ..Self::default()
        }
    }

    /// Counts an operation that has ended, whatever its outcome.
    pub fn count_attempt(&self) {
        self.attempts.send_modify(|attempts| *attempts += 1);
    }

    /// Waits until the sessions have ended `count` more operations, or until `timeout`: while all
    /// nodes are down, hardly any operation ends.
    pub async fn attempts_more(&self, count: usize, timeout: Duration) {
        let mut attempts = self.attempts.subscribe();
        let enough = *attempts.borrow() + count;
        // Both the count and the timeout are fine, and the sender lives as long as `self`.
        let reached = attempts.wait_for(|attempts| *attempts >= enough);
        drop(tokio::time::timeout(timeout, reached).await);
    }

    /// Tells the sessions to stop after their current operation.
    pub fn stop(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    /// Returns whether the sessions have been told to stop.
    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Returns how many operations with unknown outcome were refused for good when they were
    /// retried.
    pub fn refused_retries(&self) -> usize {
        self.refused_retries.load(Ordering::Relaxed)
    }

    /// Returns how many operations failed with each kind of error, with an example of each.
    pub fn failures(&self) -> String {
        let failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        let line = |(kind, Failures { count, example }): (&String, &Failures)| {
            format!("  {count:5} {kind}, for example: {example}\n")
        };
        failures.iter().map(line).collect()
    }

    /// Counts a failed operation.
    pub fn note(&self, error: &Error) {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        let kind = format!("{:?}", error.kind());
        let entry = failures.entry(kind).or_insert_with(|| Failures {
            count: 0,
            example: error.to_string(),
        });
        entry.count += 1;
    }
}

/// The failures of one kind.
#[derive(Debug)]
struct Failures {
    count: usize,
    example: String,
}

/// Returns the kind of one of the [`BUCKETS`].
pub fn kind_of(bucket: &str) -> Kind {
    let found = BUCKETS.iter().find(|(name, _)| *name == bucket);
    found.map_or(Kind::Value, |(_, kind)| *kind)
}

/// Creates a bucket and waits until every node knows it. Otherwise the only node that knows it
/// could be the one that is frozen or cut off.
///
/// # Errors
/// If the bucket is refused, or a node does not know it in time.
pub async fn make_bucket(
    cluster: &Cluster,
    client: &Client,
    name: &str,
    kind: Kind,
) -> anyhow::Result<()> {
    client.create_bucket(name).kind(kind).await?;
    for node in cluster.nodes() {
        let known = until("the node knows the bucket", || async {
            let answer = client.inspect(name, "any").on_node(node.id()).await;
            let error = answer.err().map(|error| error.kind());
            // A node that does not own the key still knows the bucket.
            matches!(error, None | Some(ErrorKind::NotOwner)).then_some(())
        });
        known.await?;
    }
    Ok(())
}

/// Connects two clients for a session: one that retries by itself, and one that sends every
/// operation once. Both have short timeouts for nodes that do not answer, because killed and
/// disconnected nodes do not close their connections.
///
/// # Errors
/// If no node answers.
pub async fn clients(cluster: &Cluster) -> anyhow::Result<[Client; 2]> {
    clients_in(cluster, None, Scope::Local).await
}

/// Does the same with the seeds of one region, and a scope.
///
/// # Errors
/// If no node answers.
pub async fn clients_in(
    cluster: &Cluster,
    region: Option<&str>,
    scope: Scope,
) -> anyhow::Result<[Client; 2]> {
    let limits = Limits {
        connect_timeout: Duration::from_millis(500),
        idle_timeout: Duration::from_millis(1_000),
        keep_alive: Duration::from_millis(200),
        ..Limits::default()
    };
    // On a busy machine, a handshake can take longer than that timeout.
    let client = |profile: Profile| {
        let profile = profile.scope(scope).timeout(Duration::from_secs(2));
        crate::cluster::until("a client connects", move || {
            let builder = cluster.client_builder_in(region).limits(limits);
            let builder = builder.default_profile(profile.clone());
            async move { builder.connect().await.ok() }
        })
    };
    Ok([
        client(Profile::new()).await?,
        client(Profile::new().max_retries(0)).await?,
    ])
}

/// The buckets that sessions use.
pub const BUCKETS: &[(&str, Kind)] = &[
    (VALUES, Kind::Value),
    (COUNTS, Kind::Counter),
    (SETS, Kind::Set),
];
const VALUES: &str = "values";
const COUNTS: &str = "counts";
const SETS: &str = "sets";

/// The default quorums of buckets with three owners.
pub const QUORUMS: Quorums = Quorums { n: 3, r: 2, w: 2 };

/// The same counted over the owners in two regions.
const QUORUMS_ACROSS_REGIONS: Quorums = Quorums { n: 6, ..QUORUMS };
