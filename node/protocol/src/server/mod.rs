//! Layer 6: one shard of a node as a whole.

mod readiness;
mod statistics;

pub use readiness::{Health, Readiness};
pub use statistics::{Statistics, VnodeStatistics};
