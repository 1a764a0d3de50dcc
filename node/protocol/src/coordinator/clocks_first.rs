//! A costly read that asks the other owners only for their clocks.
//!
//! ```text
//!   the clocks of r - 1 peers ──> this node's rows ── it has seen all they have ──> the answer
//!                                                  └─ otherwise ──> a read of all r owners
//! ```
//!
//! Rows reflect every event in their replica's clock. If the local clock covers a peer's clock,
//! that peer's rows would add nothing to the join. The local read comes last, so that a write still
//! in transit rarely forces the fallback.
//!
//! A slow peer is replaced by asking another one for its clock. Peers are slow above all when they
//! are busy, so the fallback would double the work just when there is too much of it.
//!
//! Each version that is read must also be in the clock of every peer. Any other version may be
//! unconfirmed (`unconfirmed.rs`), which only the rows of the peers can tell.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::base::messages::{ReadRows, RowsRead, Selection};
use crate::coordinator::answer::answer;
use crate::coordinator::node_set::NodeSet;
use crate::coordinator::outbox::Outbox;
use crate::coordinator::read::Read;
use crate::coordinator::read_repair::dots;
use crate::coordinator::{OperationError, ReadDone, ReadOperation};
use crate::mutants::mutant;
use common::time::Time;
use crdt::Clock;
use ring::NodeId;

/// A read that waits for clocks, and then for this node's rows.
#[derive(Debug)]
pub(crate) struct ClocksFirst {
    ticket: u64,
    here: NodeId,
    operation: ReadOperation,
    /// The ordinary quorum read, prepared but not yet sent.
    fallback: Option<Box<Read>>,
    /// The peers whose clocks have not arrived.
    awaited: NodeSet,
    /// The peers that can replace an awaited one, best last.
    spare: Vec<NodeId>,
    /// The clocks received so far, and how many the read needs.
    clocks: Vec<Clock>,
    needed: usize,
    own: Option<RowsRead>,
    /// The fallback must take over: an owner failed, is catching up, is too slow, or has events
    /// that this node lacks.
    has_failed: bool,
    /// When to ask a spare peer, and whether that needs the budget of hedges.
    hedge: (Time, bool),
    ask_next_after: Duration,
    /// When the fallback takes over.
    until: Time,
}

impl ClocksFirst {
    /// Requests the clocks of the peers that `fallback` would read from.
    pub(super) fn begin(
        now: Time,
        ticket: u64,
        operation: ReadOperation,
        fallback: Box<Read>,
        ask_next_after: Duration,
        out: &mut Outbox,
    ) -> Self {
        let peers = fallback.outstanding().filter(|&node| node != out.node());
        let peers = Vec::from_iter(peers);
        let spare = Vec::from_iter(fallback.spare_owners().iter().rev().copied());
        let mut read = Self {
            ticket,
            here: out.node(),
            awaited: NodeSet::default(),
            clocks: Vec::new(),
            needed: peers.len(),
            own: None,
            has_failed: peers.is_empty(),
            // A clock is as cheap for a scan as for one key, so a hung peer gets no more time.
            hedge: (now.after(out.pace.hedge_delay()), true),
            ask_next_after,
            // The fallback knows further ways, and needs time for them.
            until: now.after(operation.deadline.since(now) / 2),
            spare,
            operation,
            fallback: Some(fallback),
        };
        peers.into_iter().for_each(|peer| read.ask(now, peer, out));
        read
    }

    fn ask(&mut self, now: Time, peer: NodeId, out: &mut Outbox) {
        let request = ReadRows {
            selection: Selection::nothing_of(self.operation.selection.bucket()),
            whole_clock: true,
            with_windows: false,
            ..self.operation.request(None)
        };
        self.awaited.insert(peer);
        out.read(now, self.ticket, peer, request, self.operation.deadline);
    }

    /// Handles an owner's reply, or its failure.
    pub(super) fn handle_rows(
        &mut self,
        now: Time,
        from: NodeId,
        rows: Result<RowsRead, OperationError>,
        out: &mut Outbox,
    ) {
        if from != self.here && !self.lacks_clocks() {
            // The local read has begun without this peer.
            self.awaited.remove(from);
            return;
        }
        let Some(rows) = rows.ok().filter(|rows| !rows.catching_up) else {
            self.has_failed = true;
            return;
        };
        if from == self.here {
            self.has_failed |= !self.clocks.iter().all(|peer| Self::suffices(&rows, peer));
            self.own = Some(rows);
        } else if self.awaited.remove(from) {
            self.clocks.push(rows.clock);
            if !self.lacks_clocks() {
                // The other owners answer in place of a slow local disk.
                self.until = self.until.min(now.after(self.ask_next_after));
                let request = self.operation.request(None);
                out.read(
                    now,
                    self.ticket,
                    self.here,
                    request,
                    self.operation.deadline,
                );
            }
        }
    }

    /// Returns true if the rows of a peer with this clock cannot change the answer.
    fn suffices(own: &RowsRead, peer: &Clock) -> bool {
        mutant!(ClocksHideUnconfirmed => return own.clock.covers(peer));
        own.clock.covers(peer) && dots(own).all(|(_, dot)| peer.contains(dot))
    }

    /// Handles the expiry of the timer from [`ClocksFirst::poll_timeout`].
    pub(super) fn handle_timeout(&mut self, now: Time, out: &mut Outbox) {
        self.has_failed |= self.until <= now;
        let (at, needs_budget) = self.hedge;
        let is_due = at <= now && self.lacks_clocks() && !self.has_failed;
        let Some(&next) = self.spare.last().filter(|_| is_due) else {
            return;
        };
        if needs_budget && !(out.pace).may_hedge(now.since_start(), self.awaited.iter(), next) {
            let wait = out.pace.stall_timeout().min(self.ask_next_after);
            self.hedge = (now.after(wait), false);
            return;
        }
        out.hedged += u64::from(needs_budget);
        self.hedge = (now.after(out.pace.hedge_delay()), true);
        self.spare.pop();
        self.ask(now, next, out);
    }

    fn lacks_clocks(&self) -> bool {
        self.clocks.len() < self.needed
    }

    /// Returns the ordinary quorum read once the shortcut has failed.
    pub(super) fn poll_fallback(&mut self, now: Time, out: &mut Outbox) -> Option<Box<Read>> {
        let mut read = self.fallback.take_if(|_| self.has_failed)?;
        if !self.awaited.is_empty() {
            // A late clock reply has no rows, so the fallback would consider all rows removed.
            out.ignore_replies(self.ticket);
        }
        if let Some(own) = self.own.take()
            // Reuse the local rows. The fallback's first request is always to this node.
            && let Some(here) = read.poll_transmit()
        {
            read.handle_rows(now, here, Ok(own));
        }
        Some(read)
    }

    /// Returns the local rows as the answer, once the local clock covers the peers' clocks.
    pub(super) fn poll_result(&mut self) -> Option<ReadDone> {
        let own = self.own.take_if(|_| !self.has_failed)?;
        let answered = self.operation.r;
        Some(answer(
            &mut self.operation,
            BTreeMap::from([(self.here, own)]),
            answered,
        ))
    }

    /// Returns when to call [`ClocksFirst::handle_timeout`].
    pub(super) fn poll_timeout(&self) -> Time {
        match self.lacks_clocks() && !self.spare.is_empty() {
            true => self.until.min(self.hedge.0),
            false => self.until,
        }
    }
}
