//! How the owners of a vnode become equal again, whatever they have missed or lost.
//!
//! | module | what it repairs |
//! |---|---|
//! | `anti_entropy` | events that an owner has missed: it compares clocks and pulls |
//! | `ring_change` | vnodes that change their owners: it reports when the data has moved |
//! | [`scrub`] | rows that an owner has lost without an error |
//! | [`hints`] | writes that owners could not get: a stand-in keeps and delivers them |
//! | `surveys` | counters that restarts have left with many shares: it lets vnodes fold them |
//!
//! Each has a state of its own, and borrows from the [`Replica`](crate::node::replica::Replica)
//! only the other parts that it needs.

pub(crate) mod anti_entropy;
pub mod hints;
pub(crate) mod ring_change;
pub mod scrub;
pub(crate) mod surveys;
