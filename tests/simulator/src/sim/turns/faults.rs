//! Faults that hit an attempt at the moment that matters: before its node has taken it, between its
//! arrival and its execution, and between its execution and its replication.

use crate::sim::features::Feature;
use crate::sim::ledger::Crash;
use crate::sim::queue::{Instant, MS, SECOND};
use crate::sim::simulation::{SimEvent, Simulation};

impl Simulation {
    /// Now and then, strikes the node to which an attempt is about to be sent.
    pub(super) fn aim_at(&mut self, node: usize) {
        let fault = [
            Feature::Pauses,
            Feature::SlowDisks,
            Feature::Cuts,
            Feature::ProcessCrashes,
        ][self.random.usize(..4)];
        if !self.is_exposed_to(fault) || !self.chance(0.2) {
            return;
        }
        let flight = self.plan.delay + 3 * self.plan.slow_disk;
        if matches!(fault, Feature::Cuts | Feature::ProcessCrashes) {
            let duration = flight + self.up_to(2 * SECOND);
            for other in (0..self.nodes.len()).filter(|&other| other != node) {
                self.cut(node, other, duration);
            }
        }
        let delay = match fault {
            Feature::ProcessCrashes => flight + MS,
            _ => self.random.u64(..2) * self.up_to(2 * flight),
        };
        self.queue
            .after(delay, SimEvent::FaultStrikes { fault, node });
    }

    /// Carries out a fault that was aimed at an attempt.
    pub(crate) fn strike(&mut self, fault: Feature, node: usize) {
        let now = self.queue.now();
        let until = now + self.up_to(LONGEST);
        self.trace
            .note(now, format_args!("{fault:?} strikes n{node}"));
        match fault {
            _ if !self.has_faults() => {}
            Feature::Pauses => self.pause_until(node, until.max(self.nodes[node].paused_until)),
            Feature::SlowDisks => self.nodes[node].stalled_until = until,
            Feature::ProcessCrashes => self.crash(node, Crash::Process),
            _ => {}
        }
    }
}

/// The longest pause or stall. Callers wait for much less.
const LONGEST: Instant = 2 * SECOND;
