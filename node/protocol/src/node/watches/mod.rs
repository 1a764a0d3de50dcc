//! Serves the polls of watches in the vnode manager.
//!
//! ```text
//!   poll ──> ready ── a page ──> unconfirmed ── r owners hold its events ──> the answer
//!             ^  └── nothing new ──> waiting
//!             └──── an event in its scope, or the end of its wait ────┘
//! ```
//!
//! A watcher is a replica that only pulls. The cursor is a clock, so any owner can continue the
//! watch, and nodes keep no per-watcher state between polls.
//!
//! An owner refuses a cursor that its clock does not cover. Otherwise the owner looks up the dots
//! beyond the cursor in the [journal](crate::journal), and reads the current state of their keys. A
//! snapshot records the clock first, and is followed by the changes since that clock. Every change
//! of the agreed state ends the waiting polls, so that access rights are checked again.

mod confirmation;
mod copy;
mod freshness;
mod searches;
mod waiting;

use std::collections::VecDeque;

use crate::base::messages::{Poll, PollAnswer, Position, Refusal, Start};
use crate::base::storage::SourceError;
use crate::node::batch::{Batch, Output, Pending};
use crate::node::replication::Replication;
use crate::vnode::journal::Subscription;
use common::time::Time;
use confirmation::Unconfirmed;
use copy::Copies;
use freshness::Freshness;
pub(crate) use searches::ScopeSearches;
use waiting::Waiting;

/// The vnode manager's unanswered polls.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    /// The polls whose page can be read now, in order.
    ready: VecDeque<(u64, Box<Poll>)>,
    freshness: Freshness,
    waiting: Waiting,
    unconfirmed: Unconfirmed,
    copies: Copies,
    pub(crate) searches: ScopeSearches,
    gaps: u64,
}

/// The parts of the vnode manager that serve watches.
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

    /// Notes that a sync has ended, which may confirm pages.
    pub(crate) fn handle_sync(&mut self) {
        self.unconfirmed.hurry();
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
    /// Ends all polls, so that their clients poll again.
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

    /// Wakes and serves polls at the end of a batch. Reads only about one page, because all writes
    /// wait meanwhile.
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

    /// Moves waiting polls to the ready queue if the batch touched their scope or their wait is
    /// over.
    fn wake(&mut self, batch: &Batch<'_>) {
        let Watches { ready, waiting, .. } = &mut *self.watches;
        let vnodes = &mut *self.replication.vnodes;
        for id in &batch.touched {
            let news = vnodes.get_mut(id).map(|vnode| (vnode.take_news(), &*vnode));
            // A bucket without a journal, as on a full disk, records no changes: wake all its
            // polls.
            ready.extend(waiting.take_concerned(*id, |scope| {
                news.as_ref().is_none_or(|(news, vnode)| {
                    news.concerns(scope) || vnode.journals().get(scope.bucket).is_none()
                })
            }));
        }
        while let Some((ticket, mut poll)) = waiting.take_overdue(batch.now.time) {
            // No event touched the poll's scope, so the cursor can skip to the current clock. The
            // cursor of a quiet key therefore never ages.
            if let Some(vnode) = vnodes.get(&poll.vnode) {
                poll.start = Start::At(Position::after(vnode.clock().dots()));
            }
            ready.push_back((ticket, poll));
        }
    }

    /// Reads a poll's page. The poll then waits for confirmation or, if there is nothing new, for a
    /// change. Returns the number of keys in the page.
    fn serve(
        &mut self,
        ticket: u64,
        mut poll: Box<Poll>,
        batch: &mut Batch<'_>,
    ) -> Result<usize, SourceError> {
        if self.needs_late_clock_query(ticket, &poll) {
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
        self.watches.searches.handle_poll(vnode, &poll.scope);
        let answer =
            vnode
                .watch_reader()
                .poll(poll, batch.now.wall_ms, &config.limits, &batch.stage);
        vnodes.checked(poll.vnode, answer)
    }

    /// Writes a subscription if necessary, so that all owners keep a journal for as long as the
    /// poll asks. The page's clock includes the subscription, so both are confirmed together.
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
                    .subscribe(hlc, bucket, needed.with_margin(), stage)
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

/// The fixed cost of a poll, in key reads.
const POLL_COST: usize = 4;
