//! Checks that nodes do not execute requests after the deadline of their callers.
//!
//! The time limit of a peer's call runs from its arrival, because a message cannot tell how long it
//! was in transit. The limit of a client's request runs from when the client sent it.

use super::queue::Instant;
use super::simulation::Simulation;
use crate::invariants::Observation;
use protocol::messages::PeerReply;
use protocol::vnode_manager::Output;

impl Simulation {
    /// Records how long the caller of a request will wait.
    pub(crate) fn record_deadline(&mut self, node: usize, call: u64, left: Instant) {
        let until = self.queue.now().saturating_add(left);
        if let Some(process) = &mut self.nodes[node].process {
            process.deadlines.insert(call, until);
        }
    }

    /// Returns how many expired requests a node has refused.
    pub(crate) fn expired(&self, node: usize) -> u64 {
        let process = self.nodes[node].process.as_ref();
        process.map_or(0, |process| process.manager.expired())
    }

    /// Compares the work of a batch with the deadlines of its callers.
    pub(crate) fn observe_deadlines(&mut self, node: usize, outputs: &[Output]) {
        let at = self.queue.now();
        for output in outputs {
            let (what, until) = match output {
                Output::Written {
                    ticket,
                    result: Ok(_),
                } if !self.planned.has(*ticket) => ("a write", self.order_until(*ticket)),
                Output::RowsRead {
                    ticket,
                    result: Ok(_),
                } => ("a read", self.order_until(*ticket)),
                Output::Answer { call, reply, .. } if is_work(reply) => {
                    let process = self.nodes[node].process.as_mut();
                    let until = process.and_then(|process| process.deadlines.remove(call));
                    ("a peer's request", until)
                }
                _ => continue,
            };
            let Some(until) = until else { continue };
            let executed = Observation::RequestExecuted {
                node,
                what,
                at,
                until,
            };
            self.ledger.check(&executed);
        }
    }

    fn order_until(&self, ticket: u64) -> Option<Instant> {
        Some(self.attempts.get(&ticket)?.until)
    }
}

/// Returns whether a node did work for this answer that only its caller needs. Replicated writes
/// are stored however late they are.
fn is_work(reply: &PeerReply) -> bool {
    matches!(
        reply,
        PeerReply::Rows(_)
            | PeerReply::Differences(_)
            | PeerReply::Pulled(_)
            | PeerReply::Examined(_)
    )
}
