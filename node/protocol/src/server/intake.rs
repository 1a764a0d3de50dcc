//! The way of an accepted operation to the coordinator.
//!
//! ```text
//!   memory budget of writes ──> scheduler ──> memory budget of reads ──> coordinator
//! ```
//!
//! A write that waits still holds its values, so a write beyond the budget is refused.

use std::time::Duration;

use super::clients::RequestKind;
use super::read_memory::Waiting;
use super::scheduler::{Decision, Demand};
use super::{Client, MAX_COMPACTION_LAG, RowCache, Server};
use crate::base::cost::Cost;
use crate::base::keys::token_of;
use crate::coordinator::{ClientOperation, OperationError};
use common::time::{Moment, Time};

/// The resources that an operation holds until it ends.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Charge {
    write_memory: usize,
    is_live: bool,
}

impl<C: Client, P> Server<C, P> {
    /// Sets how far the compactions of this node lag, from 0 to [`MAX_COMPACTION_LAG`].
    pub fn set_compaction_lag(&mut self, level: u8) {
        self.compaction_lag.own = level.min(MAX_COMPACTION_LAG);
    }

    /// Returns the bytes that reads and writes hold or have reserved.
    pub fn request_memory(&self) -> usize {
        self.write_memory + self.read_memory.used() + self.pages_for_peers.used()
    }

    /// Returns whether an operation is background work that has begun beside live traffic.
    pub fn gives_way(&self, ticket: u64) -> bool {
        self.scheduler.gives_way(ticket)
    }

    /// Begins, queues or refuses an operation whose client is waiting.
    pub(super) fn admit(
        &mut self,
        now: Moment,
        ticket: u64,
        mut operation: ClientOperation,
        cache: &impl RowCache,
    ) {
        let Some(pending) = self.operations.get_mut(&ticket) else {
            return;
        };
        let cost = cost_of(&operation);
        let is_write = pending.kind == RequestKind::Write;
        // A late renewal would lose its lease.
        let is_background =
            pending.waiter.markers.is_background && pending.kind != RequestKind::Lease;
        let connection = pending.waiter.client.connection();
        let mut lag = 0;
        if is_write {
            // Expensive writes leave a quarter of the budget to cheap writes.
            let quarters = if cost.is_cheap() { 4 } else { 3 };
            if self.write_memory >= self.write_budget / 4 * quarters {
                return self.refuse_as_overload(now.time, ticket, &operation);
            }
            pending.charge.write_memory = cost.memory();
            self.write_memory += cost.memory();
            let ring = self.ring.as_ref().map(|(_, ring)| ring);
            lag = self
                .compaction_lag
                .of_vnode(now.time, ring, operation.vnode());
        }
        if !is_background && (is_write || pending.kind == RequestKind::Read) {
            pending.charge.is_live = true;
            self.scheduler.begin_live(now.time);
        }
        if let ClientOperation::Read(read) = &mut operation {
            // Owners cache much the same rows, so a miss here predicts disk reads at the others.
            read.is_costly |= read.r > 1 && cache.is_costly(&read.selection);
        }
        if !is_background && lag == 0 && (!is_write || self.scheduler.is_empty()) {
            return self.begin_within_memory(now, ticket, operation, cache);
        }
        let tokens = match &operation {
            ClientOperation::Write(write) => write.command.tokens(),
            ClientOperation::Strong(strong) => {
                Vec::from_iter(token_of(strong.command.row().as_bytes()))
            }
            ClientOperation::Read(_)
            | ClientOperation::ReadMany(_)
            | ClientOperation::Inspect(_)
            | ClientOperation::Poll(_) => Vec::new(),
        };
        // The other half of the time is left for the operation itself.
        let limit = now.time.after(operation.deadline().since(now.time) / 2);
        let demand = Demand {
            connection,
            cost,
            is_background,
            tokens,
            lag,
            limit,
        };
        self.scheduled.insert(ticket, (operation, now.time));
        self.scheduler.push(now.time, ticket, demand);
    }

    /// Carries out the scheduler's decision on an operation.
    pub(super) fn resume(&mut self, now: Moment, ticket: u64, decision: Decision) {
        let Some((mut operation, queued_at)) = self.scheduled.remove(&ticket) else {
            return;
        };
        add_wait(&mut operation, now.time.since(queued_at));
        match decision {
            Decision::Begin => self.begin_within_memory(now, ticket, operation, &UnknownCache),
            Decision::Refuse => self.refuse_as_overload(now.time, ticket, &operation),
        }
    }

    /// Frees the resources of an operation that has ended.
    pub(super) fn release(&mut self, now: Time, ticket: u64, charge: Charge) {
        self.write_memory -= charge.write_memory;
        self.read_memory.handle_end(ticket);
        self.scheduler.handle_end(now, ticket, charge.is_live);
    }

    /// Begins an operation. A read may first have to wait for memory for its response.
    fn begin_within_memory(
        &mut self,
        now: Moment,
        ticket: u64,
        operation: ClientOperation,
        cache: &impl RowCache,
    ) {
        let (bytes, selection) = match &operation {
            ClientOperation::Read(read) => (read.selection.most_bytes(), Some(&read.selection)),
            ClientOperation::ReadMany(_) => (wire::MAX_MESSAGE, None),
            ClientOperation::Write(_)
            | ClientOperation::Strong(_)
            | ClientOperation::Inspect(_)
            | ClientOperation::Poll(_) => return self.coordinate(now, ticket, operation),
        };
        // Small rows that are in use do not queue behind large ones.
        if self.read_memory.try_begin(ticket, bytes)
            || selection.is_some_and(|selection| cache.has_small(selection))
        {
            return self.coordinate(now, ticket, operation);
        }
        let connection = self
            .client_mut(ticket)
            .map_or(0, |client| client.connection());
        let read = Waiting {
            client: connection,
            ticket,
            bytes,
            deadline: operation.deadline(),
            read: operation,
        };
        if let Err(operation) = self.read_memory.wait(read) {
            self.refuse_as_overload(now.time, ticket, &operation);
        }
    }

    fn refuse_as_overload(&mut self, now: Time, ticket: u64, operation: &ClientOperation) {
        self.finish(
            now,
            ticket,
            operation.refused(self.here.node, OperationError::Overloaded),
        );
    }
}

struct UnknownCache;

impl RowCache for UnknownCache {}

/// Returns the memory budget of the writes of one shard.
pub(super) fn write_budget(shards: usize) -> usize {
    (WRITE_BUDGET / shards.max(1)).max(LEAST_WRITE_BUDGET)
}

fn cost_of(operation: &ClientOperation) -> Cost {
    match operation {
        ClientOperation::Read(read) | ClientOperation::Inspect(read) => {
            Cost::of_read(&read.selection)
        }
        ClientOperation::ReadMany(many) => Cost::of_rows(many.count()),
        ClientOperation::Write(write) => Cost::of_write(&write.command),
        ClientOperation::Strong(strong) => Cost {
            rows: 1,
            bytes: strong.command.size(),
        },
        ClientOperation::Poll(poll) => Cost::of_poll(&poll.poll),
    }
}

/// Keeps a wait from moving the time of a write's first attempt, or the expiry of its values.
fn add_wait(operation: &mut ClientOperation, waited: Duration) {
    if let ClientOperation::Write(write) = operation {
        write.command.queued_ms = u64::try_from(waited.as_millis()).unwrap_or(u64::MAX);
    }
}

/// The bytes of all writes that a node coordinates.
const WRITE_BUDGET: usize = 32 << 20;
const LEAST_WRITE_BUDGET: usize = 8 << 20;
