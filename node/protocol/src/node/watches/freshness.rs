//! Keeps a watcher from believing an owner that lacks acknowledged writes.
//!
//! A watcher that has not caught up polls without waiting. Such a poll first queries the clocks of
//! r owners, and is served once this vnode has their events. Quorums overlap, so "caught up" then
//! covers every write that a majority had acknowledged before the poll.
//!
//! Polls that wait save that round trip. The regular comparisons of clocks show within seconds that
//! their owner lags or is cut off, and the watcher is then sent to another owner.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::WatchHandler;
use crate::base::messages::{PeerReply, PeerRequest, Poll, PollAnswer, ReadRows, Selection};
use crate::node::batch::Batch;
use crate::node::replication::{Purpose, Replication};
use crate::vnode::core::Vnode;
use common::time::Time;
use crdt::Clock;
use ring::VnodeId;

/// The clock queries of polls, by ticket.
#[derive(Debug, Default)]
pub(super) struct Freshness {
    clock_queries: BTreeMap<u64, ClockQuery>,
    /// The ready polls that skipped their clock query, because their vnode was not serving polls.
    unheard: BTreeSet<u64>,
    next_look: Time,
    next_lag_check: Time,
}

#[derive(Debug)]
struct ClockQuery {
    poll: Box<Poll>,
    /// The clocks received from other owners. This vnode must cover `required` of these clocks.
    clocks: Vec<Clock>,
    required: usize,
    until: Time,
}

impl Freshness {
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        (!self.clock_queries.is_empty()).then_some(self.next_look)
    }

    /// Drops all polls, and returns their tickets.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = u64> {
        self.unheard.clear();
        std::mem::take(&mut self.clock_queries).into_keys()
    }
}

