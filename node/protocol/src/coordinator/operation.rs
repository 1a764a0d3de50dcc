//! The operations that a coordinator accepts, and their results.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use super::ManyReads;
use crate::base::excerpts::Unread;
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::messages::{
    Need, Poll, PollAnswer, ReadRows, Refusal, RowsRead, Selection, StrongCommand, StrongFailure,
};
use crate::vnode::core::{Command, Rejected};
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
    /// Reads those of some keys on which the owners agree.
    ReadMany(ManyReads),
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
    pub poll: Box<Poll>,
    /// A hash of the client's name.
    pub client: u64,
    /// The time by which the poll must have begun.
    pub deadline: Time,
}

/// An operation on a strong key or a lease.
#[derive(Debug, Clone)]
pub struct StrongOperation {
    pub command: Box<StrongCommand>,
    /// The time until which the client waits.
    pub deadline: Time,
}

impl ClientOperation {
    /// Tells a write whether its client insists, since a write may step back after its admission.
    pub(super) fn note_insistence(&mut self, insists: bool) {
        if let Self::Write(write) = self {
            write.insists |= insists;
        }
    }

    /// Returns the vnode of the keys.
    pub(crate) fn vnode(&self) -> VnodeId {
        match self {
            Self::Read(read) | Self::Inspect(read) => read.vnode,
            Self::ReadMany(many) => many.first().vnode,
            Self::Write(write) => write.vnode,
            Self::Strong(strong) => strong.command.vnode,
            Self::Poll(poll) => poll.poll.vnode,
        }
    }

    /// Returns the time until which the client waits.
    pub fn deadline(&self) -> Time {
        match self {
            Self::Read(read) | Self::Inspect(read) => read.deadline,
            Self::ReadMany(many) => many.first().deadline,
            Self::Write(write) => write.deadline,
            Self::Strong(strong) => strong.deadline,
            Self::Poll(poll) => poll.deadline,
        }
    }

    /// Returns the regions that need a quorum; `None` if owners count regardless of region.
    pub(crate) fn scope(&self) -> Option<Scope> {
        match self {
            Self::Read(read) => read.scope,
            Self::ReadMany(many) => many.first().scope,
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
            Self::Write(_)
            | Self::ReadMany(_)
            | Self::Inspect(_)
            | Self::Strong(_)
            | Self::Poll(_) => None,
        }
    }

    /// Returns whether stand-ins may take the place of unreachable owners.
    pub fn is_sloppy(&self) -> bool {
        matches!(self, Self::Write(write) if write.sloppy)
    }

    /// Returns the result of an operation that `node` refuses before doing any work.
    pub(crate) fn refused(&self, node: NodeId, error: OperationError) -> OperationResult {
        match self {
            Self::Read(_) => OperationResult::Read(Err(error)),
            Self::ReadMany(_) => OperationResult::ReadMany(Err(error)),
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
    /// The regions that each need `r` answers. With `None`, owners count regardless of region.
    pub scope: Option<Scope>,
    /// Reads this node's replica and no other.
    pub local: bool,
    /// The selection may have many rows, or the row is not cached, so comparing clocks is cheaper
    /// than having peers read their rows.
    pub is_costly: bool,
    /// Keys in this bucket have a lifetime, and expire as a whole.
    pub with_windows: bool,
    /// All owners support omitting hidden rows, so a read that is too large can be retried.
    pub may_abridge: bool,
    /// The owners leave out the rows that are hidden at this time.
    pub shown_at_ms: Option<u64>,
    /// The key that read repair pulls where replicas differ. `None` leaves that to anti-entropy.
    pub repair: Option<KeyPrefix>,
    /// The vnode's events that the session has seen, which the answer must reflect.
    pub session: Option<DotSet>,
    /// For a monotonic read: how durably `r` owners must hold the answer before the client is
    /// answered. `r` is a majority in that case.
    pub monotonic: Option<Durability>,
    /// A removal depends on this read, so full owners may use the space that is kept for deletes.
    pub precedes_removal: bool,
    /// The time until which the client waits.
    pub deadline: Time,
}

impl ReadOperation {
    /// Creates a read without read repair, outside of a session.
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
            precedes_removal: false,
            deadline,
        }
    }

