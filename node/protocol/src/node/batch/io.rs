//! What goes into a replica and what comes out.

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
use crate::partition::vnode::{Command, Policies, Rejected, Written};
use common::gate::Gate;
use common::time::Time;
use crdt::dots::DotSet;
use ring::change::Phase;
use ring::{NodeId, ReplicaCount, Ring, VnodeId};
use wire::{CandidatePage, Durability, StrongResponse};

/// What has happened.
#[derive(Debug, Clone)]
pub enum Input {
    /// A client's write that this node coordinates. Answered by [`Output::Written`].
    Write {
        /// The coordinator's name for the write.
        ticket: u64,
        /// The vnode.
        vnode: VnodeId,
        /// What to write.
        command: Command,
        /// How durable the write must be here before the answer.
        durability: Durability,
        /// No owner can be reached, so this node accepts the write as a stand-in.
        stands_in: bool,
        /// The deadline.
        until: Time,
    },
    /// A read of this replica. Answered by [`Output::RowsRead`].
    Read {
        /// The coordinator's name for the read.
        ticket: u64,
        /// What to read.
        read: ReadRows,
        /// The deadline.
        until: Time,
    },
    /// A session's write waits until this replica holds these events. Answered by [`Output::Held`].
    Hold {
        /// The coordinator's name for the write.
        ticket: u64,
        /// The vnode.
        vnode: VnodeId,
        /// The events.
        dots: DotSet,
        /// A replica with a full disk leaves out the events of other keys.
        need: Option<Box<Need>>,
        /// The peer to pull missing events from; `None` to pull nothing.
        from: Option<NodeId>,
    },
    /// A client's operation on a strong key. Answered by [`Output::Decided`].
    Strong {
        /// The coordinator's name for it.
        ticket: u64,
        /// What to do.
        command: Box<StrongCommand>,
        /// The deadline.
        until: Time,
    },
    /// A client's poll for changes. Answered by [`Output::Polled`].
    Poll {
        /// The coordinator's name for it.
        ticket: u64,
        /// What is watched.
        poll: Box<Poll>,
    },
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
    /// Which vnodes have strong keys has changed, or an operator has accepted a loss.
    StrongScope(StrongScope),
    /// A peer's request. Answered by [`Output::Answer`].
    Request {
        /// The peer.
        from: NodeId,
        /// The shell's name for the call.
        call: u64,
        /// The request.
        request: PeerRequest,
        /// The deadline.
        until: Time,
    },
    /// A peer has answered an [`Output::Call`], or could not be reached (`None`).
    Reply {
        /// The peer.
        from: NodeId,
        /// The tag of the call.
        tag: u64,
        /// The answer.
        reply: Option<PeerReply>,
    },
    /// A read has shown that this replica lacks something of a key that `from` has.
    Repair {
        /// The peer that has it.
        from: NodeId,
        /// The vnode.
        vnode: VnodeId,
        /// The key.
        prefix: KeyPrefix,
    },
    /// An operator wants the content of every vnode compared with the other owners now.
    Scrub,
    /// A reader outside of the replica could not read something of this vnode. The scrub pass
    /// checks the vnode next, to find out whether the error is permanent.
    Unreadable(VnodeId),
    /// Clients read from this node at this time, which took nothing from the replica.
    Served(Time),
    /// The time has come that [`Replica::poll_timeout`] named.
    ///
    /// [`Replica::poll_timeout`]: crate::node::replica::Replica::poll_timeout
    Tick,
    /// A change of the ring asks this of the vnodes. Answered by [`Output::PhaseDone`].
    Phase(Phase),
    /// The most bytes to receive in a second for vnodes that this node is given; 0 for no limit.
    TransferLimit(u64),
    /// All buckets whose rows are to be deleted. The agreed state on the disk says so.
    Dropped(DroppedBuckets),
    /// The cluster has turned on a newer format.
    GateOpened(Gate),
    /// The node took itself for a new founder, and has learnt that it had another disk before.
    DiskWasLost,
    /// What else the vnodes must know of the agreed state.
    Policies(Arc<Policies>),
    /// A new ring, or buckets with another number of replicas.
    Topology {
        /// The ring.
        ring: Box<Ring>,
        /// Every number of replicas in use.
        counts: Vec<ReplicaCount>,
        /// Those of them for which this node has never had vnodes, on any disk.
        new_counts: Vec<ReplicaCount>,
    },
}

