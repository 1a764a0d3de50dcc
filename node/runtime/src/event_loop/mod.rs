//! The event loop of a node's first shard. It decides nothing: it hands events to the machines, and
//! carries out their effects.
//!
//! ```text
//!   inbox ──> RequestHandler ── what concerns the whole node ──> Control
//!     ^            │                                                │
//!     └────────────┴── connections, committers, other shards, the state writer
//! ```
//!
//! Each turn takes all waiting events, and submits all inputs for the replica together. The loop
//! has the network thread to itself, so the tasks that write to connections run after the turn and
//! find all its frames queued: there is one write per connection and turn. No request needs a task
//! or a lock. Gossip has its own queue with a limit.

mod effects;
mod status;

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use rustc_hash::FxHashMap;
use tokio::sync::{mpsc, watch};

use crate::clock::Clock;
use crate::cluster_file::{StateWriter, WrittenState};
use crate::config::Config;
use crate::http::{Metrics, SharedHealth};
use crate::net::{
    Caller, Closing, GossipMessage, MAX_QUEUED, NetEvent, NodeReply, NodeRequest, Seeds,
    local_address, send_reply,
};
use crate::shard::{Account, LoopEvent, MAX_EVENTS, RequestHandler, Secondaries};
use protocol::cluster::{ClusterRefusal, ClusterReply, ClusterRequest, Introduction};
use protocol::control::{Control, Update};
use protocol::health::StartUp;
use protocol::messages::codec::MessageError;
use protocol::sizes::SizeGauge;
use ring::NodeId;
use transport::{Endpoint, ReplyTo};

/// The event loop of the first shard, which also drives the control machine.
pub(crate) struct EventLoop {
    pub(crate) node: NodeId,
    pub(crate) config: watch::Receiver<Arc<Config>>,
    /// What this node tells those that want to form a cluster.
    pub(crate) introduction: watch::Sender<Introduction>,
    pub(crate) clock: Clock,
    pub(crate) control: Control,
    pub(crate) handler: RequestHandler,
    pub(crate) others: Secondaries,
    pub(crate) state_writer: StateWriter,
    pub(crate) seeds: Seeds,
    pub(crate) endpoint: Arc<Endpoint>,
    /// The loop's own queue, for the results of work on other threads.
    pub(crate) inbox: mpsc::UnboundedSender<LoopEvent>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) health: Arc<SharedHealth>,
    pub(crate) tickets: Tickets,
    /// `None` once the node has waited for its peers.
    pub(crate) start_up: Option<StartUp>,
    /// `None` while it measures on another thread.
    pub(crate) size_gauge: Option<SizeGauge>,
}

/// The requests that the control machine has not answered yet.
#[derive(Debug, Default)]
pub(crate) struct Tickets {
    open: FxHashMap<u64, (ReplyTo, Sender)>,
    last: u64,
}

/// Who waits for an answer of the control machine.
#[derive(Debug)]
enum Sender {
    Client(Account),
    Peer,
    /// `starling init`, with the certificate of this node and from this address.
    Init(NodeId, SocketAddr),
}

impl Tickets {
    fn issue(&mut self, reply: ReplyTo, sender: Sender) -> u64 {
        self.last += 1;
        self.open.insert(self.last, (reply, sender));
        self.last
    }
}

