//! Creates, changes, empties and drops buckets.
//!
//! Every change is decided by a ballot, and then spread. Creating a bucket that exists needs none,
//! because programs do it at every start: the node asks the others whether it was dropped, and
//! trusts its own record if they do not answer.
//!
//! Until the gate has turned ballots on, a change is made as earlier releases make it:
//!
//! ```text
//!   consult   fetch the states of a majority of the owners: they know every acknowledged change
//!   change    the record, here
//!   spread    acknowledge when a majority has it on disk
//! ```
//!
//! Without the first step, a command that fails on the smaller side of a network partition would
//! delete the data later, and a node that was away could acknowledge a bucket that is dropped.

use std::collections::BTreeSet;

use super::Control;
use super::spread::Change;
use crate::mutants::mutant;
use crate::service::api::{describe_bucket, failure};
use crate::service::cluster::{
    BucketError, BucketProperties, BucketRecord, Defaults, Feature, Holders,
};
use common::time::Moment;
use ring::{NodeId, RingState};
use wire::{Bucket, BucketChange, Confirmation, Durability, Failure, Response};

/// What a client wants done with a bucket.
#[derive(Debug)]
pub(super) enum BucketTask {
    Create(BucketProperties),
    Change(BucketChange),
}

impl BucketTask {
    /// Returns what the gate has to allow, unless earlier releases can do the task too.
    fn feature(&self) -> Feature {
        match self {
            Self::Create(properties) if properties.is_strong => Feature::StrongKeys,
            Self::Create(properties) if properties.defaults.key_expiry.is_some() => {
                Feature::KeyExpiry
            }
            Self::Create(_) | Self::Change(_) => Feature::BucketChanges,
        }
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
        let is_gate_open = match self.changeable_gate() {
            Ok(gate) => gate.has(task.feature()),
            Err(failure) => return self.fail(ticket, failure),
        };
        let has_ballots = self.needs_ballot(&task);
        match task {
            _ if has_ballots && self.existing_bucket(&name, &task).is_none() => {
                self.queue_task(now.time, ticket, name, task);
            }
            _ if is_gate_open => self.consult(now, ticket, name, task, self.owners()),
            BucketTask::Create(properties) if properties.is_strong => {
                self.fail(ticket, failure::gate_closed("cannot have strong buckets"));
            }
            BucketTask::Create(properties) if properties.defaults.key_expiry.is_some() => {
                self.fail(ticket, failure::gate_closed("cannot let whole keys expire"));
            }
            BucketTask::Create(mut properties)
                if properties.as_recorded().defaults == Defaults::default() =>
            {
                // This format has no place for another durability.
                properties.defaults.durability = Some(Durability::Wal);
                self.create_bucket(now, ticket, &name, properties);
            }
            BucketTask::Create(_) | BucketTask::Change(_) => {
                self.fail(
                    ticket,
                    failure::gate_closed("cannot change or drop buckets"),
                );
            }
        }
    }

    /// Continues a task when these members have sent what they know.
    pub(super) fn continue_bucket_task(
        &mut self,
        now: Moment,
        ticket: u64,
        name: String,
        task: BucketTask,
        consulted: &Holders,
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
        } else if self.needs_ballot(&task) {
            self.queue_task(now.time, ticket, name, task);
        } else {
            self.change_without_ballot(now, ticket, &name, &task, consulted);
        }
    }

    #[cfg_attr(
        not(feature = "mutants"),
        expect(unused_variables, reason = "only deliberate bugs tell tasks apart")
    )]
    fn needs_ballot(&self, task: &BucketTask) -> bool {
        mutant!(CreatedWithoutBallot => if let BucketTask::Create(_) = task { return false });
        mutant!(ChangedWithoutBallot => if let BucketTask::Change(_) = task { return false });
        self.state_with_ballots().is_some()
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

    fn change_without_ballot(
        &mut self,
        now: Moment,
        ticket: u64,
        name: &str,
        task: &BucketTask,
        consulted: &Holders,
    ) {
        match task {
            // A majority of the earlier owners may not know all that the present ones do.
            _ if *consulted.members() != self.owners() => {
                self.fail(ticket, failure::owners_changed());
            }
            // A new bucket harms nobody, so it may spread even if its creation fails. A strong one
            // would displace a rival.
            BucketTask::Create(properties) if !properties.is_strong || may_change(consulted) => {
                self.create_bucket(now, ticket, name, *properties);
            }
            BucketTask::Change(change) if may_change(consulted) => {
                match self.exchange.change_bucket(now, name, change) {
                    Ok(is_new) => {
                        let change = Change::Bucket {
                            name: name.to_owned(),
                            is_new,
                            needs_owners_of: None,
                        };
                        self.spread(now, ticket, change, self.owners());
                    }
                    Err(error) => self.fail(ticket, failure::of_bucket(&error)),
                }
            }
            BucketTask::Create(_) | BucketTask::Change(_) => {
                let count = consulted.count();
                let required = consulted.required();
                self.fail(
                    ticket,
                    failure::no_majority_for_bucket(name, count, required),
                );
            }
        }
    }

    /// Creates a bucket, or finds an equal one, and sends it to the other owners.
    fn create_bucket(&mut self, now: Moment, ticket: u64, name: &str, wanted: BucketProperties) {
        match self.exchange.create_bucket(now, name, wanted) {
            Ok((_, record)) => self.spread(now, ticket, Change::NewBucket(record), self.owners()),
            Err(error) => self.fail(ticket, failure::of_bucket(&error)),
        }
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

fn may_change(consulted: &Holders) -> bool {
    mutant!(DroppedByMinority => return true);
    consulted.is_reached()
}
