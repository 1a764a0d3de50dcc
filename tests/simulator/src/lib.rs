//! Runs the state machines of nodes without threads, sockets or disks.
//!
//! - [`sim`]: simulates whole clusters in one thread under virtual time, driven by a seed, with the
//!   node's own machines and disks that lose whatever was not synced.
//! - [`invariants`]: what every run is checked for, one file for each invariant.
//! - [`history`]: checks what clients were told about strong keys and leases.
//! - [`step_cluster`]: a few nodes in one thread, driven step by step.
//! - [`exactly_once`]: the model of exactly-once writes, on the node's own vnodes.
//! - [`environment`]: settings from environment variables, such as durations and seeds.

mod client;
pub mod concurrent;
pub mod environment;
pub mod exactly_once;
pub mod history;
pub mod invariants;
mod linearizable;
mod one_copy;
pub mod rings;
pub mod sim;
pub mod step_cluster;