/// What the agreed state says about strong keys.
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
    /// Does a client wait for it, directly or through another node?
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
                        | PeerRequest::Strong(..),
                    ..
                }
        )
    }

    /// Does it only change how the replica works? Nobody sends such an input again, so it has to
    /// take effect even if its batch fails.
    #[must_use]
    pub fn is_setting(&self) -> bool {
        matches!(
            self,
            Self::Phase(_)
                | Self::TransferLimit(_)
                | Self::Dropped(_)
                | Self::GateOpened(_)
                | Self::DiskWasLost
                | Self::Policies(_)
                | Self::StrongScope(_)
                | Self::Topology { .. }
        )
    }

    /// The read that this input asks for, be it for a client or for a peer.
    #[must_use]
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

    /// The output that answers a read with `result`. `None` if this input is no read.
    #[must_use]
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

/// What to send when the batch is written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// The answer to [`Input::Write`].
    Written {
        /// The ticket of the write.
        ticket: u64,
        /// The result.
        result: Result<Written, WriteError>,
    },
    /// The answer to [`Input::Write`] if other owners have to be heard first. Nothing has changed.
    Unheard {
        /// The ticket of the write.
        ticket: u64,
        /// The write.
        command: Box<Command>,
    },
    /// The answer to [`Input::Read`].
    RowsRead {
        /// The ticket of the read.
        ticket: u64,
        /// The rows.
        result: Result<RowsRead, Refusal>,
    },
    /// The answer to [`Input::Hold`].
    Held {
        /// The ticket of the write.
        ticket: u64,
        /// The result.
        held: Held,
        /// The events that it has left out, because they are not needed.
        unrelated: DotSet,
    },
    /// The answer to [`Input::Strong`].
    Decided {
        /// The ticket of the operation.
        ticket: u64,
        /// The result.
        result: Result<StrongResponse, StrongFailure>,
    },
    /// The answer to [`Input::Poll`].
    Polled {
        /// The ticket of the poll.
        ticket: u64,
        /// The result.
        result: Result<PollAnswer, Refusal>,
    },
    /// The answer to [`Input::Find`].
    Found {
        ticket: u64,
        result: Result<CandidatePage, Refusal>,
    },
    /// The answer to [`Input::Request`].
    Answer {
        /// The peer.
        to: NodeId,
        /// The shell's name for the call.
        call: u64,
        /// The answer.
        reply: PeerReply,
    },
    /// A peer lacks many events that this node has, in these vnodes and in no others: its answers
    /// to reads are outdated.
    Behind {
        /// The peer.
        peer: NodeId,
        /// The vnodes.
        vnodes: BTreeSet<VnodeId>,
    },
    /// The archives of a vnode have changed. The coordinator and the API need them.
    Archives {
        /// The vnode.
        vnode: VnodeId,
        /// All that it has now.
        archives: Arc<Archives>,
    },
    /// The vnodes have done what a change of the ring asks of them.
    PhaseDone(Phase),
    /// A request to a peer. The reply comes back as [`Input::Reply`].
    Call {
        /// The peer.
        to: NodeId,
        /// Comes back with the reply.
        tag: u64,
        /// The request.
        request: PeerRequest,
        /// The deadline.
        until: Time,
    },
}

/// Whether a replica holds the events that a session has seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Held {
    /// The peer that missing events were pulled from.
    pub from: Option<NodeId>,
    /// The replica holds all of them.
    pub is_held: bool,
    /// The peer has answered, whether it had some of them or not.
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
    /// This node does not serve the vnode: it does not own it, or its store failed.
    Refused(Refusal),
}

/// What to write and send for one batch.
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
    /// Sync everything written so far in the background, for which no output waits. Then call
    /// [`Replica::handle_sync`](crate::node::replica::Replica::handle_sync).
    pub sync: bool,
    /// The replica will read this soon.
    pub read_ahead: Vec<ReadAhead>,
}
