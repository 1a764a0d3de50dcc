//! The clients of strong keys and leases, in runs that have a strong bucket. Their requests go
//! through the API, and may arrive after a later attempt. [`History`] judges what they are told.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::api::encode;
use super::queue::{Instant, MS, SECOND};
use super::simulation::{InvariantViolation, SimEvent, Simulation};
use crate::history::{Grant, History};
use protocol::access::Requester;
use protocol::api::Accepted;
use protocol::coordinator::OperationResult;
use wire::{
    Key, LeaseAction, OperationId, Outcome, Precondition, Request, Response, StrongAction,
    StrongRequest, StrongResponse,
};

/// The name of the strong bucket.
pub(super) const BUCKET: &str = "strong";
/// The first clients work on keys, and the others compete for one lease.
const WRITERS: usize = 3;
const CLIENTS: usize = WRITERS + 3;
const TTL_MS: u32 = 2_000;
/// After this time clients move on to new keys, so that old tombstones can be purged.
const KEY_LIFE: Instant = 6 * SECOND;

/// The clients, and what they were told.
#[derive(Debug, Default)]
pub(crate) struct StrongClients {
    clients: [Client; CLIENTS],
    history: History,
    /// The client of each attempt that a coordinator works on.
    attempts: BTreeMap<u64, usize>,
    /// The version of each key that some client has seen last.
    versions: BTreeMap<usize, u64>,
    /// The keys that are still to be read after all faults are healed.
    unread: Vec<usize>,
}

#[derive(Debug, Default)]
struct Client {
    /// The number of the attempt whose answer it waits for, and when it was sent.
    attempt: Option<(u64, Instant)>,
    task: Option<Task>,
}

/// An operation on a key, or an acquisition of the lease.
#[derive(Debug)]
struct Task {
    key: usize,
    action: StrongAction,
    sequence: u64,
    began: Instant,
    /// The number of the operation in the history.
    operation: Option<usize>,
    may_be_applied: bool,
    held_until: Duration,
}

/// What happens to a client.
#[derive(Debug)]
pub(crate) enum StrongEvent {
    Sends,
    Arrives {
        node: usize,
        attempt: u64,
        request: Bytes,
    },
    /// `None` if the client stops waiting.
    Ends {
        attempt: u64,
        response: Option<Box<Response>>,
    },
}

impl Simulation {
    pub(crate) fn start_strong_clients(&mut self) {
        for client in 0..CLIENTS {
            self.schedule_strong(client, SECOND, StrongEvent::Sends);
        }
    }

    pub(crate) fn handle_strong(&mut self, client: usize, event: StrongEvent) {
        match event {
            StrongEvent::Sends => self.send_strong(client),
            StrongEvent::Arrives {
                node,
                attempt,
                request,
            } => self.accept_strong(client, node, attempt, &request),
            StrongEvent::Ends { attempt, response } => {
                let current = &mut self.strong.clients[client].attempt;
                if let Some((_, sent)) = current.take_if(|(it, _)| *it == attempt) {
                    self.trace.note(
                        self.queue.now(),
                        format_args!("s{client} gets {response:?}"),
                    );
                    let pause = self.end_strong_attempt(client, sent, response.map(|it| *it));
                    let pause = self.up_to(pause);
                    self.schedule_strong(client, pause, StrongEvent::Sends);
                }
            }
        }
    }

    fn send_strong(&mut self, client: usize) {
        let task = self.strong.clients[client].task.take();
        let Some(task) = task.or_else(|| self.next_strong_task(client)) else {
            return;
        };
        let (now, attempt) = (self.queue.now(), self.next_number());
        let request = Request::Strong(StrongRequest {
            bucket: BUCKET.to_owned(),
            key: Key {
                partition: task.key.to_string().into_bytes().into(),
                sort: Vec::new().into(),
            },
            action: task.action.clone(),
            operation: OperationId {
                client: (2, 0),
                sequence: task.sequence,
            },
            age_ms: (now - task.began).div_ceil(MS),
            timeout_ms: u32::try_from(self.plan.call_timeout / MS).unwrap_or(u32::MAX),
        });
        let node = self.random.usize(..self.nodes.len());
        self.trace
            .note(now, format_args!("s{client} sends to n{node}: {task:?}"));
        self.strong.clients[client] = Client {
            attempt: Some((attempt, now)),
            task: Some(task),
        };
        self.transmit(
            client,
            StrongEvent::Arrives {
                node,
                attempt,
                request: encode(&request),
            },
        );
        let timeout = self.up_to(2 * self.plan.call_timeout) + 50 * MS;
        self.schedule_strong(
            client,
            timeout,
            StrongEvent::Ends {
                attempt,
                response: None,
            },
        );
    }

