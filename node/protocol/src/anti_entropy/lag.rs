//! How far the owners are apart.

use std::collections::{BTreeMap, BTreeSet};

use crate::messages::Difference;
use crate::replica::{Batch, Output, Replica};
use crate::time::Time;
use ring::{NodeId, VnodeId};

/// How far two owners are apart, in events of all vnodes that both own, as far as this node knows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lag {
    /// Events that the peer has and this node lacks.
    pub missing_here: u64,
    /// Events that this node has and the peer lacks.
    pub missing_there: u64,
    /// Those among them that this node has had for so long that they are not merely on their way.
    pub overdue_there: u64,
}

impl Lag {
    fn add(&mut self, other: Self) {
        self.missing_here += other.missing_here;
        self.missing_there += other.missing_there;
        self.overdue_there += other.overdue_there;
    }
}

impl Replica {
    /// Returns how far each peer and this node are apart.
    #[must_use]
    pub fn lags(&self, now: Time) -> BTreeMap<NodeId, Lag> {
        let mut lags: BTreeMap<NodeId, Lag> = BTreeMap::new();
        for (peer, lag) in self.vnodes.values().flat_map(|vnode| vnode.lags(now)) {
            lags.entry(peer).or_default().add(lag);
        }
        lags
    }

    /// Handles the clocks that a peer has told. If the set of vnodes in which it is far behind has
    /// changed, an output says so.
    pub(super) fn update_far_behind(
        &mut self,
        peer: NodeId,
        differing: &[Difference],
        batch: &mut Batch<'_>,
    ) {
        let is_far_behind = |difference: &&Difference| {
            self.vnodes.get(&difference.vnode).is_some_and(|vnode| {
                vnode.clock().missing_from(&difference.clock).len() >= self.config.far_behind
            })
        };
        let far_behind = differing.iter().filter(is_far_behind);
        let mut vnodes: BTreeSet<VnodeId> = far_behind.map(|difference| difference.vnode).collect();
        if let Some(state) = self.peers.get_mut(&peer) {
            // Vnodes that were not compared this time stay as they were.
            let others = state.behind.iter();
            vnodes.extend(others.filter(|id| !state.compared.contains_key(*id)));
            if state.behind != vnodes {
                state.behind.clone_from(&vnodes);
                batch.outputs.push(Output::Behind { peer, vnodes });
            }
        }
    }
}
