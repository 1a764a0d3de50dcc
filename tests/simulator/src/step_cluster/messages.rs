//! Carries out the effects of the servers: delivers their messages, and commits their inputs.

use std::collections::VecDeque;
use std::mem::discriminant;

use super::costs::CountedSource;
use super::{FIRST_TICKET, StepCluster, StepNode};
use protocol::messages::{PeerReply, PeerRequest, Refusal, codec};
use protocol::server::{Caller, Effect, NodeReply, NodeRequest, PeerCall, Queued};
use protocol::storage::Stage;
use protocol::time::{Moment, Time};
use protocol::vnode::Limits;
use protocol::vnode_manager::{Input, Output};
use ring::NodeId;
use store::Engine;
use wire::{Durability, KnockResult};

/// A node that waits for a reply, and the machine on that node that made the call.
pub(super) type StepPeer = (NodeId, Caller);

/// The inputs that wait for the replicas of nodes.
pub(super) type Inputs = VecDeque<(NodeId, Input)>;

impl StepCluster {
    /// Hands an input to a node and delivers all messages that follow from it. Returns the outputs
    /// that no server waits for, of this node and of others.
    pub(super) fn handle(&mut self, node: NodeId, input: Input) -> Vec<Output> {
        if let Input::Tick = input {
            let now = self.server_time(node);
            self.node_mut(node).server.handle_timeout(now);
        }
        self.commit_all(Inputs::from([(node, input)]))
    }

    /// Carries out the pending effects of a node's server, and delivers all messages that follow.
    pub(super) fn settle(&mut self, node: NodeId) {
        let mut waiting = Inputs::new();
        self.carry_out_effects(node, &mut waiting);
        self.commit_all(waiting);
    }

    pub(super) fn commit_all(&mut self, mut waiting: Inputs) -> Vec<Output> {
        let mut mine = Vec::new();
        while let Some((at, input)) = waiting.pop_front() {
            let outputs = self.commit(at, input);
            mine.extend(self.deliver(at, outputs, &mut waiting));
        }
        mine
    }

    /// Ends the sync that hangs at a node; with `is_done` false, the sync has failed. Returns the
    /// outputs that no server waits for.
    ///
    /// # Panics
    /// If a fault was injected into its disk.
    pub fn end_sync(&mut self, at: NodeId, is_done: bool) -> Vec<Output> {
        let now = self.local_time(at).time;
        let node = self.node_mut(at);
        if is_done {
            let synced = node.engine.barrier(Durability::Synced);
            synced.expect("no fault is injected");
        }
        let mut outputs = node.manager.handle_sync(is_done);
        if node.manager.poll_sync(now) && !node.is_disk_stuck {
            outputs.extend(node.manager.handle_sync(is_done));
        }
        let mut waiting = Inputs::new();
        let mut mine = self.deliver(at, outputs, &mut waiting);
        mine.extend(self.commit_all(waiting));
        mine
    }

    /// Passes on the outputs of a node. Returns those that no server waits for.
    fn deliver(&mut self, at: NodeId, outputs: Vec<Output>, waiting: &mut Inputs) -> Vec<Output> {
        let mut mine = Vec::new();
        for mut output in outputs {
            if let Output::Answer { reply, .. } = &mut output {
                let fits = |forged: &mut _| discriminant(&*forged) == discriminant(reply);
                if let Some(forged) = self.forged_reply.take_if(fits) {
                    *reply = forged;
                }
            }
            match output {
                output if self.strong.delays(at, &output) => self.strong.delay(output),
                output if is_for_server(&output) => self.pass_to_server(at, output),
                Output::Decided { ticket, result } => self.strong.decide(ticket, result),
                Output::Polled { ticket, result } => drop(self.polled.insert(ticket, result)),
                output => mine.push(output),
            }
        }
        self.carry_out_effects(at, waiting);
        mine
    }

    pub(super) fn pass_to_server(&mut self, at: NodeId, output: Output) {
        let now = self.server_time(at);
        self.node_mut(at).server.handle_output(now, output);
    }

    fn carry_out_effects(&mut self, at: NodeId, waiting: &mut Inputs) {
        let now = self.server_time(at);
        while let Some(effect) = self.node_mut(at).server.poll_effect(now) {
            match effect {
                Effect::Submit(Queued { input, .. }) | Effect::Read(input) => {
                    waiting.push_back((at, input));
                }
                Effect::ReadList(mut list) => {
                    let node = self.node_mut(at);
                    while let Some(read) = list.next_read(now.time) {
                        let (limits, stage) = (Limits::default(), Stage::new(&node.engine));
                        let vnode = node.manager.vnode(read.vnode);
                        list.handle_rows(vnode.map(|vnode| vnode.read(read, &limits, &stage)));
                    }
                    node.server.handle_read_list(now, list);
                }
                Effect::Call { calls, request } => {
                    for (to, caller) in calls {
                        self.call((at, caller), to, &request, waiting);
                    }
                }
                Effect::Reply {
                    to: (to, caller),
                    reply: NodeReply::Replica(reply),
                } => {
                    if self.held.takes_reply(at, (to, caller), &reply) {
                        continue;
                    }
                    self.count_bytes(at, to, &reply);
                    let (now, reply) = (self.server_time(to), NodeReply::Replica(reply));
                    let server = &mut self.node_mut(to).server;
                    server.handle_reply(now, (at, caller), Some(reply), 0);
                    self.carry_out_effects(to, waiting);
                }
                Effect::Respond { to, response, .. } => self.answer(to, response),
                Effect::Knock(peer) => {
                    let result = if self.killed.contains(&peer) {
                        KnockResult::Refused
                    } else if self.reaches(at, peer) && !self.unresponsive.contains(&peer) {
                        KnockResult::Answered
                    } else {
                        KnockResult::Unanswered
                    };
                    let server = &mut self.node_mut(at).server;
                    server.handle_knock(now.time, peer, result);
                }
                Effect::Notice(_) => {}
                other => panic!("{other:?} needs a control machine"),
            }
        }
    }

