//! A knock: one node finds out for a client whether another node still runs.

use serde::{Deserialize, Serialize};

/// What a node has found when it knocked at another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KnockResult {
    /// The other node has answered, so it runs.
    Answered,
    /// Its port has refused a packet, and nothing else has come from it.
    Refused,
    /// It may hang, or the refusal may be lost. Also for a node that is no member.
    Unanswered,
}
