//! Drives the [`Server`] of one shard: hands it the events of connections and committers, and
//! carries out its effects.
//!
//! ```text
//!   events ──> RequestHandler ── inputs ──> committers of all shards
//!      ^            │    ^──────── outputs ─────┘
//!      │            └─ answers, calls ──> connections
//!      └── what concerns the whole node is returned, for the event loop of the first shard
//! ```

mod clients;
mod peers;
mod quick_source;
mod record;
mod tracer;
mod vnode_managers;

use std::sync::Arc;

use tokio::sync::watch;

use super::event::LoopEvent;
use super::network_thread::NetworkThread;
use crate::audit::Audit;
use crate::clock::Clock;
use crate::commit::{Committer, Queued, Readers, SharedStore, Views};
use crate::config::Config;
use crate::http::Metrics;
use crate::net::{NetEvent, NodeRequest, Peers};
pub(crate) use clients::ClientCall;
use clients::SeriesOfBuckets;
pub(crate) use peers::PeerReplyTo;
use protocol::control::Update;
use protocol::server::{Effect, Notice, Server};
use protocol::shards::{Dispatcher, Shard};
use protocol::vnode::Limits;
use ring::NodeId;
pub(crate) use tracer::Tracer;
use vnode_managers::Probes;

/// An effect of a node's server.
pub(crate) type ServerEffect = Effect<Box<ClientCall>, PeerReplyTo>;

/// Serves the requests that arrive at one shard.
pub(crate) struct RequestHandler {
    pub(crate) node: NodeId,
    pub(crate) server: Server<Box<ClientCall>, PeerReplyTo>,
    pub(crate) config: watch::Receiver<Arc<Config>>,
    pub(crate) tracer: Tracer,
    pub(crate) clock: Clock,
    pub(crate) limits: Limits,
    pub(crate) store: SharedStore,
    pub(crate) views: Arc<Views>,
    /// The committers of all shards, in shard order.
    pub(crate) committers: Arc<Vec<Committer>>,
    pub(crate) thread: Arc<NetworkThread>,
    pub(crate) readers: Arc<Readers>,
    pub(crate) peers: Peers,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) audit: Arc<Audit>,
    pub(crate) state: HandlerState,
}

/// The state that a handler keeps between events.
#[derive(Debug)]
pub(crate) struct HandlerState {
    /// Separate from `write_probes`, because a workload may read cached keys and write uncached
    /// ones.
    read_probes: Probes,
    write_probes: Probes,
    page_probes: Probes,
    buckets: SeriesOfBuckets,
    dispatcher: Dispatcher,
    /// The inputs for each committer, which gets them at the end of the turn.
    inputs: Vec<Vec<Queued>>,
    last_ticket: u64,
    /// The server's counts as last added to the metrics.
    counted: [u64; 3],
    /// This shard's part of the gauge of the requests' memory.
    request_bytes: i64,
}

impl HandlerState {
    /// Begins without a request.
    pub(crate) fn new(shard: Shard) -> Self {
        Self {
            read_probes: Probes::default(),
            write_probes: Probes::default(),
            page_probes: Probes::default(),
            buckets: SeriesOfBuckets::default(),
            dispatcher: Dispatcher::new(shard.count()),
            inputs: Shard::all(shard.count()).map(|_| Vec::new()).collect(),
            last_ticket: u64::try_from(shard.index()).unwrap_or(0),
            counted: [0; 3],
            request_bytes: 0,
        }
    }

    /// Returns a number that no other request has. Modulo the number of shards it is this shard's
    /// index, so committers know where an answer belongs.
    fn next_ticket(&mut self) -> u64 {
        self.last_ticket += u64::try_from(self.inputs.len()).unwrap_or(1);
        self.last_ticket
    }
}

