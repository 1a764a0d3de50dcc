//! Turns the tasks of clients into a proposal, and answers them when it is decided.
//!
//! All tasks that wait share one proposal. A task that changes nothing, or is refused for what the
//! bucket is like, waits for the decision too: only that shows that this node knew the latest one.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Control;
use super::buckets::BucketTask;
use super::spread::Change;
use crate::service::api::failure;
use crate::service::cluster::{
    BucketError, BucketStamp, Buckets, ClusterState, Decisions, Proposal, Tally, request_hash,
    uninformed_majorities,
};
use common::time::{Moment, Time};
use ring::{BucketId, NodeId, ReplicaCount};

/// A task that waits for a decision.
#[derive(Debug)]
pub(super) struct QueuedTask {
    ticket: u64,
    name: String,
    task: BucketTask,
    /// What the decisions remember it by, so that it takes effect once.
    request: u64,
    since: Time,
    /// It has changed a bucket in a proposal, which another node may finish.
    was_proposed: bool,
}

/// What follows for each task, by its ticket, when a proposal is decided.
pub(super) type Outcomes = Vec<(u64, Result<Change, BucketError>)>;

impl QueuedTask {
    pub(super) fn deadline(&self) -> Time {
        self.since.after(DECIDED_WITHIN)
    }

    /// Carries out the task on a copy of the state.
    fn apply(
        &mut self,
        buckets: &mut Buckets,
        decisions: &mut Decisions,
        stamp: BucketStamp,
    ) -> Result<Change, BucketError> {
        let name = self.name.clone();
        if decisions.changed_by(self.request).is_none() {
            let before = buckets.record(&name).cloned();
            match &self.task {
                BucketTask::Create(properties) => _ = buckets.create(&name, *properties, stamp)?,
                BucketTask::Change(change) => buckets.change(&name, change, stamp)?,
            }
            let after = buckets.record(&name);
            if let Some(changed) = after.filter(|_| after != before.as_ref()) {
                decisions.remember(self.request, changed.n);
                self.was_proposed = true;
            }
        }
        let n = decisions.changed_by(self.request);
        let is_new = self.was_proposed && n.is_some();
        let n = n.or_else(|| Some(buckets.record(&name)?.n));
        Ok(match &self.task {
            BucketTask::Create(_) => Change::NewBucket(buckets.find(&name)?.clone()),
            BucketTask::Change(change) => Change::Bucket {
                name,
                is_new,
                needs_owners_of: n.filter(|_| change.needs_owners()),
            },
        })
    }

    /// Returns the n of its bucket, if it would delete keys and needs their owners for that.
    fn deletes(&self, state: &ClusterState) -> Option<ReplicaCount> {
        let BucketTask::Change(change) = &self.task else {
            return None;
        };
        let is_first = state.decisions.changed_by(self.request).is_none();
        let record = state.buckets.of_name(&self.name)?;
        (change.needs_owners() && is_first).then_some(record.n)
    }

    /// Returns whether it has taken effect, or still can without this node.
    fn may_be_applied(&self, state: Option<&ClusterState>) -> bool {
        let is_repeated = |state: &ClusterState| state.decisions.changed_by(self.request).is_some();
        self.was_proposed || state.is_some_and(is_repeated)
    }
}

impl Control {
    /// Has a task decided by a ballot.
    pub(super) fn queue_task(&mut self, now: Time, ticket: u64, name: String, task: BucketTask) {
        let deletion = match &task {
            BucketTask::Create(_) => None,
            BucketTask::Change(change) => change.deletion(),
        };
        let request = match deletion {
            Some(id) => request_hash(id) ^ BucketId::of_name(&name).0,
            None => self.ballots.random.u64(..),
        };
        self.ballots.push(QueuedTask {
            ticket,
            name,
            task,
            request,
            since: now,
            was_proposed: false,
        });
    }

    /// Returns whether a task deletes keys of which too few owners have promised.
    pub(super) fn lacks_owners_for_a_task(&self, promises: &Tally) -> bool {
        let mut tasks = self.ballots.tasks.iter();
        tasks.any(|task| !self.missing_owners(task, promises).is_empty())
    }

