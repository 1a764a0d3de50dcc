//! An inspection: fetches a key's stored rows from every owner, without joining the replies.

use std::collections::BTreeMap;

use crate::base::messages::{ReadRows, RowsRead};
use crate::coordinator::outbox::Outbox;
use crate::coordinator::{OperationError, OwnerReplies, ReadOperation};
use common::time::Time;
use ring::{NodeId, PreferenceList};

/// An inspection in flight.
#[derive(Debug)]
pub(crate) struct Inspect {
    owners: PreferenceList,
    replies: BTreeMap<NodeId, Result<RowsRead, OperationError>>,
    deadline: Time,
}

impl Inspect {
    /// Asks the reachable owners.
    pub(crate) fn new(
        now: Time,
        ticket: u64,
        operation: &ReadOperation,
        owners: &PreferenceList,
        reachable: &[NodeId],
        out: &mut Outbox,
    ) -> Self {
        for &owner in reachable {
            let read = ReadRows {
                vnode: operation.vnode,
                selection: operation.selection.clone(),
                whole_clock: true,
                durable: None,
                bodies_up_to: None,
                archive: None,
                with_windows: false,
                shown_at_ms: None,
            };
            out.read(now, ticket, owner, read, operation.deadline);
        }
        let unreachable = owners.iter().filter(|node| !reachable.contains(node));
        Self {
            owners: *owners,
            replies: unreachable
                .map(|node| (node, Err(OperationError::UNREACHABLE)))
                .collect(),
            deadline: operation.deadline,
        }
    }

    /// Records an owner's reply.
    pub(crate) fn handle_rows(&mut self, from: NodeId, rows: Result<RowsRead, OperationError>) {
        self.replies.insert(from, rows);
    }

    /// At the deadline, records a timeout for every owner that has not replied.
    pub(crate) fn handle_timeout(&mut self, now: Time) {
        if now >= self.deadline {
            let timed_out = OperationError::TooFewAnswers {
                answered: 0,
                required: 1,
                timed_out: true,
                lacking: None,
            };
            for node in self.owners.iter() {
                self.replies.entry(node).or_insert(Err(timed_out));
            }
        }
    }

    /// Returns the replies in preference-list order, once every owner has replied or failed.
    pub(crate) fn poll_result(&mut self) -> Option<OwnerReplies> {
        let replies = self
            .owners
            .iter()
            .map(|node| Some((node, self.replies.get(&node)?.clone())));
        replies.collect()
    }

    /// Returns when to call [`Inspect::handle_timeout`].
    pub(crate) fn poll_timeout(&self) -> Time {
        self.deadline
    }
}
