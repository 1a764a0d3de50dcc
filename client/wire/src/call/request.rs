//! What the decisions of a call need to know about its request, and the times that each attempt
//! writes into the request.

use std::time::Duration;

use super::retry::{Access, AttemptTiming};
use crate::{
    BackupRequest, Kind, LoadRequest, Mutation, OperationId, Part, Request, SessionWork,
    WriteRequest,
};

/// Returns the write that a request carries, if any.
#[must_use]
pub fn as_write(request: &Request) -> Option<&WriteRequest> {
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

/// Returns whether a request changes the cluster or is part of a restore. A second attempt of it is
/// safe, but too costly for a false alarm.
pub(super) fn is_administrative(request: &Request) -> bool {
    matches!(
        request,
        Request::Load(LoadRequest {
            is_plain: false,
            ..
        }) | Request::Restore(_)
            | Request::CreateBucket(_)
            | Request::CreateStrongBucket { .. }
            | Request::ChangeBucket { .. }
            | Request::Vnodes { scrub: true }
            | Request::Ring(_)
            | Request::Drain(_)
            | Request::DrainAcceptingOutage
            | Request::AcknowledgeLoss
            | Request::Access(_)
            | Request::FinishUpgrade
    )
}

/// Returns whether an id comes from an idempotency key. Other calls may then have the same id.
pub(super) fn is_of_idempotency_key(id: OperationId) -> bool {
    id.sequence == 0
}

/// Returns whether a request counts towards the latency of reads or of writes. Pages and listings
/// count towards neither: how long they take depends on their size, not on the node.
#[must_use]
pub fn measured_access(request: &Request) -> Option<Access> {
    let read = match request {
        Request::Read(read) => read,
        Request::ReadMany(many) => &many.first,
        Request::InSession(session) => match &session.work {
            SessionWork::Read(read) => read,
            SessionWork::Scan(_) => return None,
            SessionWork::Write(_) => return Some(Access::Write),
        },
        // Its reads need the proposer too, so a second node would not answer sooner.
        Request::Strong(strong) => return strong.action.wait().is_zero().then_some(Access::Write),
        Request::Load(_) => return None,
        // A find within a partition key is one short seek, and is hedged like a get.
        Request::Find(find) => return find.partition_key().map(|_| Access::Read),
        _ => return as_write(request).map(|_| Access::Write),
    };
    match read.part {
        Part::Whole | Part::Passing(_) | Part::Element(_) | Part::Excerpt(_) => {
            (!read.local).then_some(Access::Read)
        }
        Part::Page(_) | Part::Slice { .. } | Part::Count(_) | Part::Estimate => None,
    }
}

/// Returns how long before the call the operation was first tried; zero for a new operation.
pub(super) fn tried_before(request: &Request) -> Duration {
    Duration::from_millis(match request {
        Request::Strong(strong) => strong.age_ms,
        _ => as_write(request).map_or(0, |write| write.age_ms),
    })
}

/// Writes the times of an attempt into its request, which is sent now. Returns how long to wait for
/// the response.
pub fn stamp(request: &mut Request, timing: AttemptTiming, now: Duration) -> Duration {
    let timeout = timing.timeout.max(SHORTEST_TIMEOUT);
    let age = now.saturating_sub(timing.started);
    let age = age.saturating_add(timing.tried_before);
    set_times(request, timeout, timing.may_be_applied.then_some(age));
    timeout
}

/// Sets how long the node may work on a request: a little less than the client waits, so that the
/// node's own report of a timeout still arrives, and at most what nodes allow. `age` is the age of
/// the operation, if an earlier attempt may have been applied.
fn set_times(request: &mut Request, timeout: Duration, age: Option<Duration>) {
    let allowed = timeout.saturating_sub(
        timeout
            .checked_div(10)
            .unwrap_or_default()
            .min(LARGEST_MARGIN),
    );
    let allowed_ms = u32::try_from(allowed.min(LONGEST_TIMEOUT).as_millis())
        .unwrap_or(u32::MAX)
        .max(1);
    match request {
        Request::Read(read) => read.timeout_ms = allowed_ms,
        Request::ReadMany(many) => many.first.timeout_ms = allowed_ms,
        Request::Scan(scan) => scan.timeout_ms = allowed_ms,
        Request::Keys(keys) | Request::Leases(keys) => keys.timeout_ms = allowed_ms,
        Request::Entries(entries) => entries.keys.timeout_ms = allowed_ms,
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
        // Requests about the cluster carry no timeout.
        _ => {}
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
        u64::try_from(age.as_millis()).map_or(u64::MAX, |ms| ms.saturating_add(1))
    })
}

/// The largest difference between the client's timeout and the node's.
const LARGEST_MARGIN: Duration = Duration::from_millis(50);
/// Nodes refuse to work longer on one request. A call with a longer timeout sends it again.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The smallest timeout that a request can state, because its times are whole milliseconds.
const SHORTEST_TIMEOUT: Duration = Duration::from_millis(1);
