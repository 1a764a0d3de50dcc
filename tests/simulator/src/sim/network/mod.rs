//! Messages, and what can happen to them: loss, delay, duplication, reordering, cuts.

mod requests;

use crate::sim::features::Feature;
use crate::sim::queue::{Instant, MS};
use crate::sim::simulation::{SimEvent, Simulation};
use crate::sim::summaries::{ReplySummary, RequestSummary};
use protocol::coordinator::Effect;
use protocol::messages::{PeerReply, PeerRequest, codec};
use protocol::replica::{Input, Output};
use protocol::time::Time;
use ring::NodeId;

/// A message in transit.
#[derive(Debug, Clone)]
pub(crate) enum SimMessage {
    Request {
        from: usize,
        /// The process of the sender.
        instance: u64,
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

/// A call that has not been answered.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Call {
    from: usize,
    incarnation: u32,
    pub(crate) to: usize,
    caller: Caller,
}

/// Which machine of the node made a call, and its own id for the call.
#[derive(Debug, Clone, Copy)]
enum Caller {
    Coordinator(u64),
    Replica(u64),
}

impl Simulation {
    /// Carries out all pending effects of a node's coordinator.
    pub(crate) fn handle_effects(&mut self, node: usize) {
        loop {
            let process = self.nodes[node].process.as_mut();
            let Some(effect) = process.and_then(|process| process.coordinator.poll_effect()) else {
                break;
            };
            match effect {
                Effect::Repairs { .. } => {}
                Effect::Submit(input) => self.submit(node, input),
                Effect::Call {
                    calls,
                    request,
                    until,
                } => {
                    for (to, call) in calls {
                        let caller = Caller::Coordinator(call);
                        self.start_call(node, to, caller, request.clone(), until);
                    }
                }
                Effect::Finished { ticket, result } => self.finish_request(node, ticket, result),
            }
        }
        self.schedule_timeout(node);
        if self
            .stack(node)
            .is_some_and(|stack| stack.control.awaited_ring().is_some())
        {
            self.drain_control(node);
        }
    }

    fn submit(&mut self, node: usize, input: Input) {
        if let Input::Repair { .. } = input {
            self.coverage.count("a read started a repair");
        }
        if let Input::Write {
            stands_in: true, ..
        } = input
        {
            self.coverage.count("a stand-in coordinated a write");
        }
        let inline = if self.plan.has(Feature::InlineReads) {
            self.read_inline(node, &input)
        } else {
            None
        };
        match inline {
            Some(output) => self.pass_to_coordinator(node, output),
            None => self.submit_input(node, input),
        }
    }

    pub(crate) fn send_call(&mut self, node: usize, output: Output) {
        if let Output::Call {
            to,
            tag,
            request,
            until,
        } = output
        {
            self.start_call(node, to, Caller::Replica(tag), request, until);
        }
    }

    pub(crate) fn send_answer(&mut self, node: usize, output: Output) {
        if let Output::Answer { to, call, reply } = output {
            self.promise_answer(node, call, &reply);
            let to = self.index_of(to);
            self.send(
                node,
                to,
                SimMessage::Reply {
                    from: node,
                    to,
                    call,
                    reply,
                },
            );
        }
    }

    fn start_call(
        &mut self,
        from: usize,
        to: NodeId,
        caller: Caller,
        request: PeerRequest,
        until: Time,
    ) {
        let until = self.nodes[from].virtual_time(until);
        let left = until.saturating_sub(self.queue.now());
        if let PeerRequest::Repair { .. } = request {
            self.coverage.count("a read started a repair");
        }
        let stack = self
            .stack(from)
            .filter(|stack| stack.confirmed.contains(&to));
        let instance = stack.map(|stack| stack.instance);
        let call = self.next_number();
        let to = self.index_of(to);
        let incarnation = self.nodes[from].incarnation;
        self.calls.insert(
            call,
            Call {
                from,
                incarnation,
                to,
                caller,
            },
        );
        let Some(instance) = instance else {
            return self.queue.after(0, SimEvent::CallFails { call });
        };
        let timeout = self.plan.call_timeout;
        self.queue.after(timeout, SimEvent::CallFails { call });
        self.send(
            from,
            to,
            SimMessage::Request {
                from,
                instance,
                to,
                call,
                request,
                left,
            },
        );
    }

    /// Ends a call, with its reply or with `None` if it failed.
    pub(crate) fn end_call(&mut self, call: u64, reply: Option<PeerReply>) {
        let Some(Call {
            from,
            incarnation,
            to,
            caller,
        }) = self.calls.remove(&call)
        else {
            return;
        };
        if self.nodes[from].incarnation != incarnation {
            return;
        }
        let now = self.queue.now();
        let moment = self.nodes[from].moment(now);
        match caller {
            Caller::Coordinator(call) => {
                if let Some(process) = &mut self.nodes[from].process {
                    process.coordinator.handle_reply(moment, call, reply);
                }
                self.handle_effects(from);
            }
            Caller::Replica(tag) => {
                let from_peer = self.nodes[to].id;
                self.submit_input(
                    from,
                    Input::Reply {
                        from: from_peer,
                        tag,
                        reply,
                    },
                );
            }
        }
    }

    /// Sends a message from one node to another.
    fn send(&mut self, from: usize, to: usize, message: SimMessage) {
        let Some(message) = self.send_over_wire(message) else {
            return;
        };
        let is_cut = self.cuts.get(&(from, to)).is_some_and(|&cuts| cuts > 0);
        if is_cut || self.loses_message() {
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
        self.dispatch(message, self.crossing(from, to));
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
        let delay = crossing + self.delay();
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
                instance,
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
                self.handle_request((from, instance), to, call, request, left);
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
                self.end_call(call, Some(reply));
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