impl EventLoop {
    /// Runs until the node has stopped.
    pub(crate) async fn run(
        mut self,
        mut inbox: mpsc::UnboundedReceiver<LoopEvent>,
        mut gossip: mpsc::Receiver<GossipMessage>,
        closing: &watch::Sender<Closing>,
    ) -> Self {
        let mut events = Vec::new();
        let mut messages = Vec::new();
        loop {
            self.drain();
            if self.handler.has_failed() || self.others.is_any_gone() {
                tracing::error!("a thread has failed; some vnodes cannot be served: stopping");
                return self;
            }
            if self.control.has_stopped(self.clock.time(), self.is_idle()) {
                return self;
            }
            let timeouts = [
                self.review_start_up(),
                self.handler.poll_timeout(),
                self.control.poll_timeout(),
            ];
            tokio::select! {
                biased;
                _ = inbox.recv_many(&mut events, MAX_EVENTS) => {}
                1.. = gossip.recv_many(&mut messages, MAX_QUEUED) => {}
                () = self.clock.sleep_until(timeouts.into_iter().flatten().min()) => {}
            }
            // Heartbeats do not wait for the requests of clients.
            messages.extend(std::iter::from_fn(|| gossip.try_recv().ok()).take(MAX_QUEUED));
            for message in messages.drain(..) {
                self.handle_gossip(&message);
            }
            for event in events.drain(..) {
                if let Some(event) = self.handler.handle(event) {
                    if let LoopEvent::Kill = event {
                        return self;
                    }
                    self.handle(event, closing);
                    // The next event may be a request that depends on the effects of this one.
                    self.drain_control();
                }
            }
            self.handler.handle_timeout();
            self.control.handle_timeout(self.clock.now());
        }
    }

    /// Returns whether nobody waits for an answer of this node.
    fn is_idle(&self) -> bool {
        self.tickets.open.is_empty() && self.handler.is_idle() && self.others.have_drained()
    }

    /// Carries out the effects of all machines, and tells the control machine what the shards have
    /// finished.
    fn drain(&mut self) {
        loop {
            self.drain_control();
            self.handler.drain();
            if let Some(phase) = self.handler.take_done_phase() {
                self.control.handle_phase_done(self.clock.now(), phase);
            } else if let Some(ring) = self.control.awaited_ring()
                && self.handler.coordinator.are_operations_current()
                && self.others.are_operations_current(ring)
            {
                let now = self.clock.now();
                self.control.handle_operations_current(now, ring);
            } else {
                return;
            }
        }
    }

    fn handle_gossip(&mut self, message: &GossipMessage) {
        let GossipMessage {
            from,
            instance,
            bytes,
        } = message;
        self.metrics.count_gossip_received(bytes.len());
        let now = self.clock.now();
        if let Err(error) = self.control.handle_gossip(now, *from, *instance, bytes) {
            self.metrics.malformed_frames.inc();
            tracing::warn!(peer = %from, %error, "a gossip message was dropped");
        }
    }

    fn handle(&mut self, event: LoopEvent, closing: &watch::Sender<Closing>) {
        let now = self.clock.now();
        match event {
            LoopEvent::Net(event) => self.handle_net(event),
            LoopEvent::Task {
                task,
                account,
                reply,
            } => {
                let client = Arc::clone(&account.client);
                let ticket = self.tickets.issue(reply, Sender::Client(account));
                self.control
                    .handle_task(now, ticket, &client.requester, task);
            }
            LoopEvent::StateWritten(WrittenState {
                number,
                is_persisted,
            }) => self.control.handle_written(now, number, is_persisted),
            LoopEvent::LayoutMade(made) => self.control.handle_layout(now, *made),
            LoopEvent::Obstacle(obstacle) => self.control.handle_obstacle(obstacle),
            LoopEvent::SizesMeasured(gauge, sizes) => {
                self.size_gauge = Some(gauge);
                if let Some(sizes) = sizes {
                    self.apply(&Update::BucketSizes(sizes));
                }
            }
            LoopEvent::Drained => self.others.handle_drained(),
            LoopEvent::Stop => {
                closing.send_replace(Closing::Newcomers);
                let within = self.config.borrow().limits.drain.duration();
                self.control.handle_stop(now, within);
            }
            LoopEvent::Pause { paused, resumed } => {
                paused.send(()).ok();
                resumed.recv().ok();
            }
            // These were taken before, and only the other shards get updates.
            LoopEvent::Outputs { .. }
            | LoopEvent::Read(_)
            | LoopEvent::Kill
            | LoopEvent::Update(_) => {}
        }
    }

