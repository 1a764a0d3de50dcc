//! Delivers messages between nodes, and commits the batches that they cause.

use std::collections::VecDeque;
use std::mem::discriminant;

use super::{StepCluster, StepNode};
use protocol::messages::{PeerReply, PeerRequest, Refusal, codec};
use protocol::replica::{Input, Output};
use protocol::time::Time;
use ring::NodeId;
use store::Engine;
use wire::Durability;

impl StepCluster {
    /// Hands an input to a node and delivers all messages that follow from it. Returns the outputs
    /// that are not messages to peers, of this node and of others.
    pub(super) fn handle(&mut self, node: NodeId, input: Input) -> Vec<Output> {
        let mut waiting = VecDeque::from([(node, input)]);
        let mut mine = Vec::new();
        while let Some((at, input)) = waiting.pop_front() {
            for mut output in self.commit(at, input) {
                if let Output::Answer { reply, .. } = &mut output {
                    let fits = |forged: &mut _| discriminant(&*forged) == discriminant(reply);
                    if let Some(forged) = self.forged_reply.take_if(fits) {
                        *reply = forged;
                    }
                }
                match output {
                    output if self.strong.delays(at, &output) => self.strong.delay(output),
                    Output::Decided { ticket, result } => self.strong.decide(ticket, result),
                    Output::Polled { ticket, result } => drop(self.polled.insert(ticket, result)),
                    Output::Call {
                        to,
                        tag,
                        request,
                        until,
                    } if self.reaches(at, to) && !self.unresponsive.contains(&to) => {
                        self.count_bytes(at, to, &request);
                        waiting.push_back((to, self.arrival(at, to, tag, request, until)));
                    }
                    Output::Call { to, .. } if self.unresponsive.contains(&to) => {}
                    Output::Call { to, tag, .. } => {
                        let from = to;
                        let reply = None;
                        waiting.push_back((at, Input::Reply { from, tag, reply }));
                    }
                    Output::Answer { to, call, reply } if call != TEST_CALL => {
                        self.count_bytes(at, to, &reply);
                        let from = at;
                        let tag = call >> 8;
                        let reply = Some(reply);
                        waiting.push_back((to, Input::Reply { from, tag, reply }));
                    }
                    Output::Archives { .. } => {
                        let now = self.now();
                        self.node_mut(at).coordinator.handle_output(now, output);
                    }
                    output => mine.push(output),
                }
            }
        }
        mine
    }

    /// Returns a call as the input of the node that it goes to.
    pub(super) fn arrival(
        &self,
        from: NodeId,
        to: NodeId,
        tag: u64,
        request: PeerRequest,
        until: Time,
    ) -> Input {
        let left = until.since(self.local_time(from).time);
        Input::Request {
            from,
            // The call id carries the id of the node that waits for the answer.
            call: tag << 8 | from.0,
            request,
            until: self.local_time(to).time.after(left),
        }
    }

    fn commit(&mut self, at: NodeId, input: Input) -> Vec<Output> {
        let now = self.local_time(at);
        let StepNode {
            engine,
            replica,
            is_disk_stuck,
            ..
        } = self.node_mut(at);
        let Ok(commit) = replica.handle_batch(now, vec![input], &*engine) else {
            let outputs = replica.handle_failure(Refusal::Storage, &*engine);
            self.failures += 1;
            return outputs;
        };
        engine.write(&commit.changes).expect("no fault is injected");
        engine
            .barrier(commit.barrier)
            .expect("no fault is injected");
        replica.handle_committed(now.time, commit.barrier);
        if commit.sync && !*is_disk_stuck {
            engine
                .barrier(Durability::Synced)
                .expect("no fault is injected");
            replica.handle_sync(true);
        }
        commit.outputs
    }

    /// Sends a request from one node to another and returns the reply.
    pub fn ask(&mut self, from: NodeId, to: NodeId, request: PeerRequest) -> Option<PeerReply> {
        let input = Input::Request {
            from,
            call: TEST_CALL,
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
        std::mem::take(&mut self.bytes)
    }

    /// Returns how many of those bytes went from one region to another, since the last call.
    pub fn take_link_bytes(&mut self) -> usize {
        std::mem::take(&mut self.link_bytes)
    }

    pub(super) fn count_bytes(
        &mut self,
        from: NodeId,
        to: NodeId,
        message: &impl serde::Serialize,
    ) {
        let bytes = codec::encode(message)
            .expect("every message can be encoded")
            .len();
        self.bytes += bytes;
        if self.ring.region_of(from) != self.ring.region_of(to) {
            self.link_bytes += bytes;
        }
    }
}

/// The call id of requests that a test sends by itself.
const TEST_CALL: u64 = 0;
