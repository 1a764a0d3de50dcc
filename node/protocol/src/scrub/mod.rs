//! Scrub: finds damaged bytes and lost rows before a client needs them.
//!
//! | module | what it looks for |
//! |---|---|
//! | `pass`, `verify` | stored bytes of this node that are damaged or cannot be read |
//! | `contents` | rows that one owner has lost without an error, by a comparison with the others |
//!
//! Damaged vnodes are repaired by [`lifecycle`](crate::lifecycle).

mod comparison;
mod contents;
mod digests;
mod finding;
mod outcome;
pub(crate) mod pass;
mod schedule;
pub(crate) mod verify;

pub(crate) use comparison::ComparisonId;
pub(crate) use contents::Scrub;
pub use contents::ScrubCounts;
