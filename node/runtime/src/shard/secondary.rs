//! The secondary shards: the event loop of each, on a network thread of its own, and the handle
//! with which the first shard drives them.
//!
//! A secondary shard serves the requests of its connections. Everything that concerns the cluster
//! happens in the first shard, which sends the others the results ([`Update`]) and gets the
//! requests that only it can carry out.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};

use tokio::runtime::Builder;
use tokio::sync::{mpsc, oneshot, watch};

use super::event::{LoopEvent, MAX_EVENTS};
use super::handler::RequestHandler;
use crate::net::{CLOSE_TIMEOUT, Closing, EventSink, GossipSender, accept_all};
use protocol::control::Update;
use protocol::server::Effect;
use transport::{CloseCode, Connector, Endpoint};

/// What the thread of a shard needs.
pub(crate) struct ShardParts {
    pub(crate) handler: RequestHandler,
    /// The node's socket. The shard accepts a share of its connections.
    pub(crate) endpoint: Arc<Endpoint>,
    /// The sockets for the shard's own connections to peers.
    pub(crate) connector: Arc<Connector>,
    pub(crate) inbox: (
        mpsc::UnboundedSender<LoopEvent>,
        mpsc::UnboundedReceiver<LoopEvent>,
    ),
    /// The queue of the first shard.
    pub(crate) first: mpsc::UnboundedSender<LoopEvent>,
    pub(crate) gossip: GossipSender,
    pub(crate) closed: watch::Receiver<Closing>,
}

/// The handle of the thread.
#[derive(Debug)]
pub(crate) struct ShardThread {
    inbox: mpsc::UnboundedSender<LoopEvent>,
    /// The number of the last ring with which all operations in flight were begun.
    ring: Arc<AtomicU64>,
    /// Ends with the thread.
    end: oneshot::Receiver<()>,
    thread: JoinHandle<()>,
}

struct ShardLoop {
    handler: RequestHandler,
    first: mpsc::UnboundedSender<LoopEvent>,
    current_ring: Arc<AtomicU64>,
    is_draining: bool,
}

impl ShardParts {
    /// Starts the thread.
    pub(crate) fn start(self) -> io::Result<ShardThread> {
        let inbox = self.inbox.0.clone();
        let ring = Arc::new(AtomicU64::new(0));
        let current_ring = Arc::clone(&ring);
        let (ended, end) = oneshot::channel();
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let thread = thread::Builder::new().name("network".to_owned());
        let thread = thread.spawn(move || {
            let thread = Arc::clone(&self.handler.thread);
            let committers = Arc::clone(&self.handler.committers);
            thread.run(&runtime, &committers, self.run(current_ring));
            drop(ended);
        })?;
        Ok(ShardThread {
            inbox,
            ring,
            end,
            thread,
        })
    }

    async fn run(self, current_ring: Arc<AtomicU64>) {
        let (sender, inbox) = self.inbox;
        let metrics = Arc::clone(&self.handler.metrics);
        let clock = self.handler.clock.clone();
        let acceptor = self.endpoint.add_acceptor();
        let sender = EventSink::new(sender);
        let closed = self.closed.clone();
        let accepting = accept_all(acceptor, sender, self.gossip, metrics, clock, closed);
        let accepting = tokio::spawn(accepting);
        let shard = ShardLoop {
            handler: self.handler,
            first: self.first,
            current_ring,
            is_draining: false,
        };
        let handler = shard.run(inbox, self.closed).await;
        // Connections that do not take their last messages in time are cut off.
        tokio::time::timeout(CLOSE_TIMEOUT, accepting).await.ok();
        let connector = self.connector;
        connector.close(CloseCode::GOODBYE, "the node stops").await;
        drop(handler);
    }
}

impl ShardLoop {
    /// Runs until the connections are to be closed.
    async fn run(
        mut self,
        mut inbox: mpsc::UnboundedReceiver<LoopEvent>,
        mut closed: watch::Receiver<Closing>,
    ) -> RequestHandler {
        let mut events = Vec::new();
        loop {
            self.carry_out_effects();
            if !self.handler.flush() {
                continue;
            }
            if let Some(ring) = self.handler.server.current_ring() {
                self.current_ring.store(ring, Ordering::Release);
            }
            if self.is_draining && self.handler.server.is_idle() {
                self.is_draining = false;
                self.first.send(LoopEvent::Drained).ok();
            }
            tokio::select! {
                biased;
                // An error means that the node has ended without a shutdown.
                _ = closed.wait_for(|closing| *closing == Closing::All) => return self.handler,
                _ = inbox.recv_many(&mut events, MAX_EVENTS) => {}
                () = self.handler.sleep() => {}
            }
            for event in events.drain(..) {
                match self.handler.handle(event) {
                    Some(LoopEvent::Update(update)) => self.update(&update),
                    // If the first event loop has ended, nobody gets an answer any more.
                    Some(other) => drop(self.first.send(other)),
                    None => {}
                }
                self.carry_out_effects();
            }
            self.handler.handle_timeout();
        }
    }

    fn carry_out_effects(&mut self) {
        while let Some(effect) = self.handler.carry_out_effects() {
            // All other effects come from the control machine, which a secondary shard lacks.
            if let Effect::Forward(task) = effect {
                self.first.send(LoopEvent::Task(task)).ok();
            }
        }
    }

    fn update(&mut self, update: &Update) {
        self.handler.server.handle_update(update);
        self.handler.apply(update);
        self.is_draining |= matches!(update, Update::Stop);
    }
}

/// The secondary shards, as the first one sees them. Most nodes have none.
#[derive(Debug)]
pub(crate) struct Secondaries {
    shards: Vec<ShardThread>,
    /// How many secondary shards have finished their requests.
    drained: usize,
}

impl Secondaries {
    pub(crate) fn new(shards: Vec<ShardThread>) -> Self {
        Self { shards, drained: 0 }
    }

    /// Sends an update to all secondary shards.
    pub(crate) fn tell(&self, update: &Update) {
        for shard in &self.shards {
            // A thread that has failed is noticed by `is_any_gone`.
            shard.inbox.send(LoopEvent::Update(update.clone())).ok();
        }
    }

    /// Returns the oldest ring with which an operation on a secondary shard may have begun.
    pub(crate) fn oldest_ring(&self) -> Option<u64> {
        let rings = self.shards.iter().map(|shard| &shard.ring);
        rings.map(|ring| ring.load(Ordering::Acquire)).min()
    }

    /// Notes that a secondary shard has finished its requests.
    pub(crate) fn handle_drained(&mut self) {
        self.drained += 1;
    }

    /// Returns whether all secondary shards have finished their requests.
    pub(crate) fn have_drained(&self) -> bool {
        self.drained >= self.shards.len()
    }

    /// Returns whether one of the threads has failed.
    pub(crate) fn is_any_gone(&self) -> bool {
        self.shards.iter().any(|shard| shard.thread.is_finished())
    }

    /// Waits until the threads have ended, which they do when the connections are closed.
    pub(crate) async fn end(self) {
        for shard in self.shards {
            // The thread never sends anything: the channel closes when it ends.
            shard.end.await.ok();
            if shard.thread.join().is_err() {
                tracing::error!("a network thread has panicked");
            }
        }
    }
}
