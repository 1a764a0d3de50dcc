//! Assembles a node from what was opened: its state machines, a committer and a request handler for
//! each shard, and a network thread for each secondary shard.

use std::collections::BTreeSet;
use std::iter;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinHandle;

use super::auto_init::form;
use super::certificates::CertificateWatch;
use super::error::StartError;
use super::open::{Opened, Ports};
use crate::audit::Audit;
use crate::clock::Clock;
use crate::cluster_file::StateWriter;
use crate::commit::{
    Committer, CommitterParts, DiskParts, Probe, ReaderParts, Readers, SharedStore, Views,
};
use crate::config::{Config, EngineKind};
use crate::event_loop::EventLoop;
use crate::http::{self, Metrics, SharedHealth, SharedStatistics};
use crate::net::{
    Closing, Dialler, EventSink, GossipMessage, GossipSender, Peers, Seeds, accept_all,
    gossip_inbox,
};
use crate::shard::{
    HandlerState, LoopEvent, NetworkThread, Outlets, RequestHandler, Secondaries, ShardParts,
    ShardThread, Tracer,
};
use crate::spans::Exporter;
use protocol::access::Lack;
use protocol::cluster::{Gate, Hello, InitMember, Introduction};
use protocol::control::{Control, ControlSetup};
use protocol::coordinator::CoordinatorConfig;
use protocol::repair::hints::HintConfig;
use protocol::retries::RetryWindow;
use protocol::server::{Server, ServerSetup, SharedAccounts};
use protocol::shards::Shard;
use protocol::vnode::Conditions;
use protocol::vnode::Limits;
use protocol::vnode_manager::{VnodeManager, VnodeManagerConfig};
use ring::Address;
use store::{DataDirectory, free_bytes, total_bytes};
use transport::{Connector, Endpoint};

/// A node that is ready to run.
pub(super) struct Assembled {
    pub(super) connector: Arc<Connector>,
    /// The task that accepts connections.
    pub(super) accepting: JoinHandle<()>,
    pub(super) closing: watch::Sender<Closing>,
    pub(super) event_loop: EventLoop,
    pub(super) inbox: mpsc::UnboundedReceiver<LoopEvent>,
    pub(super) gossip: mpsc::Receiver<GossipMessage>,
    pub(super) directory: DataDirectory,
}

/// What the handle of a running node needs.
#[derive(Debug)]
pub(super) struct Started {
    pub(super) quic: SocketAddr,
    pub(super) http: SocketAddr,
    pub(super) inbox: mpsc::UnboundedSender<LoopEvent>,
    /// Makes the node read its certificates at once.
    pub(super) reload: Arc<Notify>,
    /// The configuration in use, of which a reload changes some keys.
    pub(super) config: watch::Sender<Arc<Config>>,
}

/// Opens the ports, assembles the node, and starts to accept connections.
pub(super) async fn assemble(opened: Opened) -> Result<(Assembled, Started), StartError> {
    let Ports {
        endpoint,
        quic,
        listener,
        http,
    } = Ports::open(&opened.config, opened.endpoint.clone()).await?;
    let endpoint = Arc::new(endpoint);
    let connector = Arc::new(Connector::of_endpoint(Arc::clone(&endpoint)));
    let (inbox, events) = mpsc::unbounded_channel();
    let (closing, closed) = watch::channel(Closing::No);
    let metrics = Arc::new(Metrics::new());
    let limit = opened.config.limits.client_connections();
    metrics.client_connection_limit.set(limit.into());
    let (gossip, messages) = gossip_inbox(Arc::clone(&metrics));
    let accepting = Accepting {
        endpoint,
        gossip,
        closed,
    };
    let started = Started {
        quic,
        http,
        inbox,
        reload: Arc::default(),
        config: watch::Sender::new(Arc::new(opened.config.clone())),
    };
    let settings = opened.endpoint.clone();
    let (event_loop, directory) = build(opened, &started, &connector, metrics, &accepting)?;
    let health = &event_loop.health;
    let metrics = &event_loop.metrics;
    let serving = http::serve(listener, Arc::clone(health), Arc::clone(metrics));
    tokio::spawn(serving);
    let acceptor = accepting.endpoint.acceptor();
    let certificates = CertificateWatch {
        endpoint: Arc::clone(&accepting.endpoint),
        settings,
        config: Arc::clone(&started.config.borrow()),
        health: Arc::clone(health),
        metrics: Arc::clone(metrics),
        clock: event_loop.clock.clone(),
    };
    tokio::spawn(certificates.run(Arc::clone(&started.reload)));
    let metrics = Arc::clone(metrics);
    let clock = event_loop.clock.clone();
    let inbox = EventSink::new(started.inbox.clone());
    let Accepting { gossip, closed, .. } = accepting;
    let accepting = accept_all(acceptor, inbox, gossip, metrics, clock, closed);
    let assembled = Assembled {
        connector,
        accepting: tokio::spawn(accepting),
        closing,
        event_loop,
        inbox: events,
        gossip: messages,
        directory,
    };
    Ok((assembled, started))
}

