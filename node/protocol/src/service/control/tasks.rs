//! What clients ask of the node as a whole.

use super::buckets::BucketTask;
use super::surveys::Purpose;
use super::{Control, Effect, Subject};
use crate::node::vnode_manager::Input;
use crate::service::access::Requester;
use crate::service::api::NodeTask;
use common::time::Moment;
use wire::{Failure, Response};

impl Control {
    /// Carries out the task of a client. [`Effect::Respond`] or [`Effect::Describe`] answers it.
    pub fn handle_task(&mut self, now: Moment, ticket: u64, requester: &Requester, task: NodeTask) {
        match task {
            NodeTask::CreateBucket { name, properties } => {
                self.begin_bucket_task(now, ticket, name, BucketTask::Create(properties));
            }
            NodeTask::ChangeBucket { name, change } => {
                self.begin_bucket_task(now, ticket, name, BucketTask::Change(change));
            }
            NodeTask::Ring(request) => {
                self.handle_ring_request(now, ticket, &requester.role, request);
            }
            NodeTask::ChangeAccess(change) => {
                self.handle_access_change(now, ticket, requester, &change);
            }
            NodeTask::AuditAccess => self.describe(ticket, Subject::Refusals),
            NodeTask::FinishUpgrade => self.begin_survey(now.time, Purpose::Upgrade { ticket }),
            NodeTask::Drain(true) => self.drain(now, ticket),
            NodeTask::Drain(false) => self.set_drained(now, ticket, false),
            NodeTask::DrainAcceptingOutage => self.set_drained(now, ticket, true),
            NodeTask::AcknowledgeLoss => {
                self.emit(Effect::Submit(Input::AcknowledgeLoss));
                self.describe(ticket, Subject::Node);
            }
            NodeTask::Status => self.begin_survey(now.time, Purpose::Status { ticket }),
            NodeTask::NodeStatus => self.describe(ticket, Subject::Node),
            NodeTask::Traffic => self.describe(ticket, Subject::Traffic),
            NodeTask::Vnodes { scrub } => {
                if scrub {
                    self.emit(Effect::Submit(Input::Scrub));
                }
                self.describe(ticket, Subject::Vnodes);
            }
            NodeTask::MemberInfo { node } => self.respond(ticket, self.member_info(now.time, node)),
            NodeTask::Forming => self.respond(ticket, self.forming(now.time)),
            NodeTask::Unreachable => {
                let unreachable = self
                    .other_members()
                    .filter(|&peer| !self.is_reachable(peer));
                let unreachable = unreachable.map(|peer| peer.0).collect();
                self.respond(ticket, Response::Unreachable(unreachable));
            }
        }
    }

    pub(super) fn respond(&mut self, ticket: u64, response: Response) {
        self.emit(Effect::Respond { ticket, response });
    }

    pub(super) fn fail(&mut self, ticket: u64, failure: Failure) {
        self.respond(ticket, Response::Failed(failure));
    }

    pub(super) fn describe(&mut self, ticket: u64, subject: Subject) {
        self.emit(Effect::Describe { ticket, subject });
    }
}
