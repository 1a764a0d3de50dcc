//! Starts the shards of a node: a committer and a handler of requests for each, and a network
//! thread for each but the first one.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};

use super::accept::Closing;
use super::clock::Clock;
use super::committer::{Committer, CommitterParts, DiskParts, Probe};
use super::committers::{Committers, Outlets};
use super::event::Event;
use super::gossip_inbox::GossipSender;
use super::network_thread::InlineCommits;
use super::open::Opened;
use super::peers::{Dialler, Peers};
use super::readers::{READERS, ReaderParts, Readers};
use super::request_handler::{HandlerState, RequestHandler, Traffic};
use super::shard_loop::{ShardParts, ShardThread};
use super::shared_store::Store;
use super::start_error::StartError;
use super::view::Views;
use crate::admin::{Metrics, SharedStatistics};
use crate::config::{Config, EngineKind};
use protocol::api::ClientApi;
use protocol::cluster::Hello;
use protocol::coordinator::{Coordinator, CoordinatorConfig};
use protocol::repair::hints::HintConfig;
use protocol::replica::{Replica, ReplicaConfig};
use protocol::retries::RetryWindow;
use protocol::shards::Shard;
use protocol::vnode::Limits;
use store::{DataDirectory, free_bytes};
use transport::{Connector, Endpoint};

/// The queue of an event loop.
pub(super) type Queue = (mpsc::UnboundedSender<Event>, mpsc::UnboundedReceiver<Event>);

/// What all shards use.
pub(super) struct Common {
    pub(super) config: Arc<Config>,
    pub(super) here: Hello,
    pub(super) clock: Clock,
    pub(super) metrics: Arc<Metrics>,
    pub(super) statistics: SharedStatistics,
    store: Store,
    limits: Limits,
    views: Arc<Views>,
    traffic: Arc<Traffic>,
    committers: Arc<Committers>,
    outlets: Outlets,
}

/// How the network threads beside the first one get connections.
pub(super) struct Accepting {
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) gossip: GossipSender,
    pub(super) closed: watch::Receiver<Closing>,
}

impl Common {
    /// Starts the committers, whose outputs go to the event loops behind `outlets`.
    pub(super) fn start(
        opened: &Opened,
        clock: Clock,
        metrics: Arc<Metrics>,
        outlets: &Outlets,
    ) -> Result<Self, StartError> {
        let config = Arc::new(opened.config.clone());
        let limits = limits(&config);
        let views: Arc<Views> = Arc::default();
        let shards = config.node.shards.get();
        let statistics = SharedStatistics::new(shards);
        let mut seeds = fastrand::Rng::with_seed(opened.seed);
        let mut committers = Vec::new();
        for shard in Shard::all(shards) {
            let replica = Replica::new(
                opened.here.node,
                replica_config(&config, shard, limits.clone()),
                opened.last.may_have_lost_wal(),
                seeds.u64(..),
                opened.past,
            );
            let parts = CommitterParts {
                replica,
                store: opened.store.clone(),
                disk: disk(&config, &opened.directory),
                views: Arc::clone(&views),
                clock: clock.clone(),
                metrics: Arc::clone(&metrics),
                statistics: statistics.clone(),
            };
            let (outlets, number) = (outlets.clone(), shard.index());
            let finish = move |outputs| outlets.send(number, outputs);
            let committer = Committer::start(parts, finish).map_err(StartError::system)?;
            committers.push(committer);
        }
        Ok(Self {
            config,
            here: opened.here,
            clock,
            metrics,
            statistics,
            store: opened.store.clone(),
            limits,
            views,
            traffic: Arc::default(),
            committers: Arc::new(Committers::new(committers)),
            outlets: outlets.clone(),
        })
    }

    /// Returns what the event loop of a shard needs to connect to peers.
    pub(super) fn dialler(
        &self,
        connector: Arc<Connector>,
        inbox: mpsc::UnboundedSender<Event>,
    ) -> Dialler {
        Dialler {
            connector,
            inbox,
            cluster: self.here.cluster,
            node: self.here.node,
        }
    }

