//! Clients. Each client runs one operation at a time, repeats its call if that fails, and learns
//! contexts from what it reads and writes. Sometimes it uses a stale context or none.

use std::collections::BTreeMap;
use std::iter;

use super::api::{Tokens, state_in};
use super::calls::CallEnd;
use super::features::Feature;
use super::ledger::{Acked, ClientOutcome};
use super::node::SimProcess;
use super::queue::{Instant, MS};
use super::requests::Caller;
use super::sessions::ClientSession;
use super::simulation::Simulation;
use crate::invariants::Observation;
use crdt::{Context, Dot};
use protocol::coordinator::{OperationError, OperationResult, ReadDone, WriteDone};
use protocol::time::Time;
use ring::NodeId;
use wire::{FinishedTracker, OperationEnding, Outcome, Response};

/// A client.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) id: u128,
    pub(crate) sequence: u64,
    pub(crate) finished: FinishedTracker,
    /// The latest context of each key, from reads and writes, and its token.
    pub(crate) contexts: BTreeMap<usize, (Context, Vec<u8>)>,
    pub(crate) current: Option<CurrentOperation>,
    /// The operation of each attempt that was sent, by its ticket.
    sent: BTreeMap<u64, usize>,
    pub(crate) session: ClientSession,
}

/// The current operation of a client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CurrentOperation {
    pub(crate) operation: usize,
    pub(crate) calls: u32,
    /// The number of attempts in all calls of the operation.
    attempts: u32,
    /// Whether an earlier call may have been applied.
    pub(crate) may_be_applied: bool,
}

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
    /// How many promises had been revoked when the attempt began.
    pub(crate) revoked: u64,
    /// The events that the attempt created, or that already existed for the operation.
    pub(crate) dots: Vec<Dot>,
    /// Other owners have reported events that the coordinator lacked when the write arrived.
    pub(crate) lacks_events: bool,
}

impl Client {
    pub(crate) fn new(index: usize) -> Self {
        let id = 1 + u128::try_from(index).unwrap_or(0);
        Self {
            id,
            sequence: 0,
            finished: FinishedTracker::new(1),
            contexts: BTreeMap::new(),
            current: None,
            sent: BTreeMap::new(),
            session: ClientSession::default(),
        }
    }
}

impl Simulation {
    /// Retries the operation of a client, or starts a new one.
    pub(crate) fn wake_client(&mut self, client: usize) {
        if !self.has_faults() {
            return;
        }
        if self.clients[client].current.is_some() {
            return self.call_for(client);
        }
        let Some(operation) = self.generate_operation(client) else {
            return self.wake_after(Caller::Client(client), self.plan.think);
        };
        let now = self.queue.now();
        self.trace
            .say(now, format_args!("c{client} starts {operation:?}"));
        let has_old_context = self.is_after_lull()
            && (operation.changes.iter()).any(|change| !change.token.is_empty());
        self.coverage
            .add("an old context was used", has_old_context.into());
        let index = self.ledger.operations.len();
        self.ledger.operations.push(operation);
        let current = CurrentOperation {
            operation: index,
            calls: 0,
            attempts: 0,
            may_be_applied: false,
        };
        self.clients[client].current = Some(current);
        self.call_for(client);
    }

