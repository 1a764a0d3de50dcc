//! A knock: one node finds out whether another still runs, for itself or for a client of 0.7.0.

use serde::{Deserialize, Serialize};

/// The result of one node's knock at another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KnockResult {
    /// The other node has answered, so it runs.
    Answered,
    /// The node's port has refused a packet, and nothing else has come from that node.
    Refused,
    /// It may hang, or the refusal may be lost. Also for a node that is no member.
    Unanswered,
}
