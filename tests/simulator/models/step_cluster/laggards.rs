//! A node that does not keep up sends clients to the other owners, as long as those do.

use protocol::coordinator::OperationError;
use protocol::disk_space::Room;
use protocol::vnode_manager::VnodeManagerConfig;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, put};

/// Returns a cluster whose first owners have missed a write for ten seconds.
fn with_full_disks(full: usize) -> (StepCluster, [NodeId; 3]) {
    let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
    cluster.advance(3);
    let owners: [NodeId; 3] = cluster.nodes();
    owners[..full]
        .iter()
        .for_each(|&owner| cluster.set_room(owner, Room::Scarce));
    cluster.coordinate(owners[2], put(1), 1, 0, false).unwrap();
    cluster.advance(15);
    (cluster, owners)
}

fn steps_back(cluster: &mut StepCluster, owner: NodeId, w: u8) -> bool {
    matches!(
        cluster.coordinate(owner, put(2), w, 0, false),
        Err(OperationError::Lagging)
    )
}

#[test]
fn a_lagging_owner_refuses_what_the_others_can_do_until_it_has_caught_up() {
    let (mut cluster, [sick, healthy, _]) = with_full_disks(1);
    assert!(steps_back(&mut cluster, sick, 2));
    assert!(!steps_back(&mut cluster, sick, 3));
    assert!(!steps_back(&mut cluster, healthy, 2));
    cluster.set_room(sick, Room::Ample);
    cluster.advance(15);
    assert!(!steps_back(&mut cluster, sick, 2));
}

#[test]
fn nobody_is_excluded_when_most_owners_lag() {
    let (mut cluster, owners) = with_full_disks(2);
    assert!(
        owners
            .iter()
            .all(|&owner| !steps_back(&mut cluster, owner, 2))
    );
}

#[test]
fn a_lagging_owner_serves_again_when_another_one_fails() {
    let (mut cluster, [sick, failed, _]) = with_full_disks(1);
    cluster.cut(failed);
    cluster.advance(5);
    assert!(!steps_back(&mut cluster, sick, 2));
}
