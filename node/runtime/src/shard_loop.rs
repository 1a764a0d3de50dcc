//! The event loop of a shard beside the first one, on a network thread of its own.
//!
//! It serves the requests of its connections. What concerns the cluster happens in the event loop
//! of the first shard. That one tells the others the results ([`Update`]), and gets the requests
//! that only it can carry out.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};

use tokio::runtime::Builder;
use tokio::sync::{mpsc, oneshot, watch};

use super::accept::{Closing, accept_all};
use super::event::{Caller, Event, Update};
use super::event_loop::MAX_EVENTS;
use super::gossip_inbox::GossipSender;
use super::network_thread::NetworkThread;
use super::node::LAST_MESSAGES;
use super::node_message::NodeRequest;
use super::request_handler::RequestHandler;
use protocol::cluster::{ClusterRequest, Hello};
use transport::{CloseCode, Connector, Endpoint};

/// What the thread of a shard needs.
pub(super) struct ShardParts {
    pub(super) here: Hello,
    pub(super) handler: RequestHandler,
    /// The socket of the node, of whose connections the shard takes a share.
    pub(super) endpoint: Arc<Endpoint>,
    /// The sockets for the shard's own connections to peers.
    pub(super) connector: Arc<Connector>,
    pub(super) inbox: (mpsc::UnboundedSender<Event>, mpsc::UnboundedReceiver<Event>),
    /// The queue of the first shard.
    pub(super) first: mpsc::UnboundedSender<Event>,
    pub(super) gossip: GossipSender,
    pub(super) closed: watch::Receiver<Closing>,
}

/// The handle of the thread.
#[derive(Debug)]
pub(crate) struct ShardThread {
    pub(crate) inbox: mpsc::UnboundedSender<Event>,
    /// The number of the last ring with which all operations in flight were begun.
    pub(crate) ring: Arc<AtomicU64>,
    /// Ends with the thread.
    pub(crate) end: oneshot::Receiver<()>,
    pub(crate) thread: JoinHandle<()>,
}

struct ShardLoop {
    here: Hello,
    handler: RequestHandler,
    first: mpsc::UnboundedSender<Event>,
    /// The number of the ring that the handler works by.
    ring: u64,
    current_ring: Arc<AtomicU64>,
    is_draining: bool,
}

impl ShardParts {
    /// Starts the thread.
    ///
    /// # Errors
    /// When the system starts no thread.
    pub(super) fn start(self) -> io::Result<ShardThread> {
        let (inbox, ring) = (self.inbox.0.clone(), Arc::new(AtomicU64::new(0)));
        let current_ring = Arc::clone(&ring);
        let (ended, end) = oneshot::channel();
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let thread = thread::Builder::new().name("network".to_owned());
        let thread = thread.spawn(move || {
            NetworkThread::of(&self.handler).run(&runtime, self.run(current_ring));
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
        let (metrics, clock) = (
            Arc::clone(&self.handler.metrics),
            self.handler.clock.clone(),
        );
        let acceptor = self.endpoint.add_acceptor();
        let closed = self.closed.clone();
        let accepting = accept_all(acceptor, sender, self.gossip, metrics, clock, closed);
        let accepting = tokio::spawn(accepting);
        let shard = ShardLoop {
            here: self.here,
            handler: self.handler,
            first: self.first,
            ring: 0,
            current_ring,
            is_draining: false,
        };
        let handler = shard.run(inbox, self.closed).await;
        // Connections that do not take their last messages in time are cut off.
        tokio::time::timeout(LAST_MESSAGES, accepting).await.ok();
        let connector = self.connector;
        connector.close(CloseCode::SHUTDOWN, "the node stops").await;
        handler.readers.stop();
    }
}

impl ShardLoop {
    /// Runs until the connections are to be closed.
    async fn run(
        mut self,
        mut inbox: mpsc::UnboundedReceiver<Event>,
        mut closed: watch::Receiver<Closing>,
    ) -> RequestHandler {
        let mut events = Vec::new();
        loop {
            self.handler.drain();
            if self.handler.coordinator.are_operations_current() {
                self.current_ring.store(self.ring, Ordering::Release);
            }
            if self.is_draining && self.handler.is_idle() {
                self.is_draining = false;
                self.first.send(Event::Drained).ok();
            }
            tokio::select! {
                biased;
                // An error means that the node has ended without a shutdown.
                _ = closed.wait_for(|closing| *closing == Closing::All) => return self.handler,
                _ = inbox.recv_many(&mut events, MAX_EVENTS) => {}
                () = self.handler.clock.sleep_until(self.handler.poll_timeout()) => {}
            }
            for event in events.drain(..) {
                if let Some(event) = self.handler.handle(event) {
                    self.handle(event);
                }
            }
            self.handler.handle_timeout();
        }
    }

    fn handle(&mut self, event: Event) {
        let handler = &mut self.handler;
        match event {
            Event::Reachable { peer, connection } => {
                handler.peers.handle_reachable(peer, connection);
                // The hello must be the first message on a connection.
                let hello = NodeRequest::Cluster(ClusterRequest::Hello(self.here));
                handler.peers.call(&hello, [(peer, Caller::Greeting)]);
                handler.coordinator.handle_reachable(peer, true);
            }
            Event::Unreachable { peer, reason } => {
                if handler.peers.handle_unreachable(peer, reason) {
                    handler.coordinator.handle_reachable(peer, false);
                }
            }
            Event::Update(update) => self.update(update),
            other => {
                // If the first event loop has ended, nobody gets an answer any more.
                self.first.send(other).ok();
            }
        }
    }

    fn update(&mut self, update: Update) {
        let handler = &mut self.handler;
        match update {
            Update::Cluster(state, members) => {
                handler.peers.set_members(&members);
                handler.api.set_cluster(&state);
            }
            Update::Ring {
                number,
                ring,
                coordinates,
            } => {
                handler.set_ring(*ring, coordinates);
                self.ring = number;
            }
            Update::Health(peer, health) => handler.coordinator.handle_health(peer, health),
            Update::Hello { peer, instance } => handler.peers.handle_hello(peer, instance),
            Update::Serving(state) => handler.api.set_state(state),
            Update::Drain => self.is_draining = true,
        }
    }
}
