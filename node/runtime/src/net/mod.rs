//! The connections of a node to clients and peers: it dials, greets and accepts them, and turns
//! their messages into [`NetEvent`]s.
//!
//! Nothing here knows the event loop or the store, so a simulation can run the same connections
//! over sockets in memory.

mod accept;
mod event;
mod gossip_inbox;
mod knock;
mod local_address;
mod peers;
mod seeds;

use std::time::Duration;

use bytes::Bytes;

use transport::{Limits, ReplyTo};

pub(crate) use accept::CLOSE_TIMEOUT;
pub use accept::{Closing, accept_all};
pub use event::{ConnectedClient, EventSink, NetEvent};
pub(crate) use gossip_inbox::MAX_QUEUED;
pub use gossip_inbox::{GossipMessage, GossipSender, gossip_inbox};
pub(crate) use local_address::local_address;
pub use peers::{Dialler, Peers};
pub use protocol::server::{Caller, NodeReply, NodeRequest};
pub(crate) use seeds::Seeds;

/// Returns the limits of a node's connections.
pub fn connection_limits() -> Limits {
    Limits {
        idle_timeout: IDLE_TIMEOUT,
        keep_alive: KEEP_ALIVE,
        ..Limits::default()
    }
}

/// Queues a reply.
pub fn send_reply(to: ReplyTo, reply: &NodeReply) {
    if let Some(frame) = encode_reply(reply) {
        to.send(frame);
    }
}

/// Encodes a reply. Without a frame, dropping the [`ReplyTo`] tells the caller that none follows.
pub(crate) fn encode_reply(reply: &NodeReply) -> Option<Bytes> {
    let log = |error: &_| tracing::error!(%error, "a reply could not be encoded");
    reply.encode().inspect_err(log).ok()
}

/// How long it takes to notice that a node has vanished.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Under a third of `IDLE_TIMEOUT`, so that an idle connection survives two lost keep-alives.
const KEEP_ALIVE: Duration = Duration::from_millis(1500);
