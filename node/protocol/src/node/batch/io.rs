//! The inputs and outputs of the vnode manager.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::base::archives::Archives;
use crate::base::field_index::IndexSearch;
use crate::base::keys::{DroppedBuckets, KeyPrefix};
use crate::base::messages::{
    Need, PeerReply, PeerRequest, Poll, PollAnswer, ReadRows, Refusal, RowsRead, StrongCommand,
    StrongFailure,
};
use crate::base::proposals::AcceptedLoss;
use crate::base::storage::{ReadAhead, WriteBatch};
use crate::vnode::core::{Command, Policies, Rejected, Written};
use common::time::Time;
use crdt::dots::DotSet;
use ring::change::Phase;
use ring::{NodeId, ReplicaCount, Ring, VnodeId};
use wire::{CandidatePage, Durability, KnockResult, StrongResponse};

/// A request, reply or notification for the vnode manager.
#[derive(Debug, Clone)]
pub enum Input {
    /// A client's write that this node coordinates. Answered by [`Output::Written`].
    Write {
        ticket: u64,
        vnode: VnodeId,
        command: Command,
        /// How durable the write must be here before the local copy counts.
        durability: Durability,
        /// No owner can be reached, so this node accepts the write as a stand-in.
        stands_in: bool,
        /// The deadline.
        until: Time,
    },
    /// A read of a local vnode. Answered by [`Output::RowsRead`].
    Read {
        ticket: u64,
        read: ReadRows,
        /// The deadline.
        until: Time,
    },
    /// Checks that the local vnode has the events in `dots`, and pulls any that are missing. Used
    /// by sessions, clock queries and reads. Answered by [`Output::Held`].
    Hold {
        ticket: u64,
        vnode: VnodeId,
        dots: DotSet,
        /// The rows that the operation needs. With a full disk, events of other keys are skipped.
        need: Option<Box<Need>>,
        /// The peer to pull missing events from; `None` to pull nothing.
        from: Option<NodeId>,
    },
    /// A client's operation on a strong key. Answered by [`Output::Decided`].
    Strong {
        ticket: u64,
        command: Box<StrongCommand>,
        /// The deadline.
        until: Time,
    },
    /// A client's poll for changes. Answered by [`Output::Polled`].
    Poll { ticket: u64, poll: Box<Poll> },
    /// A client's find. Answered by [`Output::Found`].
    Find {
        ticket: u64,
        search: Box<IndexSearch>,
        /// The deadline.
        until: Time,
    },
    /// The cluster has changed in a way that may concern the polls that wait.
    InterruptPolls,
    /// The coordinator has answered the poll with this ticket, to make room for another poll.
    EvictPoll(u64),
    /// The set of vnodes with strong keys has changed, or an operator has accepted a loss.
    StrongScope(StrongScope),
    /// A peer's request. Answered by [`Output::Answer`].
    Request {
        from: NodeId,
        /// The driver's id for the call, returned with the answer.
        call: u64,
        request: PeerRequest,
        /// The deadline.
        until: Time,
    },
    /// A peer has answered an [`Output::Call`], or could not be reached (`None`).
    Reply {
        from: NodeId,
        /// The tag of the call.
        tag: u64,
        reply: Option<PeerReply>,
    },
    /// Read repair: pull a key from `from`, which has changes that the local vnode lacks.
    Repair {
        from: NodeId,
        vnode: VnodeId,
        prefix: KeyPrefix,
    },
    /// An operator wants the content of every vnode compared with the other owners now.
    Scrub,
    /// A reader outside the vnode manager hit a read error in this vnode. The scrub pass checks the
    /// vnode next, to find out whether the error is permanent.
    Unreadable(VnodeId),
    /// Client reads bypassed the vnode manager at this time. Used to pace background work.
    Served(Time),
    /// The result of a knock at a peer.
    Knocked(NodeId, KnockResult),
    /// The timer from [`VnodeManager::poll_timeout`] has expired.
    ///
    /// [`VnodeManager::poll_timeout`]: crate::node::vnode_manager::VnodeManager::poll_timeout
    Tick,
    /// Starts a phase of a ring change. Answered by [`Output::PhaseDone`].
    Phase(Phase),
    /// The rate limit for receiving newly assigned vnodes, in bytes per second; 0 for no limit.
    TransferLimit(u64),
    /// All buckets whose rows must be deleted, according to the persisted agreed state.
    Dropped(DroppedBuckets),
    /// The node started as a new founder, but has learnt that it previously had another disk.
    DiskWasLost,
    /// An operator knows that acknowledged writes may be lost, so the vnodes stop reporting that.
    AcknowledgeLoss,
    /// Whether any node that owns data is away. It may be a stand-in for this node's vnodes.
    MemberAbsence(bool),
    /// The remaining settings that vnodes need from the agreed state.
    Policies(Arc<Policies>),
    /// A new ring, or buckets with another number of replicas.
    Topology {
        ring: Box<Ring>,
        /// Every number of replicas in use.
        counts: Vec<ReplicaCount>,
        /// The subset of `counts` for which this node has never had vnodes, on any disk.
        new_counts: Vec<ReplicaCount>,
    },
}

