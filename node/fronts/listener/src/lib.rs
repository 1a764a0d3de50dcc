//! What the gateway and the Redis front share as servers, so that no client can harm another: a
//! limit on connections, a budget of memory for all of them, their users, and their readiness.

#![deny(clippy::expect_used)]
#![expect(clippy::missing_errors_doc, reason = "no user depends on this crate")]

mod accept;
mod credentials;
mod memory;
mod readiness;
mod throttle;
mod users;

pub use accept::{Connection, Limits, Listener, Stream, linger};
pub use credentials::{Credentials, Login, WRONG_PASSWORD_PAUSE};
pub use memory::{Account, DEFAULT_MEMORY, Held};
pub use readiness::{NotReady, PROBE_EVERY, PROBE_TIMEOUT, Readiness};
pub use throttle::Throttle;
pub use users::{Access, DATABASES, User};
