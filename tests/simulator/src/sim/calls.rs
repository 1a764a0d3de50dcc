//! Drives the client's own [`Call`], which decides which node is asked, when a request is retried
//! or hedged, and which answer counts. An attempt that its call has abandoned may still be carried
//! out.

use std::collections::BTreeMap;
use std::time::Duration;

use super::pings::{OpenPoll, PingEvent};
use super::queue::{Instant, MS};
use super::requests::{Caller, Reply};
use super::simulation::{SimEvent, Simulation};
use ring::NodeId;
use ring::latency::SentRequest;
use wire::call::{
    Access, Answered, Attempt, AttemptReport, Budget, Call, CallSettings, Cause, Decision, Ranking,
    as_write, measured_access, stamp,
};
use wire::{Outcome, Request, Response, StrongAction};

/// The calls in progress, and the clients that make them.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    /// Each caller makes one call at a time.
    open: BTreeMap<Caller, OpenCall>,
    pub(super) clients: BTreeMap<Caller, SimulatedClient>,
    pub(super) polls: BTreeMap<Caller, OpenPoll>,
    /// The attempts that have not ended, by ticket.
    attempts: BTreeMap<u64, OpenAttempt>,
}

/// The state that a client keeps from one call to the next.
#[derive(Debug)]
pub(super) struct SimulatedClient {
    /// Distinguishes this client from earlier clients of the same caller.
    pub(super) number: u64,
    pub(super) ranking: Ranking,
    budget: Budget,
}

#[derive(Debug)]
struct OpenCall {
    number: u64,
    machine: Call<(u64, Reply)>,
    settings: CallSettings,
    request: Request,
    owners: Vec<NodeId>,
    /// The owners in the order of this round.
    nodes: Vec<NodeId>,
    /// The tickets of the attempts that the machine waits for.
    awaited: Vec<u64>,
}

#[derive(Debug)]
struct OpenAttempt {
    node: NodeId,
    sample: Option<(Access, SentRequest)>,
    /// The attempt's node was down, so nothing was sent.
    is_unsent: bool,
}

/// A timer of a call or of its client.
#[derive(Debug, Clone, Copy)]
pub(crate) enum CallEvent {
    Hedge(Caller, u64),
    Retry(Caller, u64),
    Probe(Caller, usize),
    /// The client has learned something about the liveness of a node.
    News(Caller),
    Ping(PingEvent),
}

/// The result of a call, as a program gets it.
#[derive(Debug)]
pub(crate) struct CallEnd {
    /// The answer, or the last failure if a node has reported it.
    pub(crate) reply: Option<Reply>,
    /// The ticket of the attempt that this reply belongs to.
    pub(crate) ticket: u64,
    pub(crate) attempts: u32,
    /// An attempt may have been applied, or may still be, without the program hearing of its
    /// success.
    pub(crate) has_unknown_attempt: bool,
    /// The call has ended with a refusal that holds for the attempts of earlier calls too.
    pub(crate) is_final: bool,
}

impl Calls {
    pub(super) fn is_open(&self, caller: Caller) -> bool {
        self.open.contains_key(&caller)
    }
}

impl CallEnd {
    pub(crate) fn into_response(self) -> Option<Response> {
        self.reply.map(|reply| reply.response)
    }
}

impl Simulation {
    /// Makes a call with the client's default retries. The caller gets one [`CallEnd`].
    pub(crate) fn call(&mut self, caller: Caller, request: Request, owners: &[usize]) {
        self.call_within(caller, request, owners, 3 * self.plan.call_timeout);
    }

    pub(crate) fn call_within(
        &mut self,
        caller: Caller,
        request: Request,
        owners: &[usize],
        timeout: Instant,
    ) {
        // A program has many processes. A new client stands for a process that has not noticed the
        // current faults yet, and so runs into them.
        if !self.client_calls.clients.contains_key(&caller) || self.chance(0.5) {
            let client = self.new_client();
            self.client_calls.clients.insert(caller, client);
        }
        self.call_again(caller, request, owners, timeout);
    }

