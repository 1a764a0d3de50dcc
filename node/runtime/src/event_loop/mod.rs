//! The event loop of a node. All events, state machines and effects meet here.
//!
//! ```text
//!   inbox ──recv_many──> handle each event ──> drain the machines ──> submit to the committer
//!     ^                                             │                          │
//!     └──── replies, outputs ── connections <───────┴── calls, answers <───────┘
//! ```
//!
//! Each turn takes all waiting events, feeds them to the [`Coordinator`], the [`Exchange`] and the
//! [`Gossip`], carries out their effects, and submits all inputs for the replica together. The loop
//! has the network thread to itself, so the tasks that write to connections run after the turn and
//! find all its frames queued: there is one write per connection and turn. No request needs a task
//! or a lock. Gossip has its own queue with a limit.
//!
//! [`Coordinator`]: protocol::coordinator::Coordinator
//! [`Exchange`]: protocol::cluster::Exchange
//! [`Gossip`]: ::ring::gossip::Gossip

mod buckets;
mod cluster;
mod member_info;
mod members;
mod next_layout;
mod peers;
mod persistence;
mod ring;
mod ring_requests;
mod state;
mod status;
mod surveys;
mod tasks;
mod vnodes;

use tokio::sync::{mpsc, watch};

use crate::net::{Closing, GossipMessage, MAX_QUEUED, NetEvent};
use crate::shard::{LoopEvent, MAX_EVENTS, Update};
use protocol::time::Time;

pub(crate) use members::{own_record, particular};
pub(crate) use state::{EventLoop, LoopState};

impl EventLoop {
    /// Runs until the node is told to stop. Then it waits until everything in progress is answered,
    /// or until the drain time is over.
    pub(crate) async fn run(
        mut self,
        mut inbox: mpsc::UnboundedReceiver<LoopEvent>,
        mut gossip: mpsc::Receiver<GossipMessage>,
        closing: &watch::Sender<Closing>,
    ) -> Self {
        self.begin();
        let (mut events, mut messages) = (Vec::new(), Vec::new());
        let mut drained_by: Option<Time> = None;
        loop {
            self.drain();
            if self.handler.has_failed() || self.others.is_any_gone() {
                tracing::error!("a thread has failed; some vnodes cannot be served: stopping");
                return self;
            }
            if self.state.draining {
                let now = self.clock.time();
                let by = *drained_by.get_or_insert_with(|| {
                    closing.send_replace(Closing::Newcomers);
                    now.after(self.config.limits.drain.duration())
                });
                if self.is_idle() || now >= by {
                    return self;
                }
            }
            let timeout = self.poll_timeout().into_iter().chain(drained_by).min();
            tokio::select! {
                biased;
                _ = inbox.recv_many(&mut events, MAX_EVENTS) => {}
                1.. = gossip.recv_many(&mut messages, MAX_QUEUED) => {}
                () = self.clock.sleep_until(timeout) => {}
            }
            // Heartbeats do not wait for the requests of clients.
            messages.extend(std::iter::from_fn(|| gossip.try_recv().ok()).take(MAX_QUEUED));
            self.detect_pause();
            self.tell_serving();
            for message in messages.drain(..) {
                self.handle_gossip_message(&message);
            }
            for event in events.drain(..) {
                self.handle(event);
            }
            self.handle_timeouts();
        }
    }

    /// Returns whether nobody waits for an answer of this node.
    fn is_idle(&self) -> bool {
        self.state.is_idle() && self.handler.is_idle() && self.others.have_drained()
    }

    fn handle(&mut self, event: LoopEvent) {
        let Some(event) = self.handler.handle(event) else {
            if let Some(phase) = self.handler.take_done_phase() {
                self.ring.handle_done(phase);
                self.follow_ring();
            }
            return;
        };
        match event {
            LoopEvent::Net(event) => self.handle_net(event),
            LoopEvent::Task { task, since, reply } => self.handle_task(task, since, reply),
            LoopEvent::StateWritten(written) => self.handle_written_state(written),
            LoopEvent::Drained => self.others.handle_drained(),
            LoopEvent::Stop => {
                tracing::info!("stopping: requests in progress are finished, new ones refused");
                self.state.draining = true;
                self.health.set_draining(true);
                self.tell_serving();
                self.others.tell(|| Update::Drain);
            }
            // The handler has taken the first two, and only secondary shards get updates.
            LoopEvent::Outputs { .. } | LoopEvent::Read(_) | LoopEvent::Update(_) => {}
        }
    }

    fn handle_net(&mut self, event: NetEvent) {
        match event {
            NetEvent::Peer {
                from,
                request,
                reply,
                ..
            } => self.handle_peer(from, request, reply),
            NetEvent::Reply {
                caller,
                from,
                frame,
            } => self.handle_reply(caller, from, frame),
            NetEvent::Reachable { peer, connection } => {
                let is_seed = self.handler.peers.handle_reachable(peer, connection);
                // The exchange sends the hello, which must be the first message on a connection.
                self.exchange.handle_reachable(self.clock.now(), peer, true);
                self.drain_exchange();
                self.handler.coordinator.handle_reachable(peer, true);
                self.greet(peer, is_seed);
                self.show_reachable();
            }
            NetEvent::Unreachable { peer, reason } => {
                if self.handler.peers.handle_unreachable(peer, reason) {
                    self.exchange
                        .handle_reachable(self.clock.now(), peer, false);
                    self.handler.coordinator.handle_reachable(peer, false);
                    self.show_reachable();
                }
            }
            NetEvent::SeedFound { peer, address } => self.handler.peers.handle_seed(peer, address),
            // The handler has taken it.
            NetEvent::Client { .. } => {}
        }
    }

    fn handle_timeouts(&mut self) {
        self.handler.handle_timeout();
        let now = self.clock.now();
        let exchange = self.exchange.poll_timeout();
        if exchange.is_some_and(|timeout| timeout <= now.time) {
            self.exchange.handle_timeout(now);
            self.health
                .set_duplicate(self.exchange.alarm(now).is_some());
        }
        self.handle_members_timeout(now.time);
        self.handle_ring_timeout(now.time);
        self.finish_surveys(now.time);
        self.finish_buckets(now.time);
    }

    fn poll_timeout(&self) -> Option<Time> {
        let machines = [
            self.handler.poll_timeout(),
            self.exchange.poll_timeout(),
            self.members_timeout(),
            self.state.follow_at,
            self.state.retire_at,
        ];
        let surveys = self.state.surveys.values().map(|survey| survey.deadline);
        let buckets = self.state.buckets.values();
        let buckets = buckets.map(|bucket| bucket.holders.deadline());
        machines
            .into_iter()
            .flatten()
            .chain(surveys)
            .chain(buckets)
            .min()
    }

    /// Carries out the effects of all machines.
    fn drain(&mut self) {
        self.drain_exchange();
        self.drain_gossip();
        self.handler.drain();
    }

    fn show_reachable(&self) {
        let reachable = self.handler.peers.reachable();
        self.seeds.set_isolated(reachable == 0);
        let reachable = i64::try_from(reachable).unwrap_or(i64::MAX);
        self.metrics.peers_reachable.set(reachable);
    }
}
