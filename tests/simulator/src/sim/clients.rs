//! Clients. Each client runs one operation at a time, retries it if it fails, and learns contexts
//! from what it reads and writes. Sometimes it uses a stale context or none.

use std::collections::BTreeMap;
use std::iter;

use super::api::Tokens;
use super::attempts::{Answer, Attempt, Order};
use super::ledger::{Acked, ClientOutcome};
use super::network::SimMessage;
use super::node::SimProcess;
use super::queue::MS;
use super::sessions::ClientSession;
use super::simulation::{SimEvent, Simulation};
use crdt::{Context, Dot};
use protocol::access::Requester;
use protocol::api::{Accepted, encode_response};
use protocol::coordinator::{
    ClientOperation, OperationError, OperationResult, ReadDone, WriteDone,
};
use protocol::messages::Refusal;
use ring::NodeId;
use wire::{FailureKind, Outcome};

/// A client.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) id: u128,
    pub(crate) sequence: u64,
    /// The latest context of each key, from reads and writes, and its token.
    pub(crate) contexts: BTreeMap<usize, (Context, Vec<u8>)>,
    pub(crate) current: Option<CurrentOperation>,
    pub(crate) session: ClientSession,
}

/// The current operation of a client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CurrentOperation {
    operation: usize,
    attempt: u64,
    node: usize,
    tries: u32,
    /// Whether an earlier attempt may have been applied.
    may_be_applied: bool,
}

impl Client {
    pub(crate) fn new(index: usize) -> Self {
        let id = 1 + u128::try_from(index).unwrap_or(0);
        Self {
            id,
            sequence: 0,
            contexts: BTreeMap::new(),
            current: None,
            session: ClientSession::default(),
        }
    }
}

impl Simulation {
    /// Starts a new operation of a client.
    pub(crate) fn start_operation(&mut self, client: usize) {
        if self.is_healed {
            return;
        }
        let operation = self.generate_operation(client);
        let now = self.queue.now();
        self.trace.note(
            now,
            format_args!("c{client} starts {:?}", operation.changes),
        );
        let owners = self.owners_of(operation.subject);
        let node = if operation.min_owners.is_some() {
            self.choose_sloppy_coordinator(&owners)
        } else {
            self.choose_coordinator(&owners, operation.changes.is_empty())
        };
        let index = self.ledger.operations.len();
        self.ledger.operations.push(operation);
        let current = CurrentOperation {
            operation: index,
            attempt: 0,
            node,
            tries: 0,
            may_be_applied: false,
        };
        self.clients[client].current = Some(current);
        self.send_attempt(client);
    }

    /// Returns the owners of a key, as a client knows them.
    fn owners_of(&mut self, subject: usize) -> Vec<usize> {
        let subject = &self.ledger.subjects[subject];
        if self.rings.is_empty() {
            subject.owners.clone()
        } else {
            self.readable_owners(subject.vnode)
        }
    }

    /// Chooses a coordinator, the first owner most often. Reads often go to the node that started
    /// last, because it is the most likely one to have lost something.
    fn choose_coordinator(&mut self, owners: &[usize], is_read: bool) -> usize {
        if is_read && self.chance(0.3) {
            let last = owners
                .iter()
                .max_by_key(|&&owner| self.nodes[owner].started_at);
            return last.copied().unwrap_or(owners[0]);
        }
        // Monotonic reads are compared with each other, so they should use different quorums.
        if !self.plan.monotonic && self.chance(0.5) {
            owners[0]
        } else {
            owners[self.random.usize(..owners.len())]
        }
    }

    /// Chooses a coordinator for a sloppy write: an owner, or a node that cannot reach any owner.
    fn choose_sloppy_coordinator(&mut self, owners: &[usize]) -> usize {
        let ids: Vec<NodeId> = owners.iter().map(|&owner| self.nodes[owner].id).collect();
        let alone = (0..self.nodes.len()).filter(|node| {
            let process = self.nodes[*node].process.as_ref();
            let reaches = |process: &SimProcess| {
                let coordinator = &process.coordinator;
                ids.iter().any(|&owner| coordinator.is_reachable(owner))
            };
            !owners.contains(node) && process.is_some_and(|process| !reaches(process))
        });
        let alone: Vec<usize> = alone.collect();
        if !alone.is_empty() && self.chance(0.5) {
            alone[self.random.usize(..alone.len())]
        } else if self.chance(0.8) {
            owners[self.random.usize(..owners.len())]
        } else {
            self.random.usize(..self.nodes.len())
        }
    }

