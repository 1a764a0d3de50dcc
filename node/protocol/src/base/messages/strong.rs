//! Messages about strong keys ([`crate::strong`]).

use serde::{Deserialize, Serialize};

use super::{Refusal, Replicate, encoded};
use crate::base::keys::{KeyPrefix, RowKey, StrongRow};
use crate::base::proposals::{Claim, Voting};
use crdt::dots::DotSet;
use crdt::{Clock, OpId};
use ring::{NodeId, VnodeId};
use wire::{StrongAction, StrongResponse};

/// A request between the owners of a strong key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StrongCall {
    /// Asks for the receiver's [`Standing`], provided that the receiver shares this view of the
    /// owners.
    Survey(u64),
    Vote(Vote),
    /// Asks the proposer to carry out a client's command.
    Forward {
        command: StrongCommand,
        /// How long the client still waits, in milliseconds.
        left_ms: u32,
    },
}

/// The answer to a [`StrongCall`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StrongReply {
    /// Answers a survey.
    Standing(Box<Standing>),
    /// The voter accepts, and has stored the dot durably. A vote on a claim carries the voter's
    /// clock; other votes carry an empty clock.
    Voted(#[serde(with = "encoded")] Clock),
    /// The voter knows of a greater claim, and names the proposer that was last in contact.
    Outvoted(Option<NodeId>),
    /// The voter cannot vote now, or has a different view of the owners.
    Abstained,
    /// Answers a forwarded command.
    Decided(Result<StrongResponse, StrongFailure>),
}

/// Asks for a vote on a claim, on a proposal, or on the absence of a row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The sender's view of the owners.
    pub view: u64,
    /// The sender's term.
    pub term: u32,
    #[serde(with = "encoded")]
    pub row: RowKey,
    /// The dot of the claim or proposal, if any.
    #[serde(with = "encoded")]
    pub dots: DotSet,
    /// The delta, if the claim or proposal is new.
    pub delta: Option<Replicate>,
}

/// An owner's voting state, as reported in a survey.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    #[serde(with = "encoded")]
    pub clock: Clock,
    /// The part of the clock that survives a power loss.
    #[serde(with = "encoded")]
    pub durable: Clock,
    /// The greatest claim that the owner knows of.
    pub promised: Claim,
    /// The greatest term that the owner has promised durably.
    pub durable_term: u32,
    /// Whether the owner remembers all its votes.
    pub voting: Voting,
    /// Whether the owner would vote now.
    pub is_ready: bool,
    /// The proposer that was recently active, which may be the owner itself.
    pub busy_with: Option<NodeId>,
}

/// A client's operation on a strong key or a lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrongCommand {
    /// The vnode of the key.
    pub vnode: VnodeId,
    #[serde(with = "encoded")]
    pub prefix: KeyPrefix,
    pub action: StrongAction,
    /// The id of the write, or of the acquisition of a lease.
    #[serde(with = "encoded")]
    pub operation: OpId,
    /// A hash of a write, which reveals an id that is reused.
    pub digest: u32,
    /// Milliseconds since a write was first tried.
    pub age_ms: u64,
}

/// The failure of a command, whose outcome may be unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrongFailure {
    pub error: StrongError,
    /// The command was proposed, here or by another node, and may still take effect.
    pub may_be_applied: bool,
}

/// Why a command failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StrongError {
    /// A majority of the owners has not voted in time.
    NoMajority,
    /// The node does not vote yet, and knows no proposer.
    NotReady,
    /// The command was forwarded to a node that is not the proposer.
    NotProposer,
    /// The first try is older than the retry window, given in milliseconds.
    TooLate(u64),
    /// The operation id was used for another write.
    OperationReused,
    /// The vnode has reached its limit of records, which is given.
    TooManyRecords(u64),
    /// The queue of the lease is full.
    TooManyContenders,
    DiskFull,
    /// The vnode manager refused the command.
    Refused(Refusal),
}

impl StrongCommand {
    /// Returns the row that the command reads or writes.
    pub fn row(&self) -> RowKey {
        self.prefix.strong_row(match self.action {
            StrongAction::Get | StrongAction::Write { .. } => StrongRow::Value,
            StrongAction::Lease(_) => StrongRow::Lease,
        })
    }

    /// Returns the size of the written value in bytes, or 0 without a value.
    pub fn size(&self) -> usize {
        match &self.action {
            StrongAction::Write {
                value: Some(value), ..
            } => value.len(),
            StrongAction::Get | StrongAction::Write { .. } | StrongAction::Lease(_) => 0,
        }
    }
}

impl StrongFailure {
    /// Returns the failure of a command that was not proposed.
    pub fn unapplied(error: StrongError) -> Self {
        Self {
            error,
            may_be_applied: false,
        }
    }

    /// Returns the failure of a command that may have been proposed.
    pub fn uncertain(error: StrongError) -> Self {
        Self {
            error,
            may_be_applied: true,
        }
    }
}
