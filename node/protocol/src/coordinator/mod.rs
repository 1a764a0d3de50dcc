//! Layer 4 coordinates clients' reads and writes: picks the replicas to ask, counts the replies and
//! builds the answer.
//!
//! The server hands in the clients' operations ([`Coordinator::handle_operation`]), the outputs of
//! this node's [`VnodeManager`](crate::node::vnode_manager::VnodeManager) and the replies of peers.
//! The server then drains [`Coordinator::poll_effect`]. Operations are table entries, and need no
//! task or lock.
//!
//! Quorums are counted for each region and live layout. If a layout lacks owners in the
//! coordinator's region, `local` counts as `each` there, since its reads ask the other regions.

mod abridged;
mod absence;
mod admission;
mod answer;
mod begin_write;
mod clock_query;
mod clocks_first;
mod conditions;
mod config;
mod full_disks;
mod in_flight;
mod inspect;
mod join;
mod large_values;
mod late_owners;
mod map_fields;
mod monotonic;
mod node_set;
mod operation;
mod outbox;
mod polls;
mod reachability;
mod read;
mod read_many;
mod read_repair;
mod relays;
mod routes;
mod session;
mod stand_ins;
mod strong;
mod tally;
#[cfg(test)]
mod tests;
mod unconfirmed;
mod write;

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;

use crate::base::messages::{PeerReply, Refusal, RowsRead, StrongError, StrongFailure};
use crate::mutants::mutant;
use crate::node::batch::Output;
use admission::Admission;
use clocks_first::ClocksFirst;
use common::quorum::Quorum;
use common::time::{Moment, Time};
use full_disks::FullDisks;
use in_flight::InFlight;
use inspect::Inspect;
use outbox::Outbox;
use polls::Polls;
use reachability::Reachability;
use read::{Read, ReadParts, ReadTimeouts};
use ring::latency::LatencyTracker;
use ring::{NodeId, Ring};
use session::MissingEvents;
use strong::StrongOperations;

pub use crate::base::excerpts::Unread;
pub use common::quorum::{LiveOwners, majority};
pub use config::CoordinatorConfig;
pub use join::context_of_reader;
pub use operation::{
    ClientOperation, OperationError, OperationResult, OwnerReplies, PollOperation, ReadDone,
    ReadOperation, StrongOperation, WriteDone, WriteOperation,
};
pub use outbox::Effect;
pub use polls::{MAX_POLLS, MAX_POLLS_OF_CLIENT};
pub use reachability::PeerHealth;
pub use read_many::ManyReads;
pub use strong::MAX_STRONG_OPERATIONS;
pub use tally::Tally;

/// Coordinates the operations that clients send to one node.
#[derive(Debug)]
pub struct Coordinator {
    node: NodeId,
    config: CoordinatorConfig,
    pub(crate) ring: Option<Ring>,
    /// The ticket of the last operation that began before the current ring was set.
    last_before_ring: u64,
    last_begun: u64,
    peers: Reachability,
    full_disks: FullDisks,
    admission: Admission,
    in_flight: BTreeMap<u64, InFlight>,
    /// Each operation's next timeout, by ticket. `timeouts` has the same entries by time.
    timeout_of: FxHashMap<u64, Time>,
    timeouts: BTreeSet<(Time, u64)>,
    /// Votes are counted by the vnode manager's ring, so ring changes do not wait for these.
    strong: StrongOperations,
    polls: Polls,
    outbox: Outbox,
}

impl Coordinator {
    /// Creates the coordinator of `node`. All operations are refused until the ring is set.
    pub fn new(node: NodeId, config: CoordinatorConfig) -> Self {
        let pace = LatencyTracker::new(config.ask_next_after);
        Self {
            node,
            config,
            ring: None,
            last_before_ring: 0,
            last_begun: 0,
            peers: Reachability::default(),
            full_disks: FullDisks::default(),
            admission: Admission::default(),
            in_flight: BTreeMap::new(),
            timeout_of: FxHashMap::default(),
            timeouts: BTreeSet::new(),
            strong: StrongOperations::default(),
            polls: Polls::default(),
            outbox: Outbox::new(node, pace),
        }
    }

