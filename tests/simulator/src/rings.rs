//! Builds rings whose nodes all have the same weight and zone.

use ring::{ClusterId, Layout, NodeId, NodeRole, QBits, ReplicaCount, Ring, Roles, Zone};

/// Builds a ring of the nodes 1 to `nodes` with `bits` partition bits and `n` owners per key.
///
/// # Panics
/// If there are fewer nodes than owners.
#[must_use]
pub fn of_equal_nodes(cluster: ClusterId, nodes: u64, bits: QBits, n: ReplicaCount) -> Ring {
    let mut roles = Roles::new();
    for node in 1..=nodes {
        let role = NodeRole::first(NodeId(1), 100, Zone::new("z").expect("a valid zone name"));
        roles.insert(NodeId(node), &role);
    }
    let layout = Layout::first(roles, bits, n);
    Ring::new(cluster, layout.expect("there are enough nodes"))
}
