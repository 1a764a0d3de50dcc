//! Messages between this node's replica, the coordinator and the replicas of peers.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;

use super::RequestHandler;
use crate::commit::Queued;
use crate::net::{Caller, NodeReply, NodeRequest, send_reply};
use protocol::access::Lack;
use protocol::messages::{KeyedRow, PeerReply, PeerRequest, RowsRead};
use protocol::replica::{Input, Output};
use protocol::time::Time;
use protocol::vnode::{Command, Target};
use ring::NodeId;
use transport::Role;
use wire::trace::TraceParent;

impl RequestHandler {
    /// Hands an input to this node's replicas.
    pub(crate) fn submit(&mut self, input: Input) {
        if let Input::Read { ticket, .. }
        | Input::Write { ticket, .. }
        | Input::Hold { ticket, .. }
        | Input::Strong { ticket, .. } = &input
        {
            self.trace_begin(*ticket, None);
        }
        let bytes = match &input {
            Input::Read { .. } => return self.begin_read(input),
            Input::Write { command, .. } => {
                let bytes = size(command);
                return self.queue_with_rows(Queued { input, bytes });
            }
            Input::Strong { command, .. } => {
                let bytes = command.size() + Queued::SMALL;
                return self.queue_with_rows(Queued { input, bytes });
            }
            Input::Repair { .. } => {
                self.metrics.repairs.inc();
                Queued::SMALL
            }
            _ => Queued::SMALL,
        };
        self.queue(Queued { input, bytes });
    }

    /// Handles the outputs of a shard's replica.
    pub(super) fn handle_outputs(&mut self, shard: usize, outputs: Vec<Output>) {
        for output in outputs {
            if let Some(output) = self.state.dispatcher.collect(shard, output) {
                self.handle_output(output);
            }
        }
    }

    /// Handles an output that is combined from all shards.
    pub(super) fn handle_output(&mut self, output: Output) {
        if let Output::RowsRead {
            ticket,
            result: Ok(rows),
        } = &output
        {
            self.count_memory(*ticket, rows);
        }
        match output {
            Output::Written { ticket, .. }
            | Output::RowsRead { ticket, .. }
            | Output::Unheard { ticket, .. }
            | Output::Held { ticket, .. }
            | Output::Decided { ticket, .. } => {
                self.trace_end(ticket, None);
                self.coordinator.handle_output(self.clock.now(), output);
            }
            Output::Behind { .. } | Output::Polled { .. } => {
                self.coordinator.handle_output(self.clock.now(), output);
            }
            Output::Archives {
                vnode,
                ref archives,
            } => {
                self.api.set_archives(vnode, Arc::clone(archives));
                self.coordinator.handle_output(self.clock.now(), output);
            }
            Output::PhaseDone(phase) => self.state.done_phase = Some(phase),
            Output::Answer { to: _, call, reply } => {
                self.trace_answer(call, &reply);
                if let Some(to) = self.state.requests.remove(&call) {
                    send_reply(to, &NodeReply::Replica(reply));
                }
            }
            Output::Call {
                to,
                tag,
                request,
                until,
            } => {
                if let PeerRequest::Pull(_) | PeerRequest::PullKey(_) = request {
                    self.metrics.pulls.inc();
                }
                let left = until.since(self.clock.time());
                let request = NodeRequest::Replica { left, request };
                self.peers.call(&request, [(to, Caller::Replica(tag))]);
            }
        }
    }

    /// Sends a request of the coordinator to some peers. It is encoded once for all of them.
    pub(super) fn call_replicas(
        &mut self,
        calls: &[(NodeId, u64)],
        request: PeerRequest,
        until: Time,
        mut parent: Option<TraceParent>,
    ) {
        for &(peer, call) in calls {
            if let PeerRequest::Repair { .. } = request {
                self.metrics.repairs.inc();
            }
            if let Some(ticket) = self.coordinator.operation_of(call) {
                parent = self.trace_begin(ticket, Some(peer)).or(parent);
            }
        }
        let left = until.since(self.clock.time());
        let request = NodeRequest::Replica { left, request };
        let calls = calls.iter();
        let calls = calls.map(|&(peer, call)| (peer, Caller::Coordinator(call)));
        self.peers
            .call_in_trace(parent.filter(|_| self.tracer.propagates), &request, calls);
    }