    /// Sets the ring that routes new operations. Operations in flight stop waiting for the owners
    /// of retired layouts. With `None`, this node coordinates nothing.
    pub fn set_ring(&mut self, ring: impl Into<Option<Ring>>) {
        let ring = ring.into();
        if let Some(oldest) = ring.as_ref().map(Ring::oldest) {
            let in_flight = self.in_flight.values_mut();
            in_flight.for_each(|operation| operation.forget_before(oldest));
        }
        self.outbox.distant = ring
            .iter()
            .flat_map(|ring| ring.distant_from(self.node))
            .collect();
        self.ring = ring;
        self.last_before_ring = self.last_begun;
    }

    /// Returns whether every operation in flight was begun with the present ring.
    pub fn are_operations_current(&self) -> bool {
        let first = self.in_flight.first_key_value();
        first.is_none_or(|(ticket, _)| *ticket > self.last_before_ring)
    }

    /// Begins a client's operation. `ticket` must be unused, and is returned with the result.
    pub fn handle_operation(&mut self, now: Moment, ticket: u64, operation: ClientOperation) {
        self.handle_request(now, ticket, operation, false);
    }

    /// Like [`Self::handle_operation`], but even a lagging node serves a client that `insists`.
    pub(crate) fn handle_request(
        &mut self,
        now: Moment,
        ticket: u64,
        mut operation: ClientOperation,
        insists: bool,
    ) {
        operation.note_insistence(insists);
        match self.admit(now, &operation, insists) {
            Ok(owners) => self.begin(now, ticket, operation, owners),
            Err(error) => {
                let result = operation.refused(self.node, error);
                self.outbox.finish(ticket, result);
            }
        }
    }

    /// Returns the owners of the operation's vnode, if this node may coordinate it now.
    fn admit(
        &mut self,
        now: Moment,
        operation: &ClientOperation,
        insists: bool,
    ) -> Result<LiveOwners, OperationError> {
        let is_write = match operation {
            ClientOperation::Write(_) => true,
            ClientOperation::Strong(strong) => strong.command.size() > 0,
            ClientOperation::Read(_)
            | ClientOperation::ReadMany(_)
            | ClientOperation::Inspect(_)
            | ClientOperation::Poll(_) => false,
        };
        let in_flight = self.in_flight.len();
        let is_admitted =
            self.admission
                .admits(now.time, is_write, in_flight, self.config.operations);
        if operation.deadline() <= now.time || !is_admitted {
            return Err(OperationError::Overloaded);
        }
        let ring = self.ring.as_ref().ok_or(OperationError::NotOwner)?;
        let may_coordinate = |owners: &LiveOwners| {
            let owners = owners.read();
            owners.contains(self.node)
                || (operation.is_sloppy() && self.peers.may_stand_in(ring, self.node, owners))
        };
        let owners = (self.owners_for(ring, operation))
            .filter(may_coordinate)
            .ok_or(OperationError::NotOwner)?;
        self.check_quorum(&owners, operation)?;
        if !insists && self.peers.steps_back(&owners, operation) {
            return Err(OperationError::Lagging);
        }
        Ok(owners)
    }

    /// Refuses a quorum that is larger than the key's owners, or that another region lacks.
    fn check_quorum(
        &self,
        owners: &LiveOwners,
        operation: &ClientOperation,
    ) -> Result<(), OperationError> {
        let Some(quorum) = operation.strict_quorum() else {
            return Ok(());
        };
        let (Quorum::Read(required) | Quorum::Write(required)) = quorum;
        let count = u8::try_from(owners.read().len()).unwrap_or(u8::MAX);
        if count < required {
            return Err(OperationError::TooFewOwners {
                owners: count,
                required,
            });
        }
        if self.lacks_other_region(owners, operation) {
            let is_reached = |node| node == self.node || self.peers.is_reachable(node);
            let lacking = owners.lacking_region(quorum, is_reached);
            return Err(OperationError::RegionUnavailable { lacking });
        }
        Ok(())
    }

    fn owners_for(&self, ring: &Ring, operation: &ClientOperation) -> Option<LiveOwners> {
        let vnode = operation.vnode();
        let here = self.node;
        let Some(scope) = operation.scope() else {
            return LiveOwners::of(ring, vnode);
        };
        let owners = LiveOwners::in_scope(ring, vnode, here, scope)?;
        mutant!(EachSkipsUnreachableRegion => if self.lacks_other_region(&owners, operation) {
            return LiveOwners::in_scope(ring, vnode, here, wire::Scope::Local);
        });
        Some(owners)
    }