/// The part of the agreed state that concerns strong keys.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StrongScope {
    /// Every number of replicas that a strong bucket has or had.
    pub counts: Vec<ReplicaCount>,
    /// When operators have accepted that acknowledged writes are lost.
    pub loss: AcceptedLoss,
    /// The least term that a restore has asked for.
    pub raised_term: u32,
}

impl StrongScope {
    /// Returns the least term in which an owner may propose.
    pub(crate) fn least_term(&self) -> u32 {
        self.loss.least_term().max(self.raised_term)
    }
}

impl Input {
    /// Returns true if a client is waiting for this input, directly or through another node.
    pub(crate) fn serves_client(&self) -> bool {
        matches!(
            self,
            Self::Write { .. }
                | Self::Read { .. }
                | Self::Strong { .. }
                | Self::Find { .. }
                | Self::Request {
                    request: PeerRequest::Replicate(_)
                        | PeerRequest::Relay(_)
                        | PeerRequest::Read(_)
                        | PeerRequest::Intent(..)
                        | PeerRequest::Strong(..),
                    ..
                }
        )
    }

    /// Returns true if the input reconfigures the vnode manager. Settings are never resent, and so
    /// must take effect even if their batch fails.
    pub fn is_setting(&self) -> bool {
        matches!(
            self,
            Self::Phase(_)
                | Self::TransferLimit(_)
                | Self::Dropped(_)
                | Self::DiskWasLost
                | Self::AcknowledgeLoss
                | Self::MemberAbsence(_)
                | Self::Policies(_)
                | Self::StrongScope(_)
                | Self::Topology { .. }
        )
    }

    /// Returns the requested read, whether from the local coordinator or from a peer.
    pub fn as_read(&self) -> Option<&ReadRows> {
        if let Self::Read { read, .. }
        | Self::Request {
            request: PeerRequest::Read(read),
            ..
        } = self
        {
            Some(read)
        } else {
            None
        }
    }

    /// Returns the output that answers a read with `result`. `None` for other inputs.
    pub fn read_output(&self, result: Result<RowsRead, Refusal>) -> Option<Output> {
        if let Self::Read { ticket, .. } = *self {
            Some(Output::RowsRead { ticket, result })
        } else if let Self::Request {
            from: to,
            call,
            request: PeerRequest::Read(_),
            ..
        } = *self
        {
            let reply = result.map_or_else(PeerReply::Refused, PeerReply::Rows);
            Some(Output::Answer { to, call, reply })
        } else {
            None
        }
    }
}

