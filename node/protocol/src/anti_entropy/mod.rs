//! Anti-entropy: the owners of a partition compare their clocks and pull the events that they lack.
//!
//! ```text
//!   every second, per peer:    Compare(fingerprints)  ->  Differences(clocks that differ)
//!   events missing for 200 ms: Pull(dots)             ->  Pulled(rows and their events)
//!   events trimmed there:      Sync(cursor)           ->  Page(rows), ... (`transfer`)
//! ```
//!
//! So replicas become equal without anybody remembering what was sent to whom. Events that every
//! owner holds durably are trimmed from the event log (`vnode/trim.rs`).

pub(super) mod bundle;
mod clock_history;
pub(super) mod comparison;
pub(super) mod exchange;
pub(super) mod first_clocks;
mod incarnations;
pub(super) mod lag;
pub(super) mod owners;
pub(super) mod pull;
pub(super) mod pull_order;
pub(super) mod replies;
