//! Faults that strike a node at the moment that matters. Random faults seldom do, because most such
//! moments last for a millisecond.
//!
//! An attempt of a write is delayed or struck on its way, between its clock query and its
//! execution, or between its execution and its replication. Its caller then makes another attempt.
//! Each seed also draws some other triggers, which the simulator sees in the batches and replies of
//! a node.

use std::collections::BTreeMap;

use super::features::{Feature, random_for};
use super::ledger::Crash;
use super::plan::Plan;
use super::queue::{Instant, MS};
use super::simulation::{SimEvent, Simulation};
use super::tuning::{Aim, one_of};
use protocol::event::Event;
use protocol::keys::StrongRow;
use protocol::vnode_manager::{Input, Output};
use ring::VnodeId;

/// Something that a node has just done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trigger {
    /// The node has closed or removed a lifetime, or has cleaned up after a duplicate or a reset.
    Sweep,
    /// The node has trimmed an event that another owner lacks.
    Truncation,
    /// The node has sent or received a page of a full sync.
    Page,
    /// The node has claimed a term.
    Claim,
}

#[derive(Debug)]
pub(crate) struct Triggers {
    /// The triggers of this run, each with the probability that a fault follows.
    enabled: Vec<(Trigger, f64)>,
    /// The attempts that are to be struck, by ticket.
    marked: BTreeMap<u64, Aim>,
    /// The attempts that are to be delayed on their way, by ticket.
    held_back: BTreeMap<u64, Instant>,
    /// The node that was struck last.
    struck: usize,
    /// When the fault of that node ends.
    busy_until: Instant,
}

impl Triggers {
    pub(crate) fn new(plan: &Plan) -> Self {
        let mut random = random_for(plan.seed, "triggers");
        let all = [
            Trigger::Sweep,
            Trigger::Truncation,
            Trigger::Page,
            Trigger::Claim,
        ];
        let most = if plan.is_small() { 1.0 } else { 0.1 };
        let drawn = all.into_iter().filter_map(|trigger| {
            let is_enabled = plan.has(Feature::Triggers) && random.u32(..3) > 0;
            is_enabled.then(|| (trigger, most * random.f64()))
        });
        Self {
            enabled: drawn.collect(),
            marked: BTreeMap::new(),
            held_back: BTreeMap::new(),
            struck: 0,
            busy_until: 0,
        }
    }
}

impl Simulation {
    /// May aim a fault at an attempt of a write, which is about to be sent to a node.
    pub(super) fn aim_at_attempt(&mut self, node: usize, ticket: u64) {
        if !self.has_faults() || !self.chance(self.plan.tuning.aimed_attempts) {
            return;
        }
        match one_of(&mut self.random, self.plan.tuning.aims) {
            Aim::Sent => self.aim_at(node),
            Aim::OnItsWay => self.hold_back(node, ticket),
            stage @ (Aim::Queried | Aim::Executed) => {
                self.triggers.marked.insert(ticket, stage);
            }
        }
    }

    /// May aim a fault at a request whose sender may die. A dead sender retransmits no packets, so
    /// only the receiving node can delay the request.
    pub(super) fn aim_at_received_request(&mut self, ticket: u64) {
        if self.has_faults() && self.chance(0.6) {
            self.triggers.marked.insert(ticket, Aim::Executed);
        }
    }

    /// Delays an attempt on its way. Its node often misses the next writes of the others.
    fn hold_back(&mut self, node: usize, ticket: u64) {
        let delay = self.time_of_aimed_fault();
        self.triggers.held_back.insert(ticket, delay);
        if self.plan.has(Feature::Cuts) && self.chance(0.7) && self.may_strike() {
            let duration = self.up_to(2 * delay).min(delay);
            self.note_fault(node, duration);
            self.deafen(node, duration, 0.7);
        }
    }

    /// Returns how much longer than usual a request takes to its node.
    pub(super) fn delay_of_request(&mut self, ticket: u64) -> Instant {
        self.triggers.held_back.remove(&ticket).unwrap_or(0)
    }

    /// Returns the node that was struck last, while its fault lasts.
    pub(super) fn struck_node(&self) -> Option<usize> {
        (self.queue.now() < self.triggers.busy_until).then_some(self.triggers.struck)
    }

    pub(super) fn end_of_aimed_faults(&self) -> Instant {
        self.triggers.busy_until.max(self.queue.now())
    }

    pub(super) fn trigger(&mut self, trigger: Trigger, node: usize) {
        let mut enabled = self.triggers.enabled.iter();
        if let Some(&(_, share)) = enabled.find(|(other, _)| *other == trigger)
            && self.has_faults()
            && self.chance(share)
        {
            self.coverage.count("a fault followed a trigger");
            self.aim_beside_attempts(node);
        }
    }

    /// Strikes a node without counting as a current fault, so that the next attempt can be struck
    /// too.
    fn aim_beside_attempts(&mut self, node: usize) {
        let busy_until = std::mem::take(&mut self.triggers.busy_until);
        self.aim_at(node);
        self.triggers.busy_until = busy_until;
    }

