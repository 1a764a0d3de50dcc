//! Tracks the polls of watches. The vnode manager answers polls ([`crate::watches`]); the
//! coordinator only limits their number and interrupts them when the cluster changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Coordinator;
use super::operation::{OperationError, OperationResult, PollOperation};
use super::outbox::Outbox;
use crate::base::messages::PollAnswer;
use crate::node::batch::Input;
use common::quorum::LiveOwners;
use common::time::Time;
use ring::NodeId;

/// The most polls in flight at a shard. Polls mostly sit idle, and so have a separate limit.
pub const MAX_POLLS: usize = 65_536;
/// The most polls that a single client may have in flight at a shard.
pub const MAX_POLLS_OF_CLIENT: usize = MAX_POLLS / 4;

/// The polls that the vnode manager has not answered.
#[derive(Debug, Default)]
pub(super) struct Polls {
    /// The client and the arrival time of each poll, by ticket.
    client_of: BTreeMap<u64, (u64, Time)>,
    tickets_of: BTreeMap<u64, BTreeSet<u64>>,
}

impl Coordinator {
    /// Begins a poll, unless so few owners are reachable that changes would go unnoticed.
    pub(super) fn begin_poll(
        &mut self,
        now: Time,
        ticket: u64,
        operation: PollOperation,
        owners: &LiveOwners,
        reachable: &[NodeId],
    ) {
        let count = |nodes: usize| u8::try_from(nodes).unwrap_or(u8::MAX);
        let required = operation.poll.r.min(count(owners.read().len()));
        let reachable = count(reachable.len());
        if reachable >= required {
            return self.polls.begin(now, ticket, operation, &mut self.outbox);
        }
        let error = OperationError::Unavailable {
            reachable,
            required,
        };
        self.outbox
            .finish(ticket, OperationResult::Polled(Err(error)));
    }
}

impl Polls {
    /// Hands a poll to the vnode manager, or refuses the poll if there is no room.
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

    /// Registers a poll, and returns false if there is no room. Nodes are not told when a watch is
    /// dropped, so at a limit the oldest poll is evicted. A watch that still exists polls again.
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
        debug_assert!(
            self.client_of.len() < MAX_POLLS,
            "there is room for the poll"
        );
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
        debug_assert!(
            self.tickets_of.contains_key(&client),
            "every poll is listed under its client"
        );
        if let Some(tickets) = self.tickets_of.get_mut(&client)
            && tickets.remove(&ticket)
            && tickets.is_empty()
        {
            self.tickets_of.remove(&client);
        }
        out.finish(ticket, OperationResult::Polled(result));
    }

    /// Ends all polls at once, so that no client receives data after losing access.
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
            &mut Outbox::new(NodeId(1), LatencyTracker::new(EVICTION_AGE)),
        );
        let (start, limit) = (Time::default(), MAX_POLLS_OF_CLIENT as u64);
        assert!(polls.admit(start, 0, 1, out));
        assert!((1..=limit).all(|ticket| polls.admit(start, ticket, 2, out)));
        assert!(!polls.admit(start, limit + 1, 2, out));
        assert!(polls.admit(start.after(EVICTION_AGE), limit + 2, 2, out));
        assert!(polls.client_of.keys().take(2).eq(&[0, 2]));
    }
}