    pub(super) fn call(
        &mut self,
        peer: StepPeer,
        to: NodeId,
        request: &NodeRequest,
        waiting: &mut Inputs,
    ) {
        let (from, caller) = peer;
        let NodeRequest::Replica { request: asked, .. } = request else {
            // Nobody waits for the answer to a hello.
            return;
        };
        if matches!(caller, Caller::Replica(_)) && self.unresponsive.contains(&to) {
            return;
        }
        if self.held.takes_request(peer, to, request) {
            return;
        }
        self.count_bytes(from, to, asked);
        let now = self.server_time(to);
        let call = PeerCall {
            ticket: self.next_ticket(),
            from,
            instance: Some(0),
            arrived: now.time,
            request: request.clone(),
            bytes: 0,
            reply_to: peer,
        };
        self.node_mut(to).server.handle_call(now, call);
        self.carry_out_effects(to, waiting);
    }

    pub(super) fn next_ticket(&mut self) -> u64 {
        self.last_ticket += 1;
        self.last_ticket
    }

    /// Returns the time of a node with its wall clock corrected.
    pub(super) fn server_time(&self, node: NodeId) -> Moment {
        let now = self.now();
        let time = now.time.after(self.nodes[&node].uptime);
        Moment { time, ..now }
    }

    fn commit(&mut self, at: NodeId, input: Input) -> Vec<Output> {
        let now = self.local_time(at);
        let StepNode {
            engine,
            manager,
            is_disk_stuck,
            ..
        } = self.nodes.get_mut(&at).expect("the node exists");
        let source = CountedSource {
            source: &*engine,
            reads: 0.into(),
        };
        let Ok(mut commit) = manager.handle_batch(now, vec![input], &source) else {
            let outputs = manager.handle_failure(Refusal::Storage, &*engine);
            self.failures += 1;
            return outputs;
        };
        self.costs.rows_read += source.reads.get();
        self.costs.bytes_written += commit.changes.bytes();
        engine.write(&commit.changes).expect("no fault is injected");
        engine
            .barrier(commit.barrier)
            .expect("no fault is injected");
        manager.handle_committed(now.time, commit.barrier);
        if commit.sync && !*is_disk_stuck {
            engine
                .barrier(Durability::Synced)
                .expect("no fault is injected");
            commit.outputs.extend(manager.handle_sync(true));
        }
        commit.outputs
    }

    /// Sends a request from one node to another and returns the reply.
    pub fn ask(&mut self, from: NodeId, to: NodeId, request: PeerRequest) -> Option<PeerReply> {
        let input = Input::Request {
            from,
            call: 0,
            request,
            until: Time::NEVER,
        };
        let outputs = self.handle(to, input).into_iter();
        let mut replies = outputs.filter_map(|output| match output {
            Output::Answer { reply, .. } => Some(reply),
            _ => None,
        });
        replies.next()
    }

    /// Replaces the next reply of the same variant, whichever node sends it.
    pub fn forge_reply(&mut self, reply: PeerReply) {
        self.forged_reply = Some(reply);
    }

    /// Returns how many bytes the nodes have sent each other since the last call. Requests that a
    /// test makes with [`Self::ask`] do not count.
    pub fn take_bytes(&mut self) -> usize {
        self.take_costs().bytes_sent
    }

    /// Returns how many of those bytes went from one region to another, since the last call.
    pub fn take_link_bytes(&mut self) -> usize {
        std::mem::take(&mut self.link_bytes)
    }

    fn count_bytes(&mut self, from: NodeId, to: NodeId, message: &impl serde::Serialize) {
        let bytes = codec::encode(message)
            .expect("every message can be encoded")
            .len();
        self.costs.bytes_sent += bytes;
        self.costs.largest_message = self.costs.largest_message.max(bytes);
        if self.ring.region_of(from) != self.ring.region_of(to) {
            self.link_bytes += bytes;
        }
    }
}

/// Returns whether an output is for the server of its node, and not for the test.
fn is_for_server(output: &Output) -> bool {
    match *output {
        Output::Written { ticket, .. }
        | Output::Synced { ticket, .. }
        | Output::Unheard { ticket, .. }
        | Output::RowsRead { ticket, .. }
        | Output::Held { ticket, .. }
        | Output::Decided { ticket, .. }
        | Output::Polled { ticket, .. }
        | Output::Found { ticket, .. }
        | Output::Answer { call: ticket, .. } => ticket >= FIRST_TICKET,
        Output::Call { .. }
        | Output::Behind { .. }
        | Output::DiskSpace { .. }
        | Output::Archives { .. } => true,
        Output::PhaseDone(_) => false,
    }
}
