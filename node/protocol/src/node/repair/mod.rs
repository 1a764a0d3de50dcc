//! Repair: the mechanisms by which the owners of a vnode converge after missing or losing data.
//!
//! | module | repairs |
//! |---|---|
//! | `anti_entropy` | events that an owner has missed, by comparing clocks and pulling |
//! | `ring_change` | vnodes that change owners; reports when the data has moved |
//! | [`scrub`] | rows that an owner has lost without an error |
//! | [`hints`] | writes that owners could not get: a stand-in keeps and delivers them |
//! | `surveys` | counters that restarts have left with many shares, by letting vnodes fold them |
//!
//! Each module has its own state, and borrows only the necessary parts of the
//! [`VnodeManager`](crate::node::vnode_manager::VnodeManager).

pub(crate) mod anti_entropy;
pub mod hints;
pub(crate) mod ring_change;
pub mod scrub;
pub(crate) mod surveys;
