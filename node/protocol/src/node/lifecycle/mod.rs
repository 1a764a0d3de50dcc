//! Tracks which of this node's vnodes are usable, and recovers the others.
//!
//! Every vnode that this node owns has a slot, and so has every hint store. A read error or damaged
//! bytes affect only their own vnode; all other vnodes continue.
//!
//! ```text
//!              a read fails                   it fails for ten seconds
//!   serving ─────────────────> unreadable ─────────────────────────────> damaged
//!    ^   ^ <────────────────── restarted                                    ^  │
//!    │   └──── damaged bytes are read: out of use at once ──────────────────┘  │
//!    └─────────── emptied, restarted, filled by the other owners ──────────────┘
//! ```
//!
//! Only owned vnodes are refilled; a damaged hint store is left untouched. The scrub pass finds
//! damaged bytes before a request needs them.

mod backoff;
mod bucket_indexes;
mod deletion;
mod field_indexes;
mod quarantine;
mod quiet;
mod scrub_pass;
mod slots;
mod topology;
mod verify;
mod vnodes;

pub(crate) use backoff::Backoff;
pub use quarantine::Quarantine;
pub(crate) use slots::Slots;
pub use slots::Unreadable;
pub(crate) use vnodes::Vnodes;