    /// Fires the trigger, if any, for an input on its way to the committer.
    pub(super) fn trigger_by_input(&mut self, node: usize, input: &Input) {
        if let Input::Write {
            ticket, command, ..
        } = input
            && command.heard.is_some()
        {
            self.reach_stage(node, *ticket, Aim::Queried);
        }
    }

    /// Fires the triggers for a batch that is about to be written.
    pub(super) fn trigger_by_batch(
        &mut self,
        node: usize,
        outputs: &[Output],
        events: &BTreeMap<VnodeId, Vec<Event>>,
    ) {
        for output in outputs {
            if let Output::Written {
                ticket,
                result: Ok(_),
            } = output
            {
                self.reach_stage(node, *ticket, Aim::Executed);
            }
        }
        let id = self.nodes[node].id;
        let mut all = events.values().flatten();
        match all.find(|event| event.dot.actor.node == id.0 && event.operation.is_none()) {
            Some(event) if event.row.strong() == Some(StrongRow::Term) => {
                self.trigger(Trigger::Claim, node);
            }
            Some(event) => {
                // The key is created again while only some owners know of the sweep.
                if event.row.lifetime().is_some() && self.wake_turns_after_sweep() {
                    self.aim_beside_attempts(node);
                }
                self.trigger(Trigger::Sweep, node);
            }
            None => {}
        }
    }

    fn reach_stage(&mut self, node: usize, ticket: u64, stage: Aim) {
        if self.triggers.marked.get(&ticket) == Some(&stage) {
            self.triggers.marked.remove(&ticket);
            // Only a node that stops between the two steps executes a write by an outdated query.
            let stops = stage == Aim::Queried && self.plan.has(Feature::Pauses) && self.chance(0.8);
            self.aim_with(if stops { &[Feature::Pauses] } else { &FAULTS }, node);
        }
    }

    /// Strikes a node with one of the run's faults.
    fn aim_at(&mut self, node: usize) {
        self.aim_with(&FAULTS, node);
    }

    fn aim_with(&mut self, faults: &[Feature], node: usize) {
        let faults = faults.iter().copied();
        let faults = Vec::from_iter(faults.filter(|&fault| self.is_exposed_to(fault)));
        let Some(fault) = self.random.choice(faults).filter(|_| self.may_strike()) else {
            return;
        };
        let duration = self.time_of_aimed_fault();
        self.note_fault(node, duration);
        let mut delay = 0;
        if !matches!(fault, Feature::Pauses | Feature::SlowDisks) {
            // The node gets time to write its batch, but no peer hears of that batch.
            delay = 3 * self.plan.slow_disk + MS;
            for other in (0..self.nodes.len()).filter(|&other| other != node) {
                self.cut(node, other, duration);
            }
            // A node that hears of the retry removes its own attempt at once.
            if self.chance(0.85) {
                self.deafen(node, duration, 0.2);
            }
        }
        let strike = SimEvent::FaultStrikes {
            fault,
            node,
            duration,
        };
        self.queue.after(delay, strike);
    }

    /// Cuts the links to a node. In a `share` of the cases one link stays, so that the node gets
    /// only some of the later writes.
    fn deafen(&mut self, node: usize, duration: Instant, share: f64) {
        let heard = (self.nodes.len() > 2 && self.chance(share)).then(|| self.another_node(node));
        for other in (0..self.nodes.len()).filter(|&other| other != node && Some(other) != heard) {
            self.cut(other, node, duration);
        }
    }

    /// With two faults at once, most requests find no majority and nothing happens.
    fn may_strike(&mut self) -> bool {
        self.struck_node().is_none() || self.chance(self.plan.tuning.overlapping_faults)
    }

    fn time_of_aimed_fault(&mut self) -> Instant {
        let tuning = self.plan.tuning;
        match self.chance(tuning.long_faults) {
            true => self.random.u64(tuning.long_fault / 2..=tuning.long_fault),
            // A shorter fault would end before the retry and the next write.
            false => self.random.u64(tuning.short_fault / 3..=tuning.short_fault),
        }
    }

    fn note_fault(&mut self, node: usize, duration: Instant) {
        self.triggers.busy_until = self.end_of_aimed_faults().max(self.queue.now() + duration);
        self.triggers.struck = node;
    }

    /// Carries out a fault that was aimed at a node.
    pub(crate) fn strike(&mut self, fault: Feature, node: usize, duration: Instant) {
        let now = self.queue.now();
        let until = now + duration;
        self.trace.note(
            now,
            format_args!("{fault:?} strikes n{node} for {} ms", duration / MS),
        );
        match fault {
            _ if !self.has_faults() => {}
            Feature::Pauses => self.pause_until(node, until.max(self.nodes[node].paused_until)),
            Feature::SlowDisks => self.nodes[node].stalled_until = until,
            Feature::ProcessCrashes => self.crash(node, Crash::Process),
            Feature::MachineCrashes => self.crash(node, Crash::Machine),
            _ => {}
        }
    }
}

const FAULTS: [Feature; 5] = [
    Feature::Pauses,
    Feature::SlowDisks,
    Feature::Cuts,
    Feature::ProcessCrashes,
    Feature::MachineCrashes,
];
