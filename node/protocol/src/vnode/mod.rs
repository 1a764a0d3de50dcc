//! Layer 2: the replica of one partition, and its parts.
//!
//! | module | job |
//! |---|---|
//! | `owners` | the last known clocks of the other owners; catching up |
//! | [`retries`] | records of operations, by which each counts once |
//! | `counters` | who may spend from a bounded counter; garbage collection of counters |
//! | [`journal`] | which rows of a watched bucket recent events have changed |
//! | `transfer` | how far a full sync has come |
//! | `core` | clock, rows and event log; owns the other parts, which do not depend on it |

pub(crate) mod core;
pub(crate) mod counters;
pub mod journal;
pub(crate) mod owners;
pub mod retries;
pub(crate) mod transfer;

pub use self::core::*;
