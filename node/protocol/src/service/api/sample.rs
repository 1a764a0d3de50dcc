//! Samples, from which a client estimates the size of a bucket.
//!
//! Rows lie in the order of their tokens, which are hashes. So the first rows of a partition are a
//! random sample of it, and the token of the last one tells how large that sample is.

use std::collections::BTreeSet;

use serde_bytes::ByteBuf;

use super::accepted::{Accepted, Answer, SampleQuery};
use super::client_api::ClientApi;
use super::failure::{self, Work};
use super::kinds::visible_rows;
use super::location::deadline;
use crate::base::keys::{data_range, token_of};
use crate::base::messages::{Range, Selection};
use crate::base::proposals::Top;
use crate::coordinator::{ClientOperation, OperationError, ReadDone, ReadOperation};
use common::time::Moment;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use wire::{Failure, Response, Sample, SampleRequest};

impl ClientApi {
    pub(super) fn accept_sample(
        &self,
        now: Moment,
        sample: &SampleRequest,
    ) -> Result<Accepted, Failure> {
        let cluster = self.serving()?;
        let bucket = cluster.bucket(&sample.bucket)?;
        let vnode = self.own_vnode(bucket.n, sample.ring_partition)?;
        let bits = cluster.ring.layout().q_bits();
        let (from, to) = data_range(vnode, bits);
        let selection = Selection::Range(Range {
            from: ByteBuf::from(from),
            to: ByteBuf::from(to),
            reverse: false,
            limit: Some(ROWS),
        });
        let operation = ReadOperation::new(vnode, selection, 1, deadline(now, sample.timeout_ms)?);
        let query = SampleQuery {
            bucket: bucket.storage_id(),
            tokens: vnode.partition.range(bits),
            now_ms: now.wall_ms,
        };
        Ok(Accepted::operation(
            ClientOperation::Read(operation),
            Answer::Sample(query),
        ))
    }
}

/// Counts the keys of the bucket among the rows of all buckets.
pub(super) fn sample(
    query: SampleQuery,
    done: Result<ReadDone, OperationError>,
) -> Result<Response, Failure> {
    let done = done.map_err(|error| failure::of_operation(error, Work::Read))?;
    let own = done.rows.iter().filter(|(key, row)| {
        let is_reset = || Share::of(row).is_ok_and(|share| share.is_void());
        let has_value =
            || Top::of(row).is_ok_and(|top| top.is_some_and(|top| top.proposal.value().is_some()));
        (key.strong().is_none() || has_value())
            && key.bucket() == Some(query.bucket)
            && !(key.leaf() == Leaf::Share && is_reset())
    });
    let mut keys = BTreeSet::new();
    let mut bytes = 0;
    for (key, row) in visible_rows(query.now_ms, own) {
        let bodies = row.versions().values().map(|version| version.body.len());
        bytes += key.as_bytes().len() + bodies.sum::<usize>();
        keys.insert(key.prefix());
    }
    let (first, last) = query.tokens;
    let covered = done.until.as_ref().and_then(|until| token_of(until));
    let covered = covered.map(|token| {
        let read = u128::from(token.0.saturating_sub(first.0)) << u32::BITS;
        u32::try_from(read / (u128::from(last.0 - first.0) + 1)).unwrap_or(u32::MAX)
    });
    Ok(Response::Sample(Sample {
        keys: keys.len() as u64,
        bytes: bytes as u64,
        covered,
    }))
}

/// The most rows of a sample.
const ROWS: u32 = 1_024;
