//! The rules of counters within one vnode.
//!
//! ```text
//!   rights               bounded counters: who may spend, and when
//!   garbage_collection   removes the shares of counters that were reset
//! ```
//!
//! How a node gets more rights from the other owners is in `rights_queue`.

pub(crate) mod garbage_collection;
pub(crate) mod rights;