    /// Returns the next decision as this node wants it. `None` if there is nothing to decide.
    pub(super) fn make_proposal(
        &mut self,
        now: Moment,
        promises: &Tally,
    ) -> Option<(Proposal, Outcomes)> {
        self.refuse_tasks_without_owners(promises);
        let ring = self.ring_of_voters()?;
        let state = self.exchange.state()?;
        let electorate = promises.electorate();
        let heard = promises.granted();
        let unchanged = state
            .decisions
            .next(electorate, &ring.participants(), heard);
        let mut buckets = state.buckets.clone();
        let mut decisions = unchanged.clone();
        let stamp = BucketStamp {
            wall_ms: now.wall_ms,
            node: self.here.node,
        };
        let tasks = self.ballots.tasks.iter_mut();
        let mut outcomes: Outcomes = tasks
            .map(|task| (task.ticket, task.apply(&mut buckets, &mut decisions, stamp)))
            .collect();
        let names = self.ballots.tasks.iter().map(|task| task.name.as_str());
        let mut proposal = Proposal {
            decisions,
            records: buckets.to_decide(&names.collect::<Vec<_>>()),
            oldest: ring.oldest().id(),
        };
        // A decision cannot be taken back, so it has to fit.
        let mut decided = state.clone();
        if decided.decide(&proposal).is_err() || decided.encode().is_err() {
            let buckets = buckets.len();
            for (_, outcome) in &mut outcomes {
                *outcome = Err(BucketError::Full { buckets });
            }
            proposal.decisions = unchanged;
            proposal.records = Buckets::default();
        }
        let is_idle = outcomes.is_empty()
            && proposal.records == Buckets::default()
            && proposal.decisions.has_voters_of(&state.decisions);
        (!is_idle).then_some((proposal, outcomes))
    }

    /// Continues with the tasks of a proposal that is decided, unless they have failed meanwhile.
    pub(super) fn finish_tasks(&mut self, now: Moment, outcomes: Outcomes) {
        for (ticket, outcome) in outcomes {
            let tasks = &mut self.ballots.tasks;
            let Some(index) = tasks.iter().position(|task| task.ticket == ticket) else {
                continue;
            };
            tasks.remove(index);
            match outcome {
                Ok(change) => self.spread(now, ticket, change, self.owners()),
                Err(error) => self.fail(ticket, failure::of_bucket(&error)),
            }
        }
    }

    /// Fails the tasks whose clients cannot wait any longer.
    pub(super) fn fail_overdue_tasks(&mut self, now: Time) {
        let overdue = self.ballots.tasks.iter();
        let overdue = overdue.take_while(|task| task.deadline() <= now);
        if let Some(since) = overdue.last().map(|task| task.since) {
            self.fail_tasks_up_to(since, &self.unheard_voters());
        }
    }

    /// Fails the tasks that were waiting at this time, for lack of the `missing` voters.
    pub(super) fn fail_tasks_up_to(&mut self, time: Time, missing: &[NodeId]) {
        let tasks = &mut self.ballots.tasks;
        let failed: Vec<_> = tasks.extract_if(.., |task| task.since <= time).collect();
        let missing = self.names_of(missing.iter().copied());
        for task in failed {
            let failure = match task.may_be_applied(self.state()) {
                true => failure::decision_unknown(&task.name, &missing),
                false => failure::not_decided(&task.name, &missing),
            };
            self.fail(task.ticket, failure);
        }
    }

    /// Refuses the deletions that could not be completed, before they change anything.
    fn refuse_tasks_without_owners(&mut self, promises: &Tally) {
        for task in std::mem::take(&mut self.ballots.tasks) {
            let missing = self.names_of(self.missing_owners(&task, promises));
            if missing.is_empty() {
                self.ballots.tasks.push(task);
            } else if task.was_proposed {
                self.fail(task.ticket, failure::decision_unknown(&task.name, &missing));
            } else {
                self.fail(task.ticket, failure::owners_missing(&task.name, &missing));
            }
        }
    }

    /// Returns the owners that have not promised, and could go on serving keys that a task deletes.
    fn missing_owners(&self, task: &QueuedTask, promises: &Tally) -> BTreeSet<NodeId> {
        let n = self.state().and_then(|state| task.deletes(state));
        let has_promised = |owner| promises.granted().contains_key(&owner);
        let missing = |(ring, n)| uninformed_majorities(ring, n, has_promised);
        self.agreed_ring().zip(n).map(missing).unwrap_or_default()
    }

    pub(super) fn names_of(&self, nodes: impl IntoIterator<Item = NodeId>) -> Vec<String> {
        nodes.into_iter().map(|node| self.name_of(node)).collect()
    }
}

/// How long a task waits for its decision. A client's first try waits longer than this.
const DECIDED_WITHIN: Duration = Duration::from_millis(1_500);
