//! Asks all peers for their reports, and goes on with those that arrive in time.
//!
//! Gossip tells who was alive some seconds ago. A command that cannot be undone needs to know who
//! answers now, and in which condition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::state::EventLoop;
use crate::http::RequestKind;
use crate::net::{Caller, NodeRequest};
use protocol::api::NodeReport;
use protocol::cluster::Survey;
use protocol::health::{BucketGroup, Conditions};
use protocol::time::Time;
use ring::NodeId;
use transport::ReplyTo;
use wire::AcceptedHarm;

/// The reports of peers, by node.
pub(super) type Reports = BTreeMap<NodeId, NodeReport>;

/// What the reports are for.
#[derive(Debug)]
pub(super) enum Purpose {
    /// A client wants the status of the cluster.
    Status(ReplyTo),
    /// An operator wants to apply the plan.
    Apply(ReplyTo, AcceptedHarm),
    /// An operator wants to drain this node.
    Drain(ReplyTo),
    /// A retiring node may be ready for its removal.
    Retire,
}

/// A survey that waits for reports.
#[derive(Debug)]
pub(super) struct PendingSurvey {
    purpose: Purpose,
    since: Time,
    pub(super) deadline: Time,
    /// The peers that have not reported.
    missing: BTreeSet<NodeId>,
    reports: Reports,
}

impl PendingSurvey {
    /// Returns whether this node may be drained when the survey ends.
    pub(super) fn is_for_drain(&self) -> bool {
        matches!(self.purpose, Purpose::Drain(_))
    }
}

impl EventLoop {
    /// Asks all reachable peers for their reports.
    pub(super) fn begin_survey(&mut self, purpose: Purpose) {
        let since = self.clock.time();
        let missing: BTreeSet<NodeId> = self
            .other_members()
            .filter(|&peer| self.handler.peers.connection(peer).is_some())
            .collect();
        let number = self.state.next_number();
        let calls = missing.iter().map(|&peer| (peer, Caller::Status(number)));
        self.handler.peers.call(&NodeRequest::Report, calls);
        let within = match purpose {
            Purpose::Status(_) => STATUS_WITHIN,
            Purpose::Apply(..) | Purpose::Drain(_) | Purpose::Retire => DECISION_WITHIN,
        };
        let pending = PendingSurvey {
            purpose,
            since,
            deadline: since.after(within),
            missing,
            reports: Reports::new(),
        };
        self.state.surveys.insert(number, pending);
        self.finish_surveys(since);
    }

    /// Handles a peer's report. `None` if it did not answer.
    pub(super) fn handle_report(&mut self, number: u64, from: NodeId, report: Option<NodeReport>) {
        if let Some(pending) = self.state.surveys.get_mut(&number) {
            pending.missing.remove(&from);
            pending.reports.extend(report.map(|report| (from, report)));
        }
    }

    /// Ends the surveys whose reports are complete or have reached their deadline.
    pub(super) fn finish_surveys(&mut self, now: Time) {
        let is_done = |_: &u64, it: &mut PendingSurvey| it.missing.is_empty() || it.deadline <= now;
        let finished: Vec<_> = self.state.surveys.extract_if(.., is_done).collect();
        for (_, survey) in finished {
            let (since, reports) = (survey.since, survey.reports);
            let (reply, response) = match survey.purpose {
                Purpose::Status(reply) => (reply, self.status(Some(&reports))),
                Purpose::Drain(reply) => (reply, self.drain_if_harmless(reports)),
                Purpose::Apply(reply, accepted) => {
                    self.apply_plan(reports, accepted, reply, since);
                    continue;
                }
                Purpose::Retire => {
                    self.remove_retired(reports);
                    continue;
                }
            };
            self.handler
                .answer_client(reply, RequestKind::Cluster, since, &response);
        }
    }

    /// Calls `judge` with the reports and what this node knows. `None` before it knows the ring.
    pub(super) fn judge<T>(
        &self,
        mut reports: Reports,
        judge: impl FnOnce(&Survey<'_>) -> T,
    ) -> Option<T> {
        reports.insert(self.here.node, self.report());
        let conditions = reports.into_iter();
        let conditions = conditions.map(|(node, report)| (node, report.into_condition()));
        let now = self.clock.time().since_start();
        Some(judge(&Survey {
            layout: self.handler.ring()?.layout(),
            buckets: &BucketGroup::all(&self.handler.api.buckets()),
            conditions: &conditions.collect::<Conditions>(),
            is_up: &|node| self.is_up(now, node),
            name_of: &|node| self.name_of(node),
        }))
    }
}

/// How long a status waits for the reports of peers. Older commands give up on a node after a third
/// of a second.
const STATUS_WITHIN: Duration = Duration::from_millis(250);
/// How long a decision waits for them. A client must not give up on the attempt meanwhile.
const DECISION_WITHIN: Duration = Duration::from_millis(500);
