//! Runs a node: the clocks, sockets and threads, and the event loop that drives the state machines.
//! It decides nothing itself.
//!
//! ```text
//!   network thread                                     committer thread
//!   ┌───────────────────────────────────────────┐          ┌────────────────────────────┐
//!   │ Endpoint: clients, peers                  │  inputs  │ VnodeManager: all vnodes   │
//!   │   accept, peers ──events──> event_loop    │ ───────> │   one batch, one barrier   │
//!   │ Server: API, coordinator, control         │ <─────── │ Engine                     │
//!   │ HTTP: readiness, metrics                  │ outputs  └────────────────────────────┘
//!   └───────────────────────────────────────────┘
//!     answers reads from memory          reader threads: reads that need a file
//!     never waits for a disk             state writer:   cluster.state
//! ```
//!
//! While it has time, the network thread commits small writes itself (`shard/network_thread`).
//!
//! With several shards, each has these threads. Only the first one has the control machine
//! and serves HTTP.
//!
//! Each folder imports only those above it:
//!
//! | folder | job |
//! |---|---|
//! | `log_queue` | the lines that wait for the reader of the log |
//! | `config`, `http` | the configuration file; readiness and metrics |
//! | `audit`, `spans` | the audit log; the export of traces |
//! | `cluster_file` | the file `cluster.state`, and the thread that writes it |
//! | `commit` | the threads that use the store: committer, syncer and readers |
//! | `net` | connections to clients and peers, and the events that they produce |
//! | `shard` | what every shard runs: its network thread, and the driver of its `Server` |
//! | `event_loop` | what only the first shard runs: the effects that concern the whole node |
//! | `start` | opens, assembles and stops a node |
//!
//! [`Node::start`] starts a node, and [`send_init`] creates a cluster. Only the log is global, so
//! several nodes can run in one process.

#![deny(clippy::expect_used)]
#![expect(clippy::missing_errors_doc, reason = "no user depends on this crate")]

mod audit;
mod clock;
mod cluster_file;
mod commit;
pub mod config;
mod event_loop;
pub mod http;
mod log_queue;
pub mod net;
pub mod peer_transport;
mod shard;
mod spans;
mod start;
#[cfg(test)]
mod tests;

pub use audit::AUDIT_TARGET;
pub use clock::Clock;
pub use log_queue::{LOG_QUEUE_BYTES, LogQueue};
pub use start::{
    Checked, FILES_NEEDED, InitAnswer, InitError, InitReport, Node, Paused, StartError, StopError,
    Stopper, access_advice, check, send_init,
};
