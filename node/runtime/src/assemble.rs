//! Assembles a node from what was opened: its ports, state machines and threads.

use std::error::Error;
use std::iter;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinHandle;

use super::accept::{Closing, accept_all};
use super::certificates::CertificateWatch;
use super::clock::Clock;
use super::cluster_file;
use super::committers::Outlets;
use super::event::Event;
use super::event_loop::{EventLoop, LoopState, OtherShards, own_record, particular};
use super::gossip_inbox::{GossipMessage, gossip_inbox};
use super::open::Opened;
use super::ports::Ports;
use super::seeds::Seeds;
use super::shards::{Accepting, Common, Queue};
use super::start_error::StartError;
use super::state_writer::StateWriter;
use crate::admin::{self, Health, Metrics};
use crdt::Hlc;
use protocol::cluster::{Exchange, ExchangeConfig, RingFollower};
use protocol::shards::Shard;
use protocol::time::Moment;
use ring::gossip::{Gossip, GossipConfig};
use store::DataDirectory;
use transport::Connector;

/// A node that is ready to run.
pub(super) struct Assembled {
    pub(super) connector: Arc<Connector>,
    /// The task that accepts connections.
    pub(super) accepting: JoinHandle<()>,
    pub(super) closing: watch::Sender<Closing>,
    pub(super) event_loop: EventLoop,
    pub(super) inbox: mpsc::UnboundedReceiver<Event>,
    pub(super) gossip: mpsc::Receiver<GossipMessage>,
    pub(super) directory: DataDirectory,
}

/// What the handle of a running node needs.
#[derive(Debug)]
pub(super) struct Started {
    pub(super) quic: SocketAddr,
    pub(super) http: SocketAddr,
    pub(super) inbox: mpsc::UnboundedSender<Event>,
    /// Makes the node read its certificates at once.
    pub(super) reload: Arc<Notify>,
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
    };
    let settings = opened.endpoint.clone();
    let (event_loop, directory) = build(opened, &started, &connector, metrics, &accepting)?;
    let (health, metrics) = (&event_loop.health, &event_loop.metrics);
    let serving = admin::serve(listener, Arc::clone(health), Arc::clone(metrics));
    tokio::spawn(serving);
    let acceptor = accepting.endpoint.acceptor();
    let certificates = CertificateWatch {
        endpoint: Arc::clone(&accepting.endpoint),
        settings,
        config: Arc::clone(&event_loop.config),
        health: Arc::clone(health),
        metrics: Arc::clone(metrics),
        clock: event_loop.clock.clone(),
    };
    tokio::spawn(certificates.run(Arc::clone(&started.reload)));
    let (metrics, clock) = (Arc::clone(metrics), event_loop.clock.clone());
    let (inbox, Accepting { gossip, closed, .. }) = (started.inbox.clone(), accepting);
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
    let now = clock.now();
    let gossip = gossip(&opened, started, now)?;
    let here = opened.here;
    tracing::info!(node = %here.node, cluster = %here.cluster, quic = %started.quic, "started");
    let config = ExchangeConfig::default();
    let exchange = Exchange::new(now, here, opened.state.clone(), opened.seed, config)
        .map_err(|error| unusable(&opened.directory, &error))?;
    let shards = opened.config.node.shards.get();
    let others: Vec<Queue> = (1..shards).map(|_| mpsc::unbounded_channel()).collect();
    let inboxes = iter::once(&started.inbox).chain(others.iter().map(|(inbox, _)| inbox));
    let outlets = Outlets(inboxes.cloned().collect());
    let common = Common::start(&opened, clock, metrics, &outlets)?;
    let dialler = common.dialler(Arc::clone(connector), started.inbox.clone());
    let first = Shard::all(shards).next().unwrap_or(Shard::ONLY);
    let event_loop = EventLoop {
        handler: common.handler(first, dialler.clone())?,
        others: OtherShards::new(common.start_others(others, &started.inbox, accepting)?),
        here,
        seeds: Seeds::start(dialler, opened.config.node.seeds),
        state: LoopState::default(),
        state_writer: start_state_writer(started, &opened.directory)?,
        exchange,
        ring: RingFollower::new(here.node, opened.progress),
        gossip,
        config: common.config,
        clock: common.clock,
        metrics: common.metrics,
        health: Arc::new(Health::new(common.statistics)),
    };
    Ok((event_loop, opened.directory))
}

fn start_state_writer(
    started: &Started,
    directory: &DataDirectory,
) -> Result<StateWriter, StartError> {
    let inbox = started.inbox.clone();
    // If the event loop has ended, nothing waits for the report.
    let finish = move |written| drop(inbox.send(Event::StateWritten(written)));
    StateWriter::start(directory.path().to_owned(), finish).map_err(StartError::system)
}

/// Creates the node's gossip. It begins with the members that were known before the restart.
fn gossip(opened: &Opened, started: &Started, now: Moment) -> Result<Gossip, StartError> {
    let state = opened.state.as_ref();
    let known = state.map(|state| state.members.clone()).unwrap_or_default();
    let id = opened.here.node;
    let boot = opened.past.stamp.max(Hlc::at(now.wall_ms)).to_bits();
    let mut own = own_record(&opened.config, id, boot, known.member(id));
    own.http = particular(started.http);
    if own.addresses.is_empty() {
        own.addresses = particular(started.quic).into_iter().collect();
    }
    let cluster = opened.here.cluster;
    let config = GossipConfig::default();
    let time = now.time.since_start();
    Gossip::new(time, cluster, own, &known, opened.seed, config)
        .map_err(|error| unusable(&opened.directory, &error))
}

fn unusable(directory: &DataDirectory, error: &dyn Error) -> StartError {
    StartError::ClusterState {
        file: cluster_file::path(directory.path()),
        reason: error.to_string(),
    }
}
