//! New buckets: created here, sent to all nodes that own data, and acknowledged when a majority of
//! them has the bucket on disk.

use super::Control;
use super::spread::Change;
use crate::api::{describe_bucket, failure};
use crate::cluster::{BucketError, BucketProperties, BucketRecord, Holders};
use crate::time::Moment;
use ring::RingState;
use wire::{Bucket, Failure};

impl Control {
    /// Creates a bucket for a client, or finds an equal one, and sends it to the other owners.
    pub(super) fn create_bucket(
        &mut self,
        now: Moment,
        ticket: u64,
        name: &str,
        properties: BucketProperties,
    ) {
        if let Err(failure) = self.check_room_for_change() {
            return self.fail(ticket, failure);
        }
        let record = match self.exchange.create_bucket(now, name, properties) {
            Ok((_, record)) => record,
            Err(error) => return self.fail(ticket, failure::of_bucket(&error)),
        };
        let owners = self.agreed_ring().map(RingState::participants);
        self.spread(
            now,
            ticket,
            Change::Bucket(record),
            owners.unwrap_or_default(),
        );
    }

    /// Returns the result of a creation that these members have confirmed.
    pub(super) fn new_bucket(
        &self,
        record: &BucketRecord,
        holders: &Holders,
    ) -> Result<Bucket, Failure> {
        if !holders.is_reached() {
            let (name, count) = (&record.name, holders.count());
            let required = holders.required();
            return Err(failure::bucket_below_majority(name, count, required));
        }
        let known = self.state().and_then(|it| it.buckets.of_name(&record.name));
        // Another bucket of this name may have displaced it in the meantime.
        if let Some(known) = known.filter(|known| known.properties() != record.properties()) {
            let known = known.clone();
            return Err(failure::of_bucket(&BucketError::Conflict { known }));
        }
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
