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
//!
//! The modules form layers. None imports from a later layer, and there is no cycle within one.

#![deny(clippy::expect_used, clippy::wildcard_enum_match_arm)]

// Time, keys, messages, and the store as an argument.
pub mod disk_space;
pub mod event;
pub mod keys;
pub mod marks;
pub mod messages;
pub mod mutants;
pub mod proposals;
pub mod storage;
pub mod time;

// One vnode, and its parts.
mod command;
mod counters;
pub mod journal;
mod owners;
pub mod retries;
mod transfer;
pub mod vnode;

// All vnodes of a node.
pub mod batch;
pub mod lifecycle;
pub mod repair;
pub mod replica;
mod replication;
mod rights_queue;
pub mod shards;
pub mod strong;
pub mod watches;

// Operations across their owners.
pub mod coordinator;
pub mod quorum;

// The cluster as a whole, and its clients.
pub mod access;
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "most requests concern a few kinds of data, and refuse all others alike"
)]
pub mod api;
pub mod archives;
pub mod cluster;
pub mod control;
pub mod health;
