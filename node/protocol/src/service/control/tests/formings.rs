//! Nodes of two formings of one cluster meet, and take nothing from each other.

use super::{TestCluster, plan};
use crate::service::cluster::{ClusterReply, ClusterRequest, InitPlan, Secret};
use crate::service::control::Call;
use ring::{MemberState, NodeId};
use wire::RoleChange;

#[test]
fn a_member_of_another_forming_is_down_and_named_until_its_disk_is_emptied() {
    let mut cluster = TestCluster::new(3, 0);
    let before = cluster.state(1).clone();
    restart_in_another_forming(&mut cluster, 3);
    let foreign = cluster.state(3).clone();
    for seconds in [0, 60] {
        cluster.pass(seconds);
        let now = cluster.now.time;
        let control = &cluster.node(1).control;
        assert_eq!(control.view_of(now, NodeId(3)).state, MemberState::Down);
        assert!(!control.is_reachable(NodeId(3)) && control.is_reachable(NodeId(2)));
        assert_eq!(foreign_names(&mut cluster, 1), ["node-3"]);
        assert_eq!(foreign_names(&mut cluster, 3), ["node-1", "node-2"]);
    }
    assert!(cluster.state(1).members.member(NodeId(5)).is_none());
    assert_eq!(cluster.state(1).agreed_digest(), before.agreed_digest());
    assert_eq!(cluster.state(3).agreed_digest(), foreign.agreed_digest());

    cluster.node(3).stored = None;
    cluster.start(3);
    cluster.pass(5);
    assert_eq!(cluster.state(3).secret, before.secret);
    assert!(cluster.node(1).control.is_reachable(NodeId(3)));
    assert!(foreign_names(&mut cluster, 1).is_empty());
}

#[test]
fn a_late_reply_of_its_former_process_does_not_admit_a_node_of_another_forming() {
    let mut cluster = TestCluster::new(3, 0);
    let call = Call::Exchange(cluster.node(1).control.peers.connection(NodeId(3)));
    restart_in_another_forming(&mut cluster, 3);
    let now = cluster.now;
    let control = &mut cluster.node(1).control;
    control.handle_reply(now, call, NodeId(3), Some(ClusterReply::Same));
    cluster.run();
    assert!(!cluster.node(1).control.peers.is_connected(NodeId(3)));
}

#[test]
fn a_node_of_another_forming_that_has_stopped_is_forgotten() {
    let mut cluster = TestCluster::new(2, 1);
    restart_in_another_forming(&mut cluster, 3);
    assert_eq!(foreign_names(&mut cluster, 1), ["node-3"]);
    cluster.node(3).is_silent = true;
    cluster.pass(30);
    assert!(foreign_names(&mut cluster, 1).is_empty());
}

#[test]
fn a_node_that_one_forming_has_removed_keeps_its_ring_in_another() {
    let mut cluster = TestCluster::new(4, 0);
    cluster.node(4).is_silent = true;
    cluster.pass(15);
    cluster.apply(RoleChange::Remove { node: 4 });
    cluster.pass(10);
    assert!(cluster.ring(1).roles().is_removed(NodeId(4)));
    restart_in_another_forming(&mut cluster, 4);
    cluster.pass(10);
    assert!(!cluster.ring(4).roles().is_removed(NodeId(4)));
    assert_eq!(foreign_names(&mut cluster, 4).len(), 3);
}

/// Restarts a node with the disk that it has in another forming, of five nodes.
fn restart_in_another_forming(cluster: &mut TestCluster, id: u64) {
    let mut other = TestCluster::blank(5);
    let secret = Secret::new([1; 16]);
    other.request(1, ClusterRequest::Init(InitPlan { secret, ..plan(5) }));
    other.pass(5);
    cluster.node(id).stored = other.node(id).stored.take();
    cluster.start(id);
}

fn foreign_names(cluster: &mut TestCluster, id: u64) -> Vec<String> {
    let now = cluster.now.time;
    let foreign = cluster.node(id).control.foreign_nodes(now);
    foreign.map(|foreign| foreign.name.clone()).collect()
}
