//! The path of every request of a client: as bytes through the network, the node's server, and
//! back.

use bytes::{Bytes, BytesMut};

use super::backups::Asked;
use super::features::Feature;
use super::pages::SoughtKey;
use super::queue::{Instant, MS};
use super::simulation::{SimEvent, Simulation};
use super::snapshots::Shown;
use crate::client::{HalfCache, TestClient};
use crate::invariants::{Observation, Violation};
use protocol::access::{Requester, Verdict};
use protocol::coordinator::OperationResult;
use protocol::server::{ClientRequest, Handled};
use ring::BucketId;
use wire::{FailureCode, Request, Response};

/// The sender of a request. Most variants carry an index among the callers of their kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Caller {
    Client(usize),
    Strong(usize),
    Expiring(usize),
    Turn(usize),
    Rival(usize),
    Contestant(usize),
    /// With the number of the write.
    DocumentWriter(usize),
    Finder {
        step: u64,
        node: usize,
    },
    Lease(usize),
    Watcher(usize),
    /// A backup: with a request of its feed, or with `None` when it reads a strong key.
    Backup(Option<Asked>),
    Restore,
    Probe(usize),
    /// A request beside a dead node.
    Timed(usize),
    TimedPoll(usize),
    /// The simulator itself, which handles events until the response has arrived.
    Blocking,
    Filler {
        puts: bool,
    },
}

/// A request on its way to a node.
#[derive(Debug, Clone)]
pub(crate) struct Sent {
    caller: Caller,
    node: usize,
    ticket: u64,
    at: Instant,
    bytes: Bytes,
    bucket: String,
    /// The generation of that bucket, if the checks must know which one the request reaches.
    generation: Option<BucketId>,
    sought: Option<Box<SoughtKey>>,
}

/// A caller that waits for a response, or an operator.
pub(crate) type SimClient = TestClient<Pending>;

/// The request of a caller that a node works on.
#[derive(Debug)]
pub(crate) struct Pending {
    caller: Caller,
    generation: Option<BucketId>,
    began: Instant,
    sought: Option<Box<SoughtKey>>,
}

/// The response of a node, with details that only the checks see.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) response: Response,
    /// The result of the coordinator, unless the API has answered by itself.
    pub(crate) result: Option<OperationResult>,
    /// The owner's state behind a page of changes.
    pub(crate) shown: Option<Shown>,
}

impl Simulation {
    /// Sends a request. The caller gets one reply, or none if that does not arrive within
    /// `patience`. The request may still be carried out after that.
    pub(crate) fn request(
        &mut self,
        caller: Caller,
        node: usize,
        request: &Request,
        patience: Instant,
    ) {
        self.send_request(caller, node, request, patience, false);
    }

    /// Like [`Self::request`]. With `insists`, even a node that lags serves the request.
    pub(super) fn send_request(
        &mut self,
        caller: Caller,
        node: usize,
        request: &Request,
        patience: Instant,
        insists: bool,
    ) {
        let now = self.queue.now();
        let ticket = self.await_reply(caller, patience);
        self.trace
            .note(now, format_args!("{caller:?} sends {ticket} to n{node}"));
        self.trace.say(now, format_args!("    {request:?}"));
        let markers = wire::Markers {
            insists,
            is_background: self.has_bulk_jobs() && ticket.is_multiple_of(3),
        };
        let delay = self.delay_of_request(ticket);
        self.transmit(
            delay,
            SimEvent::RequestArrives(Sent {
                caller,
                node,
                ticket,
                at: now,
                bytes: markers.bytes().chain(encode(request)).collect(),
                bucket: request.bucket().unwrap_or_default().to_owned(),
                generation: self.generation_for(caller),
                sought: self.sought_key(caller, request).map(Box::new),
            }),
        );
    }

    /// Returns the ticket of a new request, whose caller waits for at most `patience`.
    pub(super) fn await_reply(&mut self, caller: Caller, patience: Instant) -> u64 {
        let ticket = self.next_number();
        self.waiting.insert(ticket, caller);
        let reply = None;
        self.queue
            .after(patience, SimEvent::RequestEnds { ticket, reply });
        ticket
    }

    /// Sends a request, and runs the cluster until the response arrives or `patience` has passed.
    pub(crate) fn ask(
        &mut self,
        node: usize,
        request: &Request,
        patience: Instant,
    ) -> Result<Option<Response>, Violation> {
        self.ask_as(false, node, request, patience)
    }

    pub(crate) fn ask_as(
        &mut self,
        insists: bool,
        node: usize,
        request: &Request,
        patience: Instant,
    ) -> Result<Option<Response>, Violation> {
        let ticket = self.next;
        self.send_request(Caller::Blocking, node, request, patience, insists);
        while self.waiting.contains_key(&ticket) {
            self.run_until(self.queue.now() + 10 * MS)?;
        }
        Ok(self.response.take())
    }

    /// Lets a caller take its next step after a pause.
    pub(crate) fn wake_after(&mut self, caller: Caller, pause: Instant) {
        self.queue.after(pause, SimEvent::CallerWakes(caller));
    }

