//! The state of a node as it sees itself, without asking others.

use serde::{Deserialize, Serialize};

use super::Status;

/// What a node knows without asking others. It answers at once, even if other nodes are down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The node's own numbers, and how it reaches the other members. Numbers that only the others
    /// know, such as their rows and disks, are 0.
    pub status: Status,
    /// Whether clients should use this node. `/readyz` reports the same.
    pub ready: bool,
    /// The node's problems, the worst first. `/readyz` reports the same.
    pub reasons: Vec<Reason>,
    /// The members that have been missing this node's events for many seconds.
    pub overdue: Vec<Overdue>,
    /// Its formats. `None` from older nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub formats: Option<Formats>,
    /// Whether it enforces the access rules. Only a node with `formats` can.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub enforces_access: bool,
}

/// The format that a node uses, and the newest one that it could use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Formats {
    /// The format that the cluster has turned on, as far as the node knows.
    pub in_use: u8,
    /// The newest format that its version supports.
    pub supported: u8,
}

impl Formats {
    /// Those of a node that does not report any.
    pub const UNREPORTED: Self = Self {
        in_use: 2,
        supported: 2,
    };
}

/// A problem of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    /// A name for programs, such as `disk_full`. There may be new ones.
    pub code: String,
    /// What is wrong, and what still works.
    pub what: String,
    /// What to do about it.
    pub next: String,
    /// Whether the node refuses most or all writes for this reason.
    pub refuses_writes: bool,
}

/// A member that lags far behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overdue {
    /// The member's node id.
    pub node: u64,
    /// How many events the member lacks that the answering node has had for many seconds, in the
    /// vnodes that both own.
    pub events: u64,
}