    fn handle_net(&mut self, event: NetEvent) {
        let now = self.clock.now();
        match event {
            NetEvent::Peer {
                from,
                address,
                request,
                reply,
                ..
            } => self.handle_peer(from, address, request, reply),
            NetEvent::Reply {
                caller,
                from,
                frame,
            } => self.handle_reply(caller, from, frame),
            NetEvent::Reachable { peer, connection } => {
                if self.control.lacks_address()
                    && let Some(address) = local_address(&self.endpoint, connection.peer_address())
                {
                    self.control.handle_local_address(now, address);
                }
                let is_seed = self.handler.peers.handle_reachable(peer, connection);
                self.control.handle_connected(now, peer, is_seed);
            }
            NetEvent::Unreachable { peer, reason } => {
                if self.handler.peers.handle_unreachable(peer, reason) {
                    self.control.handle_disconnected(now, peer);
                }
            }
            NetEvent::SeedFound { peer, address } => self.handler.peers.handle_seed(peer, address),
            // The handler has taken it.
            NetEvent::Client { .. } => {}
        }
    }

    /// Handles a peer's request that does not concern a vnode.
    fn handle_peer(
        &mut self,
        from: NodeId,
        address: SocketAddr,
        request: Result<NodeRequest, MessageError>,
        reply: ReplyTo,
    ) {
        let is_removed = self.handler.refuses_as_removed(from, address);
        match request {
            // The control machine answers a removed node too, but only to tell it so.
            Ok(NodeRequest::Cluster(request)) => {
                let sender = match &request {
                    ClusterRequest::Init(plan) if !plan.members.is_empty() => {
                        Sender::Init(from, address)
                    }
                    _ => Sender::Peer,
                };
                let now = self.clock.now();
                let ticket = self.tickets.issue(reply, sender);
                self.control.handle_request(now, ticket, from, request);
            }
            Ok(NodeRequest::Introduce) => {
                let shape = self.config.borrow().shape();
                let own = Introduction {
                    shape,
                    ..self.introduction.borrow().clone()
                };
                send_reply(reply, &NodeReply::Introduction(own));
            }
            Ok(NodeRequest::Report) if is_removed => {}
            Ok(NodeRequest::Report) => send_reply(reply, &NodeReply::Report(self.report())),
            // The request handler takes those between replicas, and the gossip inbox takes gossip.
            Ok(NodeRequest::Replica { .. } | NodeRequest::Gossip(_)) => {}
            Err(error) => {
                self.metrics.malformed_frames.inc();
                tracing::warn!(peer = %from, %error, "a peer's request was refused");
                let reason = error.to_string();
                let refusal = ClusterReply::Refused(ClusterRefusal::Unusable { reason });
                send_reply(reply, &NodeReply::Cluster(refusal));
            }
        }
    }

    /// Handles a peer's reply to a call of the control machine. `None` if there is none.
    fn handle_reply(&mut self, caller: Caller, from: NodeId, frame: Option<Bytes>) {
        let now = self.clock.now();
        let reply = self.handler.decode_reply(from, frame);
        match caller {
            Caller::Control(call) => {
                let reply = reply.and_then(NodeReply::into_cluster);
                self.control.handle_reply(now, call, from, reply);
            }
            Caller::Survey(number) => {
                let report = reply.and_then(NodeReply::into_report);
                self.control.handle_report(now, number, from, report);
            }
            // The request handler takes these.
            Caller::Coordinator(_) | Caller::Replica(_) | Caller::Greeting => {}
        }
    }

    fn count_connections(&self) {
        let reachable = self.handler.peers.reachable();
        // Two new nodes may have found only each other.
        self.seeds
            .set_isolated(reachable == 0 || self.control.state().is_none());
        let reachable = i64::try_from(reachable).unwrap_or(i64::MAX);
        self.metrics.peers_reachable.set(reachable);
    }
}
