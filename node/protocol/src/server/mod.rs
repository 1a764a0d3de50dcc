//! Layer 6: one shard of a node as a whole.

mod statistics;

pub use statistics::{Statistics, VnodeStatistics};