    /// Returns true if the quorum is reachable in this region but not in some other region.
    fn lacks_other_region(&self, owners: &LiveOwners, operation: &ClientOperation) -> bool {
        let distant = &self.outbox.distant;
        let Some(quorum) = operation.strict_quorum().filter(|_| !distant.is_empty()) else {
            return false;
        };
        let (Quorum::Read(required) | Quorum::Write(required)) = quorum;
        let is_reached = |node| node == self.node || self.peers.is_reachable(node);
        owners.count(quorum, is_reached) < required
            && owners.count(quorum, |node| is_reached(node) || distant.contains(&node)) >= required
    }

    fn begin(&mut self, now: Moment, ticket: u64, operation: ClientOperation, owners: LiveOwners) {
        self.last_begun = self.last_begun.max(ticket);
        let here = self.node;
        let vnode = operation.vnode();
        let out = &mut self.outbox;
        let rank = |node| out.rank(now.time, node);
        let asked: Vec<NodeId> = match &operation {
            ClientOperation::Write(_) | ClientOperation::Strong(_) => owners.all(),
            ClientOperation::Read(_) => owners.in_read_layout().collect(),
            ClientOperation::ReadMany(_) => Vec::new(),
            ClientOperation::Inspect(_) | ClientOperation::Poll(_) => {
                owners.read().iter().collect()
            }
        };
        let reachable = self.peers.sort_owners(here, vnode, asked.into_iter(), rank);
        let in_flight = match operation {
            ClientOperation::Strong(operation) => {
                return self.begin_strong(ticket, operation, &owners, &reachable);
            }
            ClientOperation::Poll(operation) => {
                return self.begin_poll(now.time, ticket, operation, &owners, &reachable);
            }
            ClientOperation::Read(operation)
                if operation.asks_clocks_first() && !owners.spans_regions() =>
            {
                let read = Box::new(self.read(now.time, operation.clone(), reachable, owners));
                let (wait, out) = (self.config.ask_next_after, &mut self.outbox);
                let first = ClocksFirst::begin(now.time, ticket, operation, read, wait, out);
                InFlight::ClocksFirst(Box::new(first))
            }
            ClientOperation::Read(operation) => {
                InFlight::Read(Box::new(self.read(now.time, operation, reachable, owners)))
            }
            ClientOperation::ReadMany(many) => self.begin_many(now.time, ticket, many),
            ClientOperation::Write(operation) => {
                self.begin_write(now.time, ticket, operation, reachable, owners)
            }
            ClientOperation::Inspect(operation) => {
                let owners = owners.read();
                let inspect = Inspect::new(now.time, ticket, &operation, owners, &reachable, out);
                InFlight::Inspect(Box::new(inspect))
            }
        };
        self.in_flight.insert(ticket, in_flight);
        self.advance(now, ticket);
    }

    /// Begins a strong operation. Without a reachable majority, fails at once, so that the client
    /// knows that nothing was proposed.
    fn begin_strong(
        &mut self,
        ticket: u64,
        operation: StrongOperation,
        owners: &LiveOwners,
        reachable: &[NodeId],
    ) {
        let majority = owners.majority();
        if owners.count(Quorum::Write(majority), |node| reachable.contains(&node)) >= majority {
            return self.strong.begin(ticket, operation, &mut self.outbox);
        }
        let error = OperationError::Strong(StrongFailure::unapplied(StrongError::NoMajority));
        self.outbox
            .finish(ticket, OperationResult::Strong(Err(error)));
    }

    fn read(
        &mut self,
        now: Time,
        operation: ReadOperation,
        reachable: Vec<NodeId>,
        owners: LiveOwners,
    ) -> Read {
        self.outbox.pace.handle_started();
        let here = self.node;
        let vnode = operation.vnode;
        let out = &self.outbox;
        let mut timeouts = ReadTimeouts {
            hedge_after: out.pace.hedge_delay(),
            ask_next_after: self.config.ask_next_after,
        };
        if owners.spans_regions() {
            // A hedge would send a second copy across the link, long before the first can be back.
            timeouts.ask_next_after += out.crossing();
            timeouts.hedge_after = timeouts.ask_next_after;
        }
        let session = MissingEvents::new(now, operation.session.as_ref(), &owners, out);
        let confirmed_by = operation.monotonic.map(|_| {
            let rank = |node| out.rank(now, node);
            let all = owners.all().into_iter();
            self.peers.sort_owners(here, vnode, all, rank)
        });
        let parts = ReadParts {
            catch_up: self.full_disks.catch_up(now, &owners),
            live: owners,
            reachable,
            session,
            confirmed_by,
            bodies_up_to: self.config.bodies_up_to,
        };
        Read::new(now, here, operation, parts, timeouts)
    }