    fn next_strong_task(&mut self, client: usize) -> Option<Task> {
        let (sequence, newest) = (self.next_number(), self.newest_strong_key());
        let (key, action) = if self.is_healed {
            (self.strong.unread.pop()?, StrongAction::Get)
        } else if client >= WRITERS {
            let wait_ms = self.chance(0.7).then_some(TTL_MS / 3);
            (
                0,
                StrongAction::Lease(LeaseAction::Acquire {
                    ttl_ms: TTL_MS,
                    note: String::new(),
                    wait_ms,
                }),
            )
        } else if self.chance(0.1) {
            (self.random.usize(..=newest), StrongAction::Get)
        } else {
            let key = newest - self.random.usize(..2);
            (key, self.strong_action(key, sequence))
        };
        let is_lease = matches!(action, StrongAction::Lease(_));
        Some(Task {
            key,
            operation: (!is_lease).then(|| self.strong.history.call(key, action.clone())),
            action,
            sequence,
            began: self.queue.now(),
            may_be_applied: false,
            held_until: Duration::ZERO,
        })
    }

    fn newest_strong_key(&self) -> usize {
        2 * usize::try_from(self.queue.now() / KEY_LIFE).unwrap_or(0) + 1
    }

    fn strong_action(&mut self, key: usize, sequence: u64) -> StrongAction {
        let value = Some(sequence.to_string().into_bytes().into());
        let known = Precondition::Version(self.strong.versions.get(&key).copied().unwrap_or(1));
        let (value, condition) = match self.random.u32(..10) {
            0..3 => return StrongAction::Get,
            3 => (value, Precondition::None),
            4 => (value, Precondition::Absent),
            5..7 => (value, known),
            7 => (None, known),
            _ => (None, Precondition::None),
        };
        StrongAction::Write { value, condition }
    }

    fn accept_strong(&mut self, client: usize, node: usize, attempt: u64, request: &Bytes) {
        let (here, now) = (&mut self.nodes[node], self.queue.now());
        let (moment, is_paused) = (here.moment(now), here.paused_until > now);
        let Some(process) = here.process.as_mut().filter(|_| !is_paused) else {
            return;
        };
        let Some(stack) = &mut process.stack else {
            return;
        };
        match stack.api.accept(moment, &Requester::anonymous(), request) {
            Accepted::Operation { operation, format } => {
                stack.formats.insert(attempt, format);
                self.strong.attempts.insert(attempt, client);
                process
                    .coordinator
                    .handle_operation(moment, attempt, operation);
                self.handle_effects(node);
            }
            Accepted::Reply(response) => {
                self.transmit(
                    client,
                    StrongEvent::Ends {
                        attempt,
                        response: Some(response.into()),
                    },
                );
            }
            Accepted::Task(task) => panic!("a request for a strong key became {task:?}"),
        }
    }

    /// Sends the outcome that a coordinator returns to its client.
    pub(crate) fn finish_strong(&mut self, node: usize, attempt: u64, result: OperationResult) {
        let response = self.stack_mut(node).and_then(|stack| {
            let format = stack.formats.remove(&attempt)?;
            Some(Box::new(stack.api.respond(&format, result)))
        });
        if let Some(client) = self.strong.attempts.remove(&attempt) {
            self.transmit(client, StrongEvent::Ends { attempt, response });
        }
    }

