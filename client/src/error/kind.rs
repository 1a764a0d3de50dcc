//! The kinds of errors. The manual's error reference has the same texts.

use std::fmt;

use wire::FailureKind;

/// The kind of an error. Errors of one kind have the same remedy.
///
/// "Nothing was done" is true of the attempt that failed in this way. An earlier attempt of the
/// same write may have been applied, and the outcome of the error covers all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// No node could be reached. Nothing was sent. Check the addresses and the network.
    Unreachable,
    /// The connection was lost, and retries did not help. The outcome says whether a write may have
    /// been applied.
    ConnectionLost,
    /// The operation timed out. The outcome says whether a write may have been applied. Allow more
    /// time.
    Timeout,
    /// The nodes or the queues of this client are full. Nothing was done. Send less, and wait as
    /// long as `retry_after` says.
    Overloaded,
    /// Too few owners can be reached for the requested r or w. Nothing was done. Ask for fewer
    /// replicas, allow stand-ins, or bring nodes back.
    Unavailable,
    /// Too few replicas answered in time. A write is not rolled back and will reach all owners.
    /// Repeat it with its operation id to wait for more.
    QuorumNotReached,
    /// The bucket does not exist. Nothing was done. Create it; all nodes know it within seconds.
    UnknownBucket,
    /// The bucket has another kind, or exists with other properties. Nothing was done. Use another
    /// bucket, because kind and n cannot be changed.
    WrongKind,
    /// A key, value, request, answer or number of siblings exceeds its limit. Nothing was written.
    /// Split it, or merge the siblings.
    TooLarge,
    /// The context is damaged, or belongs to another key or cluster. Nothing was done. Read the key
    /// again for a new one.
    BadContext,
    /// An argument is out of range. Nothing was done. Correct it, or compare the versions of client
    /// and node.
    BadRequest,
    /// The operation id was used for another operation, or is too old to be recognised. This
    /// attempt was not applied. An earlier one may have been, if the id is too old: read the key.
    BadOperation,
    /// There are siblings, but a single value was requested. All of them are kept. Merge them, and
    /// write the result with the context of that read.
    Conflict,
    /// The key is not as the condition of the write says: another write came first. Nothing was
    /// written. Read the key, and decide again.
    NotCurrent,
    /// A bounded counter is too low, or too much of it is out of reach: see `is_sold_out`. Nothing
    /// was spent. Add to the counter, or wait as long as `retry_after` says.
    Insufficient,
    /// No owner that answered in time has everything that the session has seen. Nothing was done.
    /// Allow more time, or continue without the session.
    SessionBehind,
    /// All owners answered, and none has everything that the session has seen: a disk or a machine
    /// has lost it. Nothing was done. Start a new session.
    SessionLost,
    /// The nodes' disks are full. Reads still work, and deletes while a little space is left. Add
    /// space or delete something; the nodes then accept writes again.
    DiskFull,
    /// The storage of a node failed, or its copy of the data is damaged. Other replicas are not
    /// affected. Check the node's log.
    Storage,
    /// The nodes that were asked are shutting down. Nothing was done.
    ShuttingDown,
    /// The nodes have not joined a cluster. Nothing was done. The message says for whom they
    /// wait, or that they need `starling init`.
    NotInitialised,
    /// The map of the cluster changed more often than the client could follow. Nothing was done.
    NotOwner,
    /// The client lacks a right, its key was revoked, or its certificate, authority or cluster is
    /// wrong. Nothing was done. The message names the command that grants the right; otherwise
    /// check the certificates and the addresses.
    Denied,
    /// This client does not understand the answer of a node. A write may have been applied. Compare
    /// the versions.
    Protocol,
    /// The client's settings are unusable: a URL, a certificate or a file. Nothing was sent.
    /// Correct them.
    Setup,
    /// A value cannot be encoded, or the stored bytes are not a value of the requested type.
    /// Nothing was sent or changed. Compare the types of writer and reader.
    Codec,
    /// The document does not exist. Nothing was written. Create it, or use `edit`.
    NotFound,
    /// The document exists already. Nothing was written. Choose another key, or use `replace`.
    AlreadyExists,
}

impl ErrorKind {
    pub(super) fn is_retryable(self) -> bool {
        match self {
            // These problems can resolve themselves.
            Self::Unreachable
            | Self::ConnectionLost
            | Self::Timeout
            | Self::Overloaded
            | Self::Unavailable
            | Self::QuorumNotReached
            | Self::ShuttingDown
            | Self::Insufficient
            | Self::SessionBehind
            | Self::NotOwner => true,
            // These problems need an action first.
            Self::UnknownBucket
            | Self::WrongKind
            | Self::TooLarge
            | Self::BadContext
            | Self::BadRequest
            | Self::BadOperation
            | Self::Conflict
            | Self::NotCurrent
            | Self::SessionLost
            | Self::DiskFull
            | Self::Storage
            | Self::NotInitialised
            | Self::Denied
            | Self::Protocol
            | Self::Setup
            | Self::NotFound
            | Self::AlreadyExists
            | Self::Codec => false,
        }
    }
}

/// A few words for lists. The text of the error says more.
impl fmt::Display for ErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unreachable => "unreachable",
            Self::ConnectionLost => "connection lost",
            Self::Timeout => "timeout",
            Self::Overloaded => "overloaded",
            Self::Unavailable => "unavailable",
            Self::QuorumNotReached => "quorum not reached",
            Self::UnknownBucket => "unknown bucket",
            Self::WrongKind => "wrong kind",
            Self::TooLarge => "too large",
            Self::BadContext => "bad context",
            Self::BadRequest => "bad request",
            Self::BadOperation => "bad operation",
            Self::Conflict => "conflict",
            Self::NotCurrent => "not current",
            Self::Insufficient => "insufficient",
            Self::SessionBehind => "session ahead of the owners",
            Self::SessionLost => "session lost",
            Self::DiskFull => "disk full",
            Self::Storage => "storage failed",
            Self::ShuttingDown => "shutting down",
            Self::NotInitialised => "not initialised",
            Self::NotOwner => "not an owner",
            Self::Denied => "denied",
            Self::Protocol => "answer not understood",
            Self::Setup => "unusable settings",
            Self::Codec => "codec",
            Self::NotFound => "not found",
            Self::AlreadyExists => "already exists",
        })
    }
}

impl From<FailureKind> for ErrorKind {
    fn from(kind: FailureKind) -> Self {
        match kind {
            FailureKind::NotInitialised => Self::NotInitialised,
            FailureKind::NotOwner => Self::NotOwner,
            FailureKind::Unavailable => Self::Unavailable,
            FailureKind::QuorumNotReached => Self::QuorumNotReached,
            FailureKind::Timeout => Self::Timeout,
            FailureKind::Overloaded => Self::Overloaded,
            FailureKind::UnknownBucket => Self::UnknownBucket,
            FailureKind::WrongKind => Self::WrongKind,
            FailureKind::TooLarge => Self::TooLarge,
            FailureKind::BadContext => Self::BadContext,
            FailureKind::BadRequest => Self::BadRequest,
            FailureKind::BadOperation => Self::BadOperation,
            FailureKind::NotCurrent => Self::NotCurrent,
            FailureKind::Insufficient => Self::Insufficient,
            FailureKind::DiskFull => Self::DiskFull,
            FailureKind::Storage => Self::Storage,
            FailureKind::ShuttingDown => Self::ShuttingDown,
            FailureKind::SessionBehind => Self::SessionBehind,
            FailureKind::SessionLost => Self::SessionLost,
            FailureKind::Denied => Self::Denied,
        }
    }
}
