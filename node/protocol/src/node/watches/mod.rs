//! The polls of watches in a replica.
//!
//! ```text
//!   poll ──> ready ── a page ──> unconfirmed ── r owners hold what it shows ──> the answer
//!             ^  └── nothing new ──> waiting
//!             └──── an event in its scope, or the end of its wait ────┘
//! ```
//!
//! A watcher is a replica that only pulls. Its cursor is a clock, so any owner can continue it, and
//! a node keeps nothing of it between two polls.
//!
//! An owner refuses a cursor that its clock does not cover. Otherwise it looks up the other dots of
//! its clock in the [journal](crate::journal), and reads those keys as they are now. A snapshot
//! notes the clock first, and the changes since then follow it. Every change of the agreed state
//! ends a poll that waits, so that its rights are checked again.

mod confirmation;
mod copy;
mod freshness;
mod waiting;

use std::collections::VecDeque;

use crate::base::messages::{Poll, PollAnswer, Position, Refusal, Start};
use crate::base::storage::SourceError;
use crate::node::batch::{Batch, Output, Pending};
use crate::node::replication::Replication;
use crate::partition::journal::Subscription;
use common::time::Time;
use confirmation::Unconfirmed;
use copy::Copies;
use freshness::Freshness;
use waiting::Waiting;

/// The polls that a replica has not answered.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    /// Those to read a page for, in order.
    ready: VecDeque<(u64, Box<Poll>)>,
    freshness: Freshness,
    waiting: Waiting,
    unconfirmed: Unconfirmed,
    copies: Copies,
    gaps: u64,
}

/// The parts of a replica that watches work with.
pub(crate) struct WatchHandler<'a> {
    pub(crate) watches: &'a mut Watches,
    pub(crate) pending: &'a mut Vec<Pending>,
    pub(crate) replication: Replication<'a>,
}

impl Watches {
    /// Returns when there is something to do.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let is_ready = !self.ready.is_empty() && self.unconfirmed.has_room();
        let times = [
            is_ready.then(Time::default),
            self.freshness.poll_timeout(),
            self.waiting.poll_timeout(),
            self.unconfirmed.poll_timeout(),
        ];
        times.into_iter().flatten().min()
    }

    /// Returns how many polls wait for a change.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Returns how many cursors could not be continued since the start.
    pub(crate) fn gaps(&self) -> u64 {
        self.gaps
    }

    /// Ends all polls after a batch has failed.
    pub(crate) fn give_up(&mut self, pending: &mut Vec<Pending>) {
        pending.extend(self.take_all().into_iter().map(Pending::Poll));
    }

    fn take_all(&mut self) -> Vec<u64> {
        let mut tickets = std::mem::take(&mut self.waiting).into_tickets();
        tickets.extend(self.ready.drain(..).map(|(ticket, _)| ticket));
        tickets.extend(self.freshness.take_all());
        tickets.extend(self.unconfirmed.take_all());
        tickets
    }
}

