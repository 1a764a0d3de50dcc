//! Layer 5: the cluster as a whole, and what it offers to clients and operators.
//!
//! | module | job |
//! |---|---|
//! | [`access`] | the access rules, which decide about every request; quotas |
//! | [`traffic`] | the busiest buckets, clients and keys, from a sample of the requests |
//! | [`cluster`] | what all nodes agree on, its exchange, and the rules for changing it |
//! | [`sizes`] | estimates of the sizes of buckets that have a limit |
//! | [`restores`] | which buckets have an unfinished restore |
//! | [`api`] | requests of clients become operations, and results become responses |
//! | [`control`] | gossip, changes of the ring, of buckets and of rules, the gate, draining |

pub mod access;
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "most requests concern a few kinds of data, and refuse all others alike"
)]
pub mod api;
pub mod cluster;
pub mod control;
pub mod restores;
pub mod sizes;
pub mod traffic;