    /// Sends the current operation to its coordinator.
    fn send_attempt(&mut self, client: usize) {
        let attempt = self.next_number();
        let Some(current) = &mut self.clients[client].current else {
            return;
        };
        current.attempt = attempt;
        current.tries += 1;
        let (node, operation) = (current.node, current.operation);
        let order = self.order(client, operation, node);
        let timeout = self.plan.call_timeout + self.up_to(self.plan.call_timeout);
        self.queue
            .after(timeout, SimEvent::ClientTimesOut { client, attempt });
        let order = Box::new(order);
        self.send_client(SimMessage::ClientRequest {
            client,
            to: node,
            attempt,
            order,
        });
    }

    /// Hands a client's request to the coordinator of a node, if the node is running.
    pub(crate) fn accept_request(&mut self, client: usize, to: usize, attempt: u64, order: Order) {
        let now = self.queue.now();
        let Some(current) = self.clients[client].current else {
            return;
        };
        // Only the client's current attempt is executed, and only once: a real client closes the
        // stream of an earlier attempt, and a node gives each request its own ticket.
        let is_repeated = self.attempts.contains_key(&attempt) || self.refused.contains(&attempt);
        if current.attempt != attempt || is_repeated {
            return;
        }
        if self.nodes[to].process.is_none() || self.nodes[to].paused_until > now {
            return;
        }
        let Some(order) = self.admit(client, to, attempt, order) else {
            return;
        };
        let operation = current.operation;
        self.attempts.insert(
            attempt,
            Attempt {
                operation,
                client,
                node: to,
                began: now,
                revoked: self.ledger.revoked(),
                until: self.nodes[to].virtual_time(order.deadline()),
                dots: Vec::new(),
            },
        );
        self.trace.note(
            now,
            format_args!("n{to} accepts attempt {attempt} of c{client}"),
        );
        let moment = self.nodes[to].moment(now);
        if let Some(process) = &mut self.nodes[to].process {
            process.coordinator.handle_operation(moment, attempt, order);
        }
        self.handle_effects(to);
    }

    /// Returns the operation for the coordinator, unless the API refuses the request.
    fn admit(
        &mut self,
        client: usize,
        node: usize,
        attempt: u64,
        order: Order,
    ) -> Option<ClientOperation> {
        let bytes = match order {
            Order::Operation(operation) => return Some(*operation),
            Order::Encoded(bytes) => bytes,
        };
        let now = self.nodes[node].moment(self.queue.now());
        let stack = self.stack_mut(node)?;
        match stack.api.accept(now, &Requester::anonymous(), &bytes) {
            Accepted::Operation { operation, format } => {
                stack.formats.insert(attempt, format);
                Some(operation)
            }
            Accepted::Reply(response) => {
                self.coverage.count("the API refused a request");
                self.refused.insert(attempt);
                let (result, response) = (None, Some(encode_response(&response)));
                self.answer(client, attempt, Answer { result, response });
                None
            }
            Accepted::Task(task) => panic!("a read or a write became {task:?}"),
        }
    }

    fn answer(&mut self, client: usize, attempt: u64, answer: Answer) {
        self.send_client(SimMessage::ClientAnswer {
            client,
            attempt,
            outcome: Box::new(answer),
        });
    }

