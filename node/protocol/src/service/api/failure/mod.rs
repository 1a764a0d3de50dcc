//! The failures that clients get. Each message says what failed, what still holds and what to do.

mod access;
mod buckets;
mod find;
mod operations;
mod strong;
mod watch;

use std::fmt::Display;

use super::token::BadToken;
use crate::service::cluster::{Alarm, BucketError, RingError};
pub use access::over_quota;
pub(crate) use access::{
    bucket_full, change_not_stored, denied, key_in_use, node_removed, own_node_key,
    shape_before_upgrade, upgrade_incomplete, without_contents,
};
pub(crate) use buckets::{decision_unknown, not_decided, owners_lost, owners_missing};
pub(crate) use find::{
    find_refused, index_spans_partition_keys, partition_key_missing, unknown_index,
    unsuitable_index,
};
pub(super) use operations::{
    Work, in_region, of_operation, session_behind, too_many_bytes, unknown_archive,
};
use ring::NodeId;
pub(super) use strong::{not_strong, only_strong, strong_without_r};
pub(super) use watch::{watch_catching_up, watch_lagging, watch_unconfirmed};
use wire::{
    Failure, FailureCode, FailureKind, Kind, LimitError, Mutation, Outcome, SessionDone, WireError,
};

/// A bucket cannot be used, or was not created or changed.
pub(crate) fn of_bucket(error: &BucketError) -> Failure {
    let kind = match error {
        BucketError::NotInitialised => FailureKind::NotInitialised,
        BucketError::Conflict { .. } => FailureKind::WrongKind,
        BucketError::Newer { .. } => FailureKind::Unavailable,
        BucketError::Unknown { .. } => FailureKind::UnknownBucket,
        BucketError::Dropped { .. } => {
            let unknown = refused(FailureKind::UnknownBucket, error.to_string());
            return with_code(FailureCode::DROPPED_BUCKET, unknown);
        }
        BucketError::Full { .. } | BucketError::NoRoom => FailureKind::TooLarge,
        BucketError::Name(_)
        | BucketError::Unsuitable { .. }
        | BucketError::SameHash { .. }
        | BucketError::Malformed => FailureKind::BadRequest,
    };
    refused(kind, error.to_string())
}

/// Too few members confirmed that they have a new bucket.
pub(crate) fn bucket_below_majority(name: &str, holders: usize, required: usize) -> Failure {
    Failure {
        outcome: Outcome::MaybeApplied,
        ..refused(
            FailureKind::QuorumNotReached,
            format!(
                "only {holders} of the required {required} nodes confirmed bucket {name}; it may \
                 exist, and would then reach all nodes: create it again, with the same \
                 properties, when more nodes are reachable"
            ),
        )
    }
}

/// Too few members confirmed that they have the change of a bucket.
pub(crate) fn change_below_majority(name: &str, holders: usize, required: usize) -> Failure {
    let message = format!(
        "only {holders} of the required {required} nodes confirmed the change of bucket {name}; it \
         may have taken effect, and would then reach all nodes: check `starling bucket show` \
         before you repeat it"
    );
    Failure {
        outcome: Outcome::MaybeApplied,
        ..refused(FailureKind::QuorumNotReached, message)
    }
}

/// A change of the ring was refused.
pub(crate) fn of_ring(error: &RingError) -> Failure {
    refused(FailureKind::BadRequest, error.to_string())
}

/// A change of the ring is not on the disk of the node that was asked.
pub(crate) fn ring_not_stored() -> Failure {
    Failure {
        outcome: Outcome::MaybeApplied,
        ..refused(
            FailureKind::Storage,
            "the node cannot write the ring change to its disk, and may lose it: check `starling \
             ring plan`, and repeat the change through another node, which is safe"
                .to_owned(),
        )
    }
}

/// Too many changes of the agreed state wait for the other nodes.
pub(crate) fn too_many_changes() -> Failure {
    busy(
        OVERLOAD_PASSES_MS,
        "the node is busy with too many changes of buckets and rules; nothing was changed: try \
         again later",
    )
}

/// A request is over a limit, or has no valid key or element.
pub(super) fn of_limit(error: &LimitError) -> Failure {
    refused(error.failure_kind(), error.to_string())
}

/// The layout cannot be encoded.
pub(crate) fn of_layout(error: &dyn Display) -> Failure {
    refused(
        FailureKind::Storage,
        format!("the ring cannot be sent ({error}): ask another node"),
    )
}

