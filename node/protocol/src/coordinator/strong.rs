//! Operations on strong keys. The replica decides them ([`crate::strong`]), so the coordinator only
//! admits them and sees to it that each gets an answer.

use std::collections::BTreeSet;
use std::time::Duration;

use rustc_hash::FxHashMap;

use super::operation::{OperationError, OperationResult, StrongOperation};
use super::outbox::Outbox;
use crate::base::messages::{StrongError, StrongFailure};
use crate::node::batch::Input;
use common::time::Time;
use wire::StrongResponse;

/// The most operations on strong keys in flight at one shard. They have a limit of their own,
/// because waiters for leases would use up that of all others.
pub const MAX_STRONG_OPERATIONS: usize = 4_096;

/// The operations that the replica has not answered.
#[derive(Debug, Default)]
pub(super) struct StrongOperations {
    timeout_of: FxHashMap<u64, Time>,
    timeouts: BTreeSet<(Time, u64)>,
}

impl StrongOperations {
    /// Hands an operation to the replica, unless there are too many.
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

/// How long after the deadline the replica's own answer is awaited. That one knows whether anything
/// was proposed.
const GRACE: Duration = Duration::from_millis(25);
