//! Clients that compete for one lease. The machines of the client library decide when they ask, and
//! until when they rely on an answer. Their clocks are as slow as the guarantee allows.

use std::collections::BTreeMap;
use std::time::Duration;

use super::calls::CallEnd;
use super::features::Feature;
use super::queue::{Instant, SECOND};
use super::requests::{Caller, milliseconds};
use super::simulation::Simulation;
use wire::{
    Key, LeaseAction, LeaseTenure, LeaseTurn, LeaseWaiter, OperationId, Request, Response,
    StrongAction, StrongRequest,
};

/// The name of the bucket.
pub(super) const BUCKET: &str = "leases";
/// Short enough that leases expire and change hands within a run: a silent holder rests for up to 4
/// s. Much less would let slow links expire most leases before a renewal.
pub(super) const TTL: Duration = Duration::from_secs(2);
const CONTENDERS: usize = 3;

/// Tracks acquisitions, to detect an attempt that takes the lease after its own release.
#[derive(Debug, Default)]
pub(crate) struct Acquisitions {
    by_ticket: BTreeMap<u64, u64>,
    /// When the release of each acquisition was answered.
    released: BTreeMap<u64, Instant>,
}

/// A client of the lease.
#[derive(Debug, Default)]
pub(crate) struct Contender {
    /// The number of the contender's acquisition.
    acquisition: u64,
    state: ContenderState,
}

#[derive(Debug, Default)]
enum ContenderState {
    #[default]
    Idle,
    Waiting(LeaseWaiter),
    Holding(LeaseTenure),
    Releasing,
}

impl Simulation {
    pub(crate) fn start_contenders(&mut self) {
        let count = CONTENDERS * usize::from(self.plan.has(Feature::Leases));
        self.contenders.resize_with(count, Contender::default);
        (0..count).for_each(|client| self.wake_after(Caller::Lease(client), SECOND));
    }

    /// Sends the next request of a contender. When the faults end, all fall silent.
    pub(crate) fn wake_contender(&mut self, client: usize) {
        if !self.has_faults() {
            return;
        }
        if let ContenderState::Idle = self.contenders[client].state {
            let wait = Duration::from_secs(self.random.u64(..4));
            self.contenders[client] = Contender {
                acquisition: self.next_number(),
                state: ContenderState::Waiting(LeaseWaiter::new(
                    self.slow_time(),
                    TTL,
                    String::new(),
                    wait,
                )),
            };
        }
        let now = self.slow_time();
        let timeout = self.plan.call_timeout;
        let (action, timeout) = match &mut self.contenders[client].state {
            ContenderState::Waiting(waiter) => {
                let acquire = waiter.request(now);
                let wait = true_time(acquire.wait());
                (acquire, timeout + wait)
            }
            ContenderState::Holding(tenure) => {
                (LeaseAction::Renew, true_time(tenure.begin_renewal(now)))
            }
            ContenderState::Idle | ContenderState::Releasing => (LeaseAction::Release, timeout),
        };
        let request = lease_request(self.contenders[client].acquisition, action, timeout);
        let nodes = self.in_client_order((0..self.nodes.len()).collect(), true);
        self.call_within(Caller::Lease(client), request, &nodes, timeout);
    }

    pub(super) fn note_acquisition_of(&mut self, ticket: u64, client: usize) {
        let acquisition = self.contenders[client].acquisition;
        self.acquisitions.by_ticket.insert(ticket, acquisition);
    }

    /// Checks a node's answer to an attempt that it has accepted at `began`. The attempt's client
    /// may have stopped waiting.
    pub(super) fn observe_lease_answer(
        &mut self,
        ticket: u64,
        began: Instant,
        response: &Response,
    ) {
        let acquisition = self.acquisitions.by_ticket.remove(&ticket);
        let released = acquisition.and_then(|number| self.acquisitions.released.get(&number));
        if released.is_some_and(|&at| at < began) {
            self.coverage.count("an attempt arrived after its release");
            if matches!(response, Response::Strong(lease) if lease.own_token().is_some()) {
                let what = format!("attempt {ticket} has taken the lease after its release");
                self.ledger.violate("leases", what);
            }
        }
    }