impl WatchHandler<'_> {
    /// Queues a poll, after a clock query if necessary. The poll is served at the end of this batch
    /// or a later batch.
    pub(crate) fn handle_poll(&mut self, ticket: u64, poll: Box<Poll>, batch: &mut Batch<'_>) {
        if !poll.needs_current_owner || poll.wait_until.is_some() {
            return self.watches.ready.push_back((ticket, poll));
        }
        if !self.is_served(&poll) {
            self.watches.freshness.unheard.insert(ticket);
            return self.watches.ready.push_back((ticket, poll));
        }
        let Replication { vnodes, peers, .. } = &mut self.replication;
        let owners = vnodes.topology.local_read_owners(poll.vnode);
        let mut required = usize::from(poll.r).min(owners.len());
        for owner in owners {
            if owner == vnodes.topology.node() {
                required -= 1;
            } else {
                let request = PeerRequest::Read(clock_of(poll.vnode));
                peers.call(owner, Purpose::ClockQuery(ticket), request, batch);
            }
        }
        let clock_query = ClockQuery {
            until: batch.now.time.after(poll.patience.min(TOLERATED_LAG)),
            poll,
            clocks: Vec::new(),
            required,
        };
        self.watches
            .freshness
            .clock_queries
            .insert(ticket, clock_query);
        self.serve_if_queried(ticket);
    }

    /// Returns true if the poll skipped its clock query, and its vnode has since begun serving
    /// polls. Clears the poll's mark.
    pub(super) fn needs_late_clock_query(&mut self, ticket: u64, poll: &Poll) -> bool {
        self.watches.freshness.unheard.remove(&ticket) && self.is_served(poll)
    }

    fn is_served(&self, poll: &Poll) -> bool {
        let vnode = self.replication.vnodes.get(&poll.vnode);
        vnode.is_some_and(Vnode::serves_polls)
    }

    /// Handles the end of a call that asked an owner for its clock.
    pub(crate) fn handle_clock(&mut self, ticket: u64, reply: Option<PeerReply>) {
        if let Some(clock_query) = self.watches.freshness.clock_queries.get_mut(&ticket)
            && let Some(PeerReply::Rows(read)) = reply
            && !read.catching_up
        {
            clock_query.clocks.push(read.clock);
            self.serve_if_queried(ticket);
        }
    }

    /// Moves a poll to the ready queue if its vnode covers enough of the queried clocks.
    fn serve_if_queried(&mut self, ticket: u64) {
        let vnodes = &self.replication.vnodes;
        let is_heard = |_: &u64, clock_query: &mut ClockQuery| {
            vnodes.get(&clock_query.poll.vnode).is_some_and(|vnode| {
                let covered = clock_query
                    .clocks
                    .iter()
                    .filter(|clock| vnode.clock().covers(clock));
                covered.count() >= clock_query.required
            })
        };
        let heard = self
            .watches
            .freshness
            .clock_queries
            .extract_if(ticket..=ticket, is_heard);
        self.watches
            .ready
            .extend(heard.map(|(ticket, clock_query)| (ticket, clock_query.poll)));
    }

    /// Ends the clock queries that are complete, overdue or at a lagging vnode. Once a second, also
    /// wakes the polls that wait at lagging vnodes.
    pub(super) fn check_freshness(&mut self, batch: &mut Batch<'_>) {
        let now = batch.now.time;
        if self
            .watches
            .freshness
            .poll_timeout()
            .is_some_and(|next| next <= now)
        {
            self.watches.freshness.next_look = now.after(LOOK_EVERY);
            for ticket in Vec::from_iter(self.watches.freshness.clock_queries.keys().copied()) {
                self.serve_if_queried(ticket);
                let clock_query = self.watches.freshness.clock_queries.get(&ticket);
                if clock_query
                    .is_some_and(|it| it.until <= now || self.lags(it.poll.vnode, it.poll.r, now))
                {
                    self.watches.freshness.clock_queries.remove(&ticket);
                    self.answer(ticket, Ok(PollAnswer::Lagging), batch);
                }
            }
        }
        if self.watches.freshness.next_lag_check <= now {
            self.watches.freshness.next_lag_check = now.after(Duration::from_secs(1));
            for id in Vec::from_iter(self.watches.waiting.vnodes()) {
                if self.lags(id, u8::from(id.n) / 2 + 1, now) {
                    // Serving a poll repeats this check with the poll's own r.
                    let polls = self.watches.waiting.take_concerned(id, |_| true);
                    self.watches.ready.extend(polls);
                }
            }
        }
    }

    /// Returns true if the watcher should ask another owner.
    pub(super) fn must_leave(&self, poll: &Poll, now: Time) -> bool {
        let Replication { vnodes, peers, .. } = &self.replication;
        let vnode = vnodes.get(&poll.vnode).filter(|vnode| vnode.serves_polls());
        // A full disk begins no journal, so the cursor would be lost with the next change.
        let lacks_journal = vnode.is_some_and(|it| it.journals().get(poll.scope.bucket).is_none());
        // If no owner can do better, a snapshot is still of use.
        let is_cluster_full = || {
            let mut owners = vnodes.topology.local_read_owners(poll.vnode).into_iter();
            owners.all(|owner| owner == vnodes.topology.node() || peers.is_full(owner))
        };
        match poll.wait_until {
            _ if !poll.needs_current_owner => {
                lacks_journal
                    && vnodes
                        .topology
                        .local_read_owners(poll.vnode)
                        .into_iter()
                        .filter(|&owner| peers.keeps_up(owner))
                        .count()
                        > usize::from(poll.vnode.n) / 2
            }
            Some(_) => lacks_journal || self.lags(poll.vnode, poll.r, now),
            None => lacks_journal && !is_cluster_full(),
        }
    }

    /// Returns true if the vnode keeps up with fewer than `r` owners of its region, itself
    /// included.
    fn lags(&self, id: VnodeId, r: u8, now: Time) -> bool {
        let Replication { vnodes, peers, .. } = &self.replication;
        let Some(vnode) = vnodes.get(&id) else {
            return false;
        };
        let neighbours = || vnode.peers().filter(|(_, view)| !view.is_distant);
        let followed = neighbours().filter(|&(owner, view)| {
            let ahead_since = view.ahead_since(vnode.clock());
            !peers.is_silent(owner) && ahead_since.is_none_or(|at| now.since(at) < TOLERATED_LAG)
        });
        1 + followed.count() < usize::from(r).min(1 + neighbours().count())
    }
}

fn clock_of(vnode: VnodeId) -> ReadRows {
    ReadRows {
        vnode,
        selection: Selection::nothing_of(None),
        whole_clock: true,
        durable: None,
        bodies_up_to: None,
        archive: None,
        with_windows: false,
        shown_at_ms: None,
    }
}

/// A healthy owner pulls a missing write within this time.
const TOLERATED_LAG: Duration = Duration::from_secs(2);
/// How often polls that wait for a clock query are rechecked. Each check visits all of them, and a
/// longer interval adds to the time that a watcher needs to catch up.
const LOOK_EVERY: Duration = Duration::from_millis(20);
