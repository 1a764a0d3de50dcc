//! Tracks operations on strong keys. The vnode manager decides the outcome ([`crate::strong`]); the
//! coordinator only limits the number in flight and guarantees each operation an answer.

use std::collections::BTreeSet;
use std::time::Duration;

use rustc_hash::FxHashMap;

use super::operation::{OperationError, OperationResult, StrongOperation};
use super::outbox::Outbox;
use crate::base::messages::{StrongError, StrongFailure};
use crate::node::batch::Input;
use common::time::Time;
use wire::StrongResponse;

/// The most strong operations in flight at a shard. The limit is separate, because clients waiting
/// for leases would otherwise crowd out all other operations.
pub const MAX_STRONG_OPERATIONS: usize = 4_096;

/// The operations that the vnode manager has not answered.
#[derive(Debug, Default)]
pub(super) struct StrongOperations {
    timeout_of: FxHashMap<u64, Time>,
    timeouts: BTreeSet<(Time, u64)>,
}

impl StrongOperations {
    /// Hands an operation to the vnode manager, unless too many are in flight.
    pub(super) fn begin(&mut self, ticket: u64, operation: StrongOperation, out: &mut Outbox) {
        if self.timeouts.len() >= MAX_STRONG_OPERATIONS {
            return out.finish(
                ticket,
                OperationResult::Strong(Err(OperationError::Overloaded)),
            );
        }
        let StrongOperation {
            command,
            deadline: until,
        } = operation;
        let timeout = until.after(GRACE);
        self.timeout_of.insert(ticket, timeout);
        self.timeouts.insert((timeout, ticket));
        out.submit(Input::Strong {
            ticket,
            command,
            until,
        });
    }

    pub(super) fn finish(
        &mut self,
        ticket: u64,
        result: Result<StrongResponse, StrongFailure>,
        out: &mut Outbox,
    ) {
        if let Some(timeout) = self.timeout_of.remove(&ticket) {
            debug_assert!(
                self.timeouts.contains(&(timeout, ticket)),
                "every operation has a timer"
            );
            self.timeouts.remove(&(timeout, ticket));
            out.finish(
                ticket,
                OperationResult::Strong(result.map_err(OperationError::Strong)),
            );
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.timeouts.first().map(|&(time, _)| time)
    }

    pub(super) fn handle_timeout(&mut self, now: Time, out: &mut Outbox) {
        while let Some(&(time, ticket)) = self.timeouts.first()
            && time <= now
        {
            self.finish(
                ticket,
                Err(StrongFailure::uncertain(StrongError::NoMajority)),
                out,
            );
        }
    }
}

/// How long past the deadline to wait for the vnode manager, whose answer says whether anything was
/// proposed.
const GRACE: Duration = Duration::from_millis(25);
