//! Serves the requests of clients and peers. Each shard has a handler, which drives a
//! [`Coordinator`] and hands inputs to the replicas of all shards.
//!
//! ```text
//!   events ──> RequestHandler ── inputs ──> committers of all shards
//!      ^            │    ^──────── outputs ─────┘
//!      │            └─ answers, calls ──> connections
//!      └── what concerns the whole node is returned, for the event loop of the first shard
//! ```

mod accounting;
mod clients;
mod read_memory;
mod reads;
mod record;
mod replicas;
mod tracer;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use rustc_hash::FxHashMap;
use tokio::sync::watch;

use super::event::LoopEvent;
use super::network_thread::NetworkThread;
use crate::clock::Clock;
use crate::commit::{Committer, Queued, Readers, SharedStore, Views};
use crate::config::Config;
use crate::http::{Metrics, RequestKind};
use crate::net::{Caller, NetEvent, NodeReply, NodeRequest, Peers, send_reply};
pub(crate) use accounting::{Account, Accounting};
use protocol::api::{ClientApi, ResponseFormat};
use protocol::cluster::Feature;
use protocol::control::Update;
use protocol::coordinator::{ClientOperation, Coordinator, Effect};
use protocol::keys::DroppedBuckets;
use protocol::messages::{PeerReply, Refusal};
use protocol::shards::{Dispatcher, Shard};
use protocol::time::Time;
use protocol::vnode::Limits;
use read_memory::ReadMemory;
use reads::Probes;
use record::RequestTrace;
use ring::change::Phase;
use ring::{NodeId, Ring};
pub(crate) use tracer::Tracer;
use transport::ReplyTo;

/// Serves the requests that arrive at one shard.
pub(crate) struct RequestHandler {
    pub(crate) node: NodeId,
    pub(crate) config: watch::Receiver<Arc<Config>>,
    pub(crate) tracer: Tracer,
    pub(crate) clock: Clock,
    pub(crate) limits: Limits,
    pub(crate) store: SharedStore,
    pub(crate) views: Arc<Views>,
    /// Those of all shards, in their order.
    pub(crate) committers: Arc<Vec<Committer>>,
    pub(crate) thread: Arc<NetworkThread>,
    pub(crate) readers: Arc<Readers>,
    pub(crate) coordinator: Coordinator,
    pub(crate) api: ClientApi,
    pub(crate) accounting: Accounting,
    pub(crate) peers: Peers,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) state: HandlerState,
}

/// The operations of clients since the start of the node.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) reads: AtomicU64,
    pub(crate) writes: AtomicU64,
}

/// What is in progress, and what a handler has to remember between two events.
#[derive(Debug)]
pub(crate) struct HandlerState {
    /// The clients' operations, by ticket. Those that the coordinator accepts, and waiting reads.
    operations: FxHashMap<u64, PendingOperation>,
    read_memory: ReadMemory<ClientOperation>,
    /// The peers' requests that the committers handle, by call.
    requests: FxHashMap<u64, ReplyTo>,
    probes: Probes,
    dispatcher: Dispatcher,
    /// The inputs for each committer, which gets them at the end of the turn.
    inputs: Vec<Vec<Queued>>,
    last_number: u64,
    /// When a read was served last, if the replicas have not heard of it.
    served: Option<Time>,
    /// The ring that this node uses.
    ring: Option<Ring>,
    /// The buckets that are dropped in the agreed state. The committers learn of them later.
    dropped: DroppedBuckets,
    /// The phase of a ring change whose work all shards have done, until the event loop takes it.
    done_phase: Option<Phase>,
    /// What was added to the metrics of hedged reads and of values that were fetched later.
    counted: [u64; 2],
}

/// A client that waits for the result of its operation.
#[derive(Debug)]
struct PendingOperation {
    account: Account,
    reply: ReplyTo,
    format: ResponseFormat,
    kind: RequestKind,
    /// `None` if nothing needs a record.
    trace: Option<RequestTrace>,
}

impl HandlerState {
    /// Begins without a request.
    pub(crate) fn new(shard: Shard) -> Self {
        Self {
            operations: FxHashMap::default(),
            read_memory: ReadMemory::new(shard.count()),
            requests: FxHashMap::default(),
            probes: Probes::default(),
            dispatcher: Dispatcher::new(shard.count()),
            inputs: Shard::all(shard.count()).map(|_| Vec::new()).collect(),
            last_number: u64::try_from(shard.index()).unwrap_or(0),
            served: None,
            ring: None,
            dropped: DroppedBuckets::default(),
            done_phase: None,
            counted: [0; 2],
        }
    }

    /// Returns a number that no other operation or request has. Modulo the number of shards it is
    /// this shard's index, so committers know where an answer belongs.
    fn next_number(&mut self) -> u64 {
        self.last_number += u64::try_from(self.inputs.len()).unwrap_or(1);
        self.last_number
    }
}