/// Creates the state machines and starts the shards.
fn build(
    opened: Opened,
    started: &Started,
    connector: &Arc<Connector>,
    metrics: Arc<Metrics>,
    accepting: &Accepting,
) -> Result<(EventLoop, DataDirectory), StartError> {
    let clock = Clock::start();
    let here = opened.here;
    let shards = opened.config.node.shards.get();
    tracing::info!(
        node = %here.node,
        cluster = %here.cluster,
        quic = %started.quic,
        shards,
        "started"
    );
    let setup = control_setup(&opened, started);
    let introduction = watch::Sender::new(Introduction {
        member: setup.member.clone(),
        is_empty: opened.is_empty,
        shape: opened.config.shape(),
        found: BTreeSet::new(),
    });
    let control = Control::new(clock.now(), setup)
        .map_err(|error| StartError::cluster_state(opened.directory.path(), &error))?;
    let others: Vec<Queue> = (1..shards).map(|_| mpsc::unbounded_channel()).collect();
    let inboxes = iter::once(&started.inbox).chain(others.iter().map(|(inbox, _)| inbox));
    let outlets = Outlets(inboxes.cloned().collect());
    let common = Common::start(
        &opened,
        started.config.subscribe(),
        clock,
        metrics,
        &outlets,
    )?;
    guard(&accepting.endpoint, &control, &common.audit);
    let dialler = common.dialler(Arc::clone(connector), started.inbox.clone());
    tokio::spawn(form(
        dialler.clone(),
        common.config.clone(),
        introduction.clone(),
        started.inbox.clone(),
    ));
    let first = Shard::all(shards).next().unwrap_or(Shard::ONLY);
    let event_loop = EventLoop {
        handler: common.handler(first, Some(control), dialler.clone()),
        others: Secondaries::new(common.start_others(others, &started.inbox, accepting)?),
        seeds: Seeds::start(dialler, common.config.clone()),
        introduction,
        endpoint: Arc::clone(&accepting.endpoint),
        state_writer: start_state_writer(started, &opened.directory)?,
        inbox: started.inbox.clone(),
        config: common.config,
        clock: common.clock,
        metrics: common.metrics,
        health: Arc::new(SharedHealth::new(common.statistics)),
    };
    Ok((event_loop, opened.directory))
}

/// Makes the endpoint refuse the keys that were revoked before this start, and log such refusals.
fn guard(endpoint: &Endpoint, control: &Control, audit: &Arc<Audit>) {
    let audit = Arc::clone(audit);
    endpoint.observe_revoked(move |who, from| audit.log_exclusion(who, from, &Lack::Key));
    if let Some(state) = control.state() {
        endpoint.set_revoked(state.access.revoked_keys());
    }
}

fn start_state_writer(
    started: &Started,
    directory: &DataDirectory,
) -> Result<StateWriter, StartError> {
    let inbox = started.inbox.clone();
    // If the event loop has ended, nothing waits for the report.
    let finish = move |written| drop(inbox.send(LoopEvent::StateWritten(written)));
    StateWriter::start(directory.path().to_owned(), finish).map_err(StartError::system)
}

