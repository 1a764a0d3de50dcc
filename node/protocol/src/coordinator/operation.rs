//! What a client asks of a coordinator, and what the coordinator answers.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use crate::base::excerpts::Unread;
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::messages::{
    Poll, PollAnswer, ReadRows, Refusal, RowsRead, Selection, StrongCommand, StrongFailure,
};
use crate::partition::vnode::{Command, Rejected};
use common::quorum::Quorum;
use common::time::Time;
use crdt::dots::DotSet;
use crdt::window::End;
use crdt::{Context, Row};
use ring::{NodeId, VnodeId};
use wire::{Durability, Scope, StrongResponse};

/// A client's request for data, which the server has checked.
#[derive(Debug, Clone)]
pub enum ClientOperation {
    /// Reads rows.
    Read(ReadOperation),
    /// Changes keys.
    Write(WriteOperation),
    /// Shows the rows that every owner stores.
    Inspect(ReadOperation),
    /// Works on a strong key or a lease.
    Strong(StrongOperation),
    /// Asks for changes.
    Poll(PollOperation),
}

/// The poll of a watch.
#[derive(Debug, Clone)]
pub struct PollOperation {
    /// What is watched.
    pub poll: Box<Poll>,
    /// A hash of the client's name.
    pub client: u64,
    /// The time by which the poll must have begun.
    pub deadline: Time,
}

/// An operation on a strong key or a lease.
#[derive(Debug, Clone)]
pub struct StrongOperation {
    /// What to do.
    pub command: Box<StrongCommand>,
    /// The time until which the client waits.
    pub deadline: Time,
}

impl ClientOperation {
    /// Returns the vnode of the keys.
    pub(crate) fn vnode(&self) -> VnodeId {
        match self {
            Self::Read(read) | Self::Inspect(read) => read.vnode,
            Self::Write(write) => write.vnode,
            Self::Strong(strong) => strong.command.vnode,
            Self::Poll(poll) => poll.poll.vnode,
        }
    }

    /// Returns the time until which the client waits.
    #[must_use]
    pub fn deadline(&self) -> Time {
        match self {
            Self::Read(read) | Self::Inspect(read) => read.deadline,
            Self::Write(write) => write.deadline,
            Self::Strong(strong) => strong.deadline,
            Self::Poll(poll) => poll.deadline,
        }
    }

    /// Returns the regions that need a quorum; `None` if the owners of all count together.
    pub(crate) fn scope(&self) -> Option<Scope> {
        match self {
            Self::Read(read) => read.scope,
            Self::Write(write) => Some(write.scope),
            Self::Poll(_) => Some(Scope::Local),
            Self::Inspect(_) | Self::Strong(_) => None,
        }
    }

    /// Returns the quorum of owners without which a read or a write fails.
    pub(crate) fn strict_quorum(&self) -> Option<Quorum> {
        match self {
            Self::Read(read) => read.scope.map(|_| Quorum::Read(read.r)),
            Self::Write(write) if !write.sloppy => Some(Quorum::Write(write.w.max(write.pw))),
            Self::Write(_) | Self::Inspect(_) | Self::Strong(_) | Self::Poll(_) => None,
        }
    }

    /// Returns whether stand-ins may take the place of unreachable owners.
    #[must_use]
    pub fn is_sloppy(&self) -> bool {
        matches!(self, Self::Write(write) if write.sloppy)
    }

    /// Returns the result if `node` refuses the operation before it has done anything.
    pub(crate) fn refused(&self, node: NodeId, error: OperationError) -> OperationResult {
        match self {
            Self::Read(_) => OperationResult::Read(Err(error)),
            Self::Write(_) => OperationResult::Written(Err(error)),
            Self::Strong(_) => OperationResult::Strong(Err(error)),
            Self::Poll(_) => OperationResult::Polled(Err(error)),
            Self::Inspect(_) => OperationResult::Inspected(vec![(node, Err(error))]),
        }
    }
}

/// A read of one vnode.
#[derive(Debug, Clone)]
pub struct ReadOperation {
    /// The vnode of the rows.
    pub vnode: VnodeId,
    /// The rows to read.
    pub selection: Selection,
    /// The number of owners that must answer.
    pub r: u8,
    /// The regions in which they must. With `None` the owners of all regions count together.
    pub scope: Option<Scope>,
    /// Reads this node's replica and no other.
    pub local: bool,
    /// The selection may have many rows, or its row is not in memory. So it pays to compare clocks
    /// before peers read theirs.
    pub is_costly: bool,
    /// The keys of the bucket expire as a whole.
    pub with_windows: bool,
    /// All owners can leave out hidden rows, if the key is too large with them.
    pub may_abridge: bool,
    /// The owners leave out the rows that are hidden at this time.
    pub shown_at_ms: Option<u64>,
    /// The key that read repair pulls where replicas differ. `None` leaves that to anti-entropy.
    pub repair: Option<KeyPrefix>,
    /// The events of the vnode that the session has seen. The answer must include them.
    pub session: Option<DotSet>,
    /// For a monotonic read: how durably `r` owners must hold what the answer shows before the
    /// answer leaves. `r` is more than half of the owners then.
    pub monotonic: Option<Durability>,
    /// The time until which the client waits.
    pub deadline: Time,
}

