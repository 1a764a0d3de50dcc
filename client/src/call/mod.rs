//! Runs calls: the state that all handles of a client share, and the way of a request to a node.
//! The machine in [`wire::call`] takes the decisions.
//!
//! ```text
//!   observe ──> run: order the nodes, wait for admission ──> round ──> attempt ──> connections
//!                ^                                                        │
//!                └───────────────── retry, after a failure ───────────────┘
//! ```

mod attempt;
mod cause;
mod connections;
mod departure;
mod find;
mod find_within;
mod lanes;
mod lifecycle;
mod map_refresh;
mod observe;
mod own_operations;
mod ping;
mod poll;
mod profile;
mod progress;
mod read_many;
mod request;
mod round;
mod run;
mod seed_regions;
mod seeds;
mod shapes;
mod turns;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::admission::Admission;
use crate::clock::{self, Clock};
use crate::error::{Error, ErrorKind};
use crate::lock::lock;
use crate::notice::{DocumentProblem, Notice, NoticeListener};
use crate::observer::OptionalObserver;
use crate::operation_id::FIRST_SEQUENCE;
use crate::routing::ClusterMap;
use connections::Connections;
use lifecycle::Phase;
use own_operations::OwnOperations;
use poll::PollPools;
use ring::{Region, Zone};
use transport::{EndpointConfig, Identity, TransportError, TrustRoots};
use wire::call::{Budget, Ranking};
use wire::{Finished, OperationId};

pub(crate) use own_operations::OwnOperation;
pub(crate) use poll::PollPool;
pub use profile::Profile;
pub(crate) use run::{CallOptions, CallReply, Route};
pub(crate) use turns::Turn;

type ReportedProblems = BTreeMap<&'static str, Vec<DocumentProblem>>;

/// Runs the calls of a client and of its clones, buckets and sessions, either as live traffic or as
/// background work.
pub(crate) struct ClientCore {
    shared: Arc<SharedCore>,
    /// Only in a core that was derived from another: the core that the client's tasks belong to.
    original: Option<Arc<Self>>,
    is_background: bool,
    /// Whether keys may be read and written although the seeds lie in several regions.
    accepts_any_region: bool,
    /// Whether a write must fit the shape of its bucket.
    applies_shapes: bool,
}

/// The state that live traffic and background work share.
pub(crate) struct SharedCore {
    clock: Clock,
    /// What new connections use.
    config: Mutex<EndpointConfig>,
    connections: Arc<Connections>,
    poll_pools: PollPools,
    map: RwLock<Arc<ClusterMap>>,
    ranking: Mutex<Ranking>,
    /// Wakes waiting calls when a node falls silent, is gone, or answers again.
    news: watch::Sender<()>,
    /// For live traffic and for background work, so that neither queues behind the other.
    admission: [Admission; 2],
    budget: [Mutex<Budget>; 2],
    profile: Profile,
    observer: OptionalObserver,
    pub(crate) listener: NoticeListener,
    /// The types of documents that were checked, each with the problems that were reported.
    pub(crate) document_types: Mutex<ReportedProblems>,
    app_name: String,
    place: Place,
    seeds: Vec<String>,
    /// Set if the client names no region, and its seeds lie in several.
    region_refusal: OnceLock<Error>,
    /// When the map was last refreshed. Locked during a refresh.
    refreshed: tokio::sync::Mutex<Option<Duration>>,
    /// The digest that a node gave for the present map, and when the map was fetched.
    map_digest: Mutex<Option<(u64, Duration)>>,
    /// Decides which node this client asks for the map first.
    spread: u64,
    /// The first 128 bits of the operation ids that programs can get.
    id: (u64, u64),
    sequence: AtomicU64,
    own_operations: OwnOperations,
    /// The task that refreshes the map.
    refresh_task: Mutex<Option<AbortHandle>>,
    runtime: Handle,
    phase: watch::Sender<Phase>,
    /// Each cleanup task holds this lock for reading.
    cleanups: Arc<tokio::sync::RwLock<()>>,
    turns: turns::Turns,
    shapes: shapes::KnownShapes,
}

/// Which owners a client asks.
pub(crate) struct Place {
    /// The region whose owners are asked. `None` for that of the seed.
    pub(crate) region: Option<Region>,
    /// The zone whose owners are asked first.
    pub(crate) zone: Option<Zone>,
    /// Whether it may ask those of other regions.
    pub(crate) fails_over: bool,
}

