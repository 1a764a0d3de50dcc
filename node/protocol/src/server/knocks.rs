//! Knocks at a peer whose port has refused a client, which may only be behind a firewall.
//!
//! When a node dies, all clients ask at once. So they share one knock at that node.

use super::clients::WaitingClient;
use super::{Client, Effect, Handled, RequestKind, Server};
use common::time::Time;
use ring::NodeId;
use wire::{KnockResult, Response};

impl<C: Client, P> Server<C, P> {
    /// Handles the end of an [`Effect::Knock`].
    pub fn handle_knock(&mut self, now: Time, peer: NodeId, result: KnockResult) {
        for waiter in self.knocks.remove(&peer).unwrap_or_default() {
            self.respond(now, waiter, RequestKind::Cluster, Response::Knocked(result));
        }
    }

    pub(super) fn begin_knock(&mut self, peer: NodeId, waiter: WaitingClient<C>) -> Handled {
        let waiters = self.knocks.entry(peer).or_default();
        waiters.push(waiter);
        if waiters.len() == 1 {
            self.emit(Effect::Knock(peer));
        }
        Handled::Task
    }
}