impl ReadOperation {
    /// Creates a read without read repair, outside of a session.
    #[must_use]
    pub fn new(vnode: VnodeId, selection: Selection, r: u8, deadline: Time) -> Self {
        Self {
            vnode,
            selection,
            r,
            scope: Some(Scope::Local),
            local: false,
            is_costly: false,
            with_windows: false,
            may_abridge: false,
            shown_at_ms: None,
            repair: None,
            session: None,
            monotonic: None,
            deadline,
        }
    }

    /// Does the read compare clocks first? Sessions and monotonic reads need the rows of all.
    pub(super) fn asks_clocks_first(&self) -> bool {
        self.is_costly
            && self.scope == Some(Scope::Local)
            && self.session.is_none()
            && self.monotonic.is_none()
    }

    /// Returns the request for one owner. The owner leaves out values that are longer than
    /// `bodies_up_to`; with `None` it sends all of them.
    pub(crate) fn request(&self, bodies_up_to: Option<u32>) -> ReadRows {
        // Owners may show different rows of the same field name, so none can send another's values.
        let is_of_names = matches!(self.selection, Selection::Names { .. });
        let bodies_up_to = bodies_up_to.filter(|_| !is_of_names);
        ReadRows {
            vnode: self.vnode,
            selection: self.selection.clone(),
            whole_clock: self.session.is_some() || self.monotonic.is_some(),
            durable: self.monotonic,
            bodies_up_to,
            archive: None,
            with_windows: self.with_windows,
            shown_at_ms: self.shown_at_ms,
        }
    }
}

/// A write to one vnode.
#[derive(Debug, Clone)]
pub struct WriteOperation {
    /// The vnode of the keys.
    pub vnode: VnodeId,
    /// The changes.
    pub command: Command,
    /// The number of nodes that must have the write: owners, and in a sloppy write stand-ins.
    pub w: u8,
    /// The number of owners that must have it. It may be below `w` only in a sloppy write.
    pub pw: u8,
    /// The regions in which they must.
    pub scope: Scope,
    /// Lets stand-ins take the place of unreachable owners.
    pub sloppy: bool,
    /// How durable the write must be at each node that counts.
    pub durability: Durability,
    /// The events of the vnode that the session has seen. This node must hold them before it
    /// writes.
    pub session: Option<DotSet>,
    /// The time until which the client waits.
    pub deadline: Time,
}

/// The result of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OperationResult {
    /// The result of a read.
    Read(Result<ReadDone, OperationError>),
    /// The result of a write.
    Written(Result<WriteDone, OperationError>),
    /// The result of an inspection.
    Inspected(OwnerReplies),
    /// The result of an operation on a strong key or a lease.
    Strong(Result<StrongResponse, OperationError>),
    /// The result of a poll.
    Polled(Result<PollAnswer, OperationError>),
}

impl OperationResult {
    /// Returns an owner in the region in which an operation that spans several has failed.
    pub(crate) fn lacking_region(&self) -> Option<NodeId> {
        let (Self::Read(Err(error)) | Self::Written(Err(error))) = self else {
            return None;
        };
        if let OperationError::RegionUnavailable { lacking }
        | OperationError::TooFewAnswers { lacking, .. }
        | OperationError::BelowQuorum { lacking, .. } = error
        {
            return *lacking;
        }
        None
    }

    /// Returns whether the operation did what the client asked.
    pub(crate) fn is_success(&self) -> bool {
        match self {
            Self::Read(done) => done.is_ok(),
            Self::Written(done) => done.is_ok(),
            Self::Strong(done) => done.is_ok(),
            Self::Polled(done) => done.is_ok(),
            Self::Inspected(_) => true,
        }
    }
}

/// The reply of every owner of a key, in the order of the preference list.
pub type OwnerReplies = Vec<(NodeId, Result<RowsRead, OperationError>)>;

