//! Heals all faults, and waits until the cluster has converged.

use super::features::Feature;
use super::node::{SimNode, wall_ms};
use super::queue::{Instant, MS, SECOND};
use super::simulation::{RunPhase, Simulation};
use crate::invariants::convergence::{
    is_converged, is_settled, no_expired_versions, no_lifetimes, no_tombstones,
};
use crate::invariants::{Observation, RestingNode, Violation};
use protocol::repair::hints::Hints;
use store::Engine;

impl Simulation {
    /// Heals all links, disks and clocks. A paused node still continues only
    /// at the end of its pause.
    pub(crate) fn heal(&mut self) {
        self.phase = RunPhase::Healed;
        self.trace
            .note(self.queue.now(), format_args!("all faults are healed"));
        self.wipe_foreign_node();
        self.cuts.clear();
        self.notice_all_links();
        if let Some(wire) = &mut self.wire {
            wire.heal();
        }
        let ahead = self.time_to_skip();
        for node in &mut self.nodes {
            node.engine.heal();
            node.wall_ahead = ahead;
            node.is_held_down = false;
        }
    }

    /// Returns how many milliseconds all wall clocks must skip for every value to expire soon.
    /// Values written while most clocks were ahead live longer by that offset.
    fn time_to_skip(&self) -> i64 {
        let expiries = self
            .ledger
            .entries()
            .iter()
            .filter_map(|entry| entry.expires_ms);
        let last = expiries.max().filter(|_| !self.plan.has_agreed_time());
        let soon = wall_ms(self.queue.now() + LAST_EXPIRY / 2);
        last.map_or(0, |at_ms| at_ms.saturating_sub(soon).cast_signed())
    }

    /// Waits until replicas are equal and dotlogs are trimmed, and then checks all invariants.
    pub(crate) fn wait_for_convergence(&mut self) -> Result<(), Violation> {
        let healed_at = self.queue.now();
        let mut last = String::new();
        let mut state = Vec::new();
        let mut unchanged = 0;
        let has = |feature| self.plan.has(feature);
        let mut timeout = if has(Feature::Expiry) || has(Feature::ShortRetryWindow) {
            TIMEOUT + LAST_EXPIRY
        } else {
            TIMEOUT
        };
        // A new region copies its journals two events at a time, over long links.
        let has_small_pages =
            has(Feature::SmallMessages) || (has(Feature::Clears) && has(Feature::Watchers));
        if has_small_pages && has(Feature::Regions) && has(Feature::RingChanges) {
            timeout += 4 * TIMEOUT;
        }
        // A vnode that has failed again and again waits up to a minute before its next start.
        if has(Feature::StoreFaults) {
            timeout += 60 * SECOND;
        }
        // A fold takes several surveys, with a pause of four timeouts of the plan between them.
        timeout += 6 * 4 * self.plan.call_timeout;
        let mut to_lose = has(Feature::Scrubs);
        // The waiting would be most of the work of a small world, so only some of those wait long.
        let is_patient = !self.plan.is_small() || self.chance(0.1);
        let lasting = if is_patient { UNCHANGED_SECONDS } else { 1 };
        let mut lost = None;
        let mut is_damaged = self.is_any_row_damaged();
        while self.queue.now() < healed_at + timeout {
            let next = self.queue.now() + SECOND;
            self.run_until(next)?;
            self.finish_batches()?;
            // Nothing may read a damaged row for a long time, and its repair begins only then.
            if is_damaged && !self.is_any_row_damaged() {
                is_damaged = false;
                timeout = timeout.max(self.queue.now() - healed_at + TIMEOUT);
            }
            let before = std::mem::replace(&mut state, self.state());
            // While a node is paused, an unchanged state does not mean that the cluster has
            // converged.
            let is_unchanged = state == before && !self.is_any_node_paused();
            unchanged = if is_unchanged { unchanged + 1 } else { 0 };
            if !self.plan.tuning.awaits_rest && self.are_replicas_equal() {
                return Ok(());
            }
            match self.is_at_rest() {
                Ok(()) if unchanged >= lasting && to_lose => {
                    to_lose = false;
                    lost = self.lose_row();
                    if lost.is_some() {
                        // The cluster also seems to be at rest between two steps of a fold.
                        timeout = timeout.max(self.queue.now() - healed_at + TIMEOUT);
                    }
                }
                Ok(()) if unchanged >= lasting => {
                    self.check_scrubs(lost.as_ref());
                    // A node that has just started says so for some seconds.
                    if is_patient {
                        self.observe_readiness();
                    }
                    self.ledger.check(&Observation::Converged(&self.resting()));
                    return Ok(());
                }
                Ok(()) => "the state still changes".clone_into(&mut last),
                Err(what) => last = what,
            }
        }
        let seconds = timeout / SECOND;
        let what = format!("{seconds} s after the last fault: {last}");
        self.ledger.violate("convergence", what);
        Ok(())
    }