impl RequestHandler {
    /// Handles an event. Returns it if it concerns the whole node or its connections.
    pub(crate) fn handle(&mut self, event: LoopEvent) -> Option<LoopEvent> {
        match event {
            LoopEvent::Net(NetEvent::Client {
                client,
                arrived,
                incoming,
            }) => return self.handle_client(&client, arrived, incoming),
            LoopEvent::Net(NetEvent::Peer {
                from,
                instance,
                address,
                arrived,
                request: Ok(NodeRequest::Replica { left, request }),
                parent,
                bytes,
                reply,
            }) => {
                if self.refuses_as_removed(from, address) || !self.peers.is_admitted(from, instance)
                {
                    let refused = PeerReply::Refused(Refusal::NotOwner);
                    send_reply(reply, &NodeReply::Replica(refused));
                } else {
                    let call = self.state.next_number();
                    self.state.requests.insert(call, reply);
                    if let Some(parent) = parent {
                        self.tracer.begin_serving(call, *parent, &request, arrived);
                    }
                    self.handle_request(from, call, arrived.after(left), request, bytes);
                }
            }
            LoopEvent::Net(NetEvent::Reply {
                caller: caller @ (Caller::Coordinator(_) | Caller::Replica(_) | Caller::Greeting),
                from,
                frame,
            }) => self.handle_reply(caller, from, frame),
            LoopEvent::Outputs { shard, outputs } => self.handle_outputs(shard, outputs),
            LoopEvent::Read(read) => self.finish_read(read),
            other => return Some(other),
        }
        None
    }

    /// Carries out the effects of the coordinator until there are none left, and submits the inputs
    /// of this turn to the committers.
    pub(crate) fn drain(&mut self) {
        loop {
            while let Some(effect) = self.poll_effect() {
                let repair = self.tracer.repair.take();
                match effect {
                    Effect::Repairs { ticket, owner } => self.trace_repair(ticket, owner),
                    Effect::Submit(input) => self.submit(input),
                    Effect::Call {
                        calls,
                        request,
                        until,
                    } => self.call_replicas(&calls, request, until, repair),
                    Effect::Finished { ticket, result } => self.finish(ticket, result),
                }
            }
            self.count_reads();
            self.readers.wake();
            let mut is_idle = true;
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
                is_idle &= refused.is_empty();
                self.handle_outputs(shard, refused);
            }
            if is_idle {
                return;
            }
        }
    }

    /// Returns when to call [`RequestHandler::handle_timeout`].
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let reads = self.state.read_memory.poll_timeout(self.clock.time());
        self.coordinator
            .poll_timeout()
            .into_iter()
            .chain(reads)
            .min()
    }

    /// Handles what is due.
    pub(crate) fn handle_timeout(&mut self) {
        let now = self.clock.now();
        if self
            .coordinator
            .poll_timeout()
            .is_some_and(|timeout| timeout <= now.time)
        {
            self.coordinator.handle_timeout(now);
        }
        self.log_left_out(now.time);
    }

    /// Applies what the control machine has decided.
    pub(crate) fn apply(&mut self, update: &Update) {
        update.apply(&mut self.coordinator, &mut self.api);
        match update {
            Update::Members(members) => self.peers.set_members(members),
            Update::Hello { peer, instance } => self.peers.handle_hello(*peer, *instance),
            Update::Admitted { peer, instance } => self.peers.admit(*peer, *instance),
            Update::Confirmed(peer, is_confirmed) => {
                self.peers.set_confirmed(*peer, *is_confirmed);
                self.publish_reachability(*peer);
            }
            Update::Ring { ring, .. } => self.state.ring = Some(Ring::clone(ring)),
            Update::Cluster(state) => {
                self.tracer.propagates = state.gate.has(Feature::Traces);
                self.state.dropped = state.buckets.dropped();
            }
            Update::Health(..)
            | Update::BucketSizes(_)
            | Update::Obstacle(_)
            | Update::Serving(_)
            | Update::Stop => {}
        }
    }

    /// Tells the coordinator whether it can call a peer.
    pub(crate) fn publish_reachability(&mut self, peer: NodeId) {
        self.coordinator
            .handle_reachable(peer, self.peers.is_reachable(peer));
    }

    /// Returns the phase of a ring change whose work all shards have done, once.
    pub(crate) fn take_done_phase(&mut self) -> Option<Phase> {
        self.state.done_phase.take()
    }

    /// Returns whether a committer thread has failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.committers.iter().any(Committer::is_gone)
    }

    /// Returns whether no client and no peer waits for an answer.
    pub(crate) fn is_idle(&self) -> bool {
        self.state.operations.is_empty() && self.state.requests.is_empty()
    }

    /// Returns the next effect of the coordinator. When it has none, waiting reads may begin.
    fn poll_effect(&mut self) -> Option<Effect> {
        loop {
            if let Some(effect) = self.coordinator.poll_effect() {
                return Some(effect);
            }
            let (ticket, read) = self.state.read_memory.poll_read(self.clock.time())?;
            self.coordinate(self.clock.now(), ticket, read);
        }
    }

    /// Queues an input for the replicas that it concerns.
    fn queue(&mut self, Queued { input, bytes }: Queued) {
        let HandlerState {
            dispatcher, inputs, ..
        } = &mut self.state;
        dispatcher.dispatch(input, |shard, input| {
            inputs[shard].push(Queued { input, bytes });
        });
    }

    /// Adds to the metrics how many reads were hedged, and how many values were fetched later.
    fn count_reads(&mut self) {
        let counts = [self.coordinator.hedged(), self.coordinator.values_fetched()];
        let [hedged, fetched] = std::mem::replace(&mut self.state.counted, counts);
        self.metrics.hedges.inc_by(counts[0] - hedged);
        self.metrics.bodies_fetched.inc_by(counts[1] - fetched);
    }
}
