//! The order in which a coordinator asks the owners.

use std::time::Duration;

use super::{BTreeSet, KnockResult, NodeId, PeerHealth, Reachability, VnodeId};
use ring::latency::LatencyTracker;
use ring::{PartitionId, ReplicaCount};

fn vnode(partition: u32) -> VnodeId {
    VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(partition),
    }
}

/// Returns the order in which node 5 asks the owners 1, 3, 4 and 5.
fn order(peers: &Reachability) -> Vec<u64> {
    order_at(peers, &LatencyTracker::new(Duration::from_millis(50)))
}

/// Like `order`, but with the latencies in `pace`, a second after the start.
fn order_at(peers: &Reachability, pace: &LatencyTracker) -> Vec<u64> {
    let owners = [4, 3, 5, 1].map(NodeId).into_iter();
    let rank = |node| (false, pace.rank(Duration::from_secs(1), node));
    let order = peers
        .sort_owners(NodeId(5), vnode(0), owners, rank)
        .into_iter();
    order.map(|node| node.0).collect()
}

#[test]
fn a_slow_owner_is_asked_last_and_the_fastest_first() {
    let mut peers = Reachability::default();
    for peer in [1, 3, 4].map(NodeId) {
        peers.set_connected(peer, true);
    }
    let mut pace = LatencyTracker::new(Duration::from_millis(50));
    let now = Duration::from_secs(1);
    pace.handle_sent(NodeId(1), (now - Duration::from_millis(9), 1));
    pace.handle_answer(now, NodeId(1), (now - Duration::from_millis(9), 1));
    assert_eq!(order_at(&peers, &pace), [5, 3, 4, 1]);
    pace.handle_sent(NodeId(3), (Duration::ZERO, 2));
    assert_eq!(order_at(&peers, &pace), [5, 4, 1, 3]);
    peers.set_health(NodeId(4), PeerHealth::Suspect);
    assert_eq!(order_at(&peers, &pace), [5, 1, 4, 3]);
}

#[test]
fn reads_are_spread_evenly_over_equally_ranked_owners() {
    let mut peers = Reachability::default();
    let owners = [7, 2, 5].map(NodeId);
    owners
        .iter()
        .for_each(|&peer| peers.set_connected(peer, true));
    let pace = LatencyTracker::new(Duration::from_millis(50));
    let rank = |node| (false, pace.rank(Duration::ZERO, node));
    let asked = |here| peers.sort_owners(here, vnode(0), owners.into_iter(), rank)[1];
    assert_eq!(owners.map(asked), [2, 5, 7].map(NodeId));
}

#[test]
fn an_owner_that_has_refused_a_knock_is_asked_last_until_it_returns() {
    let mut peers = Reachability::default();
    for peer in [1, 3, 4].map(NodeId) {
        peers.set_connected(peer, true);
    }
    peers.handle_knock(NodeId(1), KnockResult::Refused);
    assert_eq!(order(&peers), [5, 3, 4, 1]);
    peers.set_connected(NodeId(1), true);
    assert_eq!(order(&peers), [5, 1, 3, 4]);
}

#[test]
fn a_lagging_owner_is_asked_last() {
    let mut peers = Reachability::default();
    for peer in [1, 3, 4].map(NodeId) {
        peers.set_connected(peer, true);
    }
    peers.set_lagging(NodeId(1), BTreeSet::from([vnode(0)]));
    peers.set_lagging(NodeId(3), BTreeSet::from([vnode(1)]));
    assert_eq!(
        order(&peers),
        [5, 3, 4, 1],
        "only node 1 lags with this vnode"
    );
    let mut pace = LatencyTracker::new(Duration::from_millis(50));
    let now = Duration::from_secs(1);
    for slow in [3, 4].map(NodeId) {
        pace.handle_sent(slow, (now - Duration::from_millis(9), 1));
        pace.handle_answer(now, slow, (now - Duration::from_millis(9), 1));
    }
    assert_eq!(
        order_at(&peers, &pace),
        [5, 3, 4, 1],
        "although node 1 is faster"
    );
    peers.set_lagging(NodeId(1), BTreeSet::new());
    assert_eq!(order(&peers), [5, 1, 3, 4]);
}

#[test]
fn an_owner_that_is_down_does_not_count_and_a_suspected_one_is_asked_last() {
    let mut peers = Reachability::default();
    for peer in [1, 3, 4].map(NodeId) {
        peers.set_connected(peer, true);
    }
    assert_eq!(order(&peers), [5, 1, 3, 4]);
    peers.set_health(NodeId(1), PeerHealth::Suspect);
    assert_eq!(order(&peers), [5, 3, 4, 1]);
    peers.set_health(NodeId(3), PeerHealth::Down);
    assert_eq!(order(&peers), [5, 4, 1]);
    assert!(!peers.is_reachable(NodeId(3)) && peers.is_reachable(NodeId(1)));
    peers.set_connected(NodeId(4), false);
    assert_eq!(order(&peers), [5, 1]);
    peers.set_health(NodeId(3), PeerHealth::Good);
    peers.set_health(NodeId(1), PeerHealth::Good);
    assert_eq!(order(&peers), [5, 1, 3]);
}

#[test]
fn a_peer_without_a_connection_is_unreachable_whatever_the_members_report() {
    let mut peers = Reachability::default();
    peers.set_health(NodeId(3), PeerHealth::Good);
    assert!(!peers.is_reachable(NodeId(3)));
    assert_eq!(order(&peers), [5]);
}
