//! The protocol: pure machines that decide, and what replicas say to each other.
//!
//! Nothing here reads a clock, draws a random number, opens a socket or knows a store: time and
//! randomness are arguments, storage is a [`storage::Stage`]. The node's runtime and the simulator
//! drive the same types.
//!
//! ```text
//!   client request ──> Coordinator ──Submit──> Replica (all vnodes of the node) ──> Stage
//!                        │    ^                   │  ^
//!                       Call  replies           Answer, Call
//!                        v    │                   v  │
//!                     other owners' Replicas ─────────
//! ```

#![deny(clippy::expect_used, clippy::wildcard_enum_match_arm)]

pub mod anti_entropy;
pub mod api;
pub mod cluster;
pub mod coordinator;
pub mod counters;
pub mod disk_space;
pub mod event;
pub mod health;
pub mod hints;
pub mod keys;
pub mod lifecycle;
pub mod messages;
pub mod mutants;
pub mod replica;
pub mod retries;
pub mod samples;
pub mod scrub;
pub mod shards;
pub mod storage;
pub mod time;
pub mod transfer;
pub mod vnode;
