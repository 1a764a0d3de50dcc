//! Operators that change the roles of simulated nodes.

use crate::sim::N;
use crate::sim::queue::SECOND;
use crate::sim::simulation::Simulation;
use ring::{NodeId, NodeRole, NodeState, RoleStamp, Roles};

impl Simulation {
    /// An operator gives a node another role.
    pub(crate) fn change_role(&mut self) {
        let running = (0..self.nodes.len())
            .filter(|node| self.nodes[*node].process.is_some() && !self.rings[*node].is_removed);
        let running: Vec<usize> = running.collect();
        if running.is_empty() {
            return;
        }
        let by = running[self.random.usize(..running.len())];
        let roles = self.rings[by].state.roles().clone();
        let owning = roles.iter().filter(|(_, role)| role.may_own()).count();
        let (node, chosen) = (self.random.usize(..self.nodes.len()), self.random.u32(..10));
        let id = self.nodes[node].id;
        let known = roles.role(id);
        let may_own = known.is_some_and(NodeRole::may_own);
        if self.rings[node].is_removed || (may_own && owning <= N && chosen < 8) {
            return;
        }
        let are_all_here = !self.rings.iter().any(|ring| ring.is_removed);
        let (state, weight) = match chosen {
            0..6 if may_own => (NodeState::Draining, 100),
            0..6 => (NodeState::Normal, 100),
            // A node cannot remove itself.
            6 | 7 if may_own && are_all_here && owning > N && by != node => (NodeState::Removed, 0),
            _ => (NodeState::Normal, self.random.u32(50..300)),
        };
        let stamp = RoleStamp {
            counter: known.map_or(0, |role| role.stamp.counter) + 1,
            author: self.nodes[by].id,
        };
        let role = NodeRole {
            stamp,
            state,
            weight,
            zone: known.map_or_else(ring::Zone::default, |role| role.zone.clone()),
        };
        let now = self.queue.now();
        self.trace
            .note(now, format_args!("n{by}: role of n{node} is {state:?}"));
        self.coverage.count("a role was changed");
        let changed: Roles = [(id, role)].into_iter().collect();
        self.rings[by].state.set_roles(&changed);
        if state == NodeState::Removed {
            self.remove(node);
        }
        self.follow_ring(by);
    }

    /// Operators see what is not done yet, and repeat it: the node that was asked may have failed
    /// before it told the others.
    pub(crate) fn repeat_removals(&mut self) {
        let removed = (0..self.rings.len()).filter(|node| self.rings[*node].is_removed);
        let removed: Vec<NodeId> = removed.map(|node| self.nodes[node].id).collect();
        for here in self.rings.iter_mut().filter(|ring| !ring.is_removed) {
            let roles = here.state.roles().iter();
            let lost = roles.filter(|(id, _)| removed.contains(id));
            let roles: Roles = lost
                .map(|(id, role)| {
                    let state = NodeState::Removed;
                    (
                        id,
                        NodeRole {
                            state,
                            ..role.clone()
                        },
                    )
                })
                .collect();
            here.state.set_roles(&roles);
        }
    }

    /// An operator takes a node for lost. It may be down for good, or live on.
    fn remove(&mut self, node: usize) {
        self.coverage.count("a node was removed");
        self.rings[node].is_removed = true;
        self.ledger.has_loss = true;
        self.ledger.new_disks.insert(node);
        self.ledger.remove_node(node);
        if self.chance(0.5) {
            self.stop(node);
            for other in (0..self.nodes.len()).filter(|other| *other != node) {
                let delay = self.up_to(SECOND);
                self.schedule_reachability(other, delay, node, false);
            }
        }
    }
}
