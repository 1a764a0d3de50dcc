//! Counters: rights to spend from bounded counters, and garbage collection of shares.
//!
//! ```text
//!   rights               bounded counters in a vnode: who may spend, and when
//!     waiting            spends and grants that wait until this node has enough rights
//!     search             asks other owners for rights
//!     release            has all owners sync what was added, so that it may be spent at once
//!   garbage_collection   removes the shares of counters that were reset
//!   in_maps              finds the counters in the fields of a map
//! ```

pub(super) mod garbage_collection;
pub mod in_maps;
mod release;
pub(super) mod rights;
mod search;
mod waiting;

pub(super) use waiting::{RightsQueue, Work, log_rights};