    /// Runs for a moment, until no batch is in progress.
    fn finish_batches(&mut self) -> Result<(), Violation> {
        for _ in 0..100 {
            let mut processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
            if processes.all(|process| process.batch.is_none()) {
                break;
            }
            self.run_until(self.queue.now() + MS)?;
        }
        Ok(())
    }

    /// Returns the clocks and the number of rows of all nodes.
    fn state(&self) -> Vec<impl PartialEq + use<>> {
        let of_node = |node: &SimNode| {
            let processes = node.process.iter();
            let vnodes = processes.flat_map(|process| process.manager.vnodes());
            let clocks = vnodes.map(|vnode| (vnode.clock().clone(), vnode.is_catching_up()));
            (Vec::from_iter(clocks), node.engine.statistics().rows)
        };
        self.nodes.iter().map(of_node).collect()
    }

    fn is_any_node_paused(&self) -> bool {
        let now = self.queue.now();
        self.nodes
            .iter()
            .any(|node| node.paused_until.max(node.stalled_until) > now)
    }

    fn are_replicas_equal(&self) -> bool {
        let resting = self.resting();
        resting.len() == self.nodes.len()
            && !self.is_any_node_paused()
            && is_converged(&resting, &self.ledger).is_ok()
    }

    fn is_at_rest(&self) -> Result<(), String> {
        self.is_state_at_rest()?;
        let resting = self.resting();
        let removed = (0..self.nodes.len())
            .filter(|&node| self.is_removed(node))
            .count();
        if resting.len() < self.nodes.len() - removed {
            return Err("not all nodes are running".to_owned());
        }
        if resting
            .iter()
            .any(|r| !r.manager.hints().all(Hints::is_empty))
        {
            return Err("a stand-in still stores hints".to_owned());
        }
        for resting in &resting {
            if let Some((id, damaged)) = resting.manager.quarantined().next() {
                let node = resting.node;
                return Err(format!("node {node} still quarantines {id:?}: {damaged:?}"));
            }
        }
        if let Some(unread) = resting.iter().find_map(|r| r.manager.unreadable().next()) {
            let (id, unreadable) = unread;
            return Err(format!("{id:?} could not be read: {}", unreadable.reason()));
        }
        is_converged(&resting, &self.ledger)?;
        self.are_dropped_rows_gone()?;
        if self.plan.has(Feature::Expiry) && self.plan.has_agreed_time() {
            for resting in &resting {
                for vnode in resting.manager.vnodes() {
                    no_expired_versions(resting, vnode.id(), &self.ledger)?;
                }
            }
        }
        if self.plan.has(Feature::KeyExpiry) && self.plan.has_agreed_time() {
            resting.iter().try_for_each(no_lifetimes)?;
        }
        if self.plan.has(Feature::ShortRetryWindow) {
            resting.iter().try_for_each(no_tombstones)?;
        }
        for resting in &resting {
            for vnode in resting.manager.vnodes() {
                is_settled(resting, vnode.id(), &self.ledger)?;
            }
        }
        Ok(())
    }

    /// Returns the nodes that are running and have no batch in progress.
    fn resting(&self) -> Vec<RestingNode<'_>> {
        let nodes = self.nodes.iter().enumerate();
        let nodes = nodes.filter(|(node, _)| !self.is_removed(*node));
        let resting = nodes.filter_map(|(node, here)| {
            let process = here
                .process
                .as_ref()
                .filter(|process| process.batch.is_none())?;
            Some(RestingNode {
                node,
                bits: self.plan.bits,
                manager: &process.manager,
                source: &here.engine,
                state: process.stack.control().state()?,
            })
        });
        resting.collect()
    }
}

/// How long replicas may take to become equal after the last fault.
const TIMEOUT: Instant = 60 * SECOND;
/// Additional time until the last version has expired and is removed: 20 s to live, 60 s of grace,
/// and the duration of a scan. The purge of an abandoned lease takes no longer.
const LAST_EXPIRY: Instant = 100 * SECOND;
/// How many seconds the state must stay unchanged. This is longer than it takes to sync an event,
/// to report it to the other owners, and to trim it.
const UNCHANGED_SECONDS: u32 = 5;

#[cfg(test)]
mod tests {
    use super::{SECOND, Simulation, UNCHANGED_SECONDS};
    use crate::sim::{Features, Plan};

    #[test]
    fn a_cluster_does_not_count_as_converged_while_a_node_is_paused() {
        let mut plan = Plan::with(1, Features::default());
        plan.clients = 0;
        let mut simulation = Simulation::new(plan, None, false);
        let paused_until = 10 * SECOND;
        simulation
            .run_until(2 * SECOND)
            .expect("no invariant is violated");
        simulation.nodes[0].paused_until = paused_until;
        simulation.heal();
        simulation
            .wait_for_convergence()
            .expect("no invariant is violated");
        let converged_at = simulation.queue.now();
        assert!(converged_at >= paused_until + u64::from(UNCHANGED_SECONDS - 1) * SECOND);
    }
}
