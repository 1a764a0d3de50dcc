//! Keeps the faults of a run within what strong keys promise to survive: one owner at a time is
//! without its votes, or removed.

use super::simulation::Simulation;
use protocol::vnode::Vnode;
use store::Engine;
use wire::Durability;

impl Simulation {
    /// Returns whether a node may lose its data now. If so, it counts as recovering.
    pub(crate) fn may_lose_votes(&mut self, node: usize) -> bool {
        if !self.plan.has_votes() {
            return true;
        }
        // Half of the owners must still remember their votes.
        if usize::from(self.plan.n) < 2 {
            return false;
        }
        let recovering = std::mem::take(&mut self.recovering).into_iter();
        self.recovering = recovering
            .filter(|&other| !self.has_recovered_votes(other))
            .collect();
        let is_alone =
            self.removing.is_none() && self.recovering.iter().all(|&other| other == node);
        self.recovering.extend(is_alone.then_some(node));
        is_alone
    }

    /// Returns whether a node knows the newest ring, and votes in all its vnodes. Its disk is
    /// synced then, so that it still does after power loss.
    fn has_recovered_votes(&self, node: usize) -> bool {
        let here = &self.nodes[node];
        let Some(process) = here
            .process
            .as_ref()
            .filter(|process| process.has_topology && !here.is_foreign && process.batch.is_none())
        else {
            return false;
        };
        let rings = self.rings.iter().map(|used| &used.ring);
        let mut owned = rings.flat_map(|ring| ring.vnodes_of(here.id, &[self.plan.n]));
        owned.all(|id| process.manager.vnode(id).is_some_and(Vnode::is_voter))
            && here.engine.barrier(Durability::Synced).is_ok()
    }
}