    /// Returns true if peers are first asked only for their clocks. Sessions and monotonic reads
    /// need the rows of every owner asked.
    pub(super) fn asks_clocks_first(&self) -> bool {
        self.is_costly
            && self.scope == Some(Scope::Local)
            && self.session.is_none()
            && self.monotonic.is_none()
    }

    /// Returns the rows that an owner with a full disk may pull for this read.
    pub(super) fn need(&self) -> Option<Box<Need>> {
        let mut need = Need::of_read(&self.selection)?;
        need.is_removal = self.precedes_removal;
        Some(need)
    }

    /// Builds the request for an owner, which omits values longer than `bodies_up_to`. `None`
    /// requests all values.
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
    pub command: Command,
    /// The number of nodes that must have the write: owners, and in a sloppy write stand-ins.
    pub w: u8,
    /// The number of owners that must have the write. Only a sloppy write accepts fewer than `w`.
    pub pw: u8,
    /// The regions that each need the quorum.
    pub scope: Scope,
    /// Lets stand-ins take the place of unreachable owners.
    pub sloppy: bool,
    /// How durable the write must be at each node that counts.
    pub durability: Durability,
    /// The vnode's events that the session has seen, which this node must hold before writing.
    pub session: Option<DotSet>,
    /// The client has found no better owner, so this node serves the write even if it lags.
    pub insists: bool,
    /// The time until which the client waits.
    pub deadline: Time,
}

/// The result of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OperationResult {
    Read(Result<ReadDone, OperationError>),
    /// The answer of each key. `None` for a key that must be read alone.
    ReadMany(Result<Vec<Option<ReadDone>>, OperationError>),
    Written(Result<WriteDone, OperationError>),
    Inspected(OwnerReplies),
    /// The result of an operation on a strong key or a lease.
    Strong(Result<StrongResponse, OperationError>),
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

    pub(crate) fn is_success(&self) -> bool {
        match self {
            Self::Read(done) => done.is_ok(),
            Self::ReadMany(done) => done.is_ok(),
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
    /// The last key up to which the rows are complete. `None` if the whole selection was read.
    pub until: Option<ByteBuf>,
    /// The upper bound of the hashes in a sample. `None` unless the rows are a sample.
    pub sampled: Option<u64>,
    /// The parts of an excerpt that the owners' samples do not cover.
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
    /// The client's increments that `contexts` leaves out.
    pub omitted: DotSet,
    /// The number of owners and stand-ins that have the write.
    pub acks: u8,
    /// How many of the `acks` came from stand-ins.
    pub stand_ins: u8,
    /// The number of owners of the key.
    pub owners: u8,
    /// The local replica's rows right after the write. `None` if the client did not request the
    /// rows, or if reading failed.
    pub rows: Option<BTreeMap<RowKey, Row>>,
    /// When the first key expires, if the client asked and the key exists.
    pub end: Option<End>,
    /// The time at which the rows and the end were read.
    pub at_ms: u64,
    /// The write was a retry of an operation that had already been applied.
    pub repeated: bool,
    /// The events that the session has seen after this write. Empty outside of a session.
    pub seen: DotSet,
}

/// Why an operation failed. The variants say whether data may have changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperationError {
    /// This node does not own the key. Nothing was done.
    NotOwner,
    /// Too many operations are in flight, or the deadline had already passed. Nothing was done.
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
    /// The quorum is reachable in this node's region, but not in another region. Nothing was done.
    RegionUnavailable {
        /// An owner in that region.
        lacking: Option<NodeId>,
    },
    /// The key has fewer owners than the operation asks for. Nothing was done.
    TooFewOwners {
        /// The number of the key's owners in this node's region.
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
    /// An operation on a strong key failed.
    Strong(StrongFailure),
    /// The vnode rejected the write. Nothing was done.
    Rejected(Rejected),
    /// A majority has chosen the refusal, and no attempt of the write takes effect in this region.
    FinallyRejected(Rejected),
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
        /// An owner in the region that lacks answers, if the read spans regions.
        lacking: Option<NodeId>,
    },
    /// Too few owners confirmed in time that they hold everything a monotonic read would show.
    Unconfirmed {
        /// The number of owners that hold the answer.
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
    /// The deadline passed before the local replica reported a result. The write may be applied.
    Unknown,
    /// A delete has removed a part of its key, and has to be sent again.
    Unfinished,
    /// The write is applied locally but has too few acknowledgements. The write is not undone, and
    /// will eventually reach all owners.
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
