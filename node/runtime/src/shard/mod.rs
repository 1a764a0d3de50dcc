//! What every shard runs: a network thread, and on it a handler of requests.
//!
//! The event loop of the first shard also drives what concerns the cluster. All other shards are
//! *secondary*: they only serve requests.

mod event;
mod handler;
mod network_thread;
mod secondary;

pub(crate) use event::{LoopEvent, MAX_EVENTS, Outlets};
pub(crate) use handler::{Account, Accounting, HandlerState, RequestHandler, Tracer, Traffic};
pub(crate) use network_thread::NetworkThread;
pub(crate) use secondary::{Secondaries, ShardParts, ShardThread};
