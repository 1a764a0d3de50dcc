//! The polls of watches. The replica answers them ([`crate::watches`]), so the coordinator only
//! limits them, and ends them when the cluster changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::operation::{OperationError, OperationResult, PollOperation};
use super::outbox::Outbox;
use crate::base::messages::PollAnswer;
use crate::node::batch::Input;
use common::time::Time;

/// The most polls in flight at one shard. They have a limit of their own, because most of them
/// wait.
pub const MAX_POLLS: usize = 65_536;
/// The most of them that one client may have.
pub const MAX_POLLS_OF_CLIENT: usize = MAX_POLLS / 4;

/// The polls that the replica has not answered.
#[derive(Debug, Default)]
pub(super) struct Polls {
    /// The client and the arrival time of each poll, by ticket.
    client_of: BTreeMap<u64, (u64, Time)>,
    tickets_of: BTreeMap<u64, BTreeSet<u64>>,
}

impl Polls {
    /// Hands a poll to the replica, unless there are too many.
    pub(super) fn begin(
        &mut self,
        now: Time,
        ticket: u64,
        operation: PollOperation,
        out: &mut Outbox,
    ) {
        let PollOperation { poll, client, .. } = operation;
        if self.admit(now, ticket, client, out) {
            out.submit(Input::Poll { ticket, poll });
        } else {
            out.finish(
                ticket,
                OperationResult::Polled(Err(OperationError::Overloaded)),
            );
        }
    }

    /// Returns whether there is room for a poll. Nodes do not hear of dropped watches, so at a
    /// limit the oldest poll makes room. If its watch still exists, the watch polls again.
    fn admit(&mut self, now: Time, ticket: u64, client: u64, out: &mut Outbox) -> bool {
        let oldest = match self.tickets_of.get(&client) {
            Some(own) if own.len() >= MAX_POLLS_OF_CLIENT => own.first(),
            _ => self
                .client_of
                .keys()
                .next()
                .filter(|_| self.client_of.len() >= MAX_POLLS),
        };
        if let Some(&oldest) = oldest {
            if self
                .client_of
                .get(&oldest)
                .is_some_and(|&(_, at)| now.since(at) < EVICTION_AGE)
            {
                return false;
            }
            out.submit(Input::EvictPoll(oldest));
            self.finish(oldest, Ok(PollAnswer::Interrupted), out);
        }
        self.client_of.insert(ticket, (client, now));
        self.tickets_of.entry(client).or_default().insert(ticket);
        true
    }

    pub(super) fn finish(
        &mut self,
        ticket: u64,
        result: Result<PollAnswer, OperationError>,
        out: &mut Outbox,
    ) {
        let Some((client, _)) = self.client_of.remove(&ticket) else {
            return;
        };
        if let Some(tickets) = self.tickets_of.get_mut(&client)
            && tickets.remove(&ticket)
            && tickets.is_empty()
        {
            self.tickets_of.remove(&client);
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

/// Protects new polls, so that watches beyond the limit do not evict each other in a busy loop.
const EVICTION_AGE: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;
    use ring::latency::LatencyTracker;

    #[test]
    fn the_oldest_poll_of_a_client_makes_room_at_its_limit() {
        let (mut polls, out) = (
            Polls::default(),
            &mut Outbox::new(ring::NodeId(1), LatencyTracker::new(EVICTION_AGE)),
        );
        let (start, limit) = (Time::default(), MAX_POLLS_OF_CLIENT as u64);
        assert!(polls.admit(start, 0, 1, out));
        assert!((1..=limit).all(|ticket| polls.admit(start, ticket, 2, out)));
        assert!(!polls.admit(start, limit + 1, 2, out));
        assert!(polls.admit(start.after(EVICTION_AGE), limit + 2, 2, out));
        assert!(polls.client_of.keys().take(2).eq(&[0, 2]));
    }
}
