//! The calls of one node to another, from the effect that makes them to their reply.

use super::SimMessage;
use crate::sim::control::Body;
use crate::sim::simulation::{SimEvent, Simulation};
use protocol::cluster::ClusterRequest;
use protocol::messages::PeerRequest;
use protocol::server::{Caller, NodeReply, NodeRequest, PeerCall};
use ring::NodeId;
use ring::gossip::Delivery;

/// A call that has not been answered.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Call {
    from: usize,
    incarnation: u32,
    pub(crate) to: usize,
    caller: Caller,
}

/// A peer that waits for a reply.
#[derive(Debug)]
pub(crate) struct SimPeer {
    node: usize,
    run_id: u64,
    /// The id of the call. It is unique in the run, so it also serves as the ticket.
    call: u64,
    /// The peer's request to the control machine, if any.
    asked: Option<Box<ClusterRequest>>,
}

impl SimPeer {
    pub(crate) fn new(node: usize, run_id: u64, call: u64, request: &NodeRequest) -> Self {
        let asked = match request {
            NodeRequest::Cluster(request) => Some(Box::new(request.clone())),
            _ => None,
        };
        Self {
            node,
            run_id,
            call,
            asked,
        }
    }
}

impl Simulation {
    pub(crate) fn start_call(
        &mut self,
        from: usize,
        to: NodeId,
        caller: Caller,
        request: NodeRequest,
    ) {
        let call = self.next_number();
        let to = self.index_of(to);
        let incarnation = self.nodes[from].incarnation;
        let open = Call {
            from,
            incarnation,
            to,
            caller,
        };
        self.calls.insert(call, open);
        if !self.has_connection(from, to) {
            return self.queue.after(0, SimEvent::CallFails { call });
        }
        self.queue
            .after(self.plan.call_timeout, SimEvent::CallFails { call });
        let NodeRequest::Replica { left, request } = request else {
            return self.send_control(from, to, Body::Request(call, request), Delivery::Stream);
        };
        if let PeerRequest::Repair { .. } = request {
            self.coverage.count("a read started a repair");
        }
        let message = SimMessage::Request {
            from,
            run_id: self.stack(from).map_or(0, |stack| stack.run_id),
            to,
            call,
            request,
            left: u64::try_from(left.as_micros()).unwrap_or(u64::MAX),
        };
        self.send(from, to, message);
    }

    /// Hands the request of a peer to the server of a node.
    pub(crate) fn handle_call(&mut self, node: usize, peer: SimPeer, request: NodeRequest) {
        let from = self.nodes[peer.node].id;
        let is_refused = matches!(request, NodeRequest::Replica { .. })
            && (self.stack(node)).is_some_and(|stack| stack.server.is_removed(from));
        self.coverage
            .add("a removed node was refused", is_refused.into());
        self.drive(node, |stack, now| {
            let call = PeerCall {
                ticket: peer.call,
                from,
                instance: Some(peer.run_id),
                arrived: now.time,
                request,
                bytes: 0,
                reply_to: peer,
            };
            stack.server.handle_call(now, call);
        });
    }

    pub(crate) fn send_reply(&mut self, from: usize, peer: SimPeer, reply: NodeReply) {
        let SimPeer { node: to, call, .. } = peer;
        if let (NodeReply::Cluster(reply), Some(request)) = (&reply, &peer.asked) {
            self.observe_reply(from, request, reply);
        }
        let NodeReply::Replica(reply) = reply else {
            return self.send_control(from, to, Body::Reply(call, reply), Delivery::Stream);
        };
        self.promise_answer(from, call, &reply);
        let message = SimMessage::Reply {
            from,
            to,
            call,
            reply,
        };
        self.send(from, to, message);
    }

    /// Ends a call that has no reply, as soon as its node is not paused.
    pub(crate) fn fail_call(&mut self, call: u64) {
        let paused_until = self
            .calls
            .get(&call)
            .map(|open| self.nodes[open.from].paused_until);
        match paused_until.filter(|&until| until > self.queue.now()) {
            Some(until) => self.queue.at(until, SimEvent::CallFails { call }),
            None => self.end_call(call, None),
        }
    }

    /// Ends a call, unless it has ended before.
    pub(crate) fn end_call(&mut self, call: u64, reply: Option<NodeReply>) {
        if let Some(open) = self.calls.remove(&call)
            && self.nodes[open.from].incarnation == open.incarnation
        {
            let call = (self.nodes[open.to].id, open.caller);
            self.drive(open.from, |stack, now| {
                stack.server.handle_reply(now, call, reply, 0);
            });
        }
    }
}