    /// Creates the handler of requests of a shard.
    pub(super) fn handler(
        &self,
        shard: Shard,
        dialler: Dialler,
    ) -> Result<RequestHandler, StartError> {
        let parts = ReaderParts {
            store: self.store.clone(),
            views: Arc::clone(&self.views),
            limits: self.limits.clone(),
            clock: self.clock.clone(),
        };
        let inbox = dialler.inbox.clone();
        // If the event loop has ended, nothing waits for the read.
        let finish = move |read| drop(inbox.send(Event::Read(read)));
        let node = self.here.node;
        Ok(RequestHandler {
            config: Arc::clone(&self.config),
            clock: self.clock.clone(),
            limits: self.limits.clone(),
            store: self.store.clone(),
            views: Arc::clone(&self.views),
            committers: Arc::clone(&self.committers),
            inline: Arc::new(InlineCommits::new(shard.index(), self.outlets.clone())),
            readers: Readers::start(&parts, shard.part_of(READERS), finish)
                .map_err(StartError::system)?,
            coordinator: Coordinator::new(node, coordinator_config(&self.config, shard)),
            api: ClientApi::new(node).with_sibling_limit(self.limits.siblings),
            peers: Peers::new(dialler),
            metrics: Arc::clone(&self.metrics),
            traffic: Arc::clone(&self.traffic),
            state: HandlerState::new(shard),
        })
    }

    /// Starts the network threads of all shards but the first one, which have these queues.
    pub(super) fn start_others(
        &self,
        queues: Vec<Queue>,
        first: &mpsc::UnboundedSender<Event>,
        accepting: &Accepting,
    ) -> Result<Vec<ShardThread>, StartError> {
        let shards = Shard::all(queues.len() + 1).skip(1);
        let threads = shards.zip(queues).map(|(shard, queue)| {
            let connector = Arc::new(Connector::beside(&accepting.endpoint));
            let dialler = self.dialler(Arc::clone(&connector), queue.0.clone());
            let parts = ShardParts {
                here: self.here,
                handler: self.handler(shard, dialler)?,
                endpoint: Arc::clone(&accepting.endpoint),
                connector,
                inbox: queue,
                first: first.clone(),
                gossip: accepting.gossip.clone(),
                closed: accepting.closed.clone(),
            };
            parts.start().map_err(StartError::system)
        });
        threads.collect()
    }
}

fn replica_config(config: &Config, shard: Shard, limits: Limits) -> ReplicaConfig {
    ReplicaConfig {
        shard,
        limits,
        hints: HintConfig {
            events: config.limits.hints.into(),
            ..HintConfig::default()
        },
        ..ReplicaConfig::default()
    }
}

fn coordinator_config(config: &Config, shard: Shard) -> CoordinatorConfig {
    let operations = shard.part_of(config.limits.requests.get().into());
    CoordinatorConfig {
        operations: usize::try_from(operations).unwrap_or(usize::MAX),
        ..CoordinatorConfig::default()
    }
}

/// Returns the disk under the store; `None` if the store is in memory.
fn disk(config: &Config, opened: &DataDirectory) -> Option<DiskParts> {
    let directory = config.node.data_dir.clone();
    let probe: Probe = Box::new(move || free_bytes(&directory));
    let reserve = u64::try_from(config.storage.reserve.bytes()).unwrap_or(u64::MAX);
    (config.storage.engine == EngineKind::Rocksdb).then(|| DiskParts {
        probe,
        reserve,
        failed_sync: Some(opened.failed_sync_note()),
    })
}

/// Returns the limits of the vnodes in the configuration.
fn limits(config: &Config) -> Limits {
    let count = |count: u32| usize::try_from(count).unwrap_or(usize::MAX);
    Limits {
        siblings: count(config.limits.siblings.get()),
        rows_per_operation: count(config.limits.rows_per_operation.get()),
        retry_window: RetryWindow::of_milliseconds(config.limits.retry_window.milliseconds()),
        ..Limits::default()
    }
}
