//! The operations in flight. Each is a state machine.
//!
//! ```text
//!   Read ── enough owners have answered ──> the answer
//!     └──── of a monotonic read ──> Confirmation ── r owners hold the result ──> the answer
//!
//!   ClockQuery ── the clocks of w owners ──> Write ── w owners have it ──> the answer
//!      ↑───────── the vnode needs a query ────┘
//! ```

use std::time::Duration;

use crate::base::messages::{PeerRequest, Refusal, RowsRead};
use crate::coordinator::clock_query::ClockQuery;
use crate::coordinator::clocks_first::ClocksFirst;
use crate::coordinator::inspect::Inspect;
use crate::coordinator::monotonic::Confirmation;
use crate::coordinator::outbox::Outbox;
use crate::coordinator::read::Read;
use crate::coordinator::read_many::ReadMany;
use crate::coordinator::read_repair::Stale;
use crate::coordinator::write::Write;
use crate::coordinator::{OperationError, OperationResult};
use crate::node::batch::{Held, Input, WriteError};
use crate::vnode::core::Written;
use common::time::{Moment, Time};
use crdt::dots::DotSet;
use ring::{LayoutId, NodeId};

/// An operation in flight.
#[derive(Debug)]
pub(crate) enum InFlight {
    /// A read that may need only the clocks of the other owners.
    ClocksFirst(Box<ClocksFirst>),
    /// A read that waits for its owners.
    Read(Box<Read>),
    ReadMany(Box<ReadMany>),
    /// A monotonic read, waiting until enough owners hold the result.
    Confirmation(Box<Confirmation>),
    /// A write, waiting for the owners' clocks.
    ClockQuery(Box<ClockQuery>),
    Write(Box<Write>),
    Inspect(Box<Inspect>),
}

impl InFlight {
    /// Handles the rows of an owner, or its failure.
    pub(crate) fn handle_rows(
        &mut self,
        now: Moment,
        from: NodeId,
        rows: Result<RowsRead, OperationError>,
        out: &mut Outbox,
    ) {
        match self {
            Self::ClocksFirst(read) => read.handle_rows(now.time, from, rows, out),
            Self::Read(read) => read.handle_rows(now.time, from, rows),
            Self::Confirmation(confirmation) => confirmation.handle_rows(now, from, rows, out),
            Self::Inspect(inspect) => inspect.handle_rows(from, rows),
            Self::ClockQuery(clock_query) => clock_query.handle_rows(now.time, from, rows, out),
            Self::ReadMany(read) => read.handle_failure(now.time, from, out),
            Self::Write(_) => {}
        }
    }

    /// Handles a peer's acknowledgement of a write or pull. `acked` is false if the call failed.
    pub(crate) fn handle_ack(&mut self, now: Time, from: NodeId, acked: bool, out: &mut Outbox) {
        match self {
            Self::Write(write) => write.handle_ack(from, acked, out),
            Self::Confirmation(confirmation) => confirmation.handle_ack(now, from, acked, out),
            Self::Read(read) => read.handle_pulled(acked),
            Self::ClocksFirst(_) | Self::ClockQuery(_) | Self::Inspect(_) | Self::ReadMany(_) => {}
        }
    }

    /// Records events of other keys, which an owner with a full disk skipped during a pull.
    pub(crate) fn handle_unrelated(&mut self, events: &DotSet) {
        match self {
            Self::ClockQuery(clock_query) => clock_query.handle_unrelated(events),
            Self::Confirmation(confirmation) => confirmation.handle_unrelated(events),
            Self::Write(_)
            | Self::Read(_)
            | Self::ClocksFirst(_)
            | Self::Inspect(_)
            | Self::ReadMany(_) => {}
        }
    }

    /// Handles a relay's list of the owners that have stored a write.
    pub(crate) fn handle_relayed(&mut self, relay: NodeId, acked: &[NodeId], out: &mut Outbox) {
        if let Self::Write(write) = self {
            write.handle_relayed(relay, acked, out);
        }
    }

    /// Handles an owner's refusal. Returns whether that owner is asked again.
    pub(crate) fn handle_refused(
        &mut self,
        now: Time,
        from: NodeId,
        refusal: Refusal,
        out: &mut Outbox,
    ) -> bool {
        match self {
            Self::Write(write) => write.handle_refused(now, from, refusal, out),
            Self::ClocksFirst(_)
            | Self::Read(_)
            | Self::Confirmation(_)
            | Self::ClockQuery(_)
            | Self::Inspect(_)
            | Self::ReadMany(_) => false,
        }
    }

    /// Stops waiting for the owners of layouts older than `layout`.
    pub(crate) fn forget_before(&mut self, layout: LayoutId) {
        match self {
            Self::Write(write) => write.forget_before(layout),
            Self::Confirmation(confirmation) => confirmation.forget_before(layout),
            Self::ClockQuery(clock_query) => clock_query.forget_before(layout),
            Self::Read(read) => read.forget_before(layout),
            Self::ClocksFirst(_) | Self::Inspect(_) | Self::ReadMany(_) => {}
        }
    }