    pub(crate) fn wake(&mut self, caller: Caller) {
        match caller {
            Caller::Client(_) | Caller::Turn(_) | Caller::Rival(_) | Caller::Contestant(_)
                if self.is_lull() =>
            {
                let pause = self.plan.lull.end - self.queue.now() + self.up_to(50 * MS);
                self.wake_after(caller, pause);
            }
            Caller::Client(client) => self.wake_client(client),
            Caller::Strong(client) => self.wake_strong_client(client),
            Caller::Expiring(client) => self.wake_expiring_client(client),
            Caller::Turn(key) => self.wake_turn(key),
            Caller::Contestant(index) => self.wake_contestant(index),
            Caller::Rival(rival) => self.wake_rival(rival),
            Caller::Lease(client) => self.wake_contender(client),
            Caller::Watcher(watcher) => self.wake_watcher(watcher),
            Caller::Backup(_) => self.wake_backup(),
            Caller::Restore => self.wake_restore(),
            Caller::DocumentWriter(_) => self.write_document(),
            Caller::Finder { .. } => self.wake_finder(),
            Caller::Filler { .. } => self.wake_filler(),
            Caller::Probe(_) | Caller::Timed(_) | Caller::TimedPoll(_) | Caller::Blocking => {}
        }
    }

    /// Hands a request to the server of its node, if the node is running.
    pub(crate) fn accept_request(&mut self, sent: Sent) {
        let Sent {
            caller,
            node,
            ticket,
            ..
        } = sent;
        let (now, until) = (self.queue.now(), self.nodes[node].paused_until);
        if until > now {
            return self.queue.at(until, SimEvent::RequestArrives(sent));
        }
        if !self.is_served(&sent) {
            return;
        }
        let pending = Pending {
            caller,
            generation: self.generation_at(node, &sent.bucket),
            began: now,
            sought: sent.sought.clone(),
        };
        let asker = (self.requester_of(caller), Some(pending));
        match self.hand_to_server(node, ticket, asker, &sent.bytes) {
            Some(Handled::Operation(deadline)) => {
                self.observe_access(caller, node, true);
                self.trace
                    .note(now, format_args!("n{node} accepts {ticket}"));
                match caller {
                    Caller::Client(client) => self.begin_attempt(client, node, ticket, deadline),
                    Caller::Filler { puts } => self.observe_size(node, puts, false),
                    _ => {}
                }
            }
            Some(Handled::Answered) => self.coverage.count("the API answered by itself"),
            Some(Handled::Task) => panic!("the request of {caller:?} became a task"),
            None => {}
        }
        self.carry_out_effects(node);
    }

    /// Hands a request to the server of a node, without carrying out the effects. Returns `None` if
    /// the node is down.
    pub(crate) fn hand_to_server(
        &mut self,
        node: usize,
        ticket: u64,
        (requester, pending): (Requester, Option<Pending>),
        bytes: &[u8],
    ) -> Option<Handled> {
        let (now, certainty) = self.nodes[node].corrected_moment(self.queue.now());
        let client = SimClient::new(requester, ticket, pending);
        let request = ClientRequest {
            ticket,
            client,
            arrived: now,
            certainty,
            bytes,
        };
        // The compactions of each node lag during every third second.
        let lags = self.has_bulk_jobs()
            && (self.queue.now() / (1_000 * MS) + node as u64).is_multiple_of(3);
        let server = &mut self.stack_mut(node)?.server;
        server.set_compaction_lag(if lags {
            protocol::server::MAX_COMPACTION_LAG
        } else {
            0
        });
        let mut judged = None;
        let handled = server.handle_request(now, request, &HalfCache, |_, judgement| {
            let is_denied = matches!(judgement.decision.verdict, Verdict::Denied(_));
            judged = (!is_denied).then_some((judgement.decision.quota, judgement.is_over_quota));
        });
        if let Some((quota, is_refused)) = judged {
            self.observe_quota(node, quota, is_refused);
        }
        Some(handled)
    }

    /// Returns whether requests wait in the nodes' schedulers.
    fn has_bulk_jobs(&self) -> bool {
        self.plan.has(Feature::SlowDisks) && self.has_faults()
    }

    fn generation_for(&self, caller: Caller) -> Option<BucketId> {
        match caller {
            Caller::Client(client) => {
                let operation = &self.ledger.operations[self.clients[client].current?.operation];
                Some(self.ledger.subjects[operation.subject].generation)
            }
            Caller::Strong(client) => self.strong.generation_for(client),
            _ => None,
        }
    }

    /// Returns whether a request is carried out. Otherwise the request counts as lost.
    fn is_served(&self, sent: &Sent) -> bool {
        let known = self.generation_at(sent.node, &sent.bucket);
        let is_elsewhere = known.zip(sent.generation).is_some_and(|(a, b)| a != b);
        // The ledger's operations end with the faults. A connection times out long before the
        // shipped retry window has passed.
        let age_ms = (self.queue.now() - sent.at) / MS;
        let is_closed = (matches!(sent.caller, Caller::Client(_)) && !self.has_faults())
            || self.retry_window().has_passed(age_ms);
        // A client asks for the forming on each new connection.
        !is_elsewhere && !is_closed && !self.nodes[sent.node].is_foreign
    }

