//! Failures: why a request failed, and whether it was applied.

use std::borrow::Cow;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A failed request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// What went wrong.
    pub kind: FailureKind,
    /// Whether the write was applied. Reads are always `NotApplied`.
    pub outcome: Outcome,
    /// What failed, what still holds and what to do, in one or two sentences.
    pub message: String,
    /// How long to wait before trying again, in milliseconds. 0 if unknown.
    pub retry_after_ms: u32,
}

/// What a failed write has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// No replica has the write. Send it again if you still want it.
    NotApplied,
    /// Some replica may have the write, which would then reach all of them. Send it again with the
    /// same operation id: it counts once.
    MaybeApplied,
    /// Fewer replicas than requested have the write. It is not rolled back and will reach all of
    /// them. To wait for more, send it again with the same operation id.
    AppliedBelowQuorum {
        /// How many replicas had the write when the node answered.
        acks: u8,
        /// How many were requested.
        required: u8,
    },
}

/// What went wrong, grouped by what the caller can do about it. The client reports each kind under
/// the same name, and `ErrorKind` says what still holds and what to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureKind {
    /// The node has not joined a cluster (run `starling init`).
    NotInitialised,
    /// The node does not own the key. Refresh the map and ask an owner.
    NotOwner,
    /// Too few owners can be reached for the requested r or w. Nothing was written.
    Unavailable,
    /// Too few replicas answered in time.
    QuorumNotReached,
    /// The timeout has passed.
    Timeout,
    /// The node is overloaded or still starting.
    Overloaded,
    /// The bucket does not exist.
    UnknownBucket,
    /// The bucket has another kind, or exists with other properties.
    WrongKind,
    /// A key, value, element or request exceeds its limit.
    TooLarge,
    /// The context token is damaged, or belongs to another key or cluster.
    BadContext,
    /// An argument is out of range.
    BadRequest,
    /// The operation id was used for another operation, or is too old to be recognised.
    BadOperation,
    /// The context of a conditional write does not cover everything that the coordinator has.
    NotCurrent,
    /// The node cannot spend this much from a bounded counter now. If it gives a time to wait,
    /// enough is left, but out of its reach; otherwise the counter is too low.
    Insufficient,
    /// The node's disk is full. Writes are refused; reads still work.
    DiskFull,
    /// The node's storage failed.
    Storage,
    /// The node is shutting down.
    ShuttingDown,
    /// No owner that answered in time has everything that the session has seen.
    SessionBehind,
    /// All owners answered, and none has everything that the session has seen: it is lost.
    SessionLost,
    /// The client lacks a right, or its key was revoked.
    Denied,
}

/// A failure as it travels.
///
/// The first release decodes neither another kind nor another field. So [`FailureKind::Denied`]
/// travels as a bad request, which no client retries, with a message that starts with [`DENIED`].
#[derive(Serialize, Deserialize)]
struct FailureRecord<'a> {
    kind: FailureKind,
    outcome: Outcome,
    message: Cow<'a, str>,
    retry_after_ms: u32,
}

impl Serialize for Failure {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (kind, message) = match self.kind {
            FailureKind::Denied if self.message.starts_with(DENIED) => {
                (FailureKind::BadRequest, Cow::from(&self.message))
            }
            FailureKind::Denied => {
                let message = format!("{DENIED}{}", self.message);
                (FailureKind::BadRequest, message.into())
            }
            kind => (kind, Cow::from(&self.message)),
        };
        let record = FailureRecord {
            kind,
            outcome: self.outcome,
            message,
            retry_after_ms: self.retry_after_ms,
        };
        record.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Failure {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let record = FailureRecord::deserialize(deserializer)?;
        let kind = match record.kind {
            FailureKind::BadRequest if record.message.starts_with(DENIED) => FailureKind::Denied,
            kind => kind,
        };
        Ok(Self {
            kind,
            outcome: record.outcome,
            message: record.message.into_owned(),
            retry_after_ms: record.retry_after_ms,
        })
    }
}

/// How the message of an [`UnknownBucket`](FailureKind::UnknownBucket) begins if the bucket was
/// dropped, so that it is no use to wait for it. Earlier releases would not decode another kind.
pub const DROPPED_BUCKET: &str = "dropped bucket: ";

/// No other message of a bad request starts with this.
const DENIED: &str = "access denied: ";

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::{Failure, FailureKind, Outcome};
    use crate::{decode, encode};

    #[test]
    fn a_denial_is_a_bad_request_for_earlier_releases() {
        let denied = Failure {
            kind: FailureKind::Denied,
            outcome: Outcome::NotApplied,
            message: "no".to_owned(),
            retry_after_ms: 0,
        };
        let mut bytes = BytesMut::new();
        encode(&denied, &mut bytes).unwrap();
        let earlier: (FailureKind, Outcome, String, u32) = decode(&bytes).unwrap();
        assert_eq!(earlier.0, FailureKind::BadRequest);
        assert_eq!(earlier.2, "access denied: no");
        let present: Failure = decode(&bytes).unwrap();
        assert_eq!((present.kind, present.message), (denied.kind, earlier.2));
    }
}
