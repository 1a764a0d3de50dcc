//! RESP2 and RESP3, as far as a server needs them: requests in, replies out.
//!
//! A request is only ever an array of strings, or a line. A general RESP decoder also takes nested
//! values, and starts over whenever more bytes arrive, which a slow client could exploit.

mod double;
mod reply;
mod request;

pub(crate) use double::double_text;
pub(crate) use reply::{Protocol, Reply, Transient};
pub use request::{Limits, Parser, ProtocolError};