/// A read that enough owners answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadDone {
    /// The joined rows.
    pub rows: BTreeMap<RowKey, Row>,
    /// The last key up to which the rows are complete. `None` if all of them are here.
    pub until: Option<ByteBuf>,
    /// The upper bound of the hashes of a sample. `None` if the rows are no sample.
    pub sampled: Option<u64>,
    /// What the samples of an excerpt leave open.
    pub unread: Unread,
    /// The context of a client that has read none of the rows.
    pub bases: Context,
    /// The context of a client that has read all of the rows.
    pub context: Context,
    /// The number of owners whose rows are joined.
    pub answered: u8,
    /// The events that the session has seen after this read. Empty outside of a session.
    pub seen: DotSet,
}

/// A write that enough nodes have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriteDone {
    /// The client's new context of each key, in the order of the command.
    pub contexts: Vec<Context>,
    /// The increments of the client that those contexts leave out.
    pub omitted: DotSet,
    /// The number of owners and stand-ins that have the write.
    pub acks: u8,
    /// The number of stand-ins among them.
    pub stand_ins: u8,
    /// The number of owners of the key.
    pub owners: u8,
    /// The rows that the client asked for, as this node's replica showed them right after the
    /// write. `None` too if it could not read them.
    pub rows: Option<BTreeMap<RowKey, Row>>,
    /// The end of the first key, if the client asked for it and the key exists.
    pub end: Option<End>,
    /// The time at which the rows and the end were read.
    pub at_ms: u64,
    /// The operation had been entered before, so this was a retry.
    pub repeated: bool,
    /// The events that the session has seen after this write. Empty outside of a session.
    pub seen: DotSet,
}

/// Why an operation failed, and what that means for the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperationError {
    /// This node does not own the key. Nothing was done.
    NotOwner,
    /// Too many operations are in flight, or this one arrived after its deadline. Nothing was done.
    Overloaded,
    /// This node does not keep up, and other owners do. Nothing was done.
    Lagging,
    /// Too few owners can be reached. Nothing was done.
    Unavailable {
        /// The number of reachable owners, this node included.
        reachable: u8,
        /// The number of owners that the operation needs.
        required: u8,
    },
    /// Enough owners can be reached in this node's region, but too few in another one. Nothing was
    /// done.
    RegionUnavailable {
        /// An owner in that region.
        lacking: Option<NodeId>,
    },
    /// The key has fewer owners than the operation asks for. Nothing was done.
    TooFewOwners {
        /// The number of its owners in this node's region.
        owners: u8,
        /// The number of owners that the operation needs.
        required: u8,
    },
    /// Too few owners and stand-ins can be reached. Nothing was done.
    TooFewStandIns {
        /// The number of reachable owners.
        owners: u8,
        /// The number of reachable stand-ins, this node included.
        stand_ins: u8,
        /// The number of nodes that the write needs.
        required: u8,
    },
    /// An operation on a strong key has no answer.
    Strong(StrongFailure),
    /// The vnode rejected the write. Nothing was done.
    Rejected(Rejected),
    /// A replica refused the request. Nothing was done, with one exception: if the store failed
    /// during a write ([`Refusal::Storage`], [`Refusal::DiskFull`]), the write may be in its log.
    Refused(Refusal),
    /// Too few owners answered the read.
    TooFewAnswers {
        /// The number of owners that answered and count.
        answered: u8,
        /// The number of owners that the read needs.
        required: u8,
        /// The deadline passed. Otherwise the other owners failed.
        timed_out: bool,
        /// An owner in the region that is meant, if the read spans several.
        lacking: Option<NodeId>,
    },
    /// Too few owners confirmed in time that they hold everything a monotonic read would show.
    Unconfirmed {
        /// The number of owners that confirmed it.
        holding: u8,
        /// The number of owners that the read needs.
        required: u8,
    },
    /// The owners that answered in time do not hold everything that the session has seen. Nothing
    /// was done.
    SessionBehind,
    /// All owners answered, and none holds an event that the session has seen and that an owner
    /// made. Nothing was done.
    SessionLost,
    /// The deadline passed before this node knew whether its replica entered the write. The write
    /// may be applied.
    Unknown,
    /// A delete has removed a part of its key, and has to be sent again.
    Unfinished,
    /// The write is entered at this node, but too few nodes have it yet. It will reach all owners.
    BelowQuorum {
        /// The number of nodes that have the write.
        acks: u8,
        /// The number of nodes that the client asked for.
        required: u8,
        /// An owner in the region with these `acks`, if the write spans several.
        lacking: Option<NodeId>,
    },
}

impl OperationError {
    /// The error for a single owner that cannot be reached.
    pub(crate) const UNREACHABLE: Self = Self::Unavailable {
        reachable: 0,
        required: 1,
    };
}
