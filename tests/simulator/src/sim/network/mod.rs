//! Messages, and what can happen to them: loss, delay, duplication, reordering, cuts.

mod calls;

use std::time::Duration;

use super::triggers::Trigger;
use crate::sim::features::Feature;
use crate::sim::queue::{Instant, MS};
use crate::sim::simulation::{SimEvent, Simulation};
use crate::sim::summaries::{ReplySummary, RequestSummary};
use protocol::messages::{PeerReply, PeerRequest, codec};
use protocol::server::{NodeReply, NodeRequest};

pub(crate) use calls::{Call, SimPeer};

/// A message in transit.
#[derive(Debug, Clone)]
pub(crate) enum SimMessage {
    Request {
        from: usize,
        /// The sender's run id.
        run_id: u64,
        to: usize,
        call: u64,
        request: PeerRequest,
        /// How long the caller will wait for the answer.
        left: Instant,
    },
    Reply {
        from: usize,
        to: usize,
        call: u64,
        reply: PeerReply,
    },
}

impl Simulation {
    /// Sends a message from one node to another.
    fn send(&mut self, from: usize, to: usize, message: SimMessage) {
        let Some(message) = self.send_over_wire(message) else {
            return;
        };
        let is_cut = self.cuts.get(&(from, to)).is_some_and(|&cuts| cuts > 0);
        let leaks = is_cut && self.has_faults() && self.chance(self.plan.tuning.leaks);
        if (is_cut && !leaks) || self.loses_message() {
            self.coverage.count("a message was lost");
            self.trace
                .note(self.queue.now(), format_args!("n{from} to n{to}: lost"));
            let (SimMessage::Request { call, .. } | SimMessage::Reply { call, .. }) = message;
            // A broken connection ends its calls at once; lost packets let them time out.
            if self.chance(0.5) {
                let delay = self.delay();
                self.queue.after(delay, SimEvent::CallFails { call });
            }
            return;
        }
        let length = Ord::max(
            self.nodes[from].length_of_links,
            self.nodes[to].length_of_links,
        );
        self.dispatch(message, self.crossing(from, to) + length);
    }

    fn dispatch(&mut self, message: SimMessage, crossing: Instant) {
        let may_repeat = self.plan.duplicates > 0 && self.has_faults();
        if may_repeat && self.random.u64(0..1_000) < self.plan.duplicates {
            self.coverage.count("a message was delivered twice");
            // Some duplicates arrive much later.
            let delay = crossing + self.delay() * if self.chance(0.2) { 20 } else { 1 };
            self.queue
                .after(delay, SimEvent::MessageArrives(Box::new(message.clone())));
        }
        let mut delay = crossing + self.delay();
        if self.has_faults() && self.chance(self.plan.tuning.stragglers) {
            delay += self.up_to(self.plan.tuning.short_fault);
        }
        self.queue
            .after(delay, SimEvent::MessageArrives(Box::new(message)));
    }

    pub(crate) fn deliver(&mut self, message: Box<SimMessage>) {
        let now = self.queue.now();
        let (SimMessage::Request { to, .. } | SimMessage::Reply { to, .. }) = *message;
        let paused_until = self.nodes[to].paused_until;
        if paused_until > now {
            let later = SimEvent::MessageArrives(message);
            return self.queue.at(paused_until, later);
        }
        match *message {
            SimMessage::Request {
                from,
                run_id,
                to,
                call,
                request,
                left,
            } => {
                self.trace
                    .note(now, format_args!("n{from} to n{to} call {call}"));
                self.trace
                    .say(now, format_args!("    {}", RequestSummary(&request)));
                let request = self.through_codec(request, PeerRequest::decode);
                self.record_request(to, call, &request);
                self.record_deadline(to, call, left);
                let left = Duration::from_micros(left);
                let request = NodeRequest::Replica { left, request };
                self.handle_call(to, SimPeer::new(from, run_id, call, &request), request);
            }
            SimMessage::Reply {
                from,
                to,
                call,
                reply,
            } => {
                self.trace
                    .note(now, format_args!("n{from} answers n{to} call {call}"));
                self.trace
                    .say(now, format_args!("    {}", ReplySummary(&reply)));
                let reply = self.through_codec(reply, PeerReply::decode);
                if matches!(reply, PeerReply::Run(_)) {
                    let node = if self.random.bool() { from } else { to };
                    self.trigger(Trigger::Page, node);
                }
                self.end_call(call, Some(NodeReply::Replica(reply)));
            }
        }
    }

    fn through_codec<T>(
        &mut self,
        value: T,
        decode: impl Fn(&[u8]) -> Result<T, codec::MessageError>,
    ) -> T
    where
        T: serde::Serialize + PartialEq + std::fmt::Debug,
    {
        if !self.plan.has(Feature::Encoding) {
            return value;
        }
        let decoded = codec::encode(&value)
            .ok()
            .and_then(|bytes| decode(&bytes).ok());
        match decoded {
            Some(decoded) if decoded == value => decoded,
            _ => {
                let what = format!("{value:?} changes in the codec");
                self.ledger.violate("naming", what);
                value
            }
        }
    }

    pub(crate) fn loses_message(&mut self) -> bool {
        self.has_faults() && self.plan.loss > 0 && self.random.u64(0..1_000) < self.plan.loss
    }

    /// Returns a random transit time, which is short for most messages.
    pub(crate) fn delay(&mut self) -> Instant {
        let most = if self.has_faults() {
            self.plan.delay
        } else {
            2 * MS
        };
        let most = if self.chance(0.7) { most / 8 } else { most };
        MS / 5 + self.up_to(most)
    }
}
