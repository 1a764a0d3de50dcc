//! What the client needs to know about a request: where its data lies, whether it reads or writes,
//! and how large it is.

use crate::admission::ROOM;
use crate::routing::ClusterMap;
use wire::call::{Access, as_write};
use wire::{
    Edit, Kind, LoadRequest, ReadRequest, Request, SessionWork, StrongAction, StrongRequest,
    WriteItem, WriteRequest,
};

/// Returns whether the client's zone may choose the coordinator of a request. `default_w` is that
/// of the client's profile.
///
/// A zone must not change what happens to a document. Conditions notice only the writes that pass
/// their own coordinator, so no write of a map follows the zone. A read of a map does so only if
/// its quorum overlaps that of the writes, because a near owner could otherwise lack the last one.
pub(super) fn may_follow_zone(request: &Request, map: &ClusterMap, default_w: Option<u8>) -> bool {
    let is_of_map = |kind, path: &[_]| kind == Kind::Map || !path.is_empty();
    if let Some(write) = as_write(request) {
        let mut edits = write.items.iter().flat_map(|item| &item.edits);
        return !edits.any(|edit| is_of_map(edit.kind, &edit.path));
    }
    let Some(read) = as_read(request).filter(|read| is_of_map(read.kind, &read.path)) else {
        return true;
    };
    map.bucket(&read.bucket).is_some_and(|bucket| {
        let r = read.r.unwrap_or(bucket.r);
        r.saturating_add(default_w.unwrap_or(bucket.w)) > bucket.n
    })
}

fn as_read(request: &Request) -> Option<&ReadRequest> {
    match request {
        Request::Read(read) => Some(read),
        Request::ReadMany(many) => Some(&many.first),
        Request::InSession(session) => match &session.work {
            SessionWork::Read(read) => Some(read),
            SessionWork::Write(_) | SessionWork::Scan(_) => None,
        },
        _ => None,
    }
}

/// Where on the ring the data of a request lies, which decides who owns it.
pub(super) enum Location<'a> {
    PartitionKey(&'a [u8]),
    RingPartition(u32),
}

/// Returns the bucket of a request and the location of its data.
pub(super) fn location(request: &Request) -> Option<(&str, Location<'_>)> {
    use Location::{PartitionKey, RingPartition};
    let location = match request {
        Request::Read(read) => PartitionKey(&read.key.partition),
        Request::ReadMany(many) => PartitionKey(&many.first.key.partition),
        Request::Scan(scan) => PartitionKey(&scan.partition),
        Request::Keys(keys) | Request::Leases(keys) => RingPartition(keys.ring_partition),
        Request::Entries(entries) => RingPartition(entries.keys.ring_partition),
        Request::Restore(restore) => PartitionKey(restore.partition_key()),
        Request::Sample(sample) => RingPartition(sample.ring_partition),
        Request::Write(write) | Request::Load(LoadRequest { first: write, .. }) => {
            PartitionKey(&write.partition)
        }
        Request::Strong(strong) => PartitionKey(&strong.key.partition),
        Request::InSession(session) => PartitionKey(session.work.bucket_and_partition_key().1),
        Request::Inspect(inspect) => PartitionKey(&inspect.key.partition),
        Request::Contents(contents) => PartitionKey(&contents.key.partition),
        Request::Find(find) => PartitionKey(find.partition_key()?),
        // Watches and backups choose their owners themselves.
        _ => return None,
    };
    Some((request.bucket()?, location))
}

/// Returns whether a request reads or writes keys with the quorum of one region. An inspection, a
/// sample and the notes of a restore serve operators, in whichever region.
pub(super) fn uses_keys(request: &Request) -> bool {
    match request {
        Request::Find(_) => true,
        Request::Inspect(_) | Request::Sample(_) | Request::Restore(_) => false,
        _ => location(request).is_some(),
    }
}

/// Returns the bucket that must exist for a request.
pub(super) fn needed_bucket(request: &Request) -> Option<&str> {
    match request {
        Request::ShowBucket { name }
        | Request::Indexes { name }
        | Request::IndexDefinitions { name, .. }
        | Request::ChangeBucket { name, .. } => Some(name),
        _ => request.bucket(),
    }
}

/// Returns in which of a node's queues a request waits. `None` for a request about the cluster,
/// which a node answers from memory, and for one about a lease, which must not wait behind others.
pub(super) fn queued_access(request: &Request) -> Option<Access> {
    let access = match request {
        Request::Find(_) => return Some(Access::Read),
        Request::Strong(strong) => match strong.action {
            StrongAction::Get => Access::Read,
            StrongAction::Write { .. } => Access::Write,
            StrongAction::Lease(_) => return None,
        },
        _ => as_write(request).map_or(Access::Read, |_| Access::Write),
    };
    location(request).map(|_| access)
}

/// Returns whether a request is so large that it takes turns with others.
pub(super) fn is_large(request: &Request) -> bool {
    weight(request) > 0
}

/// Returns the weight of a request, in units of [`UNIT`] bytes. Requests below one unit weigh
/// nothing.
pub(super) fn weight(request: &Request) -> u32 {
    let bytes: usize = match request {
        Request::Strong(StrongRequest {
            action: StrongAction::Write {
                value: Some(value), ..
            },
            ..
        }) => value.len(),
        _ => as_write(request).map_or(0, bytes_of_rows),
    };
    u32::try_from(bytes / UNIT).unwrap_or(u32::MAX).min(ROOM)
}

/// Returns the bytes that a write stores. Each element and field repeats its key.
fn bytes_of_rows(write: &WriteRequest) -> usize {
    let of_item = |item: &WriteItem| -> usize {
        let key = write.partition.len() + item.sort.len();
        let of_edit = |edit: &Edit| key * edit.mutation.rows() + edit.mutation.bytes();
        item.edits.iter().map(of_edit).sum()
    };
    write.items.iter().map(of_item).sum()
}

const UNIT: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use serde_bytes::ByteBuf;

    use super::{ROOM, Request, UNIT, weight};
    use wire::{Edit, Mutation, OperationId, WriteItem, WriteRequest};

    fn write(mutation: Mutation) -> Request {
        let edit = Edit {
            path: Vec::new(),
            kind: wire::Kind::Value,
            mutation,
        };
        Request::Write(WriteRequest {
            bucket: "b".to_owned(),
            partition: ByteBuf::new(),
            items: vec![WriteItem {
                sort: ByteBuf::new(),
                edits: vec![edit],
                context: ByteBuf::new(),
                only_if_current: false,
                fingerprint: None,
                excerpt: Vec::new(),
                requirements: Vec::new(),
            }],
            operation: OperationId {
                client: (1, 1),
                sequence: 1,
            },
            age_ms: 0,
            ttl_ms: None,
            w: None,
            durability: None,
            return_value: false,
            timeout_ms: 1,
            sloppy: None,
            pw: None,
            scope: wire::Scope::Local,
            finished: None,
        })
    }

    #[test]
    fn only_large_requests_have_a_weight_and_each_fits() {
        let of = |length| weight(&write(Mutation::Put(ByteBuf::from(vec![0; length]))));
        assert_eq!([of(0), of(UNIT - 1), of(UNIT), of(3 * UNIT)], [0, 0, 1, 3]);
        assert_eq!(of(100 * UNIT), ROOM);
        let elements = vec![ByteBuf::from(vec![0; 4_096]); 32];
        assert_eq!(weight(&write(Mutation::Add(elements))), 2);
        assert_eq!(weight(&Request::Topology), 0);
    }
}
