//! Opens what a node needs before it can run: its certificate, data directory, store and ports.
//! Each is opened only if the one before it is valid, so a wrong configuration changes nothing.

use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::Arc;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::TcpListener;

use super::certificates::Certified;
use super::error::StartError;
use super::older_members;
use crate::commit::SharedStore;
use crate::config::{Config, EngineKind, StorageSection};
use crate::{cluster_file, commit};
use protocol::cluster::Hello;
use protocol::control::StoredState;
use protocol::storage::{KeyRange, Table};
use protocol::vnode::{forget_votes, mark_all_catching_up, mark_all_restored};
use protocol::vnode_manager::Past;
use ring::NodeId;
use store::{DataDirectory, Engine, LastShutdown, MemoryEngine, StoreError};
use transport::{Endpoint, EndpointConfig};
use wire::Durability;

/// Everything that a node opens before its threads start.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) config: Config,
    pub(super) here: Hello,
    pub(super) endpoint: EndpointConfig,
    pub(super) directory: DataDirectory,
    pub(super) last: LastShutdown,
    pub(super) store: SharedStore,
    pub(super) stored: Option<StoredState>,
    /// The node has neither a cluster nor data.
    pub(super) is_empty: bool,
    /// The timestamps that the node stored before it restarted.
    pub(super) past: Past,
    /// The random seed for the nonces of actors, and for jitter.
    pub(super) seed: u64,
    /// The bytes of the disk that stay free.
    pub(super) reserve: u64,
}

impl Opened {
    /// Opens everything that the configuration names. `memory` is used if the store is in memory.
    pub(super) fn new(config: Config, memory: Arc<MemoryEngine>) -> Result<Self, StartError> {
        let Certified { owner, endpoint } = Certified::read(&config)?;
        has_engine(&config)?;
        raise_file_limit()?;
        let here = Hello {
            cluster: owner.cluster,
            node: owner.node,
            instance: random()?,
        };
        older_members::check(&config, owner, here, &endpoint)?;
        let opened = DataDirectory::open(&config.node.data_dir, owner);
        let (directory, last) = opened.map_err(StartError::Directory)?;
        let mut stored = read_state(&directory, here)?;
        let storage = config.storage.for_machine(directory.path());
        let (store, last) = match config.storage.engine {
            EngineKind::Memory => (SharedStore::fixed(memory), last),
            EngineKind::Rocksdb => open_rocksdb(&storage, &directory, last)?,
        };
        tracing::info!(last_shutdown = ?last, "the store is open");
        let engine = store.borrow();
        // The recovery of the vnodes treats everything in the store as durable.
        engine
            .barrier(Durability::Synced)
            .map_err(|error| failed(&directory, error))?;
        let past = commit::past(&*engine).map_err(StartError::Read)?;
        let is_empty = stored.is_none() && !has_rows(&*engine)?;
        let seed = random()?;
        if last == LastShutdown::Restored {
            for mark in [forget_votes, mark_all_restored] {
                let markers = mark(&*engine).map_err(StartError::Read)?;
                engine.write(&markers).map_err(StartError::Store)?;
            }
            if let Some(stored) = &mut stored {
                cluster_file::forget_votes(directory.path(), stored)
                    .map_err(|reason| StartError::cluster_state(directory.path(), &reason))?;
            }
        }
        if last.may_have_lost_wal() {
            mark_catching_up(&*engine)?;
        }
        directory.mark_begun().map_err(StartError::Directory)?;
        drop(engine);
        Ok(Self {
            config,
            reserve: storage.reserve.bytes() as u64,
            here,
            endpoint,
            directory,
            last,
            store,
            stored,
            is_empty,
            past,
            seed,
        })
    }

    /// Returns the node.
    pub(super) fn node(&self) -> NodeId {
        self.here.node
    }
}

/// Reads the stored state, and raises a retired format. Only this file records the format, so it is
/// written before the store is opened: an earlier version must refuse what this one has touched.
fn read_state(directory: &DataDirectory, here: Hello) -> Result<Option<StoredState>, StartError> {
    let path = directory.path();
    let mut stored = cluster_file::read(path, here.cluster)
        .map_err(|reason| StartError::cluster_state(path, &reason))?;
    if let Some(stored) = stored.as_mut().filter(|stored| stored.has_retired_format()) {
        let from = stored.state.gate.format;
        cluster_file::raise(path, stored, here.node)
            .map_err(|reason| StartError::NotRaised { reason })?;
        let to = stored.state.gate.format;
        tracing::info!(from, to, "the format of the data was raised");
    }
    Ok(stored)
}

/// Checks that this build contains the engine.
pub(super) fn has_engine(config: &Config) -> Result<(), StartError> {
    match config.storage.engine {
        EngineKind::Rocksdb if cfg!(not(feature = "rocksdb")) => {
            Err(StartError::NoSuchEngine { engine: "rocksdb" })
        }
        EngineKind::Rocksdb | EngineKind::Memory => Ok(()),
    }
}

/// Returns whether the store has rows, which is possible even if `cluster.state` was removed.
fn has_rows(engine: &dyn Engine) -> Result<bool, StartError> {
    let mut has_rows = false;
    let scanned = engine.scan_range(Table::Data, KeyRange::ALL, &mut |_, _| {
        has_rows = true;
        ControlFlow::Break(())
    });
    scanned.map(|()| has_rows).map_err(StartError::Read)
}

