//! New buckets: created here, sent to all nodes that own data, and acknowledged when a majority of
//! them has the bucket on disk.

use std::time::Duration;

use serde_bytes::ByteBuf;

use super::persistence::Promise;
use super::{Call, Control, Effect};
use crate::api::{describe_bucket, failure};
use crate::cluster::{BucketError, BucketProperties, BucketRecord, ClusterRequest, Holders, Offer};
use crate::time::{Moment, Time};
use ring::{NodeId, RingState};
use wire::{Bucket, Failure, Response};

/// A new bucket that waits for a majority.
#[derive(Debug)]
pub(super) struct PendingBucket {
    record: BucketRecord,
    holders: Holders,
}

impl PendingBucket {
    pub(super) fn deadline(&self) -> Time {
        self.holders.deadline()
    }
}

impl Control {
    /// Creates a bucket for a client, or finds an equal one, and sends it to the other owners.
    pub(super) fn create_bucket(
        &mut self,
        now: Moment,
        ticket: u64,
        name: &str,
        properties: BucketProperties,
    ) {
        if self.buckets.len() >= MAX_PENDING {
            return self.fail(ticket, failure::too_many_creations());
        }
        let record = match self.exchange.create_bucket(now, name, properties) {
            Ok((_, record)) => record,
            Err(error) => return self.fail(ticket, failure::of_bucket(&error)),
        };
        let owners = self.agreed_ring().map(RingState::participants);
        let owners = owners.unwrap_or_default();
        let mut peers: Vec<NodeId> = owners.iter().copied().collect();
        peers.retain(|&peer| self.peers.is_connected(peer));
        let asked = peers.iter().copied().chain([self.here.node]);
        let holders = Holders::new(owners, asked, now.time.after(MAJORITY_WITHIN));
        let pending = PendingBucket { record, holders };
        self.buckets.insert(ticket, pending);
        self.promise(now, Promise::Bucket { ticket });
        let state = self.exchange.encoded_state().unwrap_or_default();
        let request = ClusterRequest::Exchange {
            instance: self.here.instance,
            offer: Offer::State(ByteBuf::from(state)),
        };
        self.emit(Effect::Call {
            peers,
            call: Call::Bucket(ticket),
            request,
        });
        self.finish_buckets(now.time);
    }

    /// Handles a node's answer whether it has the bucket on disk.
    pub(super) fn handle_holder(&mut self, now: Time, ticket: u64, from: NodeId, holds: bool) {
        if let Some(pending) = self.buckets.get_mut(&ticket) {
            pending.holders.handle_answer(from, holds);
        }
        self.finish_buckets(now);
    }

    /// Answers the clients whose buckets have reached a majority, or cannot reach one in time.
    pub(super) fn finish_buckets(&mut self, now: Time) {
        let is_over = |_: &u64, pending: &mut PendingBucket| pending.holders.is_over(now);
        let finished: Vec<_> = self.buckets.extract_if(.., is_over).collect();
        for (ticket, pending) in finished {
            match self.outcome(&pending) {
                Ok(bucket) => self.respond(ticket, Response::Bucket(bucket)),
                Err(failure) => self.fail(ticket, failure),
            }
        }
    }

    fn outcome(&self, pending: &PendingBucket) -> Result<Bucket, Failure> {
        let PendingBucket { record, holders } = pending;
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

/// The most buckets that are being created at one time. More are refused as overload.
const MAX_PENDING: usize = 256;
/// How long a new bucket waits for a majority. A client's first try waits longer than this.
const MAJORITY_WITHIN: Duration = Duration::from_millis(1_500);