    /// Handles the reply to a call of this node's coordinator or replicas. `None` if there is none.
    pub(super) fn handle_reply(&mut self, caller: Caller, from: NodeId, frame: Option<Bytes>) {
        let bytes = frame.as_ref().map_or(0, Bytes::len);
        let reply = self.decode_reply(from, frame);
        match caller {
            Caller::Coordinator(call) => {
                let ticket = self.coordinator.operation_of(call);
                if let Some(ticket) = ticket.filter(|_| reply.is_some()) {
                    self.trace_end(ticket, Some(from));
                }
                let reply = reply.and_then(NodeReply::into_replica);
                if let Some(PeerReply::Rows(rows)) = &reply {
                    let versions = rows.left_out.len();
                    self.metrics.bodies_left_out.inc_by(versions);
                    if let Some(ticket) = ticket {
                        self.count_memory(ticket, rows);
                    }
                }
                let now = self.clock.now();
                self.coordinator.handle_reply(now, call, reply);
            }
            Caller::Replica(tag) => {
                let reply = reply.and_then(NodeReply::into_replica);
                self.count_rows(reply.as_ref());
                let input = Input::Reply { from, tag, reply };
                self.queue(Queued { input, bytes });
            }
            Caller::Control(_) | Caller::Survey(_) | Caller::Greeting => {}
        }
    }

    /// Decodes the reply of a peer. `None` if there is none.
    pub(crate) fn decode_reply(&self, from: NodeId, frame: Option<Bytes>) -> Option<NodeReply> {
        match NodeReply::decode(&frame?) {
            Ok(reply) => Some(reply),
            Err(error) => {
                self.metrics.malformed_frames.inc();
                tracing::warn!(peer = %from, %error, "a peer's reply could not be decoded");
                None
            }
        }
    }

    /// Returns whether a peer was removed for good, which it may not know yet. If so, the refusal
    /// of its request is logged.
    pub(crate) fn refuses_as_removed(&self, peer: NodeId, address: SocketAddr) -> bool {
        let ring = self.state.ring.as_ref();
        let is_removed = ring.is_some_and(|ring| ring.is_removed(peer));
        if is_removed {
            let audit = &self.accounting.audit;
            audit.log_exclusion(&Role::Node(peer), address, &Lack::Membership);
        }
        is_removed
    }

    /// Handles a request of another replica, which waits for the answer until `until`.
    pub(super) fn handle_request(
        &mut self,
        from: NodeId,
        call: u64,
        until: Time,
        request: PeerRequest,
        bytes: usize,
    ) {
        let input = Input::Request {
            from,
            call,
            request,
            until,
        };
        if input.as_read().is_some() {
            return self.begin_read(input);
        }
        if let Input::Request {
            request: PeerRequest::Sync(_),
            ..
        } = input
        {
            // A page is smaller while clients use this node.
            if let Some(served) = self.state.served.take() {
                self.queue(Queued::small(Input::Served(served)));
            }
        }
        self.queue_with_rows(Queued { input, bytes });
    }

    /// Counts the rows that the coordinator keeps until a read ends.
    fn count_memory(&mut self, ticket: u64, read: &RowsRead) {
        let bytes = read.rows.iter().map(KeyedRow::size).sum();
        let is_whole = read.left_out.is_empty() && !read.catching_up;
        self.state.read_memory.handle_rows(ticket, bytes, is_whole);
    }

    fn count_rows(&self, reply: Option<&PeerReply>) {
        let rows = match reply {
            Some(PeerReply::Pulled(pulled)) => pulled.bundle.rows.len(),
            Some(PeerReply::Page(page)) => page.bundle.rows.len(),
            Some(
                PeerReply::Acked
                | PeerReply::Rows(_)
                | PeerReply::Differences(_)
                | PeerReply::Examined(_)
                | PeerReply::Strong(_)
                | PeerReply::Surveyed(_)
                | PeerReply::Journal(_)
                | PeerReply::Relayed(_)
                | PeerReply::Refused(_),
            )
            | None => return,
        };
        self.metrics
            .rows_pulled
            .inc_by(u64::try_from(rows).unwrap_or(u64::MAX));
    }
}

/// Returns the approximate number of bytes in a command.
fn size(command: &Command) -> usize {
    let targets = command.targets.iter();
    targets.map(Target::size).sum::<usize>() + Queued::SMALL
}