/// The bytes are not a request.
pub(super) fn undecodable(error: &WireError) -> Failure {
    let failure = |kind| refused(kind, error.to_string());
    match error {
        WireError::TooLarge { .. } => failure(FailureKind::TooLarge),
        WireError::Empty | WireError::Unencodable { .. } => failure(FailureKind::BadRequest),
        WireError::UnknownVersion { .. }
        | WireError::Malformed { .. }
        | WireError::TrailingBytes { .. } => with_code(
            FailureCode::UNKNOWN_REQUEST,
            failure(FailureKind::BadRequest),
        ),
    }
}

/// A response is too large for a message.
pub(super) fn response_too_large(error: &WireError) -> Failure {
    refused(
        FailureKind::TooLarge,
        format!("the response does not fit in a message: {error}"),
    )
}

/// An argument is out of range.
pub(crate) fn bad_request(message: &dyn Display) -> Failure {
    refused(FailureKind::BadRequest, message.to_string())
}

/// The context token belongs to another key, or no node of this cluster made it.
pub(super) fn bad_context(bad: &BadToken) -> Failure {
    refused(FailureKind::BadContext, bad.to_string())
}

/// The bucket's kind differs from the one that the client asked for.
pub(super) fn wrong_kind(bucket: &str, holds: Kind, asked: Kind) -> Failure {
    refused(
        FailureKind::WrongKind,
        format!(
            "bucket {bucket} holds kind {holds}, but the request is for kind {asked}; nothing was \
             done: use another bucket"
        ),
    )
}

/// Returns the name of a mutation.
pub(super) fn name_of(mutation: &Mutation) -> &'static str {
    match mutation {
        Mutation::Delete => "delete",
        Mutation::Put(_) | Mutation::PutDefault(_) => "put",
        Mutation::Increment(_) => "increment",
        Mutation::Add(_) => "add",
        Mutation::Remove(_) => "remove",
        Mutation::Offer(_) => "offer",
        Mutation::Switch(_) => "switch",
        Mutation::Insert { .. } => "insert",
        Mutation::Expire(_) => "expire",
    }
}

/// The time to live of a request would be that of some of its keys, and that of the elements of
/// others.
pub(super) fn mixed_ttls() -> Failure {
    bad_request(
        &"some keys of the write change their time to live, and the other keys would take the \
            elements' time to live; nothing was written: change it for all of them, or write them \
            separately",
    )
}

/// The kind does not support the mutation.
pub(super) fn wrong_mutation(bucket: &str, kind: Kind, mutation: &str) -> Failure {
    refused(
        FailureKind::WrongKind,
        format!(
            "a {kind} does not support {mutation} (bucket {bucket}); nothing was done: use an \
             operation of that kind, or another bucket or field"
        ),
    )
}

/// A write changes nothing.
pub(super) fn no_change() -> Failure {
    of_limit(&LimitError::NoChange)
}

/// A key has more rows than a replica reads for one page.
pub(super) fn key_too_large_to_scan() -> Failure {
    refused(
        FailureKind::TooLarge,
        "a key is too large to be returned by a scan; nothing was read: read it separately, in \
         pages",
    )
}

/// A field of a map has more rows than a replica reads for one page.
pub(super) fn field_too_large_to_scan(name: &[u8]) -> Failure {
    let name = name.escape_ascii();
    refused(
        FailureKind::TooLarge,
        format!(
            "the field {name} is too large to be returned in a page of its map; nothing was read: \
             read it separately, and scan the fields before and after it"
        ),
    )
}

/// The node does not know the member.
pub(crate) fn unknown_member(node: NodeId) -> Failure {
    refused(
        FailureKind::BadRequest,
        format!(
            "this node does not know member {node}; nothing was done: `starling status` lists the \
             members"
        ),
    )
}

/// Another node owns the key.
pub(super) fn not_owner(first: &str) -> Failure {
    refused(
        FailureKind::NotOwner,
        format!("the node does not own the key; nothing was done: ask {first}, its first owner"),
    )
}

/// The node belongs to no cluster.
pub(crate) fn not_initialised() -> Failure {
    refused(
        FailureKind::NotInitialised,
        "the node has not joined a cluster; nothing was done: run `starling init`, or ask another \
         node",
    )
}

