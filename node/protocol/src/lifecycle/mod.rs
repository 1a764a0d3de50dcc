//! Which vnodes of this node can be used, and how the others come back.
//!
//! Every vnode that this node owns has a slot, and so has every hint store. A read error or damaged
//! bytes cost the vnode that they belong to; all other vnodes go on.
//!
//! ```text
//!              a read fails                   it fails for ten seconds
//!   serving ─────────────────> unreadable ─────────────────────────────> damaged
//!    ^   ^ <────────────────── restarted                                    ^  │
//!    │   └──── damaged bytes are read: out of use at once ──────────────────┘  │
//!    └─────────── emptied, restarted, filled by the other owners ──────────────┘
//! ```
//!
//! The last way is for owners: a damaged hint store stays as it is.

pub(crate) mod backoff;
mod deletion;
mod quarantine;
pub(crate) mod slots;
pub(crate) mod vnodes;

pub use quarantine::Quarantine;
pub use slots::Unreadable;
