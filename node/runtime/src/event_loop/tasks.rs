//! What clients ask of the node as a whole, and whether it accepts operations.

use super::state::EventLoop;
use super::surveys::{Purpose, Reports};
use crate::http::RequestKind;
use crate::shard::Update;
use protocol::api::{NodeTask, ServingState};
use protocol::replica::Input;
use protocol::time::Time;
use transport::ReplyTo;
use wire::Response;

impl EventLoop {
    /// Carries out a client's request, and answers it.
    pub(super) fn handle_task(&mut self, task: NodeTask, since: Time, reply: ReplyTo) {
        let response = match task {
            NodeTask::CreateBucket { name, properties } => {
                return self.create_bucket(self.clock.now(), &name, properties, reply);
            }
            NodeTask::Status => return self.begin_survey(Purpose::Status(reply)),
            NodeTask::NodeStatus => self.node_status(),
            NodeTask::Drain(true) if !self.state.is_out_of_service => {
                return self.begin_survey(Purpose::Drain(reply));
            }
            NodeTask::Drain(drains) => self.set_drained(drains),
            NodeTask::DrainAcceptingOutage => self.set_drained(true),
            NodeTask::MemberInfo { node } => self.member_info(node),
            NodeTask::Unreachable => self.unreachable(),
            NodeTask::Ring(request) => return self.handle_ring_request(request, reply, since),
            NodeTask::Vnodes { scrub } => {
                if scrub {
                    self.handler.submit(Input::Scrub);
                }
                self.vnodes()
            }
        };
        self.handler
            .answer_client(reply, RequestKind::Cluster, since, &response);
    }

    /// Drains this node, unless the reports of the peers show that requests would fail.
    pub(super) fn drain_if_harmless(&mut self, reports: Reports) -> Response {
        let harms = self.judge(reports, |survey| survey.harms_of_drain(self.here.node));
        match harms.filter(|harms| !harms.is_empty()) {
            Some(harms) => self.handler.api.drain_refused(&harms),
            None => self.set_drained(true),
        }
    }

    fn set_drained(&mut self, drains: bool) -> Response {
        tracing::info!(
            drains,
            "an operator has changed whether clients use this node"
        );
        self.state.is_out_of_service = drains;
        self.health.set_draining(drains);
        self.tell_serving();
        self.node_status()
    }

    /// Tells all shards whether this node accepts operations, if that has changed.
    pub(super) fn tell_serving(&mut self) {
        let state = if self.state.draining || self.state.is_out_of_service {
            ServingState::Draining
        } else if let Some(alarm) = self.exchange.alarm(self.clock.now()) {
            ServingState::Alarmed(alarm)
        } else if self.state.awaits_layout {
            ServingState::AwaitingLayout
        } else {
            // While the vnodes recover, operations wait in the committers' queues.
            ServingState::Serving
        };
        if self.state.serving.replace(state) != Some(state) {
            self.handler.api.set_state(state);
            self.others.tell(|| Update::Serving(state));
        }
    }
}
