//! Starling's data types: causal clocks, rows, and how two replicas of a row are joined.
//!
//! The replica of a partition (a *vnode*) is one delta-CRDT with one causal context, its [`Clock`].
//! Its state is a map of [`Row`]s. Every change is one event, named by a [`Dot`], and the clock
//! holds the dots of all events that the vnode has seen. A dot that is in the clock but not in its
//! row was overwritten or deleted. So a delete leaves nothing behind: there are no tombstones.
//!
//! ```text
//!   clock   {A: 1..=7, B: 1..=4 and 6}          the events that this replica has seen
//!   row k   {A·7 -> "x", B·6 -> "y"}            two siblings: neither write had seen the other
//!           context {B: 5}                      B·5 is gone, which the clock cannot say yet
//! ```
//!
//! Two replicas become equal by comparing clocks and sending each other the rows behind the missing
//! dots. [`Row::join`] merges them, in any order and any number of times. What the versions of a
//! row mean to a reader depends on the kind of data: see [`kinds`].
//!
//! Sources: Gonçalves et al., *Concise Server-Wide Causality Management for Eventually Consistent
//! Data Stores* (DAIS'15) and *DottedDB* (SRDS'17); Almeida, Shoker, Baquero, *Delta State
//! Replicated Data Types* (JPDC'18).
//!
//! This crate does no I/O, reads no clock and draws no random numbers. Every encoding is canonical:
//! equal values have equal bytes.

#![deny(missing_docs)]
#![deny(clippy::expect_used)]

pub mod actor;
pub mod applications;
pub mod clock;
pub mod codec;
pub mod context;
pub mod dot;
pub mod dots;
pub mod hlc;
pub mod kinds;
pub mod operation;
pub mod row;
pub mod window;

pub use actor::Actor;
pub use applications::Applications;
pub use clock::Clock;
pub use context::Context;
pub use dot::Dot;
pub use hlc::Hlc;
pub use operation::OpId;
pub use row::{Row, Version, Versions};
