//! Messages for planning ownership changes and following their progress.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{Bucket, Role};

/// A request about the ring. Each is answered with a [`RingReport`], after it was carried out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RingRequest {
    /// Changes nothing.
    Show,
    /// Adds changes to the plan. Nothing moves before the plan is applied.
    Stage(Vec<RoleChange>),
    /// Discards the staged changes.
    Revert,
    /// Applies the plan. The node refuses a plan that can lose acknowledged writes, or that lowers
    /// the default w of a bucket.
    Apply,
    /// Sets whether and how fast data moves to new owners.
    Transfers {
        /// Whether to pause the change. `None` keeps the current setting.
        is_paused: Option<bool>,
        /// The maximum rate at which a node receives new vnodes, in bytes per second. 0 means no
        /// limit, and `None` keeps the current setting.
        bytes_per_second: Option<u64>,
    },
    /// Applies the plan despite the accepted harm.
    ApplyAccepting(AcceptedHarm),
    /// Lets strong keys continue in the partitions in which most owners have lost their data.
    /// Acknowledged writes may be lost there.
    AcceptLoss,
}

/// The harm that an operator allows a plan to do.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedHarm {
    /// Acknowledged writes may be lost with the nodes that are removed.
    pub data_loss: bool,
    /// Keys may be left with so few copies that their default w falls.
    pub fewer_copies: bool,
}

/// A change of a node's role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoleChange {
    /// The node gets a share of the data.
    Join {
        /// The node.
        node: u64,
        /// The node's weight. `None` for the configured weight.
        weight: Option<u32>,
        /// The node's zone. `None` for the configured zone.
        zone: Option<String>,
    },
    /// The node hands over its data. It stays in the cluster, and can be stopped afterwards.
    Leave {
        /// The node.
        node: u64,
    },
    /// Removes the node permanently. A reachable node hands over its data first. Otherwise the
    /// other owners rebuild the lost replicas.
    Remove {
        /// The node.
        node: u64,
    },
    /// A new node takes the place of another, with its weight and zone.
    Replace {
        /// The node to remove, as by [`RoleChange::Remove`].
        lost: u64,
        /// The new node.
        new: u64,
    },
    /// The node gets another share of the data.
    Weight {
        /// The node.
        node: u64,
        /// The node's share, relative to the other nodes.
        weight: u32,
    },
    /// The node is in another zone (failure domain).
    Zone {
        /// The node.
        node: u64,
        /// The zone.
        zone: String,
    },
}

/// The ring, the staged plan, and the nodes' progress.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RingReport {
    /// The answering node.
    pub node: u64,
    /// The roles and the live layouts, encoded as `MessagePack` by `ring`.
    pub ring: ByteBuf,
    /// The staged roles, encoded by `ring` in the same way.
    pub staged: ByteBuf,
    /// The numbers of replicas that buckets use.
    pub counts: Vec<u8>,
    /// All known nodes, including removed nodes.
    pub nodes: Vec<RingNode>,
    /// The last applied plans, newest first.
    pub applied: Vec<AppliedChange>,
    /// Whether the change is paused.
    pub is_paused: bool,
    /// The maximum rate at which a node receives new vnodes, in bytes per second. 0 for no limit.
    pub bytes_per_second: u64,
    /// All buckets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub buckets: Option<Vec<Bucket>>,
    /// The nodes that hand over their data, and are removed afterwards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retiring: Vec<u64>,
}

/// The answering node's view of a node in the ring.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RingNode {
    /// The node's id.
    pub node: u64,
    /// The node's name.
    pub name: String,
    /// Whether the node is reachable.
    pub is_up: bool,
    /// The node's progress with the newest layout: 0 = unaware, 1 = writing to the new owners, 2 =
    /// new vnodes have their data, 3 = done.
    pub stage: u8,
}

/// A plan that was applied.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedChange {
    /// When the plan was applied, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// The node that was asked.
    pub by: u64,
    /// The roles, encoded as `MessagePack` by `ring`.
    pub roles: ByteBuf,
    /// The operator who applied the plan. `None` for a plan from before `starling upgrade finish`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator: Option<Role>,
}