    /// Checks the outcome that a coordinator returns, and sends it to the client.
    pub(crate) fn finish_attempt(&mut self, node: usize, ticket: u64, outcome: OperationResult) {
        let now = self.queue.now();
        self.trace
            .note(now, format_args!("n{node} finishes attempt {ticket}"));
        match &outcome {
            OperationResult::Polled(_) => return self.finish_poll(node, ticket, outcome),
            OperationResult::Strong(_) => return self.finish_strong(node, ticket, outcome),
            OperationResult::Read(Ok(done)) => {
                let dots = done.rows.values().flat_map(|row| row.versions().keys());
                let dots: Vec<String> = dots.map(Dot::to_string).collect();
                self.trace.say(now, format_args!("    read {dots:?}"));
            }
            OperationResult::Written(Ok(done)) => {
                let WriteDone { acks, repeated, .. } = done;
                self.trace
                    .say(now, format_args!("    {acks} acks, repeated: {repeated}"));
            }
            failed => self.trace.say(now, format_args!("    {failed:?}")),
        }
        let Some(attempt) = self.attempts.get(&ticket).cloned() else {
            return;
        };
        self.check_failure(&attempt, &outcome);
        match &outcome {
            OperationResult::Read(Ok(done)) => self.observe_read(&attempt, done),
            OperationResult::Written(Ok(done)) => self.record_ack(&attempt, done),
            OperationResult::Written(Err(OperationError::BelowQuorum { .. })) => {
                self.coverage.count("a write was applied below its quorum");
            }
            OperationResult::Read(Err(OperationError::Unconfirmed { .. })) => {
                self.coverage.count("a monotonic read was not confirmed");
            }
            OperationResult::Written(Err(OperationError::Unknown)) => {
                self.coverage.count("the outcome of a write was unknown");
            }
            _ => {}
        }
        let response = self.stack_mut(node).and_then(|stack| {
            let format = stack.formats.remove(&ticket)?;
            Some(encode_response(
                &stack.api.respond(&format, outcome.clone()),
            ))
        });
        let result = Some(outcome);
        self.answer(attempt.client, ticket, Answer { result, response });
    }

    fn record_ack(&mut self, attempt: &Attempt, done: &WriteDone) {
        let asked = &self.ledger.operations[attempt.operation];
        let w = match asked.min_owners {
            // Later reads overlap with the owners that have the write, not with stand-ins.
            Some(_) => done.acks - done.stand_ins,
            None => asked.quorum,
        };
        self.coverage
            .add("a stand-in acknowledged a write", u64::from(done.stand_ins));
        let acked = Acked {
            operation: attempt.operation,
            dots: attempt.dots.clone(),
            w,
            region: self.region_of_attempt(attempt),
            revoked: (!done.repeated).then_some(attempt.revoked),
            at: self.queue.now(),
        };
        self.check_quorums(&acked);
        self.ledger.ack(acked);
    }

    /// Delivers the outcome of an attempt to its client.
    pub(crate) fn receive_outcome(&mut self, client: usize, attempt: u64, answer: Answer) {
        let Some(mut current) = self.clients[client].current else {
            return;
        };
        if current.attempt != attempt {
            return;
        }
        let response = answer.response.map(|bytes| self.read_response(&bytes));
        let (kind, may_be_applied) = match (answer.result, response.transpose()) {
            (_, Err(failure)) => (failure.kind, failure.outcome != Outcome::NotApplied),
            (Some(OperationResult::Read(Ok(done))), Ok(tokens)) => {
                return self.learn_read(client, current, done, tokens.unwrap_or_default());
            }
            (Some(OperationResult::Written(Ok(done))), Ok(tokens)) => {
                return self.learn_write(client, current, done, tokens.unwrap_or_default());
            }
            (
                Some(OperationResult::Read(Err(error)) | OperationResult::Written(Err(error))),
                Ok(None),
            ) => classify(error),
            (result, Ok(_)) => panic!("the API has reported {result:?} as a success"),
        };
        current.may_be_applied |= may_be_applied;
        let subject = self.ledger.operations[current.operation].subject;
        self.learn_refused(client, subject, kind);
        self.clients[client].current = Some(current);
        self.retry_or_give_up(client, current);
    }

    /// Ends an attempt whose client has received no answer in time.
    pub(crate) fn time_out_attempt(&mut self, client: usize, attempt: u64) {
        let Some(mut current) = self.clients[client].current else {
            return;
        };
        if current.attempt == attempt {
            current.may_be_applied = true;
            self.clients[client].current = Some(current);
            self.retry_or_give_up(client, current);
        }
    }