    /// Checks a response and the result behind it, and sends it to its caller.
    pub(crate) fn finish_request(
        &mut self,
        node: usize,
        client: SimClient,
        mut response: Response,
        frame: &[u8],
    ) {
        let ticket = client.ticket;
        let result = client.result.map(|result| *result);
        if self.plan.has(Feature::Encoding) {
            response = Response::decode(frame).expect("a node sends valid responses");
        }
        let Some(pending) = client.asked else {
            return self.end_command(node, ticket, &response);
        };
        let (mut response, mut result) = self.first_of_many(ticket, response, result);
        if let Some(sought) = &pending.sought {
            self.narrow_page(ticket, sought, &mut response, &mut result);
        }
        let mut shown = None;
        if let Some(result) = &result {
            shown = self.observe_operation(node, ticket, &pending, result, &response);
        } else if let Response::Failed(failure) = &response {
            if failure.code == Some(FailureCode::DENIED) {
                self.observe_access(pending.caller, node, false);
            } else if let Caller::Filler { puts } = pending.caller
                && failure.code == Some(FailureCode::BUCKET_FULL)
            {
                self.observe_size(node, puts, true);
            }
        }
        let reply = Some(Box::new(Reply {
            response,
            result,
            shown,
        }));
        self.transmit(0, SimEvent::RequestEnds { ticket, reply });
    }

    /// Checks the result that a coordinator returns. For a page of changes, returns the owner's
    /// state.
    fn observe_operation(
        &mut self,
        node: usize,
        ticket: u64,
        pending: &Pending,
        result: &OperationResult,
        response: &Response,
    ) -> Option<Shown> {
        self.trace
            .note(self.queue.now(), format_args!("n{node} finishes {ticket}"));
        let mut shown = None;
        let mut needs_majority = true;
        match pending.caller {
            Caller::Client(_) => needs_majority = self.finish_attempt(ticket, result),
            Caller::Watcher(watcher) => {
                let watched = pending.generation.zip(Some(self.watchers[watcher].vnode));
                shown = watched.and_then(|watched| self.shown_to_watcher(node, watched, result));
                needs_majority = false;
            }
            Caller::Lease(_) => self.observe_lease_answer(ticket, pending.began, response),
            Caller::Backup(Some((.., vnode))) => shown = self.shown_to_backup(node, vnode, result),
            _ => {}
        }
        let has_succeeded = !matches!(response, Response::Failed(_));
        if let Some(generation) = pending
            .generation
            .filter(|_| needs_majority && has_succeeded)
        {
            let began = pending.began;
            self.ledger
                .check(&Observation::Served { generation, began });
        }
        shown
    }

    /// Ends the wait of a caller, with a reply or without one.
    pub(crate) fn end_request(&mut self, ticket: u64, reply: Option<Reply>) {
        let Some(caller) = self.waiting.remove(&ticket) else {
            return;
        };
        let now = self.queue.now();
        let response = reply.as_ref().map(|reply| &reply.response);
        self.trace
            .note(now, format_args!("{caller:?} ends {ticket}"));
        self.trace.say(now, format_args!("    {response:?}"));
        match caller {
            Caller::Client(_)
            | Caller::Strong(_)
            | Caller::Expiring(_)
            | Caller::Turn(_)
            | Caller::Rival(_)
            | Caller::Contestant(_)
            | Caller::Lease(_)
            | Caller::Timed(_) => self.end_call_attempt(caller, ticket, reply),
            Caller::TimedPoll(index) => self.end_timed_call(index, None),
            Caller::Watcher(watcher) => self.end_poll(watcher, reply),
            Caller::Backup(asked) => self.end_backup_request(asked, reply),
            Caller::Probe(index) => self.end_probe(index, response),
            Caller::Filler { .. } => {}
            Caller::DocumentWriter(number) => self.end_document_write(number, response),
            Caller::Finder { step, node } => {
                self.end_find_request(step, node, reply.map(|reply| reply.response))
            }
            Caller::Blocking => self.response = reply.map(|reply| reply.response),
            Caller::Restore => self.end_restore_request(reply.map(|reply| reply.response)),
        }
    }

    /// Sends a message between a client and a node. Fewer of them are lost than between nodes, or
    /// clients would do little but wait.
    fn transmit(&mut self, held_back: Instant, event: SimEvent) {
        if self.loses_message() && self.chance(0.3) {
            return self.coverage.count("a message was lost");
        }
        let delay = held_back + self.delay();
        self.queue.after(delay, event);
    }
}

pub(crate) fn encode(request: &Request) -> Bytes {
    let mut bytes = BytesMut::new();
    wire::encode(request, &mut bytes).expect("simulated requests are small");
    bytes.freeze()
}

/// Converts a time for a request.
pub(crate) fn milliseconds(time: Instant) -> u32 {
    u32::try_from(time.div_ceil(MS)).unwrap_or(u32::MAX)
}