    /// Returns the owners of a key, as a client knows them.
    fn owners_of(&mut self, subject: usize) -> Vec<usize> {
        self.readable_owners(self.ledger.subjects[subject].vnode)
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
        // Operations that follow each other closely should meet replicas that are behind.
        let are_spread = self.plan.has(Feature::MonotonicReads) || self.plan.has(Feature::HotKeys);
        if !are_spread && self.chance(0.5) {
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
                let coordinator = process.stack.server.coordinator();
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

    /// Makes a call for the current operation.
    fn call_for(&mut self, client: usize) {
        let Some(current) = &mut self.clients[client].current else {
            return;
        };
        current.calls += 1;
        let current = *current;
        let operation = &self.ledger.operations[current.operation];
        let (is_sloppy, is_read) = (operation.min_owners.is_some(), operation.changes.is_empty());
        let owners = self.owners_of(operation.subject);
        let first = match is_sloppy {
            true => self.choose_sloppy_coordinator(&owners),
            false => self.choose_coordinator(&owners, is_read),
        };
        let mut nodes = self.in_client_order(owners, true);
        nodes.retain(|&node| node != first);
        nodes.insert(0, first);
        // Some deadlines are so short that the delay of a slow disk exceeds them.
        let timeout = match self.chance(0.1) {
            true => 2 * self.plan.slow_disk,
            false => 3 * self.plan.call_timeout,
        };
        let mut request = self.request_for(client, current);
        if current.calls == 1 {
            let subject = self.ledger.operations[current.operation].subject;
            request = self.with_other_keys(client, subject, request);
        }
        self.call_within(Caller::Client(client), request, &nodes, timeout);
    }

    pub(super) fn note_operation_of(&mut self, ticket: u64, client: usize) {
        let Client { current, sent, .. } = &mut self.clients[client];
        sent.extend(current.map(|current| (ticket, current.operation)));
    }

    /// Records that a coordinator works on an attempt, which its client may have abandoned.
    pub(crate) fn begin_attempt(
        &mut self,
        client: usize,
        node: usize,
        ticket: u64,
        deadline: Time,
    ) {
        let operation = self.clients[client].sent.remove(&ticket);
        let attempt = operation.map(|operation| Attempt {
            operation,
            client,
            node,
            began: self.queue.now(),
            revoked: self.ledger.revoked(),
            until: self.nodes[node].virtual_time(deadline),
            dots: Vec::new(),
            lacks_events: false,
        });
        self.attempts
            .extend(attempt.map(|attempt| (ticket, attempt)));
    }

    /// Checks the result that a coordinator returns. Returns whether it has needed a majority.
    pub(crate) fn finish_attempt(&mut self, ticket: u64, result: &OperationResult) -> bool {
        let Some(attempt) = self.attempts.get(&ticket).cloned() else {
            return false;
        };
        self.observe_result(&attempt, result);
        let operation = &self.ledger.operations[attempt.operation];
        let n = self.ledger.subjects[operation.subject].vnode.n;
        operation.min_owners.is_none() && 2 * operation.quorum > n.into()
    }

    fn observe_result(&mut self, attempt: &Attempt, result: &OperationResult) {
        let error = match result {
            OperationResult::Read(Ok(done)) => return self.observe_read(attempt, done),
            OperationResult::Written(Ok(done)) => return self.record_ack(attempt, done),
            OperationResult::Read(Err(error)) | OperationResult::Written(Err(error)) => error,
            other => panic!("{other:?} ends no read or write"),
        };
        self.coverage.count(match error {
            OperationError::BelowQuorum { .. } => "a write was applied below its quorum",
            OperationError::Unconfirmed { .. } => "a monotonic read was not confirmed",
            OperationError::Unknown => "the outcome of a write was unknown",
            OperationError::RegionUnavailable { .. } => "a request lacked another region",
            _ => "a request failed for another reason",
        });
    }

    fn record_ack(&mut self, attempt: &Attempt, done: &WriteDone) {
        let asked = &self.ledger.operations[attempt.operation];
        let is_sale = asked.stock_change(asked.subject) < 0;
        self.coverage.add("stock was sold", is_sale.into());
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
            counted_regions: self.counted_regions(attempt, w),
            revoked: (!done.repeated).then_some(attempt.revoked),
            at: self.queue.now(),
        };
        self.ledger.ack(acked.clone());
        self.ledger.check(&Observation::Acknowledged(&acked, done));
    }

    pub(crate) fn end_call_of_client(&mut self, client: usize, end: CallEnd) {
        let Some(mut current) = self.clients[client].current else {
            return;
        };
        current.attempts += end.attempts;
        current.may_be_applied |= end.has_unknown_attempt;
        self.clients[client].current = Some(current);
        let reply = end.reply;
        if (reply.as_ref()).is_some_and(|reply| matches!(reply.response, Response::ReadMany(_))) {
            return self.call_for(client);
        }
        if let Some(state) = reply.as_ref().and_then(|reply| state_in(&reply.response)) {
            let operation = &self.ledger.operations[current.operation];
            self.ledger.check(&Observation::Heard(operation, state));
        }
        match reply.map(|reply| (reply.result, Tokens::of(reply.response))) {
            None => {}
            Some((_, Err(failure))) => {
                self.ledger.check(&Observation::Refused(&failure));
                let subject = self.ledger.operations[current.operation].subject;
                self.learn_refused(client, subject, failure.kind);
            }
            Some((Some(OperationResult::Read(Ok(done))), Ok(tokens))) => {
                return self.learn_read(client, current, done, tokens);
            }
            Some((Some(OperationResult::Written(Ok(done))), Ok(tokens))) => {
                return self.learn_write(client, current, done, tokens);
            }
            Some((result, Ok(_))) => panic!("the API has reported {result:?} as a success"),
        }
        self.retry_or_give_up(client, current);
    }

    /// Schedules another call with the same operation id, or gives the operation up.
    fn retry_or_give_up(&mut self, client: usize, current: CurrentOperation) {
        let age = self.queue.now() - self.ledger.operations[current.operation].invoked;
        let is_late = self.retry_window().has_passed(age / MS);
        if is_late || current.calls >= 3 || self.chance(0.3) {
            let ending = if current.may_be_applied {
                ClientOutcome::Unknown
            } else {
                ClientOutcome::NotApplied
            };
            return self.end_operation(client, current.operation, ending);
        }
        let pause = if self.chance(0.8) {
            300 * MS
        } else {
            4_000 * MS
        };
        // A node may still carry out an attempt of the last call.
        let pause = 50 * MS + self.fault_time(pause);
        self.wake_after(Caller::Client(client), pause);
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
            // A page has no context for a key that it leaves out.
            let learnt = (!token.is_empty()).then_some((subject, (done.context, token)));
            self.clients[client].contexts.extend(learnt);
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
        self.learn_written(client, current.operation, &done.seen, tokens.session);
        // The response to a load has a token only for its first key.
        if !self.ledger.operations[current.operation].is_load && self.chance(0.8) {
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
        let sequence = self.ledger.operations[operation].id.sequence;
        let tries = self.clients[client]
            .current
            .take()
            .map_or(0, |current| current.attempts);
        let ending = match ending {
            ClientOutcome::Succeeded => OperationEnding::Succeeded(tries),
            ClientOutcome::NotApplied => OperationEnding::Failed(Outcome::NotApplied),
            ClientOutcome::Unknown => OperationEnding::Failed(Outcome::MaybeApplied),
        };
        self.clients[client].finished.handle_end(sequence, ending);
        let is_hurried = self.plan.has(Feature::HotKeys) && self.chance(0.5);
        let think = if is_hurried { MS } else { self.plan.think };
        let pause = self.up_to(2 * think);
        self.wake_after(Caller::Client(client), pause);
    }

    /// Ends all current operations at the end of the faults. Their outcome stays unknown.
    pub(crate) fn end_all_operations(&mut self) {
        for client in 0..self.clients.len() {
            if let Some(current) = self.clients[client].current {
                self.drop_call(Caller::Client(client));
                self.end_operation(client, current.operation, ClientOutcome::Unknown);
            }
        }
    }
}
