//! The network of the model. It loses, duplicates, reorders and cuts.

use crate::bounded_counters::run::CounterRun;
use protocol::messages::{PeerReply, PeerRequest};
use protocol::time::Time;
use protocol::vnode_manager::Input;

/// The origin of a call.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Tag {
    /// The replica of a node, with its own id of the call.
    Own(u64),
    /// The coordinator, which replicates an operation of a client.
    Client(usize),
}

/// A message in transit. It may arrive after the process that sent it has ended, except for clock
/// comparisons: a peer that receives one of an earlier process after one of its successor would
/// confuse the two.
#[derive(Debug, Clone)]
pub(crate) enum CounterMessage {
    Call(Route, Tag, Box<PeerRequest>),
    Reply(Route, Tag, Box<PeerReply>),
}

/// The nodes of a call, and the incarnation of the caller.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Route {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) incarnation: u64,
}

impl CounterRun {
    pub(crate) fn deliver(&mut self) {
        if self.network.is_empty() {
            return;
        }
        let index = self.rng.usize(..self.network.len());
        let message = self.network.swap_remove(index);
        if self.rng.u32(..100) < 5 {
            self.network.push(message.clone());
        }
        self.deliver_to_node(message);
    }

    /// Delivers all messages, and those that they cause, without any time passing.
    pub(crate) fn deliver_all(&mut self) {
        while !self.network.is_empty() {
            let message = self.network.swap_remove(0);
            self.deliver_to_node(message);
        }
    }

    fn deliver_to_node(&mut self, message: CounterMessage) {
        match message {
            CounterMessage::Call(route, tag, request) => {
                let is_over = self.nodes[route.from].incarnation != route.incarnation;
                if self.is_cut(route) || (is_over && matches!(*request, PeerRequest::Compare(_))) {
                    return;
                }
                let call = self.next_id();
                self.calls.insert(call, (route, tag));
                let request = Input::Request {
                    from: self.nodes[route.from].id,
                    call,
                    request: *request,
                    until: Time::NEVER,
                };
                self.handle(route.to, request);
            }
            CounterMessage::Reply(route, tag, reply) => {
                if self.is_cut(route) || self.nodes[route.from].incarnation != route.incarnation {
                    return;
                }
                match tag {
                    Tag::Own(tag) => {
                        let from = self.nodes[route.to].id;
                        let reply = Some(*reply);
                        self.handle(route.from, Input::Reply { from, tag, reply });
                    }
                    Tag::Client(operation) if *reply == PeerReply::Acked => {
                        self.oracle.acknowledged(operation);
                    }
                    Tag::Client(_) => {}
                }
            }
        }
    }

    pub(crate) fn post(&mut self, message: CounterMessage) {
        if self.rng.f64() >= self.loss {
            self.network.push(message);
        }
    }

    fn is_cut(&self, route: Route) -> bool {
        let (node, until) = self.cut;
        self.now_ms < until && (route.from == node || route.to == node)
    }

    pub(crate) fn route(&self, from: usize, to: usize) -> Route {
        let incarnation = self.nodes[from].incarnation;
        Route {
            from,
            to,
            incarnation,
        }
    }
}