    /// Schedules a retry at the same coordinator or another one, or gives the operation up.
    fn retry_or_give_up(&mut self, client: usize, mut current: CurrentOperation) {
        if self.is_healed || current.tries >= 6 || self.chance(0.15) {
            let ending = if current.may_be_applied {
                ClientOutcome::Unknown
            } else {
                ClientOutcome::NotApplied
            };
            return self.end_operation(client, current.operation, ending);
        }
        if self.chance(0.6) {
            let subject = self.ledger.operations[current.operation].subject;
            let owners = self.owners_of(subject);
            let is_sloppy = self.ledger.operations[current.operation]
                .min_owners
                .is_some();
            current.node = if is_sloppy {
                self.choose_sloppy_coordinator(&owners)
            } else {
                owners[self.random.usize(..owners.len())]
            };
        }
        // During the pause the client ignores late answers to the last attempt.
        let attempt = current.attempt;
        self.clients[client].current = Some(current);
        let pause = if self.chance(0.8) {
            300 * MS
        } else {
            4_000 * MS
        };
        let pause = self.up_to(pause);
        self.queue
            .after(pause, SimEvent::RetryStarts { client, attempt });
    }

    pub(crate) fn retry(&mut self, client: usize, attempt: u64) {
        let is_current = |current: &CurrentOperation| current.attempt == attempt;
        if self.clients[client]
            .current
            .as_ref()
            .is_some_and(is_current)
        {
            self.send_attempt(client);
        }
    }

    fn learn_read(
        &mut self,
        client: usize,
        current: CurrentOperation,
        done: ReadDone,
        tokens: Tokens,
    ) {
        let subject = self.ledger.operations[current.operation].subject;
        self.learn_shown(client, subject, &done, tokens.session);
        // Sometimes the client keeps its old context, so that its next write uses a stale one.
        if self.chance(0.8) {
            let token = tokens.contexts.into_iter().next().unwrap_or_default();
            self.clients[client]
                .contexts
                .insert(subject, (done.context, token));
        }
        self.end_operation(client, current.operation, ClientOutcome::Succeeded);
    }

    fn learn_write(
        &mut self,
        client: usize,
        current: CurrentOperation,
        done: WriteDone,
        tokens: Tokens,
    ) {
        self.learn_written(client, current.operation, done.seen, tokens.session);
        if self.chance(0.8) {
            let changes = self.ledger.operations[current.operation].changes.iter();
            let tokens = tokens.contexts.into_iter().chain(iter::repeat(Vec::new()));
            let learnt = changes
                .map(|key_change| key_change.subject)
                .zip(done.contexts.into_iter().zip(tokens));
            self.clients[client].contexts.extend(learnt);
        }
        self.end_operation(client, current.operation, ClientOutcome::Succeeded);
    }

    fn end_operation(&mut self, client: usize, operation: usize, ending: ClientOutcome) {
        let now = self.queue.now();
        self.trace
            .note(now, format_args!("c{client} ends {operation}: {ending:?}"));
        self.ledger.operations[operation].ended = Some((now, ending));
        self.clients[client].current = None;
        let think = self.plan.think;
        let pause = self.up_to(2 * think);
        self.queue
            .after(pause, SimEvent::OperationStarts { client });
    }

    /// Ends all current operations when the faults are healed. Their outcome stays unknown.
    pub(crate) fn end_all_operations(&mut self) {
        for client in 0..self.clients.len() {
            if let Some(current) = self.clients[client].current {
                // The current attempt may still arrive.
                self.end_operation(client, current.operation, ClientOutcome::Unknown);
            }
        }
    }
}

/// Returns what a client has to know of an error in runs without the API: whether it concerns the
/// session, and whether the write may have been applied.
fn classify(error: OperationError) -> (FailureKind, bool) {
    match error {
        OperationError::SessionLost => (FailureKind::SessionLost, false),
        OperationError::SessionBehind => (FailureKind::SessionBehind, false),
        OperationError::Unknown
        | OperationError::BelowQuorum { .. }
        | OperationError::Refused(Refusal::Storage | Refusal::DiskFull) => {
            (FailureKind::Unavailable, true)
        }
        _ => (FailureKind::Unavailable, false),
    }
}