impl RequestHandler {
    /// Handles an event. Returns it if it concerns the whole node.
    pub(crate) fn handle(&mut self, event: LoopEvent) -> Option<LoopEvent> {
        match event {
            LoopEvent::Net(NetEvent::Client {
                client,
                arrived,
                incoming,
            }) => self.handle_client(client, arrived, incoming),
            LoopEvent::Net(
                event @ NetEvent::Peer {
                    request: Ok(NodeRequest::Replica { .. }),
                    ..
                },
            ) => self.handle_peer(event),
            LoopEvent::Net(NetEvent::Reply {
                caller,
                from,
                frame,
            }) => self.handle_reply((from, caller), frame.as_deref()),
            LoopEvent::Net(NetEvent::Reachable { peer, connection }) => {
                let is_seed = self.peers.handle_reachable(peer, connection);
                self.server
                    .handle_connected(self.clock.now(), peer, is_seed);
            }
            LoopEvent::Net(NetEvent::Unreachable { peer, reason }) => {
                self.peers.handle_unreachable(peer, reason);
                self.server.handle_disconnected(self.clock.now(), peer);
            }
            LoopEvent::Net(NetEvent::Knocked { peer, result }) => {
                self.server.handle_knock(self.clock.time(), peer, result);
            }
            LoopEvent::Outputs { shard, outputs } => self.handle_outputs(shard, outputs),
            LoopEvent::Read(read) => self.finish_read(self.clock.now(), read),
            LoopEvent::ReadList(list) => self.server.handle_read_list(self.clock.now(), list),
            other => return Some(other),
        }
        None
    }

    /// Carries out the effects of the server, up to the next one that concerns the whole node.
    pub(crate) fn carry_out_effects(&mut self) -> Option<ServerEffect> {
        let mut now = self.clock.now();
        loop {
            let effect = self.server.poll_effect(now)?;
            let repair = self.tracer.repair.take();
            match effect {
                Effect::Call { calls, request } => self.call(now.time, calls, &request, repair),
                Effect::Knock(peer) => self.peers.knock(peer),
                Effect::Reply { to, reply } => self.reply(now.time, to, &reply),
                Effect::Respond {
                    to,
                    kind,
                    response,
                    frame,
                } => self.respond(*to, kind, &response, frame),
                Effect::Submit(queued) => self.submit(now.time, queued),
                Effect::Read(input) => now = self.read(now, input),
                Effect::ReadList(list) => now = self.read_list(now, list),
                Effect::Notice(Notice::Repair { ticket, owner }) => {
                    self.trace_repair(ticket, owner);
                }
                other => return Some(other),
            }
        }
    }

    /// Ends a turn: hands its inputs to the committers. Returns false if they have refused some, so
    /// that the server has effects again.
    pub(crate) fn flush(&mut self) -> bool {
        self.server
            .set_compaction_lag(self.committers[0].compaction_lag());
        self.show_counts();
        self.readers.wake();
        let mut is_done = true;
        for shard in 0..self.state.inputs.len() {
            let inputs = std::mem::take(&mut self.state.inputs[shard]);
            if inputs.is_empty() {
                continue;
            }
            let committer = &self.committers[shard];
            let refused = if self.thread.request_commit(shard) {
                committer.enqueue(inputs)
            } else {
                committer.submit(inputs)
            };
            if !refused.is_empty() {
                is_done = false;
                self.handle_outputs(shard, refused);
            }
        }
        is_done
    }

    /// Waits until [`RequestHandler::handle_timeout`] is due.
    pub(crate) fn sleep(&self) -> impl Future<Output = ()> + '_ {
        self.clock
            .sleep_until(self.server.poll_timeout(self.clock.time()))
    }

    /// Handles what is due.
    pub(crate) fn handle_timeout(&mut self) {
        let now = self.clock.now();
        self.server.handle_timeout(now);
        self.log_left_out(now.time);
    }

    /// Applies to the connections what the control machine has decided.
    pub(crate) fn apply(&mut self, update: &Update) {
        match update {
            Update::Members(members) => self.peers.set_members(members),
            Update::Hello { peer, instance } => self.peers.handle_hello(*peer, *instance),
            _ => {}
        }
    }

    /// Returns whether a committer thread has failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.committers.iter().any(Committer::is_gone)
    }

    fn show_counts(&mut self) {
        let bytes = i64::try_from(self.server.request_memory()).unwrap_or(0);
        let shown = std::mem::replace(&mut self.state.request_bytes, bytes);
        self.metrics.memory_request_bytes.inc_by(bytes - shown);
        let (coordinator, metrics) = (self.server.coordinator(), &self.metrics);
        let counts = [
            (&metrics.hedges, coordinator.hedged()),
            (&metrics.bodies_fetched, coordinator.values_fetched()),
            (&metrics.expired_requests, self.server.expired()),
        ];
        for ((metric, count), shown) in counts.into_iter().zip(&mut self.state.counted) {
            metric.inc_by(count - std::mem::replace(shown, count));
        }
    }
}
