//! The requests and replies of peers.
//!
//! Replicas exchange nothing with a peer until it has shown that it belongs to the same forming,
//! and serve none that was removed.

use std::collections::BTreeSet;

use super::report::Purpose;
use super::{Caller, Calls, Client, Effect, Inquiry, NodeReply, NodeRequest, Queued, Server};
use crate::base::messages::{PeerReply, PeerRequest, Refusal};
use crate::node::batch::Input;
use crate::service::cluster::{Admitted, ClusterRequest};
use common::time::{Moment, Time};
use ring::NodeId;

/// A shard's view of the other nodes.
#[derive(Debug, Default)]
pub(super) struct Peers {
    /// The processes whose requests the vnode managers serve.
    admitted: Admitted,
    /// The peers whose connections lead to such a process.
    confirmed: BTreeSet<NodeId>,
    /// The peers that this shard has a connection to.
    connected: BTreeSet<NodeId>,
}

/// A request of a peer as it has arrived.
#[derive(Debug)]
pub struct PeerCall<P> {
    /// Identifies the request until the reply is sent.
    pub ticket: u64,
    /// The peer.
    pub from: NodeId,
    /// The peer's run id; `None` before the peer's hello.
    pub instance: Option<u64>,
    /// The time that the peer waits counts from then.
    pub arrived: Time,
    /// The request.
    pub request: NodeRequest,
    /// The size of the encoded request.
    pub bytes: usize,
    /// Where the reply goes.
    pub reply_to: P,
}

impl Peers {
    pub(super) fn admit(&mut self, peer: NodeId, run_id: u64) {
        self.admitted.insert(peer, run_id);
    }

    fn may_call(&self, peer: NodeId) -> bool {
        self.confirmed.contains(&peer) && self.connected.contains(&peer)
    }
}

impl<C: Client, P> Server<C, P> {
    /// Handles a new connection to a peer. A seed is a peer that is not known as a member yet.
    pub fn handle_connected(&mut self, now: Moment, peer: NodeId, is_seed: bool) {
        self.peers.connected.insert(peer);
        // The hello must be the first message on a connection. The control machine sends its own.
        let is_greeted = self.with_control(|control| control.handle_connected(now, peer, is_seed));
        if is_greeted.is_none() {
            self.emit(Effect::Call {
                calls: Calls::from_iter([(peer, Caller::Greeting)]),
                request: NodeRequest::Cluster(ClusterRequest::Hello(self.here)),
            });
            self.publish_reachability(peer);
        }
    }

    /// Handles the end of the connection to a peer.
    pub fn handle_disconnected(&mut self, now: Moment, peer: NodeId) {
        if self.peers.connected.remove(&peer) {
            self.publish_reachability(peer);
            self.with_control(|control| control.handle_disconnected(now, peer));
        }
    }

    /// Handles a request of a peer. Only those between replicas may go to other shards than the
    /// first. Gossip and introductions are left to the driver.
    pub fn handle_call(&mut self, now: Moment, call: PeerCall<P>) {
        let PeerCall {
            ticket,
            from,
            reply_to,
            ..
        } = call;
        self.coordinator.handle_heard(now.time);
        match call.request {
            NodeRequest::Replica { .. } if !self.serves(from, call.instance) => {
                self.emit(Effect::Reply {
                    to: reply_to,
                    reply: NodeReply::Replica(PeerReply::Refused(Refusal::NotOwner)),
                });
            }
            NodeRequest::Replica { left, request } => {
                self.refresh_verdicts(now);
                self.requests.insert(ticket, reply_to);
                let until = call.arrived.after(left);
                if let PeerRequest::CompareKeys(request) = request {
                    return self.compare_keys(now.time, ticket, request, until);
                }
                let input = Input::Request {
                    from,
                    call: ticket,
                    request,
                    until,
                };
                self.submit_request(now, input, call.bytes);
            }
            // The control machine answers a removed node too, but only to tell it so.
            NodeRequest::Cluster(request) => {
                if let Some(plane) = &mut self.control_plane {
                    plane.begin_request(now, ticket, from, request, reply_to);
                }
            }
            NodeRequest::Report if !self.is_removed(from) => {
                self.emit(Effect::Measure(Inquiry(Purpose::Report(reply_to))));
            }
            NodeRequest::Report | NodeRequest::Gossip(_) | NodeRequest::Introduce => {}
        }
    }