    /// Handles an output of the vnode manager.
    pub fn handle_output(&mut self, now: Moment, output: Output) {
        match output {
            Output::Written { ticket, result } => {
                self.update(now, ticket, |write, out| write.handle_written(result, out));
            }
            Output::Synced { ticket, result } => {
                self.handle_ack(now, ticket, self.node, result.is_ok());
            }
            Output::Unheard { ticket, command } => {
                self.query_clocks_first(now.time, ticket, *command);
                self.advance(now, ticket);
            }
            Output::RowsRead { ticket, result } => {
                let rows = result.map_err(OperationError::Refused);
                self.handle_rows(now, ticket, self.node, rows);
            }
            Output::Held {
                ticket,
                held,
                unrelated,
            } => self.update(now, ticket, |operation, out| {
                operation.handle_unrelated(&unrelated);
                operation.handle_held(now.time, held, out);
            }),
            Output::Decided { ticket, result } => {
                self.strong.finish(ticket, result, &mut self.outbox);
            }
            Output::Polled { ticket, result } => {
                let result = result.map_err(OperationError::Refused);
                self.polls.finish(ticket, result, &mut self.outbox);
            }
            Output::Behind { peer, vnodes } => self.peers.set_lagging(peer, vnodes),
            Output::DiskSpace { node, is_full } => {
                self.full_disks.handle_report(now.time, node, is_full);
            }
            Output::Archives { vnode, archives } => self.outbox.set_archive(vnode, archives.used()),
            // The server handles these outputs itself.
            Output::Answer { .. }
            | Output::Call { .. }
            | Output::Found { .. }
            | Output::PhaseDone(_) => {}
        }
    }

    /// Handles a peer's reply to a call. `None` if there is none.
    pub fn handle_reply(&mut self, now: Moment, call: u64, mut reply: Option<PeerReply>) {
        let ended = self.outbox.end_call(now.time, call, &mut reply);
        let Some((ticket, from)) = ended else {
            return;
        };
        let failed = match reply {
            Some(PeerReply::Rows(rows)) => return self.handle_rows(now, ticket, from, Ok(rows)),
            Some(PeerReply::KeysCompared(groups)) => {
                return self.handle_compared(now, ticket, from, groups);
            }
            Some(PeerReply::Acked) => return self.handle_ack(now, ticket, from, true),
            Some(PeerReply::AckedExcept(unrelated)) => {
                return self.update(now, ticket, |operation, out| {
                    operation.handle_unrelated(&unrelated);
                    operation.handle_ack(now.time, from, true, out);
                });
            }
            Some(PeerReply::Relayed(acked)) => {
                return self.update(now, ticket, |operation, out| {
                    operation.handle_relayed(from, &acked, out);
                });
            }
            Some(PeerReply::Refused(refusal)) => {
                let operation = self.in_flight.get_mut(&ticket);
                if operation
                    .is_some_and(|op| op.handle_refused(now.time, from, refusal, &mut self.outbox))
                {
                    return self.advance(now, ticket);
                }
                OperationError::Refused(refusal)
            }
            Some(
                PeerReply::Differences(_)
                | PeerReply::Pulled(_)
                | PeerReply::Run(_)
                | PeerReply::Examined(_)
                | PeerReply::Strong(_)
                | PeerReply::Surveyed(_)
                | PeerReply::Consent(_)
                | PeerReply::LastConsent(_)
                | PeerReply::Intent(_)
                | PeerReply::Journal(_),
            )
            | None => OperationError::UNREACHABLE,
        };
        self.handle_rows(now, ticket, from, Err(failed));
        self.handle_ack(now, ticket, from, false);
    }