fn control_setup(opened: &Opened, started: &Started) -> ControlSetup {
    let node = &opened.config.node;
    let mut addresses = opened.config.listen.advertise.clone();
    if addresses.is_empty() {
        addresses.extend(particular(started.quic));
    }
    ControlSetup {
        here: opened.here,
        member: InitMember {
            node: opened.here.node,
            name: node.name.clone(),
            addresses,
            zone: node.zone.clone().in_region(node.region.clone()),
            weight: node.weight,
        },
        http: particular(started.http),
        stored: opened.stored.clone(),
        is_restored: opened.last == store::LastShutdown::Restored,
        last_stamp: opened.past.stamp,
        oldest_format: Gate::OLDEST,
        seed: opened.seed,
    }
}

/// Returns the address of a socket, unless it listens on all interfaces.
fn particular(address: SocketAddr) -> Option<Address> {
    let is_anywhere = address.ip().is_unspecified();
    Address::new(address.to_string())
        .ok()
        .filter(|_| !is_anywhere)
}

/// The queue of an event loop.
type Queue = (
    mpsc::UnboundedSender<LoopEvent>,
    mpsc::UnboundedReceiver<LoopEvent>,
);

/// The parts that all shards share.
struct Common {
    config: watch::Receiver<Arc<Config>>,
    exporter: Option<Exporter>,
    here: Hello,
    clock: Clock,
    metrics: Arc<Metrics>,
    statistics: SharedStatistics,
    store: SharedStore,
    limits: Limits,
    views: Arc<Views>,
    accounts: Arc<SharedAccounts>,
    audit: Arc<Audit>,
    readers: Vec<Arc<Readers>>,
    committers: Arc<Vec<Committer>>,
    outlets: Outlets,
}

/// What a shard needs to accept connections.
struct Accepting {
    endpoint: Arc<Endpoint>,
    gossip: GossipSender,
    closed: watch::Receiver<Closing>,
}

impl Common {
    /// Starts the readers and committers, whose outputs go to the event loops behind `outlets`.
    fn start(
        opened: &Opened,
        running: watch::Receiver<Arc<Config>>,
        clock: Clock,
        metrics: Arc<Metrics>,
        outlets: &Outlets,
    ) -> Result<Self, StartError> {
        let config = &opened.config;
        let limits = limits(&opened.config);
        let views: Arc<Views> = Arc::default();
        let shards = config.node.shards.get();
        let statistics = SharedStatistics::new(shards);
        let mut seeds = fastrand::Rng::with_seed(opened.seed);
        let reading = ReaderParts {
            store: opened.store.clone(),
            views: Arc::clone(&views),
            limits: limits.clone(),
            clock: clock.clone(),
        };
        let mut committers = Vec::new();
        let mut readers = Vec::new();
        for (shard, inbox) in Shard::all(shards).zip(outlets.0.clone()) {
            // If the event loop has ended, nothing waits for the read.
            let finish = move |read| drop(inbox.send(LoopEvent::from(read)));
            let pool = Readers::start(&reading, shard, finish).map_err(StartError::system)?;
            let pool = Arc::new(pool);
            readers.push(Arc::clone(&pool));
            let manager = VnodeManager::new(
                opened.here.node,
                replica_config(config, shard, limits.clone()),
                opened.last.may_have_lost_wal(),
                seeds.u64(..),
                opened.past,
            );
            let parts = CommitterParts {
                manager,
                store: opened.store.clone(),
                disk: disk(config, &opened.directory, opened.reserve),
                readers: pool,
                views: Arc::clone(&views),
                clock: clock.clone(),
                metrics: Arc::clone(&metrics),
                statistics: statistics.clone(),
            };
            let outlets = outlets.clone();
            let number = shard.index();
            let finish = move |outputs| outlets.send(number, outputs);
            let committer = Committer::start(parts, finish).map_err(StartError::system)?;
            committers.push(committer);
        }
        let accounts = Arc::default();
        let audit = Audit::new(Arc::clone(&accounts), Arc::clone(&metrics), clock.clone());
        Ok(Self {
            audit: Arc::new(audit),
            config: running,
            exporter: Exporter::start(config, &metrics, &clock).map_err(StartError::system)?,
            here: opened.here,
            clock,
            metrics,
            statistics,
            store: opened.store.clone(),
            limits,
            views,
            accounts,
            readers,
            committers: Arc::new(committers),
            outlets: outlets.clone(),
        })
    }

