//! The file `cluster.state` of a simulated node. A write takes time and can fail, and a crash can
//! come before it or between it and the replies that wait for it.

use super::features::Feature;
use super::ledger::Crash;
use super::node::SimNode;
use super::queue::MS;
use super::simulation::{Simulation, Step};
use crate::invariants::Observation;
use protocol::cluster::{ClusterReply, ClusterRequest, ClusterState, Offer};
use protocol::control::StoredState;
use ring::{Member, MemberMap, MemberState};

/// The thread that writes the file.
#[derive(Debug, Default)]
pub(crate) struct StateWriter {
    /// The state that is being written, with its number.
    writing: Option<(u64, Vec<u8>)>,
    /// The newest state that waits.
    next: Option<(u64, Vec<u8>)>,
}

impl Simulation {
    pub(crate) fn persist_state(&mut self, node: usize, number: u64, bytes: Vec<u8>) {
        if let Some(stack) = self.stack_mut(node) {
            stack.writer.next = Some((number, bytes));
        }
        self.begin_state_write(node);
    }

    fn begin_state_write(&mut self, node: usize) {
        if let Some(StateWriter { writing, next }) =
            self.stack_mut(node).map(|stack| &mut stack.writer)
            && writing.is_none()
            && next.is_some()
        {
            *writing = next.take();
            let delay = self.up_to(20 * MS);
            self.schedule_step(node, delay, Step::WriteState);
        }
    }

    /// Replaces the file, or fails to.
    pub(crate) fn write_state(&mut self, node: usize) {
        if self.crashes_with_open_request(node) {
            return self
                .coverage
                .count("a node crashed before it stored the state");
        }
        let has_failed = self.is_exposed_to(Feature::StoreFaults) && self.chance(0.1);
        let Some((number, bytes)) = self
            .stack(node)
            .and_then(|stack| stack.writer.writing.as_ref())
        else {
            return;
        };
        let number = *number;
        if has_failed {
            self.coverage.count("the state could not be stored");
        } else {
            let stored = StoredState::decode(bytes).expect("a node reads what it has written");
            self.observe_decisions(node, &stored.state);
            self.nodes[node].state_file = Some(stored);
        }
        let now = self.queue.now();
        let what = format_args!("n{node} stores state {number}, failed: {has_failed}");
        self.trace.note(now, what);
        let delay = self.up_to(5 * MS);
        self.schedule_step(node, delay, Step::EndStateWrite { number, has_failed });
    }

    pub(crate) fn end_state_write(&mut self, node: usize, number: u64, has_failed: bool) {
        if self.crashes_with_open_request(node) {
            return self
                .coverage
                .count("a node crashed between storing and replying");
        }
        self.drive(node, |stack, now| {
            stack.writer.writing = None;
            let server = &mut stack.server;
            server.with_control(|control| control.handle_written(now, number, !has_failed));
        });
        self.begin_state_write(node);
    }

    /// Sometimes kills a process while a reply waits. Random crashes would rarely hit these
    /// few milliseconds.
    fn crashes_with_open_request(&mut self, node: usize) -> bool {
        let is_asked = self
            .stack(node)
            .is_some_and(|stack| !stack.server.is_idle());
        let crashes = is_asked && self.is_exposed_to(Feature::ProcessCrashes) && self.chance(0.02);
        if crashes {
            self.crash(node, Crash::Process);
        }
        crashes
    }

    /// Checks a reply in which this node confirms that it has joined a peer's state into its own.
    pub(crate) fn observe_reply(
        &mut self,
        node: usize,
        request: &ClusterRequest,
        reply: &ClusterReply,
    ) {
        if let ClusterRequest::Exchange {
            offer: Offer::State(bytes),
            ..
        } = request
            && *reply == ClusterReply::Joined
        {
            let state = ClusterState::decode(bytes).expect("the node has joined these bytes");
            self.observe_acknowledged(node, &state);
        }
    }

    /// Checks that a node has stored a state that it acknowledges.
    pub(crate) fn observe_acknowledged(&mut self, node: usize, state: &ClusterState) {
        self.coverage.count("an acknowledged state was checked");
        let acknowledged = Observation::StateAcknowledged {
            node,
            state,
            stored: self.nodes[node].state_file.as_ref(),
        };
        self.ledger.check(&acknowledged);
    }

    /// Checks the decisions that a node stores against those on every disk.
    fn observe_decisions(&mut self, node: usize, state: &ClusterState) {
        for other in self.nodes.iter().filter_map(SimNode::own_state_file) {
            self.ledger.check(&Observation::DecisionsStored {
                node,
                stored: &state.decisions,
                elsewhere: &other.state.decisions,
            });
        }
    }

    /// Checks the progress mark that a node announces to the members.
    pub(crate) fn observe_mark(&mut self, node: usize, members: &MemberMap) {
        let here = &self.nodes[node];
        // The record of a removed node is written by the others.
        let own = members.member(here.id);
        let own = own.filter(|own| own.state != MemberState::Removed);
        let announced = Observation::MarkAnnounced {
            node,
            mark: own.and_then(Member::mark),
            stored: here.state_file.as_ref(),
        };
        self.ledger.check(&announced);
    }
}
