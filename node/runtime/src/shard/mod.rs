//! What every shard runs: a network thread, and on it a handler of requests.
//!
//! The event loop of the first shard also drives what concerns the cluster. All other shards are
//! *secondary*: they only serve requests.
//!
//! The shards share the socket and the store. A connection belongs to one shard, which hands each
//! request to the committer of the shard that has the vnode. Other nodes do not see the shards.

mod event;
mod handler;
mod network_thread;
mod secondary;

pub(crate) use event::{LoopEvent, MAX_EVENTS, Outlets};
pub(crate) use handler::{HandlerState, RequestHandler, ServerEffect, Tracer};
pub(crate) use network_thread::NetworkThread;
pub(crate) use secondary::{Secondaries, ShardParts, ShardThread};
