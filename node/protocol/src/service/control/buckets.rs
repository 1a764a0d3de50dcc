//! Creates, changes, empties and drops buckets.
//!
//! Every change is decided by a ballot, and then spread. Creating a bucket that exists needs none,
//! because programs do it at every start: the node asks the others whether it was dropped, and
//! trusts its own record if they do not answer.
//!
//! A node that has not learnt of a change keeps using the bucket's old defaults. If it has missed
//! that the bucket was emptied or dropped, it can still answer a read with r = 1, and accept a
//! sloppy write or a write with w = 1, which is then lost. It never brings the bucket or its keys
//! back.

use std::collections::BTreeSet;

use super::Control;
use crate::mutants::mutant;
use crate::service::api::{describe_bucket, failure};
use crate::service::cluster::{BucketError, BucketProperties, BucketRecord, Gate, Holders};
use common::time::Moment;
use ring::{NodeId, RingState};
use wire::{Bucket, BucketChange, Confirmation, Failure, Response};

/// What a client wants done with a bucket.
#[derive(Debug)]
pub(super) enum BucketTask {
    Create(BucketProperties),
    Change(BucketChange),
}

impl BucketTask {
    /// Returns whether the task would store what nodes of the previous release cannot read.
    fn is_ahead_of(&self, gate: Gate) -> bool {
        let stores_shape = matches!(
            self,
            Self::Change(BucketChange::UniteShape(_) | BucketChange::ReplaceShape(Some(_)))
        );
        stores_shape && gate.format < Gate::SHAPES
    }
}

impl Control {
    /// Begins a client's task.
    pub(super) fn begin_bucket_task(
        &mut self,
        now: Moment,
        ticket: u64,
        name: String,
        task: BucketTask,
    ) {
        if let Err(failure) = self.check_changeable() {
            self.fail(ticket, failure);
        } else if self
            .state()
            .is_some_and(|state| task.is_ahead_of(state.gate))
        {
            self.fail(ticket, failure::shape_before_upgrade());
        } else if self.existing_bucket(&name, &task).is_some() {
            self.consult(now, ticket, name, task, self.owners());
        } else {
            self.queue_task(now.time, ticket, name, task);
        }
    }

    /// Continues a task when the owners have sent what they know.
    pub(super) fn continue_bucket_task(
        &mut self,
        now: Moment,
        ticket: u64,
        name: String,
        task: BucketTask,
    ) {
        if let Some(record) = self.existing_bucket(&name, &task) {
            let described = match task {
                BucketTask::Create(_) => self.describe_record(record).map(Response::Bucket),
                BucketTask::Change(_) => Ok(Response::Confirmed(Confirmation {
                    is_new: false,
                    unconfirmed: Vec::new(),
                })),
            };
            self.respond(ticket, described.unwrap_or_else(Response::Failed));
        } else {
            self.queue_task(now.time, ticket, name, task);
        }
    }

    /// Returns the record if a ballot has already decided the bucket or index that a task creates.
    fn existing_bucket(&self, name: &str, task: &BucketTask) -> Option<&BucketRecord> {
        mutant!(ExistingBucketNeedsMajority => return None);
        let record = self.state()?.buckets.find(name).ok()?;
        let exists = match task {
            BucketTask::Create(wanted) => record.differences(*wanted).is_empty(),
            BucketTask::Change(change) => record.has_index_of(change),
        };
        (record.is_decided && exists).then_some(record)
    }

    /// Returns the nodes that own data in a live layout.
    pub(super) fn owners(&self) -> BTreeSet<NodeId> {
        let owners = self.agreed_ring().map(RingState::participants);
        owners.unwrap_or_default()
    }

    /// Returns the result of a creation that these members have confirmed.
    pub(super) fn new_bucket(
        &self,
        record: &BucketRecord,
        holders: &Holders,
    ) -> Result<Bucket, Failure> {
        if !holders.is_reached() {
            let name = &record.name;
            let count = holders.count();
            let required = holders.required();
            return Err(failure::bucket_below_majority(name, count, required));
        }
        let known = self
            .state()
            .and_then(|state| state.buckets.of_name(&record.name));
        // Another bucket of this name may have displaced it in the meantime.
        if let Some(known) =
            known.filter(|known| !known.differences(record.properties()).is_empty())
        {
            let known = Box::new(known.clone());
            return Err(failure::of_bucket(&BucketError::Conflict { known }));
        }
        self.describe_record(record)
    }

    fn describe_record(&self, record: &BucketRecord) -> Result<Bucket, Failure> {
        let ring = self.ring.used.as_ref();
        let ring = ring.ok_or_else(failure::not_initialised)?;
        Ok(describe_bucket(record, ring.layout()))
    }

    /// Returns all buckets as clients see them.
    pub(super) fn all_buckets(&self) -> Vec<Bucket> {
        let Some((state, ring)) = self.state().zip(self.ring.used.as_ref()) else {
            return Vec::new();
        };
        let describe = |record| describe_bucket(record, ring.layout());
        state.buckets.iter().map(describe).collect()
    }
}