impl ClientCore {
    /// Creates a client that knows no cluster yet.
    pub(crate) fn new(
        config: &EndpointConfig,
        seeds: Vec<String>,
        app_name: String,
        place: Place,
        profile: Profile,
        observer: OptionalObserver,
        listener: NoticeListener,
    ) -> Result<Arc<Self>, Error> {
        let runtime = Handle::try_current()
            .map_err(|error| Error::local(ErrorKind::Setup, error.to_string()))?;
        let connections = Connections::new(config, runtime.clone());
        let connections =
            connections.map_err(|error| Error::local(ErrorKind::Setup, error.to_string()))?;
        let connections = Arc::new(connections);
        let map = ClusterMap::placeholder()
            .map_err(|error| Error::local(ErrorKind::Setup, error.to_string()))?;
        let id = clock::random_client_id().map_err(|error| {
            let message = format!("the operating system could not provide random numbers: {error}");
            Error::local(ErrorKind::Setup, message)
        })?;
        let clock = Clock::new();
        let shared = Arc::new(SharedCore {
            clock,
            config: Mutex::new(config.clone()),
            connections,
            poll_pools: PollPools::new(config),
            map: RwLock::new(Arc::new(map)),
            ranking: Mutex::new(Ranking::default()),
            news: watch::Sender::new(()),
            admission: [clock; 2].map(Admission::new),
            budget: [clock.now(); 2].map(Budget::new).map(Mutex::new),
            profile,
            observer,
            listener,
            document_types: Mutex::default(),
            app_name,
            place,
            seeds,
            region_refusal: OnceLock::new(),
            refreshed: tokio::sync::Mutex::new(None),
            map_digest: Mutex::default(),
            spread: fastrand::u64(..),
            id,
            sequence: AtomicU64::new(FIRST_SEQUENCE),
            own_operations: OwnOperations::new((id.0, !id.1)),
            refresh_task: Mutex::new(None),
            runtime,
            phase: watch::Sender::new(Phase::Connecting(None)),
            cleanups: Arc::default(),
            turns: Mutex::default(),
            shapes: Mutex::default(),
        });
        Ok(Arc::new(Self {
            shared,
            original: None,
            is_background: false,
            accepts_any_region: false,
            applies_shapes: false,
        }))
    }

    /// Returns a core of the same client whose calls are background work.
    pub(crate) fn background(self: &Arc<Self>) -> Arc<Self> {
        Arc::new(Self {
            is_background: true,
            ..self.derived()
        })
    }

    /// Returns a core of the same client that uses the region of whichever seed has answered.
    pub(crate) fn in_any_region(self: &Arc<Self>) -> Arc<Self> {
        Arc::new(Self {
            accepts_any_region: true,
            ..self.derived()
        })
    }

    fn derived(self: &Arc<Self>) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            original: Some(Arc::clone(self.original())),
            ..**self
        }
    }

    fn original(self: &Arc<Self>) -> &Arc<Self> {
        self.original.as_ref().unwrap_or(self)
    }

    fn is_background(&self) -> bool {
        self.is_background
    }

    fn admission(&self) -> &Admission {
        &self.admission[usize::from(self.is_background())]
    }

    /// Uses these certificates for new connections. Returns whether they are other ones.
    pub(crate) fn renew(
        &self,
        identity: Option<Identity>,
        roots: TrustRoots,
    ) -> Result<bool, TransportError> {
        let mut config = lock(&self.config);
        if config.identity == identity && config.roots == roots {
            return Ok(false);
        }
        let renewed = EndpointConfig {
            identity,
            roots,
            ..config.clone()
        };
        self.connections.renew(&renewed)?;
        self.poll_pools.renew(&renewed)?;
        *config = renewed;
        Ok(true)
    }

    pub(crate) fn next_operation(&self) -> OperationId {
        OperationId {
            client: self.id,
            sequence: self.sequence.fetch_add(1, Ordering::Relaxed),
        }
    }

    /// Begins a write for which the program has given no id.
    pub(crate) fn begin_own_operation(&self) -> OwnOperation<'_> {
        self.own_operations.begin()
    }

    /// Returns which writes without a program's id are finished.
    pub(crate) fn finished(&self) -> Finished {
        self.own_operations.finished()
    }

    /// Returns whether it turns to other regions when its own one fails.
    pub(crate) fn fails_over(&self) -> bool {
        self.place.fails_over
    }

    pub(crate) fn profile(&self) -> &Profile {
        &self.profile
    }

    pub(crate) fn clock(&self) -> Clock {
        self.clock
    }

    pub(crate) fn map(&self) -> Arc<ClusterMap> {
        Arc::clone(&self.map.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the map with the result of `change`, and reports if that moves the client.
    pub(crate) fn change_map(&self, change: impl FnOnce(&ClusterMap) -> ClusterMap) {
        let mut map = self.map.write().unwrap_or_else(PoisonError::into_inner);
        *lock(&self.map_digest) = None;
        let after = Arc::new(change(&map));
        let before = std::mem::replace(&mut *map, Arc::clone(&after));
        drop(map);
        if let (Some(old), Some(new)) = (before.forming(), after.forming())
            && old != new
        {
            self.listener.report(&Notice::FormedAgain { old, new });
        }
        if before.serving_region() != after.serving_region()
            && let Some(notice) = other_region(&after)
        {
            self.listener.report(&notice);
        }
    }

    /// Removes a dropped bucket from the map, so that no call waits for the nodes to learn of it.
    pub(crate) fn forget_bucket(&self, name: &str) {
        self.change_map(|map| map.without_bucket(name));
    }

    fn ranking(&self) -> MutexGuard<'_, Ranking> {
        lock(&self.ranking)
    }

    fn budget(&self) -> MutexGuard<'_, Budget> {
        lock(&self.budget[usize::from(self.is_background())])
    }
}

/// Uses the name under which programs know it.
impl fmt::Debug for ClientCore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("app_name", &self.app_name)
            .field("cluster", &self.map().cluster())
            .finish_non_exhaustive()
    }
}

impl Deref for ClientCore {
    type Target = SharedCore;

    fn deref(&self) -> &SharedCore {
        &self.shared
    }
}

impl Drop for SharedCore {
    fn drop(&mut self) {
        if let Some(task) = lock(&self.refresh_task).take() {
            task.abort();
        }
    }
}

/// Returns a notice if the requests of a client go to another region than its own.
fn other_region(map: &ClusterMap) -> Option<Notice> {
    (map.serving_region() != map.home()).then(|| Notice::OtherRegion {
        home: map.home().clone(),
        serving: map.serving_region().clone(),
    })
}