    /// Makes a call with the client of the caller's last call.
    pub(super) fn call_again(
        &mut self,
        caller: Caller,
        request: Request,
        owners: &[usize],
        timeout: Instant,
    ) {
        let now = self.client_time();
        let is_write = match &request {
            Request::Strong(strong) => matches!(strong.action, StrongAction::Write { .. }),
            other => as_write(other).is_some(),
        };
        let access = if is_write {
            Access::Write
        } else {
            Access::Read
        };
        let settings = CallSettings {
            access,
            timeout: Duration::from_micros(timeout),
            max_retries: 10,
            may_hedge: true,
            is_large: false,
        };
        let call = OpenCall {
            number: self.next_number(),
            machine: Call::new(now, &request, settings, &mut self.client_of(caller).budget),
            settings,
            request,
            owners: owners.iter().map(|&owner| self.nodes[owner].id).collect(),
            nodes: Vec::new(),
            awaited: Vec::new(),
        };
        self.begin_round(caller, call);
    }

    /// Returns the age that a program gives an operation which it first called at `began`.
    pub(crate) fn age_ms(&self, began: Instant, may_be_applied: bool) -> u64 {
        match may_be_applied {
            true => (self.queue.now() - began).div_ceil(MS),
            false => 0,
        }
    }

    /// Ends a call without a result, as when a program drops the call's future.
    pub(crate) fn drop_call(&mut self, caller: Caller) {
        self.client_calls.open.remove(&caller);
    }

    /// Returns a new client. Most have already measured the usual latencies.
    pub(super) fn new_client(&mut self) -> SimulatedClient {
        let mut ranking = Ranking::default();
        let usual = Duration::from_micros(MS + self.up_to(self.plan.delay + self.plan.slow_disk));
        let answers = if self.chance(0.9) { 32 } else { 0 };
        // The samples belong to no real node, so that the order of the owners stays as it is given.
        let node = NodeId(0);
        for access in [Access::Read, Access::Write].repeat(answers) {
            let sent = ranking.handle_sent(Duration::ZERO, node, access);
            ranking.latencies(access).handle_answer(usual, node, sent);
        }
        for node in self.nodes.iter().filter(|_| answers > 0) {
            ranking.liveness.handle_heard(Duration::ZERO, node.id);
        }
        let budget = Budget::new(self.client_time());
        SimulatedClient {
            number: self.next_number(),
            ranking,
            budget,
        }
    }

    pub(super) fn client_of(&mut self, caller: Caller) -> &mut SimulatedClient {
        let client = self.client_calls.clients.get_mut(&caller);
        client.expect("a call has a client")
    }

    fn begin_round(&mut self, caller: Caller, mut call: OpenCall) {
        let now = self.client_time();
        let ranking = &mut self.client_of(caller).ranking;
        call.nodes.clone_from(&call.owners);
        ranking.order_for(now, &call.request, &[], &mut call.nodes);
        let first = call.machine.begin_round(now, &call.nodes, ranking);
        let first = first.expect("a caller names a node");
        self.make_attempt(caller, &mut call, first);
        self.drive_liveness(caller);
        self.await_hedge(caller, call);
    }

    fn await_hedge(&mut self, caller: Caller, call: OpenCall) {
        if let Some(due) = call.machine.poll_timeout() {
            self.schedule_call(due, CallEvent::Hedge(caller, call.number));
        }
        self.client_calls.open.insert(caller, call);
    }

    pub(super) fn schedule_call(&mut self, at: Duration, event: CallEvent) {
        let at = u64::try_from(at.as_nanos().div_ceil(1_000)).unwrap_or(u64::MAX);
        self.queue.at(at, SimEvent::CallGoesOn(event));
    }

    fn make_attempt(&mut self, caller: Caller, call: &mut OpenCall, attempt: Attempt) {
        let now = self.client_time();
        let Attempt { node, timing } = attempt;
        let index = self.index_of(node);
        let is_aimed_at =
            call.settings.access == Access::Write || matches!(caller, Caller::Lease(_));
        let is_early = match call.machine.attempts() {
            0 | 1 => true,
            2 => self.chance(self.plan.tuning.aimed_retries),
            _ => false,
        };
        if is_aimed_at && is_early {
            self.aim_at_attempt(index, self.next);
        }
        let timeout = stamp(&mut call.request, timing, now);
        let mut patience = u64::try_from(timeout.as_micros()).unwrap_or(u64::MAX);
        // The client may know that its connection is gone.
        let is_unsent = self.nodes[index].process.is_none() && self.random.bool();
        let ranking = &mut self.client_of(caller).ranking;
        let sample = measured_access(&call.request).filter(|_| !is_unsent);
        let open = OpenAttempt {
            node,
            sample: sample.map(|access| (access, ranking.handle_sent(now, node, access))),
            is_unsent,
        };
        let ticket = self.next;
        self.client_calls.attempts.insert(ticket, open);
        call.awaited.push(ticket);
        match caller {
            Caller::Client(client) => self.note_operation_of(ticket, client),
            Caller::Turn(key) => self.note_key_of(ticket, key),
            Caller::Lease(client) => self.note_acquisition_of(ticket, client),
            _ => {}
        }
        if is_unsent {
            patience = patience.min(self.delay());
            self.await_reply(caller, patience);
        } else {
            self.send_request(caller, index, &call.request, patience, timing.insists);
        }
    }

