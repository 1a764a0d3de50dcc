//! Decides when an operation begins. Operations wait here before they have a dot, so no other
//! operation can depend on them.
//!
//! | an operation waits | until |
//! |---|---|
//! | if it is background work, and the node has live traffic | [`BackgroundShare`] has room |
//! | if it writes, and an owner's compactions lag | its [`Flow`] is within the allowed rate |
//! | if its client has a waiting write to the same partition key | that write has begun |
//!
//! All flows are allowed the same rate, which halves with each level of lag. So the heaviest writer
//! slows down first, and a light writer never notices.

mod background;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::read_memory::Connection;
use crate::base::cost::Cost;
use crate::base::meter::Meter;
use background::BackgroundShare;
use common::time::Time;
use ring::Token;

/// The highest level of compaction lag. 0 means that compactions keep up.
pub const MAX_COMPACTION_LAG: u8 = 9;

/// The operations that wait, by their tickets, which grow in the order of arrival.
#[derive(Debug, Default)]
pub(super) struct Scheduler {
    waiting: BTreeMap<u64, Demand>,
    flows: BTreeMap<Flow, FlowState>,
    /// The partition keys of the waiting writes.
    keys: BTreeSet<(Connection, Token, u64)>,
    limits: BTreeSet<(Time, u64)>,
    background: BackgroundShare,
    decided: VecDeque<(u64, Decision)>,
    /// When a flow may be able to go on, or can be forgotten.
    review_at: Option<Time>,
}

/// Describes an operation to the scheduler.
#[derive(Debug, Clone)]
pub(super) struct Demand {
    pub(super) connection: Connection,
    pub(super) cost: Cost,
    pub(super) is_background: bool,
    /// The tokens that the operation writes.
    pub(super) tokens: Vec<Token>,
    /// The compaction lag of the slowest owner. 0 for a read.
    pub(super) lag: u8,
    /// The end of the longest wait.
    pub(super) limit: Time,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    Begin,
    Refuse,
}

/// Operations that share a queue and a rate. One connection of a gateway may carry both a bulk job
/// and small writes, so each connection has two flows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Flow {
    Cheap(Connection),
    Expensive(Connection),
    Background,
}

#[derive(Debug, Default)]
struct FlowState {
    tickets: BTreeSet<u64>,
    /// How far the writes that have begun are ahead of the allowed rate.
    meter: Meter,
}

impl Demand {
    fn flow(&self) -> Flow {
        match (self.is_background, self.cost.is_cheap()) {
            (true, _) => Flow::Background,
            (false, true) => Flow::Cheap(self.connection),
            (false, false) => Flow::Expensive(self.connection),
        }
    }

    /// Returns how long the operation takes at the rate that its flow is allowed.
    fn pace(&self) -> Duration {
        if self.lag == 0 {
            return Duration::ZERO;
        }
        let halvings = (self.lag + u8::from(self.is_background)).min(MAX_COMPACTION_LAG) - 1;
        let work = u32::try_from(self.cost.work()).unwrap_or(u32::MAX);
        Duration::from_secs(1 << halvings) * work / FASTEST_RATE
    }
}

