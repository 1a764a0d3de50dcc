//! Runs a node: the clocks, sockets and threads, and the event loop that drives the state machines.
//! It decides nothing itself.
//!
//! ```text
//!   network thread                                     committer thread
//!   ┌───────────────────────────────────────────┐          ┌────────────────────────────┐
//!   │ Endpoint: clients, peers                  │  inputs  │ Replica: all vnodes        │
//!   │   accept, peers ──events──> event_loop    │ ───────> │   one batch, one barrier   │
//!   │ ClientApi · Coordinator, Exchange, Gossip │ <─────── │ Engine                     │
//!   │ HTTP: readiness, metrics                  │ outputs  └────────────────────────────┘
//!   └───────────────────────────────────────────┘
//!     answers reads from memory          reader threads: reads that need a file
//!     never waits for a disk             state writer:   cluster.state
//! ```
//!
//! While it has time, the network thread commits small writes itself (`network_thread`).
//!
//! With several shards, each has these threads. The event loop of the first one also drives the
//! exchange, gossip and HTTP.
//!
//! [`Node::start`] starts a node, and [`send_init`] creates a cluster. Nothing here is global, so
//! several nodes can run in one process.

#![deny(clippy::expect_used)]

mod accept;
pub mod admin;
mod assemble;
mod certificates;
mod check;
mod clock;
mod cluster_file;
mod committer;
mod committers;
pub mod config;
mod event;
mod event_loop;
mod gossip_inbox;
mod init;
mod network_thread;
mod node;
mod node_message;
mod open;
mod open_files;
pub mod peer_transport;
mod peers;
mod ports;
mod readers;
mod request_handler;
mod seeds;
mod shard_loop;
mod shards;
mod shared_store;
mod start_error;
mod state_writer;
#[cfg(test)]
mod tests;
mod view;

pub use check::{Checked, check};
pub use init::{InitAnswer, InitError, InitReport, send_init};
pub use node::{Node, StopError, Stopper};
pub use start_error::StartError;
