//! Failures: why a request failed, and whether it was applied.

use std::borrow::Cow;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::Key;

/// A failed request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The category of the failure.
    pub kind: FailureKind,
    /// Whether the write was applied. Reads are always `NotApplied`.
    pub outcome: Outcome,
    /// What failed, what still holds and what to do, in one or two sentences.
    pub message: String,
    /// How long to wait before trying again, in milliseconds. 0 if unknown.
    pub retry_after_ms: u32,
    /// The exact cause, where the kind has several that programs need to tell apart.
    #[serde(default)]
    pub code: Option<FailureCode>,
    /// The key at which a scan has failed, if the scan can continue behind that key.
    #[serde(default)]
    pub key: Option<Box<Key>>,
    /// The refusal holds for every attempt of the write in this region, also for those in doubt.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_final: bool,
}

/// A machine-readable cause of a failure. Later versions add codes, so ignore an unknown code and
/// act on the failure's kind.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FailureCode(Cow<'static, str>);

impl FailureCode {
    /// The access rules do not allow the request.
    pub const DENIED: Self = Self::of("denied");
    /// The bucket was dropped, so it is no use to wait for it.
    pub const DROPPED_BUCKET: Self = Self::of("dropped_bucket");
    /// The node does not know the request, most likely because it runs an earlier release.
    pub const UNKNOWN_REQUEST: Self = Self::of("unknown_request");
    /// The request needs formats that `starling upgrade finish` turns on.
    pub const UPGRADE_NOT_FINISHED: Self = Self::of("upgrade_not_finished");
    /// The client has used up its quota. The node itself is not overloaded.
    pub const OVER_QUOTA: Self = Self::of("over_quota");
    /// The bucket has reached the limit on its size. The disks themselves are not full.
    pub const BUCKET_FULL: Self = Self::of("bucket_full");
    /// The request depends on a time to live, and the node's clock is not confirmed.
    pub const TIME_UNKNOWN: Self = Self::of("time_unknown");
    /// A write would change more rows than one batch may.
    pub const TOO_MANY_ROWS: Self = Self::of("too_many_rows");
    /// A put would make the siblings of its key too large together.
    pub const SIBLINGS_TOO_LARGE: Self = Self::of("siblings_too_large");
    /// The key has fewer owners than the request asks for, even with all of them up.
    pub const TOO_FEW_OWNERS: Self = Self::of("too_few_owners");
    /// The write requires that its key exists.
    pub const KEY_MISSING: Self = Self::of("key_missing");
    /// An update would remove the time to live of its key, and has not said what to do with it.
    pub const VALUE_EXPIRES: Self = Self::of("value_expires");
    /// The context misses a copy of a write that was retried long ago. A new context succeeds.
    pub const OLD_CONTEXT: Self = Self::of("old_context");
    /// A scan cannot return its next key. Read that key separately, and continue behind it.
    pub const UNSCANNABLE_KEY: Self = Self::of("unscannable_key");
    /// The node does not keep up. It still serves a client that has found no better owner.
    pub const LAGGING: Self = Self::of("lagging");
    /// The node has only just started. Another owner can serve the request at once.
    pub const STARTING: Self = Self::of("starting");
    /// No index has the name that a find gives.
    pub const UNKNOWN_INDEX: Self = Self::of("unknown_index");
    /// Too few owners have finished building the index of a find.
    pub const INDEX_BUILDING: Self = Self::of("index_building");
    /// The documents have values that a new index would skip.
    pub const MISFIT_VALUES: Self = Self::of("misfit_values");
    /// A find would miss documents that lack its field. The message names the remedy.
    pub const MISSING_DEFAULTS: Self = Self::of("missing_defaults");

    const fn of(name: &'static str) -> Self {
        Self(Cow::Borrowed(name))
    }

    /// Returns the name of the code, such as `over_quota`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for FailureCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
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

/// The category of a failure, chosen by how the caller can react. The client has an `ErrorKind` of
/// the same name for each, which documents the guarantees and the remedy.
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
    /// The key is not as the condition of the write says.
    NotCurrent,
    /// The node cannot spend this much from a bounded counter now. If the failure has a retry
    /// delay, enough is left but out of this node's reach. Otherwise the counter is too low.
    Insufficient,
    /// The node's disk is full. Writes are refused; reads still work.
    DiskFull,
    /// The node's storage failed.
    Storage,
    /// The node is shutting down.
    ShuttingDown,
    /// No owner that answered in time has everything that the session has seen.
    SessionBehind,
    /// All owners answered, and none has every write that the session has seen, so some writes are
    /// lost.
    SessionLost,
    /// The client lacks a right, or its key was revoked.
    Denied,
}
