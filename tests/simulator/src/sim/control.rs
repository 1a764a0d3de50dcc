//! The messages between control machines: the nodes learn ring and buckets by their own exchange,
//! and find out who is down by their own gossip.

use super::network::SimPeer;
use super::plan::Plan;
use super::queue::MS;
use super::regions::zone_of;
use super::server::Stack;
use super::simulation::{SimEvent, Simulation};
use protocol::cluster::{ClusterRequest, ClusterState, InitMember, InitPlan};
use protocol::server::{NodeReply, NodeRequest};
use ring::gossip::{Delivery, GossipError, GossipTransmit};
use ring::{Address, MemberName, NodeId};

/// A message between two control machines.
#[derive(Debug)]
pub(crate) struct ControlMessage {
    from: usize,
    /// The sender's run id.
    run_id: u64,
    /// Whether the sender belongs to another forming.
    is_foreign: bool,
    to: usize,
    body: Body,
}

#[derive(Debug)]
pub(crate) enum Body {
    Request(u64, NodeRequest),
    Reply(u64, NodeReply),
    Gossip(Vec<u8>),
}

impl Simulation {
    /// Tells the server of a node that a connection has begun or ended.
    pub(crate) fn set_connected(&mut self, node: usize, peer: usize, is_connected: bool) {
        let id = self.nodes[peer].id;
        self.drive(node, |stack, now| {
            if is_connected {
                stack.connected.insert(peer);
                let is_seed = stack.control().state().is_none();
                stack.server.handle_connected(now, id, is_seed);
            } else {
                stack.connected.remove(&peer);
                stack.server.handle_disconnected(now, id);
            }
        });
    }

    /// Returns whether a node has a connection to a peer.
    pub(crate) fn has_connection(&self, node: usize, peer: usize) -> bool {
        self.stack(node).is_some_and(|stack| {
            stack.connected.contains(&peer) && !stack.removed.contains(&self.nodes[peer].id)
        })
    }

    pub(crate) fn send_gossip(&mut self, node: usize, message: GossipTransmit) {
        let to = self.index_of(message.to);
        if self.has_connection(node, to) {
            self.send_control(node, to, Body::Gossip(message.bytes), message.delivery);
        }
    }

    /// Sends the plan of a new cluster from the first node to a node. Nobody awaits its reply.
    pub(crate) fn send_plan(&mut self, to: usize, plan: InitPlan) {
        let request = NodeRequest::Cluster(ClusterRequest::Init(plan));
        let body = Body::Request(self.next_number(), request);
        self.send_control(0, to, body, Delivery::Stream);
    }

    pub(crate) fn send_control(&mut self, from: usize, to: usize, body: Body, delivery: Delivery) {
        let mut delay = self.delay() + self.crossing(from, to);
        if self.loses_message() {
            // A stream usually retransmits a lost message. Otherwise its connection breaks.
            if delivery == Delivery::Datagram || self.chance(0.2) {
                return;
            }
            delay += self.up_to(300 * MS);
        }
        if self.cuts.get(&(from, to)).is_none_or(|&cuts| cuts == 0) {
            let is_foreign = self.nodes[from].is_foreign;
            let message = Box::new(ControlMessage {
                from,
                run_id: self.stack(from).map_or(0, |stack| stack.run_id),
                is_foreign,
                to,
                body,
            });
            self.queue.after(delay, SimEvent::ControlArrives(message));
        }
    }

    pub(crate) fn deliver_control(&mut self, message: Box<ControlMessage>) {
        let paused_until = self.nodes[message.to].paused_until;
        if paused_until > self.queue.now() {
            let later = SimEvent::ControlArrives(message);
            return self.queue.at(paused_until, later);
        }
        let ControlMessage {
            from,
            run_id,
            is_foreign,
            to,
            body,
        } = *message;
        // An empty node would join the first forming that it meets.
        if is_foreign && self.state_of(to).is_none() {
            return;
        }
        let sender = self.nodes[from].id;
        match body {
            Body::Request(call, request) => {
                let peer = SimPeer::new(from, run_id, call, &request);
                self.handle_call(to, peer, request);
            }
            Body::Reply(call, reply) => self.end_call(call, Some(reply)),
            Body::Gossip(bytes) => self.drive_control(to, |control, now| {
                let handled = control.handle_gossip(now, sender, run_id, &bytes);
                assert!(matches!(handled, Ok(()) | Err(GossipError::Removed { .. })));
            }),
        }
    }

    /// Returns why the nodes have not come to one agreed state without a change under way.
    pub(crate) fn is_state_at_rest(&self) -> Result<(), String> {
        self.is_removal_done()?;
        let mut first: Option<&ClusterState> = None;
        for node in (0..self.nodes.len()).filter(|&node| !self.is_removed(node)) {
            let Some(control) = self.stack(node).map(Stack::control) else {
                continue;
            };
            let Some((state, ring)) = control
                .state()
                .and_then(|state| Some((state, state.ring.as_ref()?)))
            else {
                return Err(format!("node {node} has not learnt the agreed state"));
            };
            let mark = state.members.member(self.nodes[node].id);
            let done = ring::change::Progress::done(ring.newest().id());
            // Operators on two sides of a cut may have let all nodes leave. The data then stays.
            let can_change = ring.roles().iter().any(|(_, role)| role.may_own());
            if !ring.is_single()
                || (ring.wants_change() && can_change)
                || mark.and_then(|m| m.mark()) != done.mark
            {
                let waiting = control.waiting_for();
                return Err(format!("node {node} still changes the ring: {waiting:?}"));
            }
            let first = first.get_or_insert(state);
            if (&first.ring, &first.buckets, &first.plan, &first.access)
                != (&state.ring, &state.buckets, &state.plan, &state.access)
                || (&first.decisions, first.gate) != (&state.decisions, state.gate)
            {
                return Err(format!("node {node} has another agreed state"));
            }
        }
        Ok(())
    }
}

pub(crate) fn member(plan: &Plan, node: NodeId) -> InitMember {
    InitMember {
        node,
        name: MemberName::new(format!("n{}", node.0 - 1)).expect("a valid name"),
        addresses: vec![Address::new(format!("n{}.test:7400", node.0 - 1)).expect("an address")],
        zone: zone_of(plan, node),
        weight: 100,
    }
}
