//! Which forming of its cluster a node belongs to.

use serde::{Deserialize, Serialize};

use ring::FormingId;

/// The forming of the node that answers. Its id does not change while the node's process runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forming {
    /// Its id.
    pub id: FormingId,
    /// Whether the node has recently met one of another forming. The seeds of a client may then
    /// lead to both.
    pub has_met_another: bool,
    /// Whether all nodes accept [`WriteRequest::finished`](crate::WriteRequest::finished).
    #[serde(default)]
    pub accepts_finished: bool,
    /// A hash that changes whenever the map of some client does. `None` from older nodes.
    #[serde(default)]
    pub map_digest: Option<u64>,
    /// Whether this node accepts [`Markers::is_background`](crate::Markers::is_background).
    #[serde(default)]
    pub accepts_background: bool,
}

/// A node that has a certificate of this cluster, and belongs to another forming.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignNode {
    /// Its node id.
    pub node: u64,
    /// Its name.
    pub name: String,
    /// Its forming.
    pub forming: FormingId,
}