/// The node is recovering its vnodes.
pub(super) fn starting() -> Failure {
    let failure = busy(
        START_TAKES_MS,
        "the node is starting; nothing was done: try again in a moment, or ask another node",
    );
    with_code(FailureCode::STARTING, failure)
}

/// The request needs the time, and the node has not agreed on it with others.
pub(super) fn time_unknown() -> Failure {
    let failure = refused(
        FailureKind::Unavailable,
        "the request depends on a time to live, and no other node has confirmed this node's clock \
         yet; nothing was done: try again, or ask another owner. If it lasts, `starling status` \
         names the clock to correct",
    );
    with_code(FailureCode::TIME_UNKNOWN, failure)
}

/// A session token belongs to another partition, or no node of this cluster made it.
pub(super) fn bad_session(bad: &BadToken) -> Failure {
    tracing::debug!(%bad, "a session token was refused");
    refused(
        FailureKind::BadContext,
        "the session is damaged, forged, or from another cluster; nothing was done: start a new \
         session",
    )
}

/// What a session has seen does not fit into a token.
pub(super) fn session_too_large(done: &SessionDone) -> Failure {
    let (outcome, what) = match done {
        SessionDone::Written(_) => (Outcome::MaybeApplied, "the write was applied"),
        SessionDone::Read(_) | SessionDone::Scanned(_) => {
            (Outcome::NotApplied, "nothing was changed")
        }
    };
    let message = format!("the session has exceeded its size limit; {what}: start a new session");
    Failure {
        outcome,
        ..refused(FailureKind::TooLarge, message)
    }
}

/// The node is shutting down.
pub(super) fn shutting_down() -> Failure {
    refused(
        FailureKind::ShuttingDown,
        "the node is shutting down and accepts no new requests; nothing was done: ask another node",
    )
}

/// The node must not coordinate operations.
pub(super) fn alarmed(alarm: Alarm) -> Failure {
    refused(
        FailureKind::Unavailable,
        format!("{alarm}; nothing was done: ask another node"),
    )
}

/// The node does not know which layout to read from.
pub(crate) fn awaiting_layout() -> Failure {
    refused(
        FailureKind::Unavailable,
        "the node started with an empty disk during a ring change, or from a copy, and does not \
         know yet who owns the key; nothing was done: ask another owner",
    )
}

/// A replica's rows cannot be shown.
pub(super) fn unshowable(reason: &str) -> Failure {
    refused(
        FailureKind::Storage,
        format!("{reason}; the stored data is unchanged"),
    )
}

/// A counter's value does not fit into a response.
pub(super) fn counter_too_large(value: i128) -> Failure {
    refused(
        FailureKind::TooLarge,
        format!(
            "the counter's value {value} does not fit in 64 bits; it is unchanged: subtract from \
             it, or reset it"
        ),
    )
}

/// The context of a read does not fit into a token.
pub(super) fn context_too_large() -> Failure {
    refused(
        FailureKind::TooLarge,
        "the key's context does not fit in a token, because too many vnodes have written the key; \
         nothing was changed",
    )
}

/// Returns a failure that changed nothing.
fn refused(kind: FailureKind, message: impl Into<String>) -> Failure {
    Failure {
        kind,
        outcome: Outcome::NotApplied,
        message: message.into(),
        retry_after_ms: 0,
        code: None,
        key: None,
        is_final: false,
    }
}

/// Returns a failure with the code of its cause.
fn with_code(code: FailureCode, failure: Failure) -> Failure {
    let code = Some(code);
    Failure { code, ..failure }
}

/// Returns a failure that changed nothing and is temporary.
fn busy(retry_after_ms: u32, message: impl Into<String>) -> Failure {
    Failure {
        retry_after_ms,
        ..refused(FailureKind::Overloaded, message)
    }
}

// When clients should retry, in milliseconds.
const OVERLOAD_PASSES_MS: u32 = 100;
/// Much less would use up a client's retries before the node has recovered its vnodes.
const START_TAKES_MS: u32 = 500;
/// Room returns only as records are freed or expire, so quick retries would just add load.
const RECORDS_EXPIRE_MS: u32 = 1_000;
/// Time to catch up with another owner. Much less would use up the retries of a client first.
const OWNER_IS_HEARD_MS: u32 = 500;
/// Time for rights to arrive from another owner. Never 0, which clients read as sold out.
const RIGHTS_MOVE_MS: u32 = 200;
/// Longer than the timeout of most calls, so that clients do not retry within one call.
const OWNERS_RETURN_MS: u32 = 10_000;