impl Scheduler {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.decided.is_empty()
    }

    /// Queues an operation. [`Self::poll`] returns the decision, often at once.
    pub(super) fn push(&mut self, now: Time, ticket: u64, demand: Demand) {
        let flow = demand.flow();
        let keys = demand
            .tokens
            .iter()
            .map(|&token| (demand.connection, token, ticket));
        self.keys.extend(keys);
        self.limits.insert((demand.limit, ticket));
        self.flows.entry(flow).or_default().tickets.insert(ticket);
        self.waiting.insert(ticket, demand);
        self.advance(now, flow);
        // Only now, so that a full queue refuses no operation that needs no wait.
        if self.waiting.len() > MAX_WAITING {
            self.decide(now, ticket, Decision::Refuse);
        }
    }

    /// Returns the next operation whose wait is over.
    pub(super) fn poll(&mut self, now: Time) -> Option<(u64, Decision)> {
        while let Some(&(limit, ticket)) = self.limits.first()
            && limit <= now
        {
            // Live traffic alone never makes background work fail.
            let may_begin = self.waiting[&ticket].lag == 0 && !self.follows_write(ticket);
            self.decide(
                now,
                ticket,
                if may_begin {
                    Decision::Begin
                } else {
                    Decision::Refuse
                },
            );
            self.review_at = Some(now);
        }
        if self.review_at.take_if(|at| *at <= now).is_some() {
            self.flows
                .retain(|_, flow| !flow.tickets.is_empty() || flow.meter.is_in_debt(now));
            for flow in Vec::from_iter(self.flows.keys().copied()) {
                self.advance(now, flow);
            }
        }
        self.decided.pop_front()
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let limit = self.limits.first().map(|&(limit, _)| limit);
        limit.into_iter().chain(self.review_at).min()
    }

    /// Counts an operation to which background work gives way.
    pub(super) fn begin_live(&mut self, now: Time) {
        self.background.begin_live(now);
    }

    pub(super) fn gives_way(&self, ticket: u64) -> bool {
        self.background.contains(ticket)
    }

    /// Counts the end of an operation. `is_live` if [`Self::begin_live`] has counted it.
    pub(super) fn handle_end(&mut self, now: Time, ticket: u64, is_live: bool) {
        self.background.handle_end(ticket, is_live);
        if !self.waiting.is_empty() {
            self.advance(now, Flow::Background);
        }
    }

    /// Begins the first operations of a flow, until one has to wait.
    fn advance(&mut self, now: Time, flow: Flow) {
        let mut pause = FORGET_AFTER;
        while let Some(state) = self.flows.get(&flow)
            && let Some(&ticket) = state.tickets.first()
        {
            let debt = state.meter.wait(now, BURST);
            if self.waiting[&ticket].lag > 0 && !debt.is_zero() {
                pause = debt.max(REVIEW_EVERY);
                break;
            } else if self.follows_write(ticket)
                || (flow == Flow::Background && !self.background.has_room(now))
            {
                pause = REVIEW_EVERY;
                break;
            }
            self.decide(now, ticket, Decision::Begin);
        }
        self.review_at = self.review_at.into_iter().chain([now.after(pause)]).min();
    }

    /// Returns whether an earlier write of the same client to one of the same keys still waits.
    fn follows_write(&self, ticket: u64) -> bool {
        let Demand {
            connection,
            ref tokens,
            ..
        } = self.waiting[&ticket];
        tokens.iter().any(|&token| {
            let mut earlier = self
                .keys
                .range((connection, token, 0)..(connection, token, ticket));
            earlier.next().is_some()
        })
    }

    fn decide(&mut self, now: Time, ticket: u64, decision: Decision) {
        let Some(demand) = self.waiting.remove(&ticket) else {
            return;
        };
        self.limits.remove(&(demand.limit, ticket));
        for &token in &demand.tokens {
            self.keys.remove(&(demand.connection, token, ticket));
        }
        let flow = self.flows.entry(demand.flow()).or_default();
        flow.tickets.remove(&ticket);
        if decision == Decision::Begin {
            flow.meter.charge(now, demand.pace());
            if demand.is_background {
                self.background.begin(now, ticket, demand.cost);
            }
        }
        self.decided.push_back((ticket, decision));
    }
}

/// The [work](Cost::work) that a flow may begin in a second, at the first level of lag. At the
/// highest level, 250 are left.
const FASTEST_RATE: u32 = 64_000;
/// How far a flow may be ahead of its rate.
const BURST: Duration = Duration::from_millis(100);
const REVIEW_EVERY: Duration = Duration::from_millis(2);
const FORGET_AFTER: Duration = Duration::from_secs(1);
const MAX_WAITING: usize = 4_096;