    /// Returns the longest pause before the client's next request.
    fn end_strong_attempt(
        &mut self,
        client: usize,
        sent: Instant,
        response: Option<Response>,
    ) -> Instant {
        let Some(mut task) = self.strong.clients[client].task.take() else {
            return 0;
        };
        let Some(operation) = task.operation else {
            return self.continue_lease(client, task, sent, response);
        };
        let failure = match response {
            Some(Response::Strong(response)) => {
                self.learn_strong(task.key, operation, response);
                return 2 * self.plan.think;
            }
            Some(Response::Failed(failure)) => Some(failure),
            _ => None,
        };
        task.may_be_applied |= failure.is_none_or(|it| it.outcome != Outcome::NotApplied);
        let window = self.config().limits.retry_window;
        let is_late =
            !task.action.is_read() && window.has_passed((self.queue.now() - task.began) / MS);
        if !task.may_be_applied && !self.is_healed && self.chance(0.1) {
            self.coverage.count("a strong operation was not applied");
            self.strong.history.withdraw(operation);
        } else if is_late || (!self.is_healed && self.chance(0.01)) {
            self.coverage.count("a strong operation was given up");
        } else {
            self.strong.clients[client].task = Some(task);
        }
        100 * MS
    }

    fn learn_strong(&mut self, key: usize, operation: usize, response: StrongResponse) {
        if let StrongResponse::Entry {
            version: version @ 1..,
            ..
        }
        | StrongResponse::Written {
            version: version @ 1..,
            ..
        } = response
        {
            self.strong.versions.insert(key, version);
        }
        self.coverage.count(match response {
            StrongResponse::Written {
                is_repeated: true, ..
            } => "a strong retry learnt the first outcome",
            StrongResponse::Written {
                is_applied: true, ..
            } => "a strong write was applied",
            StrongResponse::Written { .. } => "the condition of a strong write failed",
            StrongResponse::Entry { .. } | StrongResponse::Lease { .. } => "a strong key was read",
        });
        let answered = self.strong.history.answer(operation, response);
        self.violation = self
            .violation
            .take()
            .or(answered.err().map(|what| (INVARIANT, what)));
    }

    /// A client waits for the lease, renews it for a while, and then releases it or falls silent.
    fn continue_lease(
        &mut self,
        client: usize,
        mut task: Task,
        sent: Instant,
        response: Option<Response>,
    ) -> Instant {
        let now = Duration::from_micros(self.queue.now());
        let is_renewal = task.action == StrongAction::Lease(LeaseAction::Renew);
        let is_released = task.action == StrongAction::Lease(LeaseAction::Release);
        if is_released || self.is_healed || (is_renewal && task.held_until <= now) {
            return SECOND;
        }
        if let Some(Response::Strong(StrongResponse::Lease {
            holder: Some(holder),
            is_own: true,
        })) = response
        {
            self.coverage.count(if is_renewal {
                "a lease was renewed"
            } else {
                "a lease was acquired"
            });
            task.action = StrongAction::Lease(LeaseAction::Renew);
            task.held_until = self.strong.history.hold(Grant {
                lease: task.key,
                acquisition: task.sequence,
                token: holder.fencing_token,
                ttl: Duration::from_millis(TTL_MS.into()),
                sent: Duration::from_micros(sent),
                answered: now,
            });
            if self.chance(0.15) {
                self.coverage.count("the holder of a lease fell silent");
                return 4 * SECOND;
            }
        }
        if self.chance(if is_renewal { 0.3 } else { 0.05 }) {
            self.strong.history.release(task.sequence, now);
            task.action = StrongAction::Lease(LeaseAction::Release);
        }
        self.strong.clients[client].task = Some(task);
        if is_renewal { SECOND } else { 200 * MS }
    }

    /// Reads every key once all faults are healed, and checks the whole history.
    pub(crate) fn check_strong_keys(&mut self) -> Result<(), InvariantViolation> {
        self.strong.unread = (0..=self.newest_strong_key()).collect();
        for _ in 0..60 {
            self.run_until(self.queue.now() + SECOND)?;
            let StrongClients {
                clients,
                unread,
                history,
                ..
            } = &self.strong;
            if unread.is_empty() && clients.iter().all(|it| it.task.is_none()) {
                return history.check().map_err(|what| (INVARIANT, what));
            }
        }
        let open = self.strong.clients.iter().find_map(|it| it.task.as_ref());
        Err((
            INVARIANT,
            format!("a minute after the last fault, {open:?} has no answer"),
        ))
    }

    fn transmit(&mut self, client: usize, event: StrongEvent) {
        if !self.loses_message() {
            let delay = self.delay();
            self.schedule_strong(client, delay, event);
        }
    }

    fn schedule_strong(&mut self, client: usize, delay: Instant, event: StrongEvent) {
        self.queue.after(delay, SimEvent::Strong { client, event });
    }
}

const INVARIANT: &str = "strong keys";
