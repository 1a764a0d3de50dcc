//! Who is reachable, and what a node announces of itself.

use super::{TestCluster, member, plan};
use crate::service::cluster::ClusterRequest;
use crate::service::control::Effect;
use ring::{Address, NodeId};

#[test]
fn a_peer_is_unreachable_without_a_connection_or_while_it_is_down() {
    let mut cluster = TestCluster::new(4, 0);
    cluster.node(3).is_silent = true;
    cluster.pass(10);
    let now = cluster.now;
    let control = &mut cluster.node(1).control;
    control.handle_disconnected(now, NodeId(2));
    let reachable = [2, 3, 4].map(|id| control.is_reachable(NodeId(id)));
    assert_eq!(reachable, [false, false, true]);
}

#[test]
fn the_vnode_manager_hears_of_an_absent_owner_and_its_return_but_not_of_an_absent_guest() {
    let mut cluster = TestCluster::new(4, 1);
    for (node, is_silent, is_missed) in [(5, true, false), (4, true, true), (4, false, false)] {
        cluster.node(node).is_silent = is_silent;
        cluster.pass(20);
        assert_eq!(cluster.node(1).misses_member, is_missed, "node {node}");
    }
}

#[test]
fn the_hello_is_the_first_message_on_a_connection() {
    let mut cluster = TestCluster::new(2, 0);
    let now = cluster.now;
    let control = &mut cluster.node(1).control;
    control.handle_connected(now, NodeId(2), true);
    let effects = std::iter::from_fn(|| control.poll_effect(now));
    let is_message = |effect: &Effect| matches!(effect, Effect::Call { .. } | Effect::Gossip(_));
    // Gossip follows when the peer has turned out to be of the same forming.
    let [Effect::Call { request, .. }] = &effects.filter(is_message).collect::<Vec<_>>()[..] else {
        panic!("not just one call");
    };
    assert!(matches!(request, ClusterRequest::Hello(_)));
}

#[test]
fn nodes_that_listen_on_all_interfaces_get_an_address_from_the_plan_or_from_their_route() {
    let mut cluster = TestCluster::blank(4);
    let now = cluster.now;
    let routed = Address::new("10.0.0.1:7401").unwrap();
    for node in cluster.nodes.values_mut() {
        let mut own = node.control.gossip.own().clone();
        own.addresses.clear();
        node.control
            .gossip
            .announce(now.time.since_start(), own)
            .unwrap();
        node.control.handle_local_address(now, routed.clone());
    }
    // The nodes have met before the plan arrives, and two of them get it from a peer.
    cluster.pass(5);
    cluster.request(1, ClusterRequest::Init(plan(3)));
    cluster.pass(10);
    for viewer in 1..=4 {
        let members = &cluster.state(viewer).members;
        let addresses = |id| &members.member(NodeId(id)).unwrap().addresses;
        for id in 1..=3 {
            assert_eq!(*addresses(id), member(id).addresses);
        }
        assert_eq!(addresses(4), std::slice::from_ref(&routed));
    }
}

#[test]
fn a_restarted_node_outranks_its_last_record_although_its_clock_was_set_back() {
    let mut cluster = TestCluster::new(1, 0);
    let boot = |cluster: &mut TestCluster| cluster.node(1).control.gossip.own().incarnation.boot;
    let before = boot(&mut cluster);
    cluster.now.wall_ms -= 3_600_000;
    cluster.start(1);
    assert!(boot(&mut cluster) > before);
}

#[test]
fn a_restarted_node_outranks_a_process_that_was_killed_before_it_stored_its_record() {
    let mut cluster = TestCluster::new(1, 0);
    let stored = cluster.node(1).stored.clone();
    let boots = [(); 2].map(|()| {
        cluster.now.wall_ms += 300;
        cluster.node(1).stored.clone_from(&stored);
        cluster.start(1);
        cluster.node(1).control.gossip.own().incarnation.boot
    });
    assert!(boots[1] > boots[0], "{boots:?}");
}