    pub(crate) fn continue_call(&mut self, event: CallEvent) {
        let now = self.client_time();
        let (caller, number) = match event {
            CallEvent::Probe(caller, node) => return self.probe_for(caller, node),
            CallEvent::Ping(event) => return self.continue_ping(event),
            CallEvent::News(caller) => {
                self.check_poll(caller);
                (caller, None)
            }
            CallEvent::Hedge(caller, number) | CallEvent::Retry(caller, number) => {
                (caller, Some(number))
            }
        };
        let is_it = |call: &OpenCall| number.is_none_or(|number| number == call.number);
        let Some(mut call) = self.take_call(caller, is_it) else {
            return;
        };
        if matches!(event, CallEvent::Retry(..)) {
            return self.begin_round(caller, call);
        }
        let is_outdated = |due| now < due && number.is_some();
        if call.machine.poll_timeout().is_none_or(is_outdated) {
            return drop(self.client_calls.open.insert(caller, call));
        }
        let SimulatedClient {
            ranking, budget, ..
        } = self.client_of(caller);
        if let Some(hedge) = call
            .machine
            .handle_timeout(now, &call.nodes, ranking, budget)
        {
            self.coverage.count("a call was hedged");
            self.make_attempt(caller, &mut call, hedge);
        }
        self.drive_liveness(caller);
        self.await_hedge(caller, call);
    }

    fn take_call(&mut self, caller: Caller, is_it: impl Fn(&OpenCall) -> bool) -> Option<OpenCall> {
        let open = &mut self.client_calls.open;
        open.get(&caller).filter(|call| is_it(call))?;
        open.remove(&caller)
    }

    fn probe_for(&mut self, caller: Caller, node: usize) {
        let here = &self.nodes[node];
        let (id, answers) = (
            here.id,
            here.process.is_some() && here.paused_until <= self.queue.now(),
        );
        let now = self.client_time();
        let pause = self
            .client_of(caller)
            .ranking
            .handle_probe(now, id, answers);
        self.schedule_probe(caller, node, pause);
        self.drive_liveness(caller);
    }

    pub(super) fn avoid(&mut self, caller: Caller, node: NodeId) {
        let pause = self.client_of(caller).ranking.handle_failure(node);
        self.schedule_probe(caller, self.index_of(node), pause);
    }

    fn schedule_probe(&mut self, caller: Caller, node: usize, pause: Option<Duration>) {
        if let Some(pause) = pause {
            let at = self.client_time() + pause;
            self.schedule_call(at, CallEvent::Probe(caller, node));
        }
    }

    /// Handles the reply to an attempt, or the end of the wait for it.
    pub(crate) fn end_call_attempt(&mut self, caller: Caller, ticket: u64, reply: Option<Reply>) {
        let Some(attempt) = self.client_calls.attempts.remove(&ticket) else {
            return;
        };
        let node = attempt.node;
        let report = match reply.as_ref().map(|reply| &reply.response) {
            Some(Response::Failed(failure)) => Some(AttemptReport::of_failure(node, failure)),
            Some(_) => None,
            None if attempt.is_unsent => Some(AttemptReport::new(
                node,
                Cause::Unreachable,
                Outcome::NotApplied,
            )),
            None => Some(AttemptReport::new(
                node,
                Cause::NoAnswer,
                Outcome::MaybeApplied,
            )),
        };
        self.rank(caller, &attempt, report.as_ref());
        let Some(mut call) = self.take_call(caller, |call| call.awaited.contains(&ticket)) else {
            return;
        };
        call.awaited.retain(|&other| other != ticket);
        match (report, reply) {
            (Some(report), reply) => self.fail_attempt(caller, call, report, (ticket, reply)),
            (None, Some(reply)) => self.answer_call(caller, call, node, (ticket, reply)),
            (None, None) => unreachable!("an attempt without a reply has failed"),
        }
    }