/// A message to send once the batch is written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// The answer to [`Input::Write`]. If the write has to be synced, [`Output::Synced`] follows.
    Written {
        ticket: u64,
        result: Result<Written, WriteError>,
    },
    /// Whether a write that has to be synced is on this node's disk.
    Synced {
        ticket: u64,
        result: Result<(), Refusal>,
    },
    /// The answer to an [`Input::Write`] that needs a clock query first. Nothing has changed.
    Unheard {
        ticket: u64,
        /// The command, handed back to be resubmitted with the owners' clocks.
        command: Box<Command>,
    },
    /// The answer to [`Input::Read`].
    RowsRead {
        ticket: u64,
        result: Result<RowsRead, Refusal>,
    },
    /// The answer to [`Input::Hold`].
    Held {
        ticket: u64,
        held: Held,
        /// Events of other keys, which were skipped because the disk is full.
        unrelated: DotSet,
    },
    /// The answer to [`Input::Strong`].
    Decided {
        ticket: u64,
        result: Result<StrongResponse, StrongFailure>,
    },
    /// The answer to [`Input::Poll`].
    Polled {
        ticket: u64,
        result: Result<PollAnswer, Refusal>,
    },
    /// The answer to [`Input::Find`].
    Found {
        ticket: u64,
        result: Result<CandidatePage, Refusal>,
    },
    /// The answer to [`Input::Request`].
    Answer {
        to: NodeId,
        /// The driver's id for the call.
        call: u64,
        reply: PeerReply,
    },
    /// A peer lags far behind this node in exactly these vnodes, so reads there would be stale.
    Behind {
        peer: NodeId,
        vnodes: BTreeSet<VnodeId>,
    },
    /// Whether the disk of this node or of a peer refuses writes that add data. Repeated with each
    /// comparison of clocks for as long as the disk is full.
    DiskSpace { node: NodeId, is_full: bool },
    /// A vnode's archives have changed, and the coordinator and the API must be updated.
    Archives {
        vnode: VnodeId,
        /// The vnode's complete set of archives.
        archives: Arc<Archives>,
    },
    /// The vnodes have completed a phase of a ring change.
    PhaseDone(Phase),
    /// A request to a peer. The reply comes back as [`Input::Reply`].
    Call {
        to: NodeId,
        /// Comes back with the reply.
        tag: u64,
        request: PeerRequest,
        /// The deadline.
        until: Time,
    },
}

/// The result of an [`Input::Hold`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Held {
    /// The peer that missing events were pulled from.
    pub from: Option<NodeId>,
    /// The replica holds all requested events.
    pub is_held: bool,
    /// The peer replied to the pull, with or without the events.
    pub has_answered: bool,
}

impl Held {
    /// Creates the answer to a request that was not carried out.
    pub(crate) fn refused(from: Option<NodeId>) -> Self {
        Self {
            from,
            is_held: false,
            has_answered: false,
        }
    }
}

/// Why a write was not accepted here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteError {
    /// The write itself was refused; nothing has changed.
    Rejected(Rejected),
    /// This node does not serve the vnode: the node is not an owner, or the store failed.
    Refused(Refusal),
    /// The write was refused, and so is every other attempt of it in this region.
    Final(Rejected),
}

/// The changes to write and the messages to send for a batch.
#[derive(Debug)]
pub struct Commit {
    /// Write these as one atomic batch.
    pub changes: WriteBatch,
    /// Then make everything written so far as durable as this.
    pub barrier: Durability,
    /// Then send these.
    pub outputs: Vec<Output>,
    /// The vnodes whose rows or clocks the batch changes.
    pub touched: Vec<VnodeId>,
    /// Sync everything written so far in the background; these outputs do not wait. Then call
    /// [`VnodeManager::handle_sync`](crate::node::vnode_manager::VnodeManager::handle_sync).
    pub sync: bool,
    /// Ranges that the vnode manager will read soon, for the driver to prefetch.
    pub read_ahead: Vec<ReadAhead>,
}
