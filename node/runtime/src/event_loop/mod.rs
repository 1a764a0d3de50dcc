//! The event loop of a node's first shard. It decides nothing: it hands events to the server, and
//! carries out its effects.
//!
//! ```text
//!   inbox ──> RequestHandler ── what concerns the whole node ──> EventLoop
//!     ^            │                                                │
//!     └────────────┴── connections, committers, other shards, the state writer
//! ```
//!
//! Each turn takes all waiting events, and submits all inputs for the vnode manager together. The
//! loop has the network thread to itself, so the tasks that write to connections run after the turn
//! and find all its frames queued: there is one write per connection and turn. No request needs a
//! task. Gossip has its own queue with a limit.

mod effects;

use std::sync::Arc;

use tokio::sync::{mpsc, watch};

use crate::clock::Clock;
use crate::cluster_file::{StateWriter, WrittenState};
use crate::config::Config;
use crate::http::{Metrics, SharedHealth};
use crate::net::{
    Closing, GossipMessage, MAX_QUEUED, NetEvent, NodeReply, NodeRequest, Seeds, local_address,
    send_reply,
};
use crate::shard::{LoopEvent, MAX_EVENTS, RequestHandler, Secondaries};
use protocol::cluster::Introduction;
use protocol::control::Control;
use protocol::time::Moment;
use transport::Endpoint;

/// The event loop of the first shard, whose server has the control machine.
pub(crate) struct EventLoop {
    pub(crate) config: watch::Receiver<Arc<Config>>,
    /// The introduction that this node gives to nodes that want to form a cluster.
    pub(crate) introduction: watch::Sender<Introduction>,
    pub(crate) clock: Clock,
    pub(crate) handler: RequestHandler,
    pub(crate) others: Secondaries,
    pub(crate) state_writer: StateWriter,
    pub(crate) seeds: Seeds,
    pub(crate) endpoint: Arc<Endpoint>,
    /// The loop's own queue, for the results of work on other threads.
    pub(crate) inbox: mpsc::UnboundedSender<LoopEvent>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) health: Arc<SharedHealth>,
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
            let server = &mut self.handler.server;
            server.set_ring_of_others(self.others.oldest_ring());
            self.carry_out_effects();
            if !self.handler.flush() {
                continue;
            }
            if self.handler.has_failed() || self.others.is_any_gone() {
                tracing::error!("a thread has failed; some vnodes cannot be served: stopping");
                return self;
            }
            if self.has_stopped() {
                return self;
            }
            tokio::select! {
                biased;
                _ = inbox.recv_many(&mut events, MAX_EVENTS) => {}
                1.. = gossip.recv_many(&mut messages, MAX_QUEUED) => {}
                () = self.handler.sleep() => {}
            }
            // Heartbeats do not wait for the requests of clients.
            messages.extend(std::iter::from_fn(|| gossip.try_recv().ok()).take(MAX_QUEUED));
            if !messages.is_empty() {
                messages
                    .drain(..)
                    .for_each(|message| self.handle_gossip(&message));
                self.carry_out_effects();
            }
            for event in events.drain(..) {
                self.learn_address(&event);
                match self.handler.handle(event) {
                    Some(LoopEvent::Kill) => return self,
                    Some(event) => self.handle(event, closing),
                    None => {}
                }
                self.carry_out_effects();
            }
            self.handler.handle_timeout();
        }
    }

    fn control(&self) -> Option<&Control> {
        self.handler.server.control()
    }

    fn with_control(&mut self, input: impl FnOnce(&mut Control, Moment)) {
        let now = self.clock.now();
        self.handler
            .server
            .with_control(|control| input(control, now));
    }

    fn has_stopped(&self) -> bool {
        let is_idle = self.handler.server.is_idle() && self.others.have_drained();
        self.control()
            .is_some_and(|control| control.has_stopped(self.clock.time(), is_idle))
    }

    fn handle_gossip(&mut self, message: &GossipMessage) {
        let GossipMessage {
            from,
            run_id,
            bytes,
        } = message;
        self.metrics.count_gossip_received(bytes.len());
        let now = self.clock.now();
        let handle = |control: &mut Control| control.handle_gossip(now, *from, *run_id, bytes);
        if let Some(Err(error)) = self.handler.server.with_control(handle) {
            self.metrics.malformed_frames.inc();
            tracing::warn!(peer = %from, %error, "a gossip message was dropped");
        }
    }

    /// A node that does not know its address takes the one from which it reaches a peer.
    fn learn_address(&mut self, event: &LoopEvent) {
        if let LoopEvent::Net(NetEvent::Reachable { connection, .. }) = event
            && self.control().is_some_and(Control::lacks_address)
            && let Some(address) = local_address(&self.endpoint, connection.peer_address())
        {
            self.with_control(|control, now| control.handle_local_address(now, address));
            self.carry_out_effects();
        }
    }

    fn handle(&mut self, event: LoopEvent, closing: &watch::Sender<Closing>) {
        match event {
            LoopEvent::Net(NetEvent::Peer {
                request: Ok(NodeRequest::Introduce),
                reply,
                ..
            }) => {
                let own = Introduction {
                    shape: self.config.borrow().shape(),
                    ..self.introduction.borrow().clone()
                };
                send_reply(reply, &NodeReply::Introduction(own));
            }
            LoopEvent::Net(NetEvent::SeedFound { peer, address }) => {
                self.handler.peers.handle_seed(peer, address);
            }
            LoopEvent::Net(event) => self.handler.handle_peer(event),
            LoopEvent::Task(task) => self.handler.server.handle_task(self.clock.now(), task),
            LoopEvent::JobFinished(job) => self.handler.server.handle_job(self.clock.now(), job),
            LoopEvent::StateWritten(WrittenState {
                number,
                is_persisted,
            }) => {
                self.with_control(|control, now| control.handle_written(now, number, is_persisted));
            }
            LoopEvent::Obstacle(obstacle) => {
                self.with_control(|control, _| control.handle_obstacle(obstacle));
            }
            LoopEvent::Drained => self.others.handle_drained(),
            LoopEvent::Stop => {
                closing.send_replace(Closing::Newcomers);
                let within = self.config.borrow().limits.drain.duration();
                self.with_control(|control, now| control.handle_stop(now, within));
            }
            LoopEvent::Pause { paused, resumed } => {
                paused.send(()).ok();
                resumed.recv().ok();
            }
            // These events were handled earlier, and only secondary shards get updates.
            LoopEvent::Outputs { .. }
            | LoopEvent::Read(_)
            | LoopEvent::ReadList(_)
            | LoopEvent::Kill
            | LoopEvent::Update(_) => {}
        }
    }
}
