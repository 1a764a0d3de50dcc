//! Layer 6: one shard of a node as a whole.

mod messages;
mod readiness;
mod statistics;

pub use messages::{Caller, NodeReply, NodeRequest};
pub use readiness::{Health, Readiness};
pub use statistics::{Statistics, VnodeStatistics};
