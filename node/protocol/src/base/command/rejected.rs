//! The reasons for which a vnode refuses a write.

use ring::NodeId;

/// Why a vnode refused a write. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rejected {
    /// The row has reached the sibling limit. The client must read and overwrite the siblings.
    TooManySiblings { limit: usize },
    /// The put would make the siblings of the row too large together.
    SiblingsTooLarge {
        /// The limit in bytes.
        limit: usize,
    },
    /// The changed rows, each with its key, do not fit into the message to the other owners.
    TooManyBytes,
    /// The operation changes more rows than one batch may.
    TooManyRows { limit: usize },
    /// The operation would rewrite more bytes of other values than a batch allows.
    RewritesTooMuch {
        /// The limit in bytes.
        limit: usize,
    },
    /// The first try was too long ago to know whether it was applied.
    TooLate {
        /// The retry window in milliseconds.
        window_ms: u64,
    },
    /// The key has expired since the first try, which may have extended it.
    ExpiredSinceFirstTry,
    /// The write sets or depends on a time to live, and this node does not know the time.
    TimeUnknown,
    /// The coordinator must query the other owners' clocks first. Never reported to a client as
    /// such.
    Unheard,
    /// A repair has brought a row of an earlier attempt, and may not have brought the others.
    StillCopying,
    /// The operation id was used for another change.
    OperationReused,
    /// The counter would leave the range of 64 bits.
    CounterOverflow,
    /// The vnode keeps too many operation records: the client may retry when the oldest have
    /// expired.
    TooManyRecords { limit: u64 },
    /// The key has a visible version on this vnode that the context does not cover.
    NotCurrent,
    /// The write requires that its key exists.
    KeyMissing,
    /// The write requires that the value which it replaces does not expire.
    ValueExpires,
    /// A removal cannot tell how much of a counter its context has seen.
    CounterChanged,
    /// The context covers only some applications of a retried write, whose record has expired.
    OldContext,
    /// The key is larger than the write allows.
    KeyTooLarge,
    /// This vnode lacks events of other owners that the write depends on.
    OwnersDiffer,
    /// This owner cannot have a conditional write chosen now, or too few others have voted in time.
    NoVotes,
    /// The data type does not support the change.
    NotOfKind,
    /// There is too little free disk space: see [`Room`](crate::base::disk_space::Room).
    DiskFull,
    /// Too many other owners have a full disk for the write to reach its quorum.
    OwnersFull,
    /// This node holds too few rights of a bounded counter to spend that much now.
    Insufficient {
        /// The amount to spend.
        asked: u64,
        /// The amount that this node may spend now.
        available: u64,
        /// The value of the counter as this node knows it.
        value: u64,
    },
    /// This node holds too few rights, and the owners with the missing rights are unreachable.
    /// Owners that must first confirm an addition may be unreachable too.
    OutOfReach {
        /// The amount to spend.
        asked: u64,
        /// The value of the counter as this node knows it.
        value: u64,
        /// The part of `value` that unreachable owners hold.
        away: u64,
        /// One of these owners.
        waits_for: NodeId,
    },
    /// This node may have lost its own changes to a bounded counter, and must first catch up with
    /// the owner `waits_for`.
    NotWhole { waits_for: NodeId },
}

impl Rejected {
    /// Returns true if the refusal says nothing about the state of the write's keys, so that the
    /// same write may succeed later or at another owner.
    pub(crate) fn is_about_this_owner(self) -> bool {
        match self {
            Self::TooLate { .. }
            | Self::TimeUnknown
            | Self::Unheard
            | Self::StillCopying
            | Self::TooManyRecords { .. }
            | Self::OwnersDiffer
            | Self::NoVotes
            | Self::DiskFull
            | Self::OwnersFull
            | Self::OutOfReach { .. }
            | Self::NotWhole { .. } => true,
            Self::TooManySiblings { .. }
            | Self::SiblingsTooLarge { .. }
            | Self::TooManyBytes
            | Self::TooManyRows { .. }
            | Self::RewritesTooMuch { .. }
            | Self::ExpiredSinceFirstTry
            | Self::OperationReused
            | Self::CounterOverflow
            | Self::NotCurrent
            | Self::KeyMissing
            | Self::ValueExpires
            | Self::CounterChanged
            | Self::OldContext
            | Self::KeyTooLarge
            | Self::NotOfKind
            | Self::Insufficient { .. } => false,
        }
    }
}
