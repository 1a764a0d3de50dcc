//! What the gateway and the Redis front share as servers, so that no client can harm another: a
//! limit on connections, a budget of memory for all of them, and their readiness.

#![deny(clippy::expect_used)]

mod accept;
mod memory;
mod readiness;
mod throttle;

pub use accept::{Connection, Limits, Listener, Stream, linger};
pub use memory::{Account, DEFAULT_MEMORY, Held};
pub use readiness::{NotReady, PROBE_EVERY, PROBE_TIMEOUT, Readiness};
pub use throttle::Throttle;
