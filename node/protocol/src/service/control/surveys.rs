//! Asks all nodes for their reports, and continues with those that arrive in time.
//!
//! Gossip tells who was alive some seconds ago. A command that cannot be undone needs to know who
//! answers now, and in which condition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Control, Effect, Subject};
use crate::service::api::NodeReport;
use crate::service::cluster::Survey;
use common::health::{BucketGroup, Conditions, Coverage, PartitionState};
use common::time::{Moment, Time};
use ring::{NodeId, PreferenceList};
use wire::{AcceptedHarm, CertifiedKey, Role};

/// The reports of nodes.
pub type Reports = BTreeMap<NodeId, NodeReport>;

/// The surveys that wait for reports.
#[derive(Debug, Default)]
pub(super) struct Surveys {
    pending: BTreeMap<u64, PendingSurvey>,
    last_number: u64,
}

#[derive(Debug)]
struct PendingSurvey {
    purpose: Purpose,
    deadline: Time,
    /// The nodes that have not reported.
    missing: BTreeSet<NodeId>,
    reports: Reports,
}

/// What the reports are for.
#[derive(Debug)]
pub(super) enum Purpose {
    /// A client wants the status of the cluster.
    Status { ticket: u64 },
    /// An operator wants to apply the plan.
    Apply {
        ticket: u64,
        accepted: AcceptedHarm,
        operator: Role,
    },
    /// An admin wants to revoke the key of a node.
    RevokeKey { ticket: u64, key: CertifiedKey },
    /// An admin wants to open the gate.
    Upgrade { ticket: u64 },
    /// An operator wants to drain this node.
    Drain { ticket: u64 },
    /// A retiring node may be ready for its removal.
    Retire,
}

impl Surveys {
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.pending.values().map(|survey| survey.deadline).min()
    }

    /// Returns whether this node may be drained when a survey ends.
    pub(super) fn is_any_for_drain(&self) -> bool {
        let mut pending = self.pending.values();
        pending.any(|survey| matches!(survey.purpose, Purpose::Drain { .. }))
    }
}

impl Control {
    /// Handles a report that an [`Effect::Survey`] asked for. `None` if the node did not answer.
    pub fn handle_report(
        &mut self,
        now: Moment,
        number: u64,
        from: NodeId,
        report: Option<NodeReport>,
    ) {
        if let Some(pending) = self.surveys.pending.get_mut(&number) {
            pending.missing.remove(&from);
            pending.reports.extend(report.map(|report| (from, report)));
        }
        self.finish_surveys(now);
    }

    /// Asks this node and all connected members for their reports.
    pub(super) fn begin_survey(&mut self, now: Time, purpose: Purpose) {
        let mut peers: Vec<NodeId> = self.other_members().collect();
        peers.retain(|&peer| self.peers.is_connected(peer));
        let within = match purpose {
            Purpose::Status { .. } => STATUS_WITHIN,
            Purpose::Apply { .. }
            | Purpose::RevokeKey { .. }
            | Purpose::Upgrade { .. }
            | Purpose::Drain { .. }
            | Purpose::Retire => DECISION_WITHIN,
        };
        let pending = PendingSurvey {
            purpose,
            deadline: now.after(within),
            missing: peers.iter().copied().chain([self.here.node]).collect(),
            reports: Reports::new(),
        };
        self.surveys.last_number += 1;
        let number = self.surveys.last_number;
        self.surveys.pending.insert(number, pending);
        self.emit(Effect::Survey { peers, number });
    }

    /// Ends the surveys that are complete or have reached their deadline.
    pub(super) fn finish_surveys(&mut self, now: Moment) {
        let is_over = |_: &u64, survey: &mut PendingSurvey| {
            survey.missing.is_empty() || survey.deadline <= now.time
        };
        let finished: Vec<_> = self.surveys.pending.extract_if(.., is_over).collect();
        for (_, survey) in finished {
            let reports = survey.reports;
            match survey.purpose {
                Purpose::Status { ticket } => self.describe(ticket, Subject::Cluster(reports)),
                Purpose::Apply {
                    ticket,
                    accepted,
                    operator,
                } => {
                    self.apply_plan(now, ticket, reports, accepted, &operator);
                }
                Purpose::RevokeKey { ticket, key } => {
                    self.revoke_if_unused(now, ticket, key, &reports);
                }
                Purpose::Upgrade { ticket } => self.finish_upgrade(now, ticket, &reports),
                Purpose::Drain { ticket } => self.drain_if_harmless(now, ticket, reports),
                Purpose::Retire => self.remove_retired(now, reports),
            }
        }
    }

    /// Counts the partitions by how many of their owners gossip considers up, each for the bucket
    /// that is worst off. It asks nobody, so it does not know the condition of those owners.
    pub fn coverage(&self, now: Time) -> Coverage {
        let Some(layout) = self.ring.used.as_ref().map(|ring| ring.layout()) else {
            return Coverage::default();
        };
        let mut absent: BTreeSet<NodeId> = self.other_members().collect();
        absent.retain(|&node| !self.is_up(now, node));
        let groups = BucketGroup::all(&self.all_buckets());
        let mut kinds: BTreeSet<_> = groups
            .iter()
            .map(|group| (group.n, group.is_strong))
            .collect();
        kinds.extend(kinds.is_empty().then(|| (layout.n(), false)));
        let home = layout.serving_region(self.gossip.own().zone.region());
        let state_of = |owners: PreferenceList| {
            let up = owners
                .iter()
                .filter(|owner| !absent.contains(owner))
                .count();
            PartitionState::with_owners(up, owners.len())
        };
        let state = |partition| {
            let kinds = kinds.iter().filter(|_| !absent.is_empty());
            let states = kinds.filter_map(|&(n, is_strong)| {
                let all = state_of(layout.owners(n, partition)?);
                let (_, local) = layout
                    .owners_by_region(n, partition)
                    .find(|owners| owners.0 == home)?;
                // The loss of another region fails only the requests for strong keys.
                Some(if is_strong {
                    all
                } else {
                    state_of(local).min(all.max(PartitionState::BelowN))
                })
            });
            states.min().unwrap_or(PartitionState::Complete)
        };
        layout.q_bits().partitions().map(state).collect()
    }

    /// Calls `judge` with the reports and what this node knows. `None` before it knows the ring.
    pub(super) fn judge<T>(
        &self,
        now: Time,
        reports: Reports,
        judge: impl FnOnce(&Survey<'_>) -> T,
    ) -> Option<T> {
        let conditions = reports.into_iter();
        let conditions = conditions.map(|(node, report)| (node, report.condition));
        Some(judge(&Survey {
            layout: self.ring.used.as_ref()?.layout(),
            buckets: &BucketGroup::all(&self.all_buckets()),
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
