//! Listings: the keys of a bucket in one partition of the ring.

use std::collections::BTreeSet;

use serde_bytes::ByteBuf;

use super::accepted::{Accepted, Answer, Listing};
use super::client_api::{ClientApi, ClusterView};
use super::failure::{self, Work};
use super::location::{deadline, quorum};
use crate::base::keys::{KeyPrefix, StrongRow, data_range, successor};
use crate::base::messages::{Range, Selection};
use crate::coordinator::{ClientOperation, OperationError, ReadDone, ReadOperation};
use common::quorum::LiveOwners;
use common::time::Moment;
use crdt::Row;
use ring::{BucketId, PartitionId, ReplicaCount, VnodeId};
use wire::{Failure, Key, KeysRequest, KeysResponse, Response};

impl ClientApi {
    pub(super) fn accept_keys(
        &self,
        now: Moment,
        keys: &KeysRequest,
        rows: StrongRow,
    ) -> Result<Accepted, Failure> {
        let cluster = self.serving()?;
        let bucket = cluster.bucket(&keys.bucket)?;
        let vnode = self.own_vnode(bucket.n, keys.ring_partition)?;
        let selection = Selection::Keys {
            bucket: bucket.storage_id(),
            range: rest_of_partition(cluster, bucket.storage_id(), vnode, keys)?,
        };
        if bucket.is_strong() && keys.r.is_some() {
            return Err(failure::strong_without_r());
        } else if !bucket.is_strong() && rows == StrongRow::Lease {
            return Err(failure::not_strong(bucket));
        }
        let (r, scope) = match LiveOwners::of(&cluster.ring, vnode).filter(|_| bucket.is_strong()) {
            Some(voters) => (voters.majority(), None),
            None => (
                quorum(cluster, bucket, "r", keys.r.or(bucket.life.defaults.r))?,
                Some(keys.scope),
            ),
        };
        let deadline = deadline(now, keys.timeout_ms)?;
        let operation = ReadOperation {
            scope,
            ..ReadOperation::new(vnode, selection, r, deadline)
        };
        let listing = Listing {
            bucket: bucket.storage_id(),
            now_ms: now.wall_ms,
            rows: bucket.is_strong().then_some(rows),
        };
        Ok(Accepted::operation(
            ClientOperation::Read(operation),
            Answer::Keys(listing),
        ))
    }

    /// Returns the vnode of a bucket in a partition of the ring, if this node owns it.
    pub(super) fn own_vnode(&self, n: ReplicaCount, number: u32) -> Result<VnodeId, Failure> {
        let cluster = self.cluster()?;
        let partition = PartitionId(number);
        let owners = cluster.ring.owners(n, partition).ok_or_else(|| {
            failure::bad_request(&format_args!(
                "the ring has no partition {number}; nothing was read: refresh the ring"
            ))
        })?;
        if !owners.contains(self.node) {
            return Err(failure::not_owner(&cluster.name_of(owners.first())));
        }
        Ok(VnodeId { n, partition })
    }
}

/// Returns the rows of a vnode from the cursor of a listing on.
pub(super) fn rest_of_partition(
    cluster: &ClusterView,
    bucket: BucketId,
    vnode: VnodeId,
    keys: &KeysRequest,
) -> Result<Range, Failure> {
    let (start, to) = data_range(vnode, cluster.ring.layout().q_bits());
    let cursor = keys.cursor.as_ref();
    let cursor = cursor.map(|cursor| position(cluster, bucket, cursor));
    Ok(Range {
        from: ByteBuf::from(cursor.transpose()?.unwrap_or_default().max(start)),
        to: ByteBuf::from(to),
        reverse: false,
        limit: None,
    })
}

/// Returns the cursor of a listing that continues at this row key.
pub(super) fn seal_position(
    cluster: &ClusterView,
    bucket: BucketId,
    position: &[u8],
) -> Result<ByteBuf, Failure> {
    let sealed = cluster.tokens.seal_cursor(bucket, position);
    let sealed = sealed.ok_or_else(|| failure::unshowable("a cursor cannot be encrypted"));
    sealed.map(ByteBuf::from)
}

/// Returns a key as its client names it.
pub(super) fn key_of(prefix: &KeyPrefix) -> Key {
    let (partition, sort) = prefix.keys();
    Key {
        partition: ByteBuf::from(partition),
        sort: ByteBuf::from(sort),
    }
}

/// Returns the row key at which a listing continues.
fn position(cluster: &ClusterView, bucket: BucketId, cursor: &[u8]) -> Result<Vec<u8>, Failure> {
    // With cursors of its own choice, a client could find the keys of other buckets by bisection.
    // An n and a token alone reveal at most hashes.
    if cursor.len() == 1 + size_of::<u64>() {
        return Ok(cursor.to_vec());
    }
    cluster.tokens.open_cursor(bucket, cursor).ok_or_else(|| {
        failure::bad_request(
            &"the cursor is damaged or belongs to another listing; nothing was read: start the \
              listing again",
        )
    })
}

/// Returns the keys that a listing has found. Those of a strong bucket are candidates, tombstones
/// too: only votes tell which proposal counts, so the client confirms each key.
pub(super) fn keys(
    cluster: &ClusterView,
    Listing {
        bucket,
        now_ms,
        rows,
    }: Listing,
    done: Result<ReadDone, OperationError>,
) -> Result<Response, Failure> {
    let done = done.map_err(|error| failure::of_operation(error, Work::Read))?;
    let is_visible = |row: &Row| row.expiries_ms().any(|at_ms| now_ms < at_ms);
    let rows = done
        .rows
        .iter()
        .filter(|(key, row)| key.strong() == rows && is_visible(row));
    let prefixes: BTreeSet<KeyPrefix> = rows.map(|(key, _)| key.prefix()).collect();
    // A step may end among the rows of a key. If that key is listed, the next step must not list it
    // again.
    let next = done.until.map(|until| match prefixes.last() {
        Some(listed) if until.starts_with(listed.as_bytes()) => listed.end(),
        _ => successor(&until),
    });
    let next = next.map(|position| seal_position(cluster, bucket, &position));
    Ok(Response::Keys(KeysResponse {
        keys: prefixes.iter().map(key_of).collect(),
        next: next.transpose()?,
    }))
}
