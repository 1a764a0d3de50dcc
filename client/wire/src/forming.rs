//! Identifies a node's *forming*: one creation of a cluster, which the manual calls an instance.
//!
//! All clusters of one authority share the cluster id, so the forming keeps them apart. A node
//! treats nodes of another forming as down: it exchanges nothing with them, and deletes nothing. A
//! new client uses the forming of most of its seeds, and refuses to connect if there is none. A
//! running client switches only if its own cluster is gone.

use serde::{Deserialize, Serialize};

use ring::FormingId;

/// The answering node's forming and format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forming {
    /// The forming's id, which is constant while the node's process runs.
    pub id: FormingId,
    /// Whether the node has recently met a node of another forming. A client's seeds may then lead
    /// to both formings.
    pub has_met_another: bool,
    /// Unused. Messages are arrays, so this keeps `map_digest` where 0.7.0 reads it.
    #[serde(default)]
    pub reserved_1: bool,
    /// A hash that changes whenever the map of some client does.
    #[serde(default)]
    pub map_digest: Option<u64>,
    /// Unused. This keeps `format` where 0.7.0 reads it.
    #[serde(default)]
    pub reserved_2: bool,
    /// The format that the cluster has turned on, which every node with a role supports. 0 from
    /// nodes before 0.7.0, so that a client can tell why it refuses their cluster.
    #[serde(default)]
    pub format: u8,
    /// The node's shards, each of which serves other connections. 0 from nodes of 0.7.0.
    #[serde(default)]
    pub shards: u8,
}

/// A node that has a certificate of this cluster, and belongs to another forming.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignNode {
    /// The foreign node's id.
    pub node: u64,
    /// The foreign node's name.
    pub name: String,
    /// The forming that the foreign node belongs to.
    pub forming: FormingId,
}
