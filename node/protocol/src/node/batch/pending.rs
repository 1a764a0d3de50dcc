//! The requests that wait for the current batch, and their answers if the batch fails.

use crate::base::command::Command;
use crate::base::messages::{PeerReply, Refusal, StrongError, StrongFailure};
use crate::node::batch::{Held, Input, Output, WriteError};
use common::time::Time;
use crdt::dots::DotSet;
use ring::NodeId;
use wire::Durability;

/// A client's write that may have to wait for a later batch.
#[derive(Debug)]
pub(crate) struct ClientWrite {
    pub(crate) ticket: u64,
    pub(crate) command: Command,
    pub(crate) durability: Durability,
    /// Nobody waits for the answer after this time.
    pub(crate) until: Time,
}

/// A request that is answered when the current batch is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Pending {
    /// A client's write, by its ticket.
    Write(u64),
    /// A client's read, by its ticket.
    Read(u64),
    /// An [`Input::Hold`], by its ticket, and the peer to pull from.
    Hold(u64, Option<NodeId>),
    /// A client's operation on a strong key, by its ticket.
    Strong(u64),
    /// A client's poll, by its ticket.
    Poll(u64),
    /// A client's find, by its ticket.
    Find(u64),
    /// A peer's request, by its call.
    Request(NodeId, u64),
}

impl Pending {
    /// Returns the request to answer for `input`, or `None` if no answer is expected.
    pub(crate) fn of(input: &Input) -> Option<Self> {
        match input {
            Input::Write { ticket, .. } => Some(Self::Write(*ticket)),
            Input::Read { ticket, .. } => Some(Self::Read(*ticket)),
            Input::Hold { ticket, from, .. } => Some(Self::Hold(*ticket, *from)),
            Input::Request { from, call, .. } => Some(Self::Request(*from, *call)),
            Input::Strong { ticket, .. } => Some(Self::Strong(*ticket)),
            Input::Poll { ticket, .. } => Some(Self::Poll(*ticket)),
            Input::Find { ticket, .. } => Some(Self::Find(*ticket)),
            Input::Reply { .. }
            | Input::InterruptPolls
            | Input::EvictPoll(_)
            | Input::StrongScope(_)
            | Input::Repair { .. }
            | Input::Scrub
            | Input::Unreadable(_)
            | Input::Served(_)
            | Input::Knocked(..)
            | Input::Tick
            | Input::Phase(_)
            | Input::TransferLimit(_)
            | Input::Dropped(_)
            | Input::DiskWasLost
            | Input::AcknowledgeLoss
            | Input::MemberAbsence(_)
            | Input::Policies(_)
            | Input::Topology { .. } => None,
        }
    }

    /// Returns the answer if the batch has failed.
    pub(crate) fn refused(self, refusal: Refusal) -> Output {
        match self {
            Self::Write(ticket) => Output::Written {
                ticket,
                result: Err(WriteError::Refused(refusal)),
            },
            Self::Read(ticket) => Output::RowsRead {
                ticket,
                result: Err(refusal),
            },
            Self::Hold(ticket, from) => Output::Held {
                ticket,
                held: Held::refused(from),
                unrelated: DotSet::default(),
            },
            Self::Strong(ticket) => Output::Decided {
                ticket,
                result: Err(StrongFailure::uncertain(StrongError::Refused(refusal))),
            },
            Self::Find(ticket) => Output::Found {
                ticket,
                result: Err(refusal),
            },
            Self::Poll(ticket) => Output::Polled {
                ticket,
                result: Err(refusal),
            },
            Self::Request(to, call) => Output::Answer {
                to,
                call,
                reply: PeerReply::Refused(refusal),
            },
        }
    }
}