    /// Handles the reply to a call, and its size. `None` if there is no reply.
    pub fn handle_reply(
        &mut self,
        now: Moment,
        (from, caller): (NodeId, Caller),
        reply: Option<NodeReply>,
        bytes: usize,
    ) {
        if reply.is_some() {
            self.coordinator.handle_heard(now.time);
        }
        match caller {
            Caller::Coordinator(call) => {
                let reply = reply.and_then(NodeReply::into_replica);
                // A clock without rows does not tell how much the read will take.
                if let Some(PeerReply::Rows(rows)) = &reply
                    && !rows.rows.is_empty()
                    && let Some(ticket) = self.coordinator.operation_of(call)
                {
                    self.count_memory(ticket, rows);
                }
                self.coordinator.handle_reply(now, call, reply);
            }
            Caller::Replica(tag) => {
                let reply = reply.and_then(NodeReply::into_replica);
                self.note_verdict(now.time, from, reply.as_ref());
                let input = Input::Reply { from, tag, reply };
                self.emit(Effect::Submit(Queued { input, bytes }));
            }
            Caller::Control(call) => {
                let reply = reply.and_then(NodeReply::into_cluster);
                self.with_control(|control| control.handle_reply(now, call, from, reply));
            }
            Caller::Survey(number) => {
                let report = reply.and_then(NodeReply::into_report);
                self.with_control(|control| control.handle_report(now, number, from, report));
            }
            Caller::Verdict => {
                let reply = reply.and_then(NodeReply::into_replica);
                self.note_verdict(now.time, from, reply.as_ref());
            }
            Caller::Greeting => {}
        }
    }

    /// Returns whether a peer was removed for good, which it may not know yet.
    pub fn is_removed(&self, peer: NodeId) -> bool {
        self.ring().is_some_and(|ring| ring.is_removed(peer))
    }

    /// Returns the peers that the vnode managers can call.
    pub fn callable_peers(&self) -> impl Iterator<Item = NodeId> {
        let Peers {
            confirmed,
            connected,
            ..
        } = &self.peers;
        confirmed.intersection(connected).copied()
    }

    /// Sends a request to the vnode managers of some peers. The calls to all others fail at once.
    pub(super) fn call_replicas(
        &mut self,
        now: Moment,
        all: impl IntoIterator<Item = (NodeId, Caller)>,
        mut request: PeerRequest,
        until: Time,
    ) {
        let mut calls = Calls::new();
        for call in all {
            if self.peers.may_call(call.0) {
                calls.push(call);
            } else {
                self.handle_reply(now, call, None, 0);
            }
        }
        if !calls.is_empty() {
            if self.sends_compact {
                request.make_compact();
            }
            let left = until.since(now.time);
            let request = NodeRequest::Replica { left, request };
            self.emit(Effect::Call { calls, request });
        }
    }

    /// Records whether the connections to a peer lead to an admitted process.
    pub(super) fn confirm(&mut self, peer: NodeId, is_confirmed: bool) {
        if is_confirmed {
            self.peers.confirmed.insert(peer);
        } else {
            self.peers.confirmed.remove(&peer);
        }
        self.publish_reachability(peer);
    }

    fn serves(&self, peer: NodeId, run_id: Option<u64>) -> bool {
        let is_admitted = |run_id| self.peers.admitted.contains(peer, run_id);
        run_id.is_some_and(is_admitted) && !self.is_removed(peer)
    }

    fn publish_reachability(&mut self, peer: NodeId) {
        self.coordinator
            .handle_reachable(peer, self.peers.may_call(peer));
    }
}
