//! Which peers belong to this node's forming, and which to another one.
//!
//! Certificates do not tell: all formings of one authority have the same cluster id. The
//! [`Exchange`](super::Exchange) does, because a state and its digest contain the secret.
//!
//! A process keeps its forming once it has one. A node does not, since its disk can be emptied.

use std::collections::BTreeMap;
use std::time::Duration;

use common::time::Time;
use ring::{FormingId, MemberMap, NodeId};
use wire::ForeignNode;

/// The processes that have shown that they belong to this forming. Only they may send gossip and
/// requests to replicas.
///
/// The last two of each node are kept, so that a second process with the same certificate does not
/// shut the first one out. The number of nodes is bounded by the certificates.
#[derive(Debug, Default)]
pub struct Admitted(BTreeMap<NodeId, [u64; 2]>);

/// The nodes of other formings, and when each was last met. One is forgotten after [`REMEMBERED`].
#[derive(Debug, Default)]
pub(super) struct ForeignNodes(BTreeMap<NodeId, (Time, ForeignNode)>);

impl Admitted {
    /// Admits a process. Returns whether that is new.
    pub fn insert(&mut self, node: NodeId, run_id: u64) -> bool {
        if self.contains(node, run_id) {
            return false;
        }
        let previous = self.0.get(&node).map_or(run_id, |[last, _]| *last);
        self.0.insert(node, [run_id, previous]);
        true
    }

    /// Returns whether a process is admitted.
    pub fn contains(&self, node: NodeId, run_id: u64) -> bool {
        let run_ids = self.0.get(&node);
        run_ids.is_some_and(|run_ids| run_ids.contains(&run_id))
    }
}

impl ForeignNodes {
    /// Records that a node belongs to another forming. `members` may have its name.
    pub(super) fn insert(
        &mut self,
        now: Time,
        node: NodeId,
        forming: FormingId,
        members: &MemberMap,
    ) {
        self.0.retain(|_, (met, _)| now.since(*met) < REMEMBERED);
        let member = members.member(node);
        let foreign = ForeignNode {
            node: node.0,
            name: member.map_or_else(|| node.to_string(), |member| member.name.to_string()),
            forming,
        };
        self.0.insert(node, (now, foreign));
    }

    pub(super) fn remove(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// Returns those that were met recently.
    pub(super) fn recent(&self, now: Time) -> impl Iterator<Item = &ForeignNode> {
        let recent = self
            .0
            .values()
            .filter(move |(met, _)| now.since(*met) < REMEMBERED);
        recent.map(|(_, foreign)| foreign)
    }
}

/// Longer than three rounds of the exchange, in each of which a foreign node is met again.
const REMEMBERED: Duration = Duration::from_secs(20);
