//! New buckets: created here, sent to all members, and acknowledged when a majority has them.

use std::time::Duration;

use serde_bytes::ByteBuf;

use super::state::{EventLoop, PendingBucket};
use crate::http::RequestKind;
use crate::net::{Caller, NodeRequest};
use protocol::cluster::{
    BucketError, BucketProperties, BucketRecord, ClusterRequest, Holders, Offer,
};
use protocol::time::{Moment, Time};
use ring::{NodeId, RingState};
use transport::ReplyTo;

impl EventLoop {
    /// Creates a bucket for a client, or finds an equal one, and sends it to the other members.
    pub(super) fn create_bucket(
        &mut self,
        now: Moment,
        name: &str,
        properties: BucketProperties,
        reply: ReplyTo,
    ) {
        if self.state.buckets.len() >= MAX_PENDING {
            let response = self.handler.api.too_many_creations();
            return self
                .handler
                .answer_client(reply, RequestKind::Cluster, now.time, &response);
        }
        let created = self.exchange.create_bucket(now, name, properties);
        self.drain_exchange();
        match created {
            Ok((_, record)) => {
                let number = self.state.next_number();
                let pending = PendingBucket {
                    reply,
                    since: now.time,
                    record,
                    holders: self.push_state(now, number),
                    state: self.state.persistence.newest(),
                };
                self.state.buckets.insert(number, pending);
                self.finish_buckets(now.time);
            }
            Err(error) => {
                let response = self.handler.api.bucket_created(Err(error));
                self.handler
                    .answer_client(reply, RequestKind::Cluster, now.time, &response);
            }
        }
    }

    /// Handles a member's answer whether it has taken over the state with the bucket.
    pub(super) fn handle_holder(&mut self, number: u64, from: NodeId, holds: bool) {
        if let Some(pending) = self.state.buckets.get_mut(&number) {
            pending.holders.handle_answer(from, holds);
        }
        self.finish_buckets(self.clock.time());
    }

    /// Answers the clients whose buckets have reached a majority or their deadline.
    pub(super) fn finish_buckets(&mut self, now: Time) {
        let pending = self.state.buckets.iter();
        let finished: Vec<u64> = pending
            .filter(|(_, bucket)| bucket.holders.is_over(now))
            .map(|(&number, _)| number)
            .collect();
        for number in finished {
            let Some(bucket) = self.state.buckets.remove(&number) else {
                continue;
            };
            let PendingBucket {
                reply,
                since,
                record,
                holders,
                ..
            } = bucket;
            let response = if holders.is_reached() {
                self.handler.api.bucket_created(self.check_bucket(record))
            } else {
                let (count, required) = (holders.count(), holders.required());
                self.handler
                    .api
                    .bucket_below_majority(&record.name, count, required)
            };
            self.handler
                .answer_client(reply, RequestKind::Cluster, since, &response);
        }
    }

    /// Sends this node's state to all reachable nodes that own data.
    fn push_state(&self, now: Moment, number: u64) -> Holders {
        let ring = self.exchange.state().and_then(|state| state.ring.as_ref());
        let members = ring.map(RingState::participants).unwrap_or_default();
        let state = self.exchange.encoded_state().unwrap_or_default().to_vec();
        let request = NodeRequest::Cluster(ClusterRequest::Exchange {
            instance: self.here.instance,
            offer: Offer::State(ByteBuf::from(state)),
        });
        let is_reachable = |&&node: &&NodeId| self.handler.peers.connection(node).is_some();
        let asked: Vec<NodeId> = members.iter().filter(is_reachable).copied().collect();
        let calls = asked.iter().map(|&peer| (peer, Caller::Bucket(number)));
        self.handler.peers.call(&request, calls);
        let deadline = now.time.after(MAJORITY_WITHIN);
        let here = self.here.node;
        let mut holders = Holders::new(members, asked.into_iter().chain([here]), deadline);
        if let Some(holds) = self.state.persistence.is_persisted() {
            holders.handle_answer(here, holds);
        }
        holders
    }

    /// Returns the bucket, unless another one of its name has displaced it in the meantime.
    fn check_bucket(&self, record: BucketRecord) -> Result<BucketRecord, BucketError> {
        let state = self.exchange.state().ok_or(BucketError::NotInitialised)?;
        let properties =
            |record: &BucketRecord| (record.kind, record.n, record.siblings, record.sloppy);
        match state.buckets.of_name(&record.name) {
            Some(known) if properties(known) != properties(&record) => {
                let known = known.clone();
                Err(BucketError::Conflict { known })
            }
            Some(_) | None => Ok(record),
        }
    }
}

/// The most buckets that are being created at one time. More are refused as overload.
const MAX_PENDING: usize = 256;
/// How long a new bucket waits for a majority. A client's first try waits longer than this.
const MAJORITY_WITHIN: Duration = Duration::from_millis(1_500);
