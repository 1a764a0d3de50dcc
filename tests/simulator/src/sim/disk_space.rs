//! Disks that run out of space, and get it back.

use super::features::Feature;
use super::node::SimNode;
use super::queue::{Instant, SECOND};
use super::simulation::{SimEvent, Simulation};
use crate::invariants::Observation;
use protocol::disk_space::RoomGauge;
use protocol::vnode::{Action, Rejected, Sending};
use protocol::vnode_manager::{Input, Output, WriteError};

/// The bytes that a node wants to keep free.
pub(crate) const RESERVE: u64 = RoomGauge::LEAST;
/// The free bytes of a disk without this fault.
pub(crate) const AMPLE: u64 = 1 << 40;

impl Simulation {
    /// Fills a node's disk for a while, as another program might.
    pub(crate) fn fill_disk(&mut self, node: usize) {
        let longest = if self.chance(0.25) {
            60 * SECOND
        } else {
            8 * SECOND
        };
        let duration = self.fault_time(longest);
        self.fill_disk_for(node, duration);
    }

    pub(crate) fn fill_disk_for(&mut self, node: usize, duration: Instant) {
        self.nodes[node].free_bytes = self.random.u64(RESERVE / 16..RESERVE / 2 + RESERVE / 8);
        let now = self.queue.now();
        self.nodes[node].full_until = (now + duration).max(self.nodes[node].full_until);
        // Peers learn of new space with their next comparison.
        let was_full = |node: &&SimNode| {
            node.full_until > 0 && node.full_until + 2 * self.plan.call_timeout + SECOND > now
        };
        let full =
            self.nodes.iter().filter(was_full).count() + usize::from(self.removing.is_some());
        self.ledger.were_all_owners_full |=
            self.plan.counts().into_iter().any(|n| full >= n.into());
        self.queue.after(duration, SimEvent::SpaceIsFreed { node });
    }

    /// Tells the replicas of a node how much space is free, before they take a batch.
    pub(crate) fn measure_disk(&mut self, node: usize) {
        let here = &mut self.nodes[node];
        if let Some(process) = &mut here.process
            && [Feature::FullDisks, Feature::SickNode, Feature::SharedFaults]
                .into_iter()
                .any(|feature| self.plan.has(feature))
        {
            process.gauge.handle_free(here.free_bytes);
            process.manager.set_space(here.free_bytes, &process.gauge);
        }
    }

    /// Measures the disks of nodes without vnodes, which take no batches. A real node measures its
    /// disk every second.
    pub(crate) fn measure_idle_disks(&mut self) {
        for node in 0..self.nodes.len() {
            let process = self.nodes[node].process.as_ref();
            if process.is_some_and(|process| process.manager.vnodes().next().is_none()) {
                self.measure_disk(node);
            }
        }
    }

    /// Marks the writes for which other owners reported events that the node lacks. A write that
    /// waits for its turn is answered by a later batch.
    pub(crate) fn note_lacking_events(&mut self, node: usize, inputs: &[Input]) {
        let Some(process) = &self.nodes[node].process else {
            return;
        };
        let lacks_events = |input: &Input| {
            let Input::Write {
                ticket,
                vnode,
                command,
                ..
            } = input
            else {
                return None;
            };
            let heard = &command.heard.as_ref()?.by_any;
            let clock = process.manager.vnode(*vnode)?.clock();
            (!clock.dots().covers(heard)).then_some(*ticket)
        };
        for ticket in inputs.iter().filter_map(lacks_events) {
            if let Some(attempt) = self.attempts.get_mut(&ticket) {
                attempt.lacks_events = true;
            }
        }
    }

    /// Checks the writes of clients that a batch has accepted against the free space.
    pub(crate) fn observe_space(&mut self, node: usize, outputs: &[Output]) {
        for output in outputs {
            let Output::Written { ticket, result } = output else {
                continue;
            };
            let is_refused = matches!(result, Err(WriteError::Rejected(Rejected::DiskFull)));
            self.coverage
                .add("a write was refused for a full disk", is_refused.into());
            let is_applied = (result.as_ref()).is_ok_and(|written| {
                !written.repeated
                    && !self.planned.has(*ticket)
                    && matches!(written.sending, Sending::Changes(_))
            });
            let Some(attempt) = self.attempts.get(ticket) else {
                continue;
            };
            let changes = self.ledger.operations[attempt.operation].changes.iter();
            let mut actions = changes
                .flat_map(|change| &change.edits)
                .map(|edit| &edit.action);
            let observed = Observation::SpaceChecked {
                node,
                free_bytes: self.nodes[node].free_bytes,
                puts: actions
                    .clone()
                    .any(|action| matches!(action, Action::Put(_))),
                only_deletes: actions.all(|action| matches!(action, Action::Clear(_))),
                is_behind: attempt.lacks_events,
                is_applied,
                is_refused,
            };
            self.ledger.check(&observed);
        }
    }
}
