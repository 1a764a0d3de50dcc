//! Starts a write, either at once or after a clock query ([`ClockQuery`]). The local vnode may also
//! hand a write back and demand a clock query.

use crate::coordinator::clock_query::{BacklogLimit, ClockQuery};
use crate::coordinator::in_flight::InFlight;
use crate::coordinator::relays::Relays;
use crate::coordinator::routes::Routes;
use crate::coordinator::write::Write;
use crate::coordinator::{Coordinator, OperationError, OperationResult, WriteOperation};
use crate::vnode::core::Command;
use common::quorum::LiveOwners;
use common::time::Time;
use ring::NodeId;

impl Coordinator {
    /// Begins a client's write. The reachable owners are given best first.
    pub(super) fn begin_write(
        &mut self,
        now: Time,
        ticket: u64,
        mut operation: WriteOperation,
        reachable: Vec<NodeId>,
        owners: LiveOwners,
    ) -> InFlight {
        self.admission.handle_write_begun();
        operation.command.can_hear = ClockQuery::is_possible(&operation, &owners, self.node);
        operation.command.has_majority =
            !operation.sloppy && operation.w.max(operation.pw) >= owners.majority();
        if !ClockQuery::is_needed(&operation, &owners, self.node) {
            let write = self.write(now, ticket, operation, &reachable, owners);
            return InFlight::Write(Box::new(write));
        }
        self.clock_query(now, ticket, operation, reachable, owners)
    }

    /// Starts the clock query that the local vnode has demanded for a write.
    pub(super) fn query_clocks_first(&mut self, now: Time, ticket: u64, command: Command) {
        let Some(InFlight::Write(write)) = self.in_flight.remove(&ticket) else {
            return;
        };
        (self.outbox.proposed).extend(command.proposed.map(|_| ticket));
        let operation = write.into_operation(command);
        let (here, vnode) = (self.node, operation.vnode);
        // The ring may have changed while the write was queued at the vnode manager.
        let ring = self.ring.as_ref();
        let owners = ring.and_then(|ring| LiveOwners::in_scope(ring, vnode, here, operation.scope));
        let Some(owners) = owners.filter(|owners| owners.read().contains(here)) else {
            self.set_timeout(ticket, None);
            let result = OperationResult::Written(Err(OperationError::NotOwner));
            self.admission.handle_end(now, &result);
            return self.outbox.finish(ticket, result);
        };
        let rank = |node| self.outbox.rank(now, node);
        let reachable = self
            .peers
            .sort_owners(here, vnode, owners.all().into_iter(), rank);
        let clock_query = self.clock_query(now, ticket, operation, reachable, owners);
        self.in_flight.insert(ticket, clock_query);
    }

    fn clock_query(
        &mut self,
        now: Time,
        ticket: u64,
        operation: WriteOperation,
        reachable: Vec<NodeId>,
        owners: LiveOwners,
    ) -> InFlight {
        let usual = self.config.ask_next_after;
        let out = &mut self.outbox;
        let patience = match owners.spans_regions() {
            true => usual + out.crossing(),
            false => usual.min(out.pace.hedge_delay()),
        };
        let ask_all_at = now.after(patience);
        let catch_up = self.full_disks.catch_up(now, &owners);
        // Among full disks, the owner that is behind may be the only one that can take the write.
        let may_step_back = !operation.insists
            && catch_up.is_none()
            && self
                .peers
                .do_others_suffice(&owners, operation.w.max(operation.pw));
        let backlog_limit = may_step_back.then(|| BacklogLimit {
            events: self.config.backlog_events,
            was_away: self.peers.absence.may_have_backlog(now, operation.vnode),
        });
        let clock_query =
            ClockQuery::begin(now, ticket, operation, owners, reachable, ask_all_at, out)
                .with_catch_up(catch_up)
                .with_backlog_limit(backlog_limit);
        InFlight::ClockQuery(Box::new(clock_query))
    }

    /// Replaces a completed clock query with the write that was waiting for the clocks.
    pub(super) fn end_clock_query(&mut self, now: Time, ticket: u64) {
        if let Some(InFlight::ClockQuery(clock_query)) = self.in_flight.remove(&ticket) {
            let (operation, owners, reachable) = clock_query.into_write();
            if operation.command.can_hear {
                self.peers.absence.handle_level(now, operation.vnode);
            }
            let write = self.write(now, ticket, operation, &reachable, owners);
            self.in_flight
                .insert(ticket, InFlight::Write(Box::new(write)));
        }
    }

    /// Begins a write to the reachable owners, which are given best first.
    fn write(
        &mut self,
        now: Time,
        ticket: u64,
        operation: WriteOperation,
        reachable: &[NodeId],
        owners: LiveOwners,
    ) -> Write {
        let ring = self.ring.as_ref().filter(|_| operation.sloppy);
        let regions = self
            .ring
            .as_ref()
            .map(|ring| ring.distant_owners(self.node, operation.vnode));
        let quorum = (&owners, operation.w.max(operation.pw));
        let relays = regions
            .filter(|regions| !regions.is_empty())
            .map(|regions| {
                let until = now.after(self.config.ask_next_after + 2 * self.outbox.crossing());
                Box::new(Relays::new(regions, quorum, reachable, until))
            });
        let routes = Routes {
            here: self.node,
            relays,
            full: self.full_disks.at(now),
            owners,
            reachable,
            stand_ins: ring.map_or_else(Vec::new, |ring| {
                self.peers.stand_ins(ring, self.node, operation.vnode)
            }),
        };
        let owners_until = now.after(self.config.stand_in_after);
        let mut write = Write::new(now, ticket, operation, routes, owners_until, &self.outbox);
        write.begin(&mut self.outbox);
        write
    }
}
