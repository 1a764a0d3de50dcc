//! Requests that arrive at a simulated replica.

use crate::sim::features::Feature;
use crate::sim::queue::Instant;
use crate::sim::simulation::Simulation;
use protocol::messages::{PeerReply, PeerRequest, Refusal};
use protocol::replica::{Input, Output};

impl Simulation {
    pub(super) fn handle_request(
        &mut self,
        (from, instance): (usize, u64),
        to: usize,
        call: u64,
        request: PeerRequest,
        left: Instant,
    ) {
        let sender = self.nodes[from].id;
        let Some(stack) = self.stack(to) else { return };
        let is_removed = self.rings[to].ring.is_removed(sender);
        if is_removed || !stack.admitted.contains(sender, instance) {
            self.coverage
                .add("a removed node was refused", is_removed.into());
            let reply = PeerReply::Refused(Refusal::NotOwner);
            let answer = Output::Answer {
                to: sender,
                call,
                reply,
            };
            return self.send_answer(to, answer);
        }
        let now = self.queue.now();
        self.record_request(to, call, &request);
        self.record_deadline(to, call, left);
        let from = self.nodes[from].id;
        let until = self.nodes[to].moment(now + left).time;
        if self.plan.has(Feature::InlineReads)
            && let PeerRequest::Read(read) = &request
            && let Some(Output::RowsRead {
                result: Ok(rows), ..
            }) = self.read_inline(
                to,
                &Input::Read {
                    ticket: 0,
                    read: read.clone(),
                    until,
                },
            )
        {
            let answer = Output::Answer {
                to: from,
                call,
                reply: PeerReply::Rows(rows),
            };
            return self.send_answer(to, answer);
        }
        self.submit_input(
            to,
            Input::Request {
                from,
                call,
                request,
                until,
            },
        );
    }
}
