//! Builds rings whose nodes all have the same weight.

use ring::{ClusterId, Layout, NodeId, NodeRole, QBits, ReplicaCount, Ring, Roles, Zone};

/// Builds a ring of the nodes 1 to `nodes` with `bits` partition bits and `n` owners per key.
///
/// # Panics
/// If there are fewer nodes than owners.
#[must_use]
pub fn of_equal_nodes(cluster: ClusterId, nodes: u64, bits: QBits, n: ReplicaCount) -> Ring {
    let zones = (1..=nodes).map(|_| Zone::new("z").expect("a valid zone name"));
    of_zones(cluster, zones, bits, n)
}

/// Builds a ring with a node in each of these zones, numbered from 1.
///
/// # Panics
/// If there is no zone.
#[must_use]
pub fn of_zones(
    cluster: ClusterId,
    zones: impl Iterator<Item = Zone>,
    bits: QBits,
    n: ReplicaCount,
) -> Ring {
    let roles = zones.map(|zone| NodeRole::first(NodeId(1), 100, zone));
    let roles: Roles = (1..).map(NodeId).zip(roles).collect();
    Ring::new(
        cluster,
        Layout::first(roles, bits, n).expect("there are nodes"),
    )
}
