//! The polls that wait for a change.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::messages::{Poll, PollScope};
use common::time::Time;
use ring::VnodeId;

/// The polls that wait for a change. Polls are grouped by scope, so the cost of a write does not
/// grow with the number of clients that watch some other key.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    polls: BTreeMap<u64, (Time, Box<Poll>)>,
    by_scope: BTreeMap<VnodeId, BTreeMap<PollScope, BTreeSet<u64>>>,
    by_time: BTreeSet<(Time, u64)>,
}

impl Waiting {
    pub(super) fn len(&self) -> usize {
        self.polls.len()
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.by_time.first().map(|&(until, _)| until)
    }

    pub(super) fn add(&mut self, ticket: u64, until: Time, poll: Box<Poll>) {
        let scopes = self.by_scope.entry(poll.vnode).or_default();
        scopes.entry(poll.scope.clone()).or_default().insert(ticket);
        self.by_time.insert((until, ticket));
        self.polls.insert(ticket, (until, poll));
    }

    /// Returns the vnodes at which polls wait.
    pub(super) fn vnodes(&self) -> impl Iterator<Item = VnodeId> {
        let in_use = self
            .by_scope
            .iter()
            .filter(|(_, scopes)| !scopes.is_empty());
        in_use.map(|(&id, _)| id)
    }

    /// Removes and returns the vnode's polls whose scope satisfies `is_concerned`.
    pub(super) fn take_concerned(
        &mut self,
        id: VnodeId,
        is_concerned: impl Fn(&PollScope) -> bool,
    ) -> Vec<(u64, Box<Poll>)> {
        let scopes = self.by_scope.get(&id).into_iter().flatten();
        let concerned = scopes.filter(|(scope, _)| is_concerned(scope));
        let tickets: Vec<u64> = concerned
            .flat_map(|(_, tickets)| tickets)
            .copied()
            .collect();
        tickets
            .into_iter()
            .filter_map(|ticket| self.take(ticket))
            .collect()
    }

    /// Takes a poll whose wait is over.
    pub(super) fn take_overdue(&mut self, now: Time) -> Option<(u64, Box<Poll>)> {
        let &(_, ticket) = self.by_time.first().filter(|(until, _)| *until <= now)?;
        self.take(ticket)
    }

    pub(super) fn into_tickets(self) -> Vec<u64> {
        self.polls.into_keys().collect()
    }

    pub(super) fn take(&mut self, ticket: u64) -> Option<(u64, Box<Poll>)> {
        let (until, poll) = self.polls.remove(&ticket)?;
        debug_assert!(
            self.by_time.contains(&(until, ticket)),
            "every waiting poll has a timer"
        );
        self.by_time.remove(&(until, ticket));
        let scopes = self.by_scope.get_mut(&poll.vnode)?;
        let tickets = scopes.get_mut(&poll.scope)?;
        tickets.remove(&ticket);
        if tickets.is_empty() {
            scopes.remove(&poll.scope);
        }
        Some((ticket, poll))
    }
}
