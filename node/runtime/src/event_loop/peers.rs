//! The requests of peers about the cluster, and their replies to those of this node.

use bytes::Bytes;

use super::state::EventLoop;
use crate::net::{Caller, NodeReply, NodeRequest, send_reply};
use crate::shard::Update;
use protocol::cluster::{ClusterRefusal, ClusterReply, ClusterRequest};
use protocol::messages::codec::MessageError;
use ring::NodeId;
use transport::ReplyTo;

impl EventLoop {
    /// Handles a request that does not concern a vnode.
    pub(super) fn handle_peer(
        &mut self,
        from: NodeId,
        request: Result<NodeRequest, MessageError>,
        reply: ReplyTo,
    ) {
        match request {
            Ok(NodeRequest::Cluster(request)) => {
                if let ClusterRequest::Hello(hello) = &request {
                    let (peer, instance) = (from, hello.instance);
                    self.handler.peers.handle_hello(peer, instance);
                    self.others.tell(|| Update::Hello { peer, instance });
                }
                let answer = self
                    .exchange
                    .handle_request(self.clock.now(), from, request);
                self.drain_exchange();
                self.reply_to_exchange(reply, answer);
            }
            Ok(NodeRequest::Report) => send_reply(reply, &NodeReply::Report(self.report())),
            // The request handler takes those between replicas, and the gossip inbox takes gossip.
            Ok(NodeRequest::Replica { .. } | NodeRequest::Gossip(_)) => {}
            Err(error) => {
                self.metrics.malformed_frames.inc();
                tracing::warn!(peer = %from, %error, "a peer's request was refused");
                let reason = error.to_string();
                let refusal = ClusterReply::Refused(ClusterRefusal::Unusable { reason });
                send_reply(reply, &NodeReply::Cluster(refusal));
            }
        }
    }

    /// Handles a peer's reply to a call about the cluster. `None` if there is none.
    pub(super) fn handle_reply(&mut self, caller: Caller, from: NodeId, frame: Option<Bytes>) {
        let reply = self.handler.decode_reply(from, frame);
        match caller {
            Caller::Exchange => {
                let reply = reply.and_then(NodeReply::into_cluster);
                let now = self.clock.now();
                self.exchange.handle_reply(now, from, reply);
            }
            Caller::Bucket(number) => {
                let reply = reply.and_then(NodeReply::into_cluster);
                let holds = matches!(reply, Some(ClusterReply::Joined));
                self.handle_holder(number, from, holds);
            }
            Caller::Status(number) => {
                let report = reply.and_then(NodeReply::into_report);
                self.handle_report(number, from, report);
            }
            // The request handler takes these.
            Caller::Coordinator(_) | Caller::Replica(_) | Caller::Greeting => {}
        }
    }
}
