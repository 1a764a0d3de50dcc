//! What the client needs to know about a request: where its data lies, whether it reads or writes,
//! and how large it is.

use std::time::Duration;

use crate::admission::ROOM;
use crate::operation_id::is_of_idempotency_key;
use crate::retry::Access;
use crate::routing::ClusterMap;
use wire::{
    BackupRequest, Kind, LoadRequest, Mutation, Part, ReadRequest, Request, SessionWork,
    StrongAction, StrongRequest, WriteRequest,
};

/// Returns the write that a request carries, if any.
pub(super) fn as_write(request: &Request) -> Option<&WriteRequest> {
    match request {
        Request::Write(write) | Request::Load(LoadRequest { first: write, .. }) => Some(write),
        Request::InSession(session) => match &session.work {
            SessionWork::Write(write) => Some(write),
            SessionWork::Read(_) | SessionWork::Scan(_) => None,
        },
        _ => None,
    }
}

/// Returns whether a write may find nothing to change.
pub(super) fn may_change_nothing(write: &WriteRequest) -> bool {
    let mut edits = write.items.iter().flat_map(|item| &item.edits);
    edits.all(|edit| {
        edit.kind == Kind::Sketch
            || matches!(
                edit.mutation,
                Mutation::Delete | Mutation::Offer(_) | Mutation::Expire(_)
            )
    })
}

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
    let (bucket, partition_key) = match request {
        Request::Read(read) => (&read.bucket, &read.key.partition),
        Request::Scan(scan) => (&scan.bucket, &scan.partition),
        Request::Keys(keys) | Request::Leases(keys) => {
            return Some((&keys.bucket, Location::RingPartition(keys.ring_partition)));
        }
        Request::Restore(restore) => {
            return Some((
                &restore.bucket,
                Location::PartitionKey(restore.partition_key()),
            ));
        }
        Request::Sample(restore) => {
            return Some((
                &restore.bucket,
                Location::RingPartition(restore.ring_partition),
            ));
        }
        Request::Write(write) | Request::Load(LoadRequest { first: write, .. }) => {
            (&write.bucket, &write.partition)
        }
        Request::Strong(strong) => (&strong.bucket, &strong.key.partition),
        Request::InSession(session) => session.work.bucket_and_partition_key(),
        Request::Inspect(inspect) => (&inspect.bucket, &inspect.key.partition),
        Request::Contents(contents) => (&contents.bucket, &contents.key.partition),
        // Finds, watches and backups choose their owners themselves.
        Request::Find(_)
        | Request::Watch(_)
        | Request::Backup(_)
        | Request::Topology
        | Request::Forming
        | Request::Time
        | Request::Traffic
        | Request::CreateBucket(_)
        | Request::CreateStrongBucket { .. }
        | Request::ShowBucket { .. }
        | Request::Indexes { .. }
        | Request::ChangeBucket { .. }
        | Request::Status
        | Request::NodeStatus
        | Request::MemberInfo { .. }
        | Request::Vnodes { .. }
        | Request::Unreachable
        | Request::Ring(_)
        | Request::Drain(_)
        | Request::DrainAcceptingOutage
        | Request::Access(_)
        | Request::FinishUpgrade => return None,
    };
    Some((bucket, Location::PartitionKey(partition_key)))
}