impl WatchHandler<'_> {
    /// Ends all polls, so that their clients send them again.
    pub(crate) fn interrupt(&mut self, batch: &mut Batch<'_>) {
        for ticket in self.watches.take_all() {
            self.answer(ticket, Ok(PollAnswer::Interrupted), batch);
        }
    }

    /// Ends one poll, if that poll is waiting for a change.
    pub(crate) fn evict(&mut self, ticket: u64, batch: &mut Batch<'_>) {
        if self.watches.waiting.take(ticket).is_some() {
            self.answer(ticket, Ok(PollAnswer::Interrupted), batch);
        }
    }

    /// Does what the batch has made possible. All writes wait, so it reads about one page.
    pub(crate) fn drive(&mut self, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        self.wake(batch);
        self.check_freshness(batch);
        let mut left = 2 * self.replication.config.limits.rows_per_page;
        while left > 0
            && self.watches.unconfirmed.has_room()
            && let Some((ticket, poll)) = self.watches.ready.pop_front()
        {
            let cost = if poll.scans() { left } else { POLL_COST };
            left = left.saturating_sub(cost + self.serve(ticket, poll, batch)?);
        }
        self.confirm_due(batch);
        self.copy_journals(batch);
        Ok(())
    }

    /// Makes the waiting polls ready that the batch concerns, or whose wait is over.
    fn wake(&mut self, batch: &Batch<'_>) {
        let Watches { ready, waiting, .. } = &mut *self.watches;
        let vnodes = &mut *self.replication.vnodes;
        for id in &batch.touched {
            let news = vnodes.get_mut(id).map(|vnode| (vnode.take_news(), &*vnode));
            // Nothing is recorded of a bucket without a journal, as on a full disk.
            ready.extend(waiting.take_concerned(*id, |scope| {
                news.as_ref().is_none_or(|(news, vnode)| {
                    news.concerns(scope) || vnode.journals().get(scope.bucket).is_none()
                })
            }));
        }
        while let Some((ticket, mut poll)) = waiting.take_overdue(batch.now.time) {
            // No event has concerned it, so the cursor of a quiet key never ages.
            if let Some(vnode) = vnodes.get(&poll.vnode) {
                poll.start = Start::At(Position::after(vnode.clock().dots()));
            }
            ready.push_back((ticket, poll));
        }
    }

    /// Reads the page for a poll. Returns how many keys it has.
    fn serve(
        &mut self,
        ticket: u64,
        mut poll: Box<Poll>,
        batch: &mut Batch<'_>,
    ) -> Result<usize, SourceError> {
        if self.needs_late_hearing(ticket, &poll) {
            self.handle_poll(ticket, poll, batch);
            return Ok(0);
        }
        // If the batch fails from here on, nothing else remembers the poll.
        self.pending.push(Pending::Poll(ticket));
        let page = match self.read(&poll, batch)? {
            Ok(PollAnswer::Page(page)) => page,
            result => {
                self.watches.gaps += u64::from(result == Ok(PollAnswer::Gap));
                batch.outputs.push(Output::Polled { ticket, result });
                return Ok(0);
            }
        };
        let keys = page.updates.len();
        let has_nothing = keys == 0 && page.position.is_caught_up();
        match poll
            .wait_until
            .filter(|&until| has_nothing && batch.now.time < until)
        {
            Some(until) => {
                poll.start = Start::At(page.position);
                self.watches.waiting.add(ticket, until, poll);
            }
            None => self.confirm(ticket, &poll, page, batch),
        }
        Ok(keys)
    }

    fn read(
        &mut self,
        poll: &Poll,
        batch: &mut Batch<'_>,
    ) -> Result<Result<PollAnswer, Refusal>, SourceError> {
        if self
            .replication
            .vnodes
            .dropped()
            .contains(poll.scope.bucket)
        {
            return Ok(Err(Refusal::Dropped));
        }
        self.subscribe(poll, batch)?;
        if self.must_leave(poll, batch.now.time) {
            return Ok(Ok(PollAnswer::Lagging));
        }
        let Replication { vnodes, config, .. } = &mut self.replication;
        let Some(vnode) = vnodes.get(&poll.vnode) else {
            return Ok(Err(vnodes.refusal(poll.vnode)));
        };
        let answer =
            vnode
                .watch_reader()
                .poll(poll, batch.now.wall_ms, &config.limits, &batch.stage);
        vnodes.checked(poll.vnode, answer)
    }

    /// Sees to it that all owners keep a journal for as long as a poll asks. The subscription is in
    /// the clock of the page, so it is confirmed with that.
    fn subscribe(&mut self, poll: &Poll, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        let Replication {
            config,
            hlc,
            vnodes,
            ..
        } = &mut self.replication;
        let id = poll.vnode;
        let bucket = poll.scope.bucket;
        let needed = Subscription::needed(batch.now.wall_ms, poll.keep_ms);
        let is_needed = vnodes.get(&id).is_some_and(|vnode| {
            let journal = vnode.journals().get(bucket);
            vnode.serves_polls() && !journal.is_some_and(|journal| journal.serves(needed))
        });
        if is_needed && vnodes.takes_growth() {
            let hlc = hlc.stamp(batch.now.wall_ms);
            let made = vnodes.change(id, &config.limits, batch, |vnode, _, stage| {
                vnode
                    .journal_writer()
                    .subscribe(hlc, bucket, needed.with_reserve(), stage)
            })?;
            batch.touched.push(id);
            self.replication.spread(id, made.ok().as_slice(), batch);
        }
        Ok(())
    }

    fn answer(&mut self, ticket: u64, result: Result<PollAnswer, Refusal>, batch: &mut Batch<'_>) {
        self.pending.push(Pending::Poll(ticket));
        batch.outputs.push(Output::Polled { ticket, result });
    }
}

/// A poll takes about as long as reading so many keys.
const POLL_COST: usize = 4;