    /// Updates the ranking of a node with an attempt's outcome, even if no call awaits the attempt.
    fn rank(&mut self, caller: Caller, attempt: &OpenAttempt, failure: Option<&AttemptReport>) {
        let (now, node) = (self.client_time(), attempt.node);
        let ranking = &mut self.client_of(caller).ranking;
        match (attempt.sample, failure) {
            (Some((access, sent)), None) => {
                ranking.latencies(access).handle_answer(now, node, sent)
            }
            (Some((access, sent)), Some(_)) => ranking.latencies(access).handle_failure(node, sent),
            (None, _) => {}
        }
        let access = attempt.sample.map_or(Access::Read, |(access, _)| access);
        if ranking.handle_attempt(now, node, access, failure) {
            self.avoid(caller, node);
        }
        self.drive_liveness(caller);
    }

    fn answer_call(
        &mut self,
        caller: Caller,
        mut call: OpenCall,
        node: NodeId,
        reply: (u64, Reply),
    ) {
        let now = self.client_time();
        let has_overtaken_hedge = call.awaited.iter().any(|&other| other > reply.0);
        self.coverage
            .add("a first attempt beat its hedge", has_overtaken_hedge.into());
        call.awaited.clear();
        match call.machine.handle_answer(now, node, reply) {
            Answered::Confirm(attempt) => {
                self.coverage.count("an answer had to be confirmed");
                self.make_attempt(caller, &mut call, attempt);
                self.client_calls.open.insert(caller, call);
            }
            Answered::Done((ticket, reply)) => {
                let end = CallEnd {
                    reply: Some(reply),
                    ticket,
                    attempts: call.machine.attempts(),
                    has_unknown_attempt: !call.machine.others_not_applied(),
                    is_final: false,
                };
                self.end_client_call(caller, call.settings.access, end);
            }
        }
    }

    fn fail_attempt(
        &mut self,
        caller: Caller,
        mut call: OpenCall,
        mut report: AttemptReport,
        (ticket, reply): (u64, Option<Reply>),
    ) {
        let (now, fraction) = (self.client_time(), self.random.f64());
        let SimulatedClient {
            ranking, budget, ..
        } = self.client_of(caller);
        let (nodes, liveness) = (call.nodes.len(), &ranking.liveness);
        let decision =
            (call.machine).handle_failure(now, &mut report, nodes, liveness, budget, fraction);
        if decision.is_some() && !std::mem::take(&mut call.awaited).is_empty() {
            self.coverage
                .count("a call gave up an attempt at a silent node");
        }
        match decision {
            Some(Decision::Stop(_)) => {
                let end = CallEnd {
                    reply,
                    ticket,
                    attempts: call.machine.attempts(),
                    has_unknown_attempt: call.machine.outcome() != Outcome::NotApplied,
                    is_final: report.is_final,
                };
                return self.end_client_call(caller, call.settings.access, end);
            }
            Some(Decision::Retry { at, .. }) => {
                self.schedule_call(at, CallEvent::Retry(caller, call.number));
            }
            None => {}
        }
        self.client_calls.open.insert(caller, call);
    }

    fn end_client_call(&mut self, caller: Caller, access: Access, end: CallEnd) {
        if access == Access::Write {
            self.coverage.count("a write was called");
            self.coverage
                .add("a write had several attempts", (end.attempts > 1).into());
        }
        match caller {
            Caller::Client(client) => self.end_call_of_client(client, end),
            Caller::Strong(client) => self.end_strong_call(client, end),
            Caller::Expiring(client) => self.end_expiring_call(client, end),
            Caller::Turn(key) => self.end_turn_call(key, end),
            Caller::Contestant(index) => self.end_contestant_call(index, end),
            Caller::Rival(rival) => self.end_rival_call(rival, end),
            Caller::Lease(client) => self.end_lease_call(client, end),
            Caller::Timed(index) => self.end_timed_call(index, end.into_response()),
            other => unreachable!("{other:?} makes no calls"),
        }
    }

    /// Returns owners in the order in which a client would ask them. With `is_spread`, the client
    /// prefers any of them, as one in another zone or with an outdated map does.
    pub(crate) fn in_client_order(
        &mut self,
        mut owners: Vec<usize>,
        is_spread: bool,
    ) -> Vec<usize> {
        if is_spread {
            self.random.shuffle(&mut owners);
            // A node that is cut off then collects one abandoned attempt after the other.
            let share = self.plan.tuning.calls_to_struck_node;
            let struck = self.struck_node().filter(|_| self.chance(share));
            owners.sort_by_key(|&owner| Some(owner) != struck);
        }
        if owners.is_empty() {
            owners.push(0);
        }
        owners
    }
}
