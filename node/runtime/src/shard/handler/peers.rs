//! The requests and replies of peers on their way to the server and back, with their metrics.

use std::net::SocketAddr;

use super::RequestHandler;
use crate::audit::{Attempt, Audit};
use crate::net::{Caller, NetEvent, NodeReply, NodeRequest, encode_reply, send_reply};
use protocol::access::Lack;
use protocol::cluster::{ClusterRefusal, ClusterReply, ClusterRequest};
use protocol::messages::{PeerReply, PeerRequest};
use protocol::server::{Calls, PeerCall};
use protocol::time::Time;
use ring::NodeId;
use transport::{ReplyTo, Role};
use wire::trace::TraceParent;

/// Where the reply to a peer's request goes.
#[derive(Debug)]
pub(crate) struct PeerReplyTo {
    ticket: u64,
    peer: NodeId,
    reply: ReplyTo,
    /// For `starling init`: the node whose certificate it has, and its address.
    init: Option<Box<(NodeId, SocketAddr)>>,
}

impl RequestHandler {
    /// Handles the request of a peer, and ignores any other event.
    pub(crate) fn handle_peer(&mut self, event: NetEvent) {
        let NetEvent::Peer {
            from,
            instance,
            address,
            arrived,
            request,
            parent,
            bytes,
            reply,
        } = event
        else {
            return;
        };
        if self.server.is_removed(from) {
            self.audit
                .log_exclusion(&Role::Node(from), address, &Lack::Membership);
        }
        let request = match request {
            Ok(request) => request,
            Err(error) => {
                self.metrics.malformed_frames.inc();
                tracing::warn!(peer = %from, %error, "a peer's request was refused");
                let reason = error.to_string();
                let refusal = ClusterReply::Refused(ClusterRefusal::Unusable { reason });
                return send_reply(reply, &NodeReply::Cluster(refusal));
            }
        };
        let ticket = self.state.next_ticket();
        let mut init = None;
        match (&request, parent) {
            (NodeRequest::Replica { request, .. }, Some(parent)) => {
                self.tracer.begin_serving(ticket, *parent, request, arrived);
            }
            (NodeRequest::Cluster(ClusterRequest::Init(plan)), _) if !plan.members.is_empty() => {
                init = Some(Box::new((from, address)));
            }
            _ => {}
        }
        let call = PeerCall {
            ticket,
            from,
            instance,
            arrived,
            request,
            bytes,
            reply_to: PeerReplyTo {
                ticket,
                peer: from,
                reply,
                init,
            },
        };
        self.server.handle_call(self.clock.now(), call);
    }

    pub(super) fn reply(&mut self, now: Time, to: PeerReplyTo, reply: &NodeReply) {
        match (reply, to.init.as_deref()) {
            (NodeReply::Replica(reply), _) => self.trace_answer(to.ticket, reply),
            (NodeReply::Cluster(reply), Some(&(node, from))) => log_init(node, from, reply),
            _ => {}
        }
        let Some(mut frame) = encode_reply(reply) else {
            return;
        };
        if let NodeReply::Replica(PeerReply::Rows(_)) = reply {
            frame = self.server.count_rows_for(now, to.peer, frame);
        }
        to.reply.send(frame);
    }

    /// Sends a request to some peers. It is encoded once for all of them.
    pub(super) fn call(
        &mut self,
        now: Time,
        calls: Calls,
        request: &NodeRequest,
        mut parent: Option<TraceParent>,
    ) {
        if let NodeRequest::Replica { request, .. } = request {
            for &(peer, caller) in &calls {
                match (request, caller) {
                    (PeerRequest::Repair { .. }, _) => _ = self.metrics.repairs.inc(),
                    (PeerRequest::Pull(_) | PeerRequest::PullKey(_), Caller::Replica(_)) => {
                        self.metrics.pulls.inc();
                    }
                    _ => {}
                }
                if let Some(ticket) = self.operation_of(caller) {
                    parent = self.trace_begin(now, ticket, Some(peer)).or(parent);
                }
            }
        }
        self.peers.call_in_trace(parent, request, calls);
    }

    /// Handles the reply to a call of this node. `None` if there is none.
    pub(super) fn handle_reply(&mut self, call: (NodeId, Caller), frame: Option<&[u8]>) {
        let (from, caller) = call;
        let now = self.clock.now();
        let reply = frame.and_then(|frame| {
            let log = |error: &_| {
                self.metrics.malformed_frames.inc();
                tracing::warn!(peer = %from, %error, "a peer's reply could not be decoded");
            };
            NodeReply::decode(frame).inspect_err(log).ok()
        });
        if let Some(NodeReply::Replica(reply)) = &reply {
            self.count_rows(reply);
            if let Some(ticket) = self.operation_of(caller) {
                self.trace_end(now.time, ticket, Some(from));
            }
        }
        let bytes = frame.map_or(0, <[u8]>::len);
        self.server.handle_reply(now, call, reply, bytes);
    }

    fn operation_of(&self, caller: Caller) -> Option<u64> {
        let Caller::Coordinator(call) = caller else {
            return None;
        };
        self.server.coordinator().operation_of(call)
    }

    fn count_rows(&self, reply: &PeerReply) {
        let metrics = &self.metrics;
        match reply {
            PeerReply::Rows(rows) => metrics.bodies_left_out.inc_by(rows.left_out.len()),
            PeerReply::Pulled(pulled) => {
                metrics.rows_pulled.inc_by(pulled.bundle.rows.len() as u64)
            }
            PeerReply::Run(run) => metrics.rows_pulled.inc_by(run.rows),
            _ => return,
        };
    }
}

fn log_init(node: NodeId, from: SocketAddr, reply: &ClusterReply) {
    let attempt = Attempt {
        who: &Role::Node(node),
        key: None,
        from,
        action: "init",
        details: "",
    };
    match reply {
        ClusterReply::Refused(why) => Audit::log_action(attempt, "bad_request", &why.to_string()),
        _ => Audit::log_action(attempt, "ok", ""),
    }
}
