//! Orderly restarts, as an orchestrator makes them, and the readiness that it relies on.

use std::time::Duration;

use super::features::Feature;
use super::ledger::Crash;
use super::server::Stack;
use super::simulation::Simulation;
use crate::invariants::Observation;
use crdt::Actor;
use crdt::dots::DotSet;
use protocol::control::Subject;
use ring::VnodeId;
use store::Engine;
use wire::{Durability, Response};

/// The events that a peer's process had in a vnode when a node started.
#[derive(Debug)]
pub(crate) struct Missed {
    peer: usize,
    incarnation: u32,
    vnode: VnodeId,
    actor: Actor,
    dots: DotSet,
}

impl Simulation {
    /// Asks a node to stop, unless the previously stopped node is not ready again yet.
    pub(crate) fn restart(&mut self, node: usize) {
        let is_back = |(last, incarnation): (usize, u32)| {
            let is_ready = |stack: &Stack| stack.missed.is_none() || !self.has_vnodes(last);
            self.nodes[last].incarnation != incarnation && self.stack(last).is_some_and(is_ready)
        };
        if self.restarted.is_none_or(is_back) && self.nodes[node].paused_until <= self.queue.now() {
            self.restarted = Some((node, self.nodes[node].incarnation));
            self.drive_control(node, |control, now| control.handle_stop(now, DRAIN));
        }
    }

    fn has_vnodes(&self, node: usize) -> bool {
        let process = self.nodes[node].process.as_ref();
        process.is_some_and(|process| process.manager.owned() > 0)
    }

    /// Ends a process that has stopped.
    pub(crate) fn exit(&mut self, node: usize) {
        // If the sync fails, it is a crash like any other.
        self.nodes[node].engine.barrier(Durability::Synced).ok();
        self.crash(node, Crash::Process);
        self.nodes[node].has_said_goodbye = true;
    }

    /// Returns the events that the other nodes have now, if the run checks that a starting node
    /// waits for those events.
    pub(crate) fn events_elsewhere(&self, node: usize) -> Vec<Missed> {
        let mut missed = Vec::new();
        for (peer, there) in self.nodes.iter().enumerate() {
            let process = there.process.iter().filter(|_| peer != node);
            let vnodes = process.flat_map(|process| process.manager.vnodes());
            let vnodes = vnodes.filter(|_| self.plan.has(Feature::RollingRestarts));
            missed.extend(vnodes.map(|vnode| Missed {
                peer,
                incarnation: there.incarnation,
                vnode: vnode.id(),
                actor: vnode.actor(),
                dots: vnode.clock().dots().clone(),
            }));
        }
        missed
    }

    /// Checks a node that no longer waits for its peers.
    pub(crate) fn observe_started(&mut self, node: usize) {
        let missed = self.stack_mut(node).and_then(|stack| stack.missed.take());
        for missed in missed.into_iter().flatten() {
            if let Some(lacking) = self.lacking_at_start(node, &missed) {
                self.coverage
                    .count("a restarted node had what it had missed");
                self.ledger.check(&Observation::StartEnded {
                    node,
                    peer: missed.peer,
                    lacking: &lacking,
                });
            }
        }
    }

    /// Returns which of these events a node lacks. `None` if it need not have waited for them.
    fn lacking_at_start(&self, node: usize, missed: &Missed) -> Option<DotSet> {
        let there = &self.nodes[missed.peer];
        let ring = &self.rings[node].ring;
        let owners = ring.owners(missed.vnode.n, missed.vnode.partition)?;
        let is_awaited = there.incarnation == missed.incarnation
            && self.stack(node)?.control().is_reachable(there.id)
            && ring.layouts().count() == 1
            && owners.contains(there.id);
        let vnode_at = |node: usize| {
            self.nodes[node]
                .process
                .as_ref()?
                .manager
                .vnode(missed.vnode)
        };
        // A vnode that was rebuilt after damage may have reported its clock without these
        // events, and fetched them again afterwards.
        let source = vnode_at(missed.peer).filter(|vnode| vnode.actor() == missed.actor)?;
        // A failure of its store may have cost the peer some of them since.
        let lost = missed.dots.difference(source.clock().dots());
        let lacking = missed
            .dots
            .difference(vnode_at(node)?.clock().dots())
            .difference(&lost);
        is_awaited.then_some(lacking)
    }

    /// Checks the readiness of the nodes of a converged cluster.
    pub(crate) fn observe_readiness(&mut self) {
        for node in 0..self.nodes.len() {
            let status = self
                .stack(node)
                .zip(self.measure(node))
                .and_then(|(stack, measured)| {
                    (stack.server).describe(self.moment_at(node), &Subject::Node, &measured)
                });
            if let Some(Response::NodeStatus(status)) = status
                && self.has_vnodes(node)
                && !self.is_removed(node)
            {
                let status = &status;
                self.ledger
                    .check(&Observation::StatusAtRest { node, status });
            }
        }
    }
}

/// How long a stopping node waits for the requests in progress.
const DRAIN: Duration = Duration::from_secs(1);