/// Opens the store. Also returns `last`, or `Restored` if the log has lost synced writes.
#[cfg(feature = "rocksdb")]
fn open_rocksdb(
    storage: &StorageSection,
    directory: &DataDirectory,
    mut last: LastShutdown,
) -> Result<(SharedStore, LastShutdown), StartError> {
    use store::{LogRecovery, RocksConfig, RocksEngine};

    let database = directory.database();

    let rocks = RocksConfig {
        cache_bytes: storage.cache.bytes(),
        write_buffer_bytes: storage.write_buffer.bytes(),
        reserve_bytes: u64::try_from(storage.reserve.bytes()).unwrap_or(u64::MAX),
        // This respects the quota of a container.
        cores: std::thread::available_parallelism().map_or(1, usize::from),
        recovery: LogRecovery::default(),
    };
    tracing::info!(
        cache = %storage.cache,
        write_buffer = %storage.write_buffer,
        reserve = %storage.reserve,
        cores = rocks.cores,
        flushes = rocks.flushes(),
        compactions = rocks.compactions(),
        "the store is sized for this machine"
    );
    let open = move |recovery| RocksEngine::open(&database, RocksConfig { recovery, ..rocks });
    let mut engine = open(match last {
        LastShutdown::Fresh | LastShutdown::Clean => LogRecovery::Whole,
        LastShutdown::ProcessCrash | LastShutdown::MachineCrash => LogRecovery::Interrupted,
        LastShutdown::Restored => LogRecovery::Beginning,
    });
    // Unsynced pages reach the disk in any order, so a power failure can leave holes in the log.
    let has_hole =
        last == LastShutdown::MachineCrash && engine.as_ref().is_err_and(StoreError::is_corruption);
    if has_hole {
        tracing::warn!("after a power failure, the log is used up to its first lost record");
        engine = open(LogRecovery::Beginning);
    }
    let engine = engine.map_err(|error| failed(directory, error))?;
    if last != LastShutdown::Restored && engine.lacks_synced_writes().unwrap_or(has_hole) {
        tracing::error!(
            "the log is damaged, and has lost synced writes; this node does not count for reads \
             until it has caught up with the other owners: check its disk, and `starling status`"
        );
        directory.mark_data_lost().map_err(StartError::Directory)?;
        last = LastShutdown::Restored;
    }
    // After a full disk the log ends with an incomplete record.
    let reopen = Arc::new(move || -> Result<Arc<dyn Engine>, StoreError> {
        Ok(Arc::new(open(LogRecovery::Interrupted)?))
    });
    Ok((SharedStore::new(Arc::new(engine), reopen), last))
}

#[cfg(not(feature = "rocksdb"))]
fn open_rocksdb(
    _: &StorageSection,
    _: &DataDirectory,
    _: LastShutdown,
) -> Result<(SharedStore, LastShutdown), StartError> {
    Err(StartError::NoSuchEngine { engine: "rocksdb" })
}

/// Notes a failed sync, so that the next start does not trust the page cache.
fn failed(directory: &DataDirectory, error: StoreError) -> StartError {
    if error.must_abort()
        && let Err(error) = directory.failed_sync_note().write()
    {
        tracing::error!(%error, "the failed sync could not be recorded: mount the file system \
                                 again");
    }
    StartError::Store(error)
}

/// Marks all vnodes in the store as catching up.
fn mark_catching_up(engine: &dyn Engine) -> Result<(), StartError> {
    let markers = mark_all_catching_up(engine).map_err(StartError::Read)?;
    engine.write(&markers).map_err(StartError::Store)?;
    engine
        .barrier(Durability::Synced)
        .map_err(StartError::Store)
}

fn random() -> Result<u64, StartError> {
    getrandom::u64().map_err(|error| StartError::System {
        reason: error.to_string(),
    })
}

/// Raises the limit of open files and sockets as far as an unprivileged process may.
///
/// # Errors
/// When the node would run out of files. RocksDB refuses all writes then.
fn raise_file_limit() -> Result<(), StartError> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    let allowed = match setrlimit(Resource::Nofile, raised) {
        Ok(()) => maximum,
        Err(error) => {
            tracing::warn!(%error, "the limit of open files could not be raised");
            current
        }
    };
    match allowed {
        Some(allowed) if allowed < FILES_NEEDED => Err(StartError::FewFiles {
            allowed,
            needed: FILES_NEEDED,
        }),
        Some(_) | None => Ok(()),
    }
}

/// The open ports of a node: QUIC for clients and nodes, and HTTP for operators.
#[derive(Debug)]
pub(super) struct Ports {
    pub(super) endpoint: Endpoint,
    pub(super) quic: SocketAddr,
    pub(super) listener: TcpListener,
    pub(super) http: SocketAddr,
}

impl Ports {
    /// Opens both ports.
    pub(super) async fn open(
        config: &Config,
        endpoint: EndpointConfig,
    ) -> Result<Self, StartError> {
        let endpoint = Endpoint::bind(config.listen.quic, endpoint);
        let endpoint = endpoint.map_err(StartError::Transport)?;
        let quic = endpoint.local_addr().map_err(StartError::Transport)?;
        let address = config.listen.http;
        let refused = |error: std::io::Error| {
            let reason = error.to_string();
            StartError::Http { address, reason }
        };
        let listener = TcpListener::bind(address).await.map_err(refused)?;
        let http = listener.local_addr().map_err(refused)?;
        Ok(Self {
            endpoint,
            quic,
            listener,
            http,
        })
    }
}

/// How many files a node must be allowed to open: 512 for tables, 64 for HTTP connections, the rest
/// for logs, files that are being written and its other files.
pub const FILES_NEEDED: u64 = 768;