    /// Handles the local replica's answer to [`Input::Hold`].
    pub(crate) fn handle_held(&mut self, now: Time, held: Held, out: &mut Outbox) {
        match self {
            Self::Write(write) => write.handle_held(now, held, out),
            Self::ClockQuery(clock_query) => clock_query.handle_pulled(now, held, out),
            Self::Confirmation(confirmation) => confirmation.handle_held(now, held, out),
            Self::Read(read) => read.handle_pulled(held.is_held),
            Self::ClocksFirst(_) | Self::Inspect(_) | Self::ReadMany(_) => {}
        }
    }

    /// Handles the answer of this node's replica to a write.
    pub(crate) fn handle_written(&mut self, result: Result<Written, WriteError>, out: &mut Outbox) {
        if let Self::Write(write) = self {
            write.handle_written(result, out);
        }
    }

    /// Handles the expiry of the timer from [`InFlight::poll_timeout`].
    pub(crate) fn handle_timeout(&mut self, now: Time, out: &mut Outbox) {
        match self {
            Self::ClocksFirst(read) => read.handle_timeout(now, out),
            Self::Read(read) => {
                if let Some(next) = read.poll_hedge(now) {
                    let since_start = now.since_start();
                    let is_allowed = out.pace.may_hedge(since_start, read.outstanding(), next);
                    read.handle_hedge(now, is_allowed, &out.pace);
                    out.hedged += u64::from(is_allowed);
                }
                read.handle_timeout(now);
            }
            Self::Confirmation(confirmation) => confirmation.handle_timeout(now, out),
            Self::ClockQuery(clock_query) => clock_query.handle_timeout(now, out),
            Self::ReadMany(read) => read.handle_timeout(now, out),
            Self::Write(write) => write.handle_timeout(now, out),
            Self::Inspect(inspect) => inspect.handle_timeout(now),
        }
    }

    /// Sends a read's pending requests. Once the read has an answer, starts read repair or, for a
    /// monotonic read, the confirmation.
    pub(crate) fn advance_read(
        &mut self,
        now: Moment,
        ticket: u64,
        repair_after: Duration,
        out: &mut Outbox,
    ) {
        if let Self::ClocksFirst(first) = self
            && let Some(read) = first.poll_fallback(now.time, out)
        {
            *self = Self::Read(read);
        }
        let Self::Read(read) = self else {
            return;
        };
        let is_answered = read.is_answered() && read.confirm_versions(now, ticket, out);
        while let Some(owner) = read.poll_transmit() {
            out.values_fetched += u64::from(read.is_asked_for_values(owner));
            let request = read.request(owner);
            out.read(now.time, ticket, owner, request, read.deadline());
        }
        if !is_answered {
            return;
        }
        if let Some(answer) = read.poll_unconfirmed() {
            let confirmation = Confirmation::new(now, ticket, answer, out);
            *self = Self::Confirmation(Box::new(confirmation));
        } else {
            repair(now, ticket, read, repair_after, out);
        }
    }

    /// Returns the result, or `None` while the operation is still running.
    pub(crate) fn poll_result(&mut self, here: NodeId) -> Option<OperationResult> {
        match self {
            Self::ClocksFirst(read) => read.poll_result().map(Ok).map(OperationResult::Read),
            Self::Read(read) => read.poll_event().map(OperationResult::Read),
            Self::ReadMany(read) => read
                .poll_result(here)
                .map(Ok)
                .map(OperationResult::ReadMany),
            Self::Confirmation(confirmation) => {
                confirmation.poll_result().map(OperationResult::Read)
            }
            Self::ClockQuery(clock_query) => {
                clock_query.failure().map(Err).map(OperationResult::Written)
            }
            Self::Write(write) => write.poll_result().map(OperationResult::Written),
            Self::Inspect(inspect) => inspect.poll_result().map(OperationResult::Inspected),
        }
    }

    /// Returns when to call [`InFlight::handle_timeout`].
    pub(crate) fn poll_timeout(&self) -> Time {
        match self {
            Self::ClocksFirst(read) => read.poll_timeout(),
            Self::Read(read) => read.poll_timeout(),
            Self::ReadMany(read) => read.poll_timeout(),
            Self::Confirmation(confirmation) => confirmation.poll_timeout(),
            Self::ClockQuery(clock_query) => clock_query.poll_timeout(),
            Self::Write(write) => write.poll_timeout(),
            Self::Inspect(inspect) => inspect.poll_timeout(),
        }
    }
}

/// Performs read repair: tells each stale owner to pull the key. Versions younger than
/// `repair_after` are presumed to be still in transit.
fn repair(now: Moment, ticket: u64, read: &Read, repair_after: Duration, out: &mut Outbox) {
    let repair_after_ms = u64::try_from(repair_after.as_millis()).unwrap_or(u64::MAX);
    let young_ms = now.wall_ms.saturating_sub(repair_after_ms);
    for (peer, side) in read.poll_repairs(out.node(), young_ms) {
        let Some((vnode, prefix)) = read.key() else {
            continue;
        };
        let owner = if matches!(side, Stale::Here) {
            out.node()
        } else {
            peer
        };
        out.announce_repair(ticket, owner);
        match side {
            Stale::Here => out.submit(Input::Repair {
                from: peer,
                vnode,
                prefix,
            }),
            Stale::There => {
                let request = PeerRequest::Repair { vnode, prefix };
                out.notify(peer, request, read.deadline());
            }
        }
    }
}
