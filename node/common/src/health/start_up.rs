//! When a node that has started becomes ready.
//!
//! An orchestrator stops the next node as soon as this one is ready. So every running peer must be
//! able to call this node by then, and this node must have the writes that it has missed.
//!
//! That is decided once for each process: a peer that fails later does not make this node unready.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Problem;
use crate::time::Time;
use ring::NodeId;

/// A node that has not been ready since its start.
#[derive(Debug)]
pub struct StartUp {
    began: Time,
    /// The peers whose connections have reached this process.
    greeted_by: BTreeSet<NodeId>,
}

/// What a starting node knows about another member.
#[derive(Debug, Clone)]
pub struct PeerAtStart {
    /// The member.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// This node has a connection to it, or gossip does not suspect it.
    pub is_running: bool,
    /// It may have writes from before this start that are missing here.
    pub is_ahead: bool,
}

impl StartUp {
    /// Begins to wait.
    pub fn new(now: Time) -> Self {
        Self {
            began: now,
            greeted_by: BTreeSet::new(),
        }
    }

    /// Notes that a peer has connected to this process.
    pub fn handle_hello(&mut self, peer: NodeId) {
        self.greeted_by.insert(peer);
    }

    /// Returns what the node still waits for. Drop this value once there is nothing.
    pub fn obstacle(&self, now: Time, peers: impl Iterator<Item = PeerAtStart>) -> Option<Problem> {
        // Gossip has no opinion about other regions, so their nodes get the time to connect.
        let is_early = now.since(self.began) < TIME_TO_CONNECT;
        let mut unconnected = Vec::new();
        let mut ahead = Vec::new();
        for peer in peers.filter(|peer| peer.is_running || is_early) {
            if !self.greeted_by.contains(&peer.node) {
                unconnected.push(peer.name);
            } else if peer.is_ahead {
                ahead.push(peer.name);
            }
        }
        if unconnected.is_empty() {
            (!ahead.is_empty()).then_some(Problem::FetchesMissedWrites(ahead))
        } else {
            Some(Problem::AwaitsConnections(unconnected))
        }
    }
}

const TIME_TO_CONNECT: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::{NodeId, PeerAtStart, Problem, StartUp, TIME_TO_CONNECT, Time};

    fn peer(node: u64) -> PeerAtStart {
        PeerAtStart {
            node: NodeId(node),
            name: format!("n{node}"),
            is_running: true,
            is_ahead: false,
        }
    }

    #[test]
    fn a_node_waits_until_each_running_peer_has_connected_and_nothing_is_missing() {
        let mut start = StartUp::new(Time::default());
        let now = Time::default().after(TIME_TO_CONNECT * 1_000);
        let ahead = PeerAtStart {
            is_ahead: true,
            ..peer(1)
        };
        start.handle_hello(NodeId(1));
        assert_eq!(
            start.obstacle(now, [ahead.clone(), peer(2)].into_iter()),
            Some(Problem::AwaitsConnections(vec!["n2".to_owned()]))
        );
        start.handle_hello(NodeId(2));
        assert_eq!(
            start.obstacle(now, [ahead, peer(2)].into_iter()),
            Some(Problem::FetchesMissedWrites(vec!["n1".to_owned()]))
        );
        assert_eq!(start.obstacle(now, [peer(1), peer(2)].into_iter()), None);
    }

    #[test]
    fn a_peer_that_is_down_is_waited_for_only_briefly() {
        let start = StartUp::new(Time::default());
        let down = || {
            [PeerAtStart {
                is_running: false,
                is_ahead: true,
                ..peer(1)
            }]
            .into_iter()
        };
        assert!(start.obstacle(Time::default(), down()).is_some());
        assert_eq!(
            start.obstacle(Time::default().after(TIME_TO_CONNECT), down()),
            None
        );
    }
}
