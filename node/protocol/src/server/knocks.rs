//! Knocks at an owner that a conditional write would wait for, because the connection to a killed
//! process looks alive for seconds. Clients of 0.7.0 ask for knocks too. All who need one at the
//! same time share it.

use super::clients::WaitingClient;
use super::{Client, Effect, Handled, RequestKind, Server};
use crate::coordinator::ClientOperation;
use crate::mutants::mutant;
use crate::node::batch::Input;
use common::time::Time;
use ring::NodeId;
use wire::{KnockResult, Response};

impl<C: Client, P> Server<C, P> {
    /// Handles the end of an [`Effect::Knock`].
    pub fn handle_knock(&mut self, now: Time, peer: NodeId, result: KnockResult) {
        for waiter in self.knocks.remove(&peer).unwrap_or_default() {
            self.respond(now, waiter, RequestKind::Cluster, Response::Knocked(result));
        }
        self.coordinator.handle_knock(peer, result);
        self.queue(Input::Knocked(peer, result));
    }

    pub(super) fn begin_knock(&mut self, peer: NodeId, waiter: WaitingClient<C>) -> Handled {
        self.knock(peer).push(waiter);
        Handled::Task
    }

    /// Knocks at the first owner if an exclusive write has probably left that owner. The
    /// knock then runs while the write's clock query waits for the same owner, and not afterwards.
    pub(super) fn knock_for_retry(&mut self, operation: &ClientOperation) {
        mutant!(KnockFollowsClockQuery => return);
        if let ClientOperation::Write(write) = operation
            && write.command.age_ms > 0
            && write.command.is_exclusive()
            && let Some(first) = self.coordinator.other_first_owner(operation)
        {
            self.knock(first);
        }
    }

    /// Knocks at a peer, unless a knock is under way. Returns the clients that wait for the result.
    pub(super) fn knock(&mut self, peer: NodeId) -> &mut Vec<WaitingClient<C>> {
        if !self.knocks.contains_key(&peer) {
            self.emit(Effect::Knock(peer));
        }
        self.knocks.entry(peer).or_default()
    }
}
