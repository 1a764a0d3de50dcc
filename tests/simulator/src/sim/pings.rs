//! Drives the [`Liveness`](wire::call::Liveness) of each simulated client: its pings, the refusals
//! of closed ports, and the polls that leave a silent node. Also answers the knocks of nodes.

use std::time::Duration;

use super::calls::CallEvent;
use super::queue::{Instant, MS};
use super::requests::Caller;
use super::simulation::{Simulation, Step};
use ring::NodeId;
use wire::KnockResult;
use wire::call::{LONGEST_QUIET, Link, LinkState};

/// A step of one ping.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PingEvent {
    caller: Caller,
    /// The number of the caller's client.
    client: u64,
    node: usize,
    step: PingStep,
}

#[derive(Debug, Clone, Copy)]
enum PingStep {
    /// The poll with this ticket has waited long enough for a ping.
    IsDue(u64),
    Arrives,
    IsAnswered,
    IsRefused,
    /// The timer of a ping that fails at this time expires.
    TimesOut(Duration),
}

/// The poll that a caller waits for.
#[derive(Debug)]
pub(crate) struct OpenPoll {
    ticket: u64,
    node: NodeId,
    owners: Vec<NodeId>,
    begun: Duration,
}

impl Simulation {
    /// Sends the pings that the client of a caller asks for, and tells the caller any news.
    pub(super) fn drive_liveness(&mut self, caller: Caller) {
        let now = self.client_time();
        while let Some(node) = self.client_of(caller).ranking.liveness.poll_ping() {
            let ping = self.ping_event(caller, node, PingStep::TimesOut(now + PING_TIMEOUT));
            self.schedule_ping(now, ping, ping.step);
            self.transmit_ping(ping, PingStep::Arrives);
        }
        if self.client_of(caller).ranking.liveness.take_news() {
            self.schedule_call(now, CallEvent::News(caller));
        }
    }

    pub(super) fn continue_ping(&mut self, ping: PingEvent) {
        let (now, caller) = (self.client_time(), ping.caller);
        if self.client_of(caller).number != ping.client {
            return;
        }
        let here = &self.nodes[ping.node];
        let node = here.id;
        let paused_until = Duration::from_micros(here.paused_until);
        let is_running = here.process.is_some();
        match ping.step {
            PingStep::IsDue(ticket) if self.waiting.contains_key(&ticket) => {
                self.client_of(caller).ranking.liveness.ping(node);
                self.schedule_ping(now + LONGEST_QUIET, ping, ping.step);
            }
            PingStep::Arrives if is_running && now < paused_until => {
                self.schedule_ping(paused_until, ping, ping.step);
            }
            PingStep::Arrives if is_running => self.transmit_ping(ping, PingStep::IsAnswered),
            PingStep::IsDue(_) | PingStep::Arrives => {}
            PingStep::IsAnswered => self
                .client_of(caller)
                .ranking
                .liveness
                .handle_heard(now, node),
            PingStep::IsRefused => self.client_of(caller).ranking.liveness.handle_refused(node),
            PingStep::TimesOut(end) if now < end => self.judge_ping(ping),
            PingStep::TimesOut(_) => {
                if self
                    .client_of(caller)
                    .ranking
                    .liveness
                    .handle_ping_end(now, node)
                {
                    self.client_of(caller).ranking.handle_unreachable(node);
                    self.avoid(caller, node);
                }
            }
        }
        self.drive_liveness(caller);
    }

    /// Returns what a knock at a node finds.
    fn result_of_knock(&self, node: usize) -> KnockResult {
        let here = &self.nodes[node];
        match here.process {
            Some(_) if here.paused_until <= self.queue.now() => KnockResult::Answered,
            None if !here.is_unplugged => KnockResult::Refused,
            Some(_) | None => KnockResult::Unanswered,
        }
    }

    /// Begins a knock that a node makes for itself.
    pub(super) fn knock_for_node(&mut self, node: usize, peer: NodeId) {
        self.schedule_step(node, KNOCK, Step::EndKnock(peer));
    }

    pub(super) fn end_knock(&mut self, node: usize, peer: NodeId) {
        let result = self.result_of_knock(self.index_of(peer));
        self.drive(node, |stack, now| {
            stack.server.handle_knock(now.time, peer, result);
        });
    }

    fn judge_ping(&mut self, ping: PingEvent) {
        let here = &self.nodes[ping.node];
        let (now, node) = (self.client_time(), here.id);
        let is_down = here.process.is_none();
        let refuses = is_down && !here.is_unplugged;
        let link = Link {
            state: match is_down && here.has_said_goodbye {
                true => LinkState::AfterGoodbye,
                false => LinkState::Open,
            },
            // Slower messages then cause false alarms.
            round_trip: Duration::from_micros(2 * self.delay()),
        };
        let liveness = &mut self.client_of(ping.caller).ranking.liveness;
        if let Some(wait) = liveness.handle_ping_timeout(now, node, link) {
            self.schedule_ping(wait.until, ping, ping.step);
            if wait.checks_port && refuses {
                self.coverage.count("a closed port refused a ping");
                self.transmit_ping(ping, PingStep::IsRefused);
            }
        }
    }

    /// Lets the poll with this ticket end early if its node falls silent.
    pub(super) fn watch_poll(
        &mut self,
        caller: Caller,
        ticket: u64,
        node: usize,
        owners: &[usize],
    ) {
        if !self.client_calls.clients.contains_key(&caller) {
            let client = self.new_client();
            self.client_calls.clients.insert(caller, client);
        }
        let (begun, node) = (self.client_time(), self.nodes[node].id);
        let poll = OpenPoll {
            ticket,
            node,
            owners: owners.iter().map(|&owner| self.nodes[owner].id).collect(),
            begun,
        };
        self.client_calls.polls.insert(caller, poll);
        let ping = self.ping_event(caller, node, PingStep::IsDue(ticket));
        self.schedule_ping(begun + LONGEST_QUIET, ping, ping.step);
        self.schedule_call(begun, CallEvent::News(caller));
    }

    /// Ends the poll of a caller if another owner can take over.
    pub(super) fn check_poll(&mut self, caller: Caller) {
        let calls = &mut self.client_calls;
        let poll = calls.polls.get(&caller);
        let poll = poll.filter(|poll| self.waiting.contains_key(&poll.ticket));
        let Some((poll, client)) = poll.zip(calls.clients.get_mut(&caller)) else {
            return;
        };
        let (ticket, owners) = (poll.ticket, poll.owners.iter().copied());
        let substitute = (client.ranking.liveness).substitute(poll.node, poll.begun, owners);
        self.drive_liveness(caller);
        if substitute.is_some() {
            self.coverage.count("a poll left a silent node");
            self.end_request(ticket, None);
        }
    }

    fn ping_event(&mut self, caller: Caller, node: NodeId, step: PingStep) -> PingEvent {
        PingEvent {
            caller,
            client: self.client_of(caller).number,
            node: self.index_of(node),
            step,
        }
    }

    fn transmit_ping(&mut self, ping: PingEvent, step: PingStep) {
        let at = self.client_time() + Duration::from_micros(self.delay());
        self.schedule_ping(at, ping, step);
    }

    fn schedule_ping(&mut self, at: Duration, ping: PingEvent, step: PingStep) {
        self.schedule_call(at, CallEvent::Ping(PingEvent { step, ..ping }));
    }
}

const KNOCK: Instant = 50 * MS;
const PING_TIMEOUT: Duration = Duration::from_secs(2);
