//! Builds the request for each attempt of an operation. Only its age differs between attempts.

use std::time::Duration;

use bytes::Bytes;

use super::queue::{Instant, MS};
use super::simulation::Simulation;
use crdt::Dot;
use protocol::coordinator::{ClientOperation, OperationResult, ReadOperation, WriteOperation};
use protocol::messages::Selection;
use protocol::vnode::{Command, Target};
use wire::Siblings;

/// One attempt of an operation, at one coordinator.
#[derive(Debug, Clone)]
pub(crate) struct Attempt {
    pub(crate) operation: usize,
    pub(crate) client: usize,
    /// The coordinator.
    pub(crate) node: usize,
    pub(crate) began: Instant,
    /// How long the client waits.
    pub(crate) until: Instant,
    /// How many promises had been revoked when it began.
    pub(crate) revoked: u64,
    /// The events that it created, or that already existed for the operation.
    pub(crate) dots: Vec<Dot>,
}

/// The request for an attempt.
#[derive(Debug, Clone)]
pub(crate) enum Order {
    /// For the coordinator.
    Operation(Box<ClientOperation>),
    /// For the API, in runs with the full stack.
    Encoded(Bytes),
}

/// The answer to an attempt.
#[derive(Debug, Clone)]
pub(crate) struct Answer {
    /// The result of the coordinator. `None` if the API has refused the request.
    pub(crate) result: Option<OperationResult>,
    /// The response of the API, in runs with the full stack. It decides what the client does.
    pub(crate) response: Option<Bytes>,
}

impl Simulation {
    /// Builds the request for the next attempt of an operation.
    pub(crate) fn order(&mut self, client: usize, operation: usize, node: usize) -> Order {
        // Some deadlines are so short that the delay of a slow disk exceeds them.
        let is_short = self.next.is_multiple_of(8);
        let timeout = if is_short {
            2 * self.plan.slow_disk
        } else {
            self.plan.call_timeout
        };
        if self.plan.full_stack {
            Order::Encoded(self.encode_attempt(client, operation, timeout))
        } else {
            Order::Operation(Box::new(self.operation(client, operation, node, timeout)))
        }
    }

    fn operation(
        &mut self,
        client: usize,
        operation: usize,
        node: usize,
        timeout: Instant,
    ) -> ClientOperation {
        let now = self.queue.now();
        let asked = &self.ledger.operations[operation];
        let subject = &self.ledger.subjects[asked.subject];
        let moment = self.nodes[node].moment(now);
        let timeout = Duration::from_micros(timeout);
        let deadline = moment.time.after(timeout);
        let selection = Selection::Key(subject.prefix.clone());
        let vnode = subject.vnode;
        let session = self.session_of(client, vnode);
        if asked.changes.is_empty() {
            return ClientOperation::Read(ReadOperation {
                vnode,
                selection,
                r: asked.quorum,
                scope: Some(asked.scope),
                local: false,
                is_costly: operation.is_multiple_of(8),
                repair: Some(subject.prefix.clone()),
                session,
                monotonic: asked.is_monotonic.then_some(asked.durability),
                deadline,
            });
        }
        let targets = asked.changes.iter().map(|key_change| Target {
            prefix: self.ledger.subjects[key_change.subject].prefix.clone(),
            context: key_change.context.clone(),
            has_context: false,
            only_if_current: false,
            siblings: Siblings::default(),
            edits: key_change.edits.clone(),
        });
        let command = Command {
            targets: targets.collect(),
            operation: asked.id,
            other_id: None,
            // An operation id stands for one change, so it can serve as the digest of the change.
            digest: u32::try_from(asked.id.sequence).unwrap_or(u32::MAX),
            age_ms: (now - asked.invoked).div_ceil(MS),
            ttl_ms: asked.ttl_ms,
            read_back: (self.random.f64() < 0.2).then(|| Box::new(selection)),
            heard: None,
        };
        let (w, durability) = (asked.quorum, asked.durability);
        let (pw, sloppy) = (asked.min_owners.unwrap_or(0), asked.min_owners.is_some());
        ClientOperation::Write(WriteOperation {
            vnode,
            command,
            w,
            pw,
            scope: self.ledger.operations[operation].scope,
            sloppy,
            durability,
            session,
            deadline,
        })
    }
}
