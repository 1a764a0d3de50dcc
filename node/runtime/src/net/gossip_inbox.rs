//! The gossip inbox: a queue of gossip messages from the connections to the event loop.
//!
//! Unlike the queue of [events](super::NetEvent) it needs a limit: gossip has no replies, so
//! nothing else slows its senders down. If the queue is full, messages are dropped, like lost
//! datagrams.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::http::Metrics;
use ring::NodeId;

/// A gossip message.
#[derive(Debug)]
pub struct GossipMessage {
    /// The sender, by its certificate.
    pub(crate) from: NodeId,
    /// The sender's run id.
    pub(crate) run_id: u64,
    /// The message.
    pub(crate) bytes: Bytes,
}

/// The sending side of the queue, for connections.
#[derive(Clone, Debug)]
pub struct GossipSender {
    queue: mpsc::Sender<GossipMessage>,
    metrics: Arc<Metrics>,
}

impl GossipSender {
    /// Queues a message, or drops it if the queue is full.
    pub(crate) fn send(&self, message: GossipMessage) {
        if self.queue.try_send(message).is_err() {
            self.metrics.gossip_dropped_messages.inc();
        }
    }
}

/// Creates the queue.
pub fn gossip_inbox(metrics: Arc<Metrics>) -> (GossipSender, mpsc::Receiver<GossipMessage>) {
    let (queue, messages) = mpsc::channel(MAX_QUEUED);
    (GossipSender { queue, metrics }, messages)
}

/// The most messages in the queue. Each has at most 64 KiB, and mostly some 30 bytes.
pub(crate) const MAX_QUEUED: usize = 512;
