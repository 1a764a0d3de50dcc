//! The polls of watches. The replica answers them ([`crate::watches`]), so the coordinator only
//! limits them, and ends them when the cluster changes.

use std::collections::BTreeMap;

use super::operation::{OperationError, OperationResult, PollOperation};
use super::outbox::Outbox;
use crate::base::messages::PollAnswer;
use crate::node::batch::Input;

/// The most polls in flight at one shard. They have a limit of their own, because most of them
/// wait.
pub const MAX_POLLS: usize = 65_536;
/// The most of them that one client may have.
pub const MAX_POLLS_OF_CLIENT: usize = MAX_POLLS / 4;

/// The polls that the replica has not answered.
#[derive(Debug, Default)]
pub(super) struct Polls {
    client_of: BTreeMap<u64, u64>,
    count_of: BTreeMap<u64, usize>,
}

impl Polls {
    /// Hands a poll to the replica, unless there are too many.
    pub(super) fn begin(&mut self, ticket: u64, operation: PollOperation, out: &mut Outbox) {
        let PollOperation { poll, client, .. } = operation;
        let of_client = self.count_of.get(&client).copied().unwrap_or(0);
        if self.client_of.len() >= MAX_POLLS || of_client >= MAX_POLLS_OF_CLIENT {
            return out.finish(
                ticket,
                OperationResult::Polled(Err(OperationError::Overloaded)),
            );
        }
        self.client_of.insert(ticket, client);
        self.count_of.insert(client, of_client + 1);
        out.submit(Input::Poll { ticket, poll });
    }

    pub(super) fn finish(
        &mut self,
        ticket: u64,
        result: Result<PollAnswer, OperationError>,
        out: &mut Outbox,
    ) {
        let Some(client) = self.client_of.remove(&ticket) else {
            return;
        };
        if let Some(count) = self.count_of.remove(&client).filter(|&count| count > 1) {
            self.count_of.insert(client, count - 1);
        }
        out.finish(ticket, OperationResult::Polled(result));
    }

    /// Ends all polls at once, so that none shows what its client may no longer read.
    pub(super) fn interrupt(&mut self, out: &mut Outbox) {
        if !self.client_of.is_empty() {
            out.submit(Input::InterruptPolls);
        }
        for ticket in std::mem::take(self).client_of.into_keys() {
            out.finish(ticket, OperationResult::Polled(Ok(PollAnswer::Interrupted)));
        }
    }
}
