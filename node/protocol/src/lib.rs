//! The protocol: pure machines that decide, and what replicas say to each other.
//!
//! Nothing here reads a clock, draws a random number, opens a socket or knows a store: time and
//! randomness are arguments, storage is a [`storage::Stage`]. The node's runtime and the simulator
//! drive the same types.
//!
//! ```text
//!   clients, peers ──> Server ──Submit──> VnodeManager (all vnodes of the node) ──> Stage
//!                       │  ^                 │
//!     responses, calls <┘  └──── outputs ────┘
//! ```
//!
//! Each folder is a layer, and imports only from those before it: `base`, `vnode`, `node`,
//! `coordinator`, `service`, `server`. Its `mod.rs` lists its modules. Other crates use the modules
//! without their layers. Below all of them lies [`common`], with the rules that the tools need too.

#![deny(clippy::expect_used, clippy::wildcard_enum_match_arm)]
#![expect(clippy::missing_errors_doc, reason = "no user depends on this crate")]

mod base;
pub mod coordinator;
pub mod mutants;
mod node;
pub mod server;
mod service;
pub mod vnode;

pub use base::{
    archives, bucket_index, cost, disk_space, event, field_index, keys, lifetimes, log_entry,
    marks, messages, proposals, storage,
};
pub use common::{health, quorum, shell, time};
pub use node::{batch, lifecycle, repair, shards, strong, vnode_manager, watches};
pub use service::{access, api, cluster, control, restores, sizes, traffic};
pub use vnode::{journal, retries};