/// Returns the bucket that must exist for a request.
pub(super) fn needed_bucket(request: &Request) -> Option<&str> {
    match request {
        Request::ShowBucket { name }
        | Request::Indexes { name }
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

/// Returns whether a request counts towards the latency of reads or of writes. Pages and listings
/// count towards neither: how long they take depends on their size, not on the node.
pub(super) fn measured_access(request: &Request) -> Option<Access> {
    let read = match request {
        Request::Read(read) => read,
        Request::InSession(session) => match &session.work {
            SessionWork::Read(read) => read,
            SessionWork::Scan(_) => return None,
            SessionWork::Write(_) => return Some(Access::Write),
        },
        // Its reads need the proposer too, so a second node would not answer sooner.
        Request::Strong(strong) => return strong.action.wait().is_zero().then_some(Access::Write),
        Request::Load(_) => return None,
        _ => return as_write(request).map(|_| Access::Write),
    };
    match read.part {
        Part::Whole | Part::Element(_) | Part::Excerpt(_) => (!read.local).then_some(Access::Read),
        Part::Page(_) | Part::Slice { .. } | Part::Count(_) | Part::Estimate => None,
    }
}

/// Returns whether a request is so large that it takes turns with others.
pub(super) fn is_large(request: &Request) -> bool {
    weight(request) > 0
}

/// Returns the weight of a request, in units of [`UNIT`] bytes. Requests below one unit weigh
/// nothing.
pub(super) fn weight(request: &Request) -> u32 {
    let edits = as_write(request).into_iter().flat_map(|write| &write.items);
    let edits = edits.flat_map(|item| &item.edits);
    let bytes: usize = match request {
        Request::Strong(StrongRequest {
            action: StrongAction::Write {
                value: Some(value), ..
            },
            ..
        }) => value.len(),
        _ => edits.map(|edit| edit.mutation.bytes()).sum(),
    };
    u32::try_from(bytes / UNIT).unwrap_or(u32::MAX).min(ROOM)
}

/// Sets how long the node may work on a request: a little less than the client waits, so that the
/// node's own report of a timeout still arrives, and at most what nodes allow. `age` is the age of
/// the operation, if an earlier attempt may have been applied.
pub(super) fn set_times(request: &mut Request, timeout: Duration, age: Option<Duration>) {
    let allowed = timeout.saturating_sub((timeout / 10).min(LARGEST_MARGIN));
    let allowed_ms = u32::try_from(allowed.min(LONGEST_TIMEOUT).as_millis())
        .unwrap_or(u32::MAX)
        .max(1);
    match request {
        Request::Read(read) => read.timeout_ms = allowed_ms,
        Request::Scan(scan) => scan.timeout_ms = allowed_ms,
        Request::Keys(keys) | Request::Leases(keys) => keys.timeout_ms = allowed_ms,
        Request::Find(find) => find.timeout_ms = allowed_ms,
        Request::Sample(sample) => sample.timeout_ms = allowed_ms,
        Request::Watch(watch) => watch.timeout_ms = allowed_ms.saturating_sub(watch.wait_ms).max(1),
        Request::Backup(BackupRequest::Read(read)) => read.timeout_ms = allowed_ms,
        Request::Write(write) | Request::Load(LoadRequest { first: write, .. }) => {
            set_write_times(write, allowed_ms, age);
        }
        Request::Strong(strong) => (strong.timeout_ms, strong.age_ms) = (allowed_ms, age_ms(age)),
        Request::InSession(session) => match &mut session.work {
            SessionWork::Read(read) => read.timeout_ms = allowed_ms,
            SessionWork::Scan(scan) => scan.timeout_ms = allowed_ms,
            SessionWork::Write(write) => set_write_times(write, allowed_ms, age),
        },
        Request::Inspect(inspect) => inspect.timeout_ms = allowed_ms,
        Request::Contents(contents) => contents.timeout_ms = allowed_ms,
        Request::Restore(restore) => restore.timeout_ms = allowed_ms,
        Request::Topology
        | Request::Forming
        | Request::Time
        | Request::Traffic
        | Request::Backup(BackupRequest::Buckets)
        | Request::CreateBucket(_)
        | Request::CreateStrongBucket { .. }
        | Request::ShowBucket { .. }
        | Request::Indexes { .. }
        | Request::ChangeBucket { .. }
        | Request::Status
        | Request::NodeStatus
        | Request::MemberInfo { .. }
        | Request::Vnodes { .. }
        | Request::Unreachable
        | Request::Ring(_)
        | Request::Drain(_)
        | Request::DrainAcceptingOutage
        | Request::Access(_)
        | Request::FinishUpgrade => {}
    }
}

fn set_write_times(write: &mut WriteRequest, allowed_ms: u32, age: Option<Duration>) {
    write.timeout_ms = allowed_ms;
    // The program may repeat a named write. If it changes nothing, only a retry leaves a record.
    let needs_record = is_of_idempotency_key(write.operation) && may_change_nothing(write);
    write.age_ms = age_ms(age).max(needs_record.into());
}

/// Rounds an age up, because an age of 0 marks a first attempt.
fn age_ms(age: Option<Duration>) -> u64 {
    age.map_or(0, |age| {
        u64::try_from(age.as_millis()).map_or(u64::MAX, |ms| ms + 1)
    })
}

/// The largest difference between the client's timeout and the node's.
const LARGEST_MARGIN: Duration = Duration::from_millis(50);
/// Nodes refuse to work longer on one request. A call with a longer timeout sends it again.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(60);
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