    /// Handles the end of a contender's call.
    pub(crate) fn end_lease_call(&mut self, client: usize, end: CallEnd) {
        let now = self.slow_time();
        let answer = match end.into_response() {
            Some(Response::Strong(response)) => Some(response.own_token()),
            _ => None,
        };
        let state = std::mem::take(&mut self.contenders[client].state);
        let (state, pause) = match (state, answer) {
            (ContenderState::Waiting(mut waiter), Some(token)) => {
                match waiter.handle_answer(now, token) {
                    LeaseTurn::Held(tenure) => {
                        self.coverage.count("a lease was acquired");
                        self.hold(client, tenure)
                    }
                    LeaseTurn::Waiting => (ContenderState::Waiting(waiter), 0),
                    LeaseTurn::GivenUp => (ContenderState::Releasing, 0),
                }
            }
            (ContenderState::Holding(mut tenure), answer) => {
                match answer {
                    Some(token) => tenure.handle_answer(now, token),
                    None => tenure.handle_failure(true),
                }
                let is_renewed = answer.is_some() && tenure.time_left(now).is_some();
                self.coverage.add("a lease was renewed", is_renewed.into());
                self.hold(client, tenure)
            }
            (ContenderState::Waiting(mut waiter), None) => match waiter.handle_failure(now) {
                Some(pause) => (ContenderState::Waiting(waiter), true_time(pause)),
                None => (ContenderState::Releasing, 0),
            },
            (ContenderState::Idle | ContenderState::Releasing, answer) => {
                let release = (self.contenders[client].acquisition, self.queue.now());
                self.acquisitions.released.extend(answer.map(|_| release));
                (ContenderState::Idle, self.up_to(SECOND))
            }
        };
        self.contenders[client].state = state;
        self.wake_after(Caller::Lease(client), pause);
    }

    /// Records until when a holder relies on its lease. The holder then renews the lease, releases
    /// it, or falls silent.
    fn hold(&mut self, client: usize, tenure: LeaseTenure) -> (ContenderState, Instant) {
        let now = self.slow_time();
        let acquisition = self.contenders[client].acquisition;
        let releases = self.chance(0.25);
        let left = tenure.time_left(now).filter(|_| !releases);
        let from = self.client_time();
        let left = left.map_or(0, true_time);
        let time = from..from + Duration::from_micros(left);
        let token = tenure.fencing_token();
        self.ledger.history.hold(acquisition, token, time);
        match tenure.next_renewal(now).filter(|_| !releases) {
            Some(_) if self.chance(0.2) => {
                self.coverage.count("the holder of a lease fell silent");
                (ContenderState::Idle, self.up_to(4 * SECOND))
            }
            Some(pause) => (ContenderState::Holding(tenure), true_time(pause)),
            None => (ContenderState::Releasing, 0),
        }
    }

    /// Reads the steady clock of a contender.
    fn slow_time(&self) -> Duration {
        self.client_time() * 98 / 100
    }
}

/// Returns how long a time on the clock of a contender really takes.
fn true_time(time: Duration) -> Instant {
    u64::try_from(time.as_micros() * 100 / 98).unwrap_or(u64::MAX)
}

/// Returns a request about the lease.
pub(crate) fn lease_request(acquisition: u64, action: LeaseAction, timeout: Instant) -> Request {
    Request::Strong(StrongRequest {
        bucket: BUCKET.to_owned(),
        key: key(),
        action: StrongAction::Lease(action),
        operation: OperationId {
            client: (3, 0),
            sequence: acquisition,
        },
        age_ms: 0,
        timeout_ms: milliseconds(timeout),
    })
}

/// Returns the name of the lease.
pub(super) fn key() -> Key {
    Key::new("lock", "")
}