    /// Returns what the event loop of a shard needs to connect to peers.
    fn dialler(
        &self,
        connector: Arc<Connector>,
        inbox: mpsc::UnboundedSender<LoopEvent>,
    ) -> Dialler {
        Dialler {
            connector,
            inbox: EventSink::new(inbox),
            cluster: self.here.cluster,
            node: self.here.node,
        }
    }

    /// Creates the handler of requests of a shard.
    fn handler(&self, shard: Shard, control: Option<Control>, dialler: Dialler) -> RequestHandler {
        let thread = NetworkThread::new(shard.index(), self.outlets.clone(), self.clock.clone());
        let setup = ServerSetup {
            here: self.here,
            shard,
            control,
            coordinator: coordinator_config(&self.config.borrow(), shard),
            limits: self.limits.clone(),
            accounts: Arc::clone(&self.accounts),
            seed: fastrand::u64(..),
        };
        RequestHandler {
            node: self.here.node,
            server: Server::new(self.clock.time(), setup),
            config: self.config.clone(),
            tracer: Tracer::new(
                self.exporter.clone(),
                self.config.borrow().log.slow_request.duration(),
                shard,
            ),
            clock: self.clock.clone(),
            limits: self.limits.clone(),
            store: self.store.clone(),
            views: Arc::clone(&self.views),
            committers: Arc::clone(&self.committers),
            thread: Arc::new(thread),
            readers: Arc::clone(&self.readers[shard.index()]),
            peers: Peers::new(dialler),
            metrics: Arc::clone(&self.metrics),
            audit: Arc::clone(&self.audit),
            state: HandlerState::new(shard),
        }
    }

    /// Starts the network threads of the secondary shards, one for each queue.
    fn start_others(
        &self,
        queues: Vec<Queue>,
        first: &mpsc::UnboundedSender<LoopEvent>,
        accepting: &Accepting,
    ) -> Result<Vec<ShardThread>, StartError> {
        let shards = Shard::all(queues.len() + 1).skip(1);
        let threads = shards.zip(queues).map(|(shard, queue)| {
            let connector = Arc::new(Connector::beside(&accepting.endpoint));
            let dialler = self.dialler(Arc::clone(&connector), queue.0.clone());
            let parts = ShardParts {
                handler: self.handler(shard, None, dialler),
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

fn replica_config(config: &Config, shard: Shard, limits: Limits) -> VnodeManagerConfig {
    VnodeManagerConfig {
        shard,
        limits,
        hints: HintConfig {
            events: config.limits.hints.into(),
            ..HintConfig::default()
        },
        initial_conditions: Conditions::default(),
        ..VnodeManagerConfig::default()
    }
}

fn coordinator_config(config: &Config, shard: Shard) -> CoordinatorConfig {
    let operations = shard.part_of(config.limits.requests.get().into());
    CoordinatorConfig {
        operations: usize::try_from(operations).unwrap_or(usize::MAX),
        read_bytes: config.storage.bytes_for_reads() / shard.count(),
        ..CoordinatorConfig::default()
    }
}

/// Returns the disk under the store; `None` if the store is in memory.
fn disk(config: &Config, opened: &DataDirectory, reserve: u64) -> Option<DiskParts> {
    let directory = config.node.data_dir.clone();
    let probe: Probe = Box::new(move || free_bytes(&directory));

    (config.storage.engine == EngineKind::Rocksdb).then(|| DiskParts {
        probe,
        reserve,
        failed_sync: Some(opened.failed_sync_note()),
    })
}

/// Returns the limits of the vnodes in the configuration.
fn limits(config: &Config) -> Limits {
    let count = |count: u32| usize::try_from(count).unwrap_or(usize::MAX);
    // If the disk does not tell its size, the free space still limits the log.
    let disk_bytes = total_bytes(&config.node.data_dir).unwrap_or(u64::MAX);
    Limits {
        event_log_bytes: config.limits.event_log.of(disk_bytes),
        siblings: count(config.limits.siblings.get()),
        rows_per_operation: count(config.limits.rows_per_operation.get()),
        retry_window: RetryWindow::of_milliseconds(config.limits.retry_window.milliseconds()),
        ..Limits::default()
    }
}