    fn handle_rows(
        &mut self,
        now: Moment,
        ticket: u64,
        from: NodeId,
        rows: Result<RowsRead, OperationError>,
    ) {
        self.update(now, ticket, |operation, out| {
            operation.handle_rows(now, from, rows, out);
        });
    }

    fn handle_ack(&mut self, now: Moment, ticket: u64, from: NodeId, acked: bool) {
        self.update(now, ticket, |operation, out| {
            operation.handle_ack(now.time, from, acked, out);
        });
    }

    pub fn handle_timeout(&mut self, now: Moment) {
        self.strong.handle_timeout(now.time, &mut self.outbox);
        while let Some(&(time, ticket)) = self.timeouts.first() {
            if time > now.time {
                return;
            }
            self.timeouts.pop_first();
            self.timeout_of.remove(&ticket);
            self.update(now, ticket, |operation, out| {
                operation.handle_timeout(now.time, out);
            });
        }
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.outbox.poll_effect()
    }

    /// Returns when to call [`Coordinator::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Time> {
        let first = self.timeouts.first().map(|&(time, _)| time);
        first.into_iter().chain(self.strong.poll_timeout()).min()
    }

    /// Applies `handle` to an operation that is still in flight, then advances the operation.
    fn update(
        &mut self,
        now: Moment,
        ticket: u64,
        handle: impl FnOnce(&mut InFlight, &mut Outbox),
    ) {
        if let Some(operation) = self.in_flight.get_mut(&ticket) {
            handle(operation, &mut self.outbox);
            self.advance(now, ticket);
        }
    }

    /// Sends an operation's pending requests, then finishes the operation or resets its timer.
    fn advance(&mut self, now: Moment, ticket: u64) {
        let Some(operation) = self.in_flight.get_mut(&ticket) else {
            return;
        };
        if matches!(operation, InFlight::ClockQuery(clock_query) if clock_query.is_over()) {
            self.end_clock_query(now.time, ticket);
            return self.advance(now, ticket);
        }
        operation.advance_read(now, ticket, self.config.repair_after, &mut self.outbox);
        if let Some(result) = operation.poll_result(self.node) {
            let ended = self.in_flight.remove(&ticket);
            self.set_timeout(ticket, None);
            // A key may be too large only because of hidden rows: retry once without these.
            if let OperationResult::Read(Err(OperationError::Refused(Refusal::TooLarge))) = result
                && let Some(InFlight::Read(read)) = ended
                && let Some(abridged) = read.into_abridged(now.wall_ms)
            {
                self.outbox.ignore_replies(ticket);
                return self.handle_request(now, ticket, ClientOperation::Read(abridged), true);
            }
            self.admission.handle_end(now.time, &result);
            self.outbox.finish(ticket, result);
        } else {
            let timeout = operation.poll_timeout();
            self.set_timeout(ticket, Some(timeout));
        }
    }

    fn set_timeout(&mut self, ticket: u64, timeout: Option<Time>) {
        debug_assert_eq!(self.timeouts.len(), self.timeout_of.len(), "stray timer");
        if self.timeout_of.get(&ticket).copied() == timeout {
            return;
        }
        if let Some(before) = self.timeout_of.remove(&ticket) {
            self.timeouts.remove(&(before, ticket));
        }
        if let Some(timeout) = timeout {
            self.timeout_of.insert(ticket, timeout);
            self.timeouts.insert((timeout, ticket));
        }
    }

    /// Returns true if calls to `peer` succeed and the peer is not considered down.
    pub fn is_reachable(&self, peer: NodeId) -> bool {
        self.peers.is_reachable(peer)
    }

    /// Returns the first owner for an operation, unless that is this node.
    pub(crate) fn other_first_owner(&self, operation: &ClientOperation) -> Option<NodeId> {
        let owners = self.owners_for(self.ring.as_ref()?, operation)?;
        let first = owners.read().iter().next();
        first.filter(|&owner| owner != self.node)
    }

    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    pub fn hedged(&self) -> u64 {
        self.outbox.hedged
    }

    /// Returns how often an owner was asked again for omitted values.
    pub fn values_fetched(&self) -> u64 {
        self.outbox.values_fetched
    }

    pub fn operation_of(&self, call: u64) -> Option<u64> {
        self.outbox.operation_of(call)
    }
}
