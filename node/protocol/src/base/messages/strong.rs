//! The messages about strong keys ([`crate::strong`]). They are only sent behind the gate.

use serde::{Deserialize, Serialize};

use super::{Refusal, Replicate, encoded};
use crate::base::keys::{KeyPrefix, RowKey, StrongRow};
use crate::base::proposals::{Claim, Voting};
use crdt::dots::DotSet;
use crdt::{Clock, OpId};
use ring::{NodeId, VnodeId};
use wire::{StrongAction, StrongResponse};

/// What one owner asks of another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StrongCall {
    /// Asks for its [`Standing`], if it has this view of the owners.
    Survey(u64),
    /// Asks for its vote.
    Vote(Vote),
    /// Asks the proposer to carry out a client's command.
    Forward {
        /// The command.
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
    /// It votes, and has the dot on its disk. For a claim this comes with all that it has seen, and
    /// otherwise with an empty clock.
    Voted(#[serde(with = "encoded")] Clock),
    /// It knows of a greater claim. It names the proposer that it has heard last.
    Outvoted(Option<NodeId>),
    /// It cannot vote now, or has another view of the owners.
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
    /// The row.
    #[serde(with = "encoded")]
    pub row: RowKey,
    /// The dot of the claim or the proposal, if there is one.
    #[serde(with = "encoded")]
    pub dots: DotSet,
    /// Its delta, if it is new.
    pub delta: Option<Replicate>,
}

/// What an owner says about itself in a survey.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// All that it has seen.
    #[serde(with = "encoded")]
    pub clock: Clock,
    /// The part of it that survives power loss.
    #[serde(with = "encoded")]
    pub durable: Clock,
    /// Its greatest claim.
    pub promised: Claim,
    /// The greatest term that it has promised on its disk.
    pub durable_term: u32,
    /// Whether it remembers all its votes.
    pub voting: Voting,
    /// It would vote now.
    pub is_ready: bool,
    /// The proposer that it has heard a moment ago, which may be itself.
    pub busy_with: Option<NodeId>,
}

/// A client's operation on a strong key or a lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrongCommand {
    /// The vnode of the key.
    pub vnode: VnodeId,
    /// The key.
    #[serde(with = "encoded")]
    pub prefix: KeyPrefix,
    /// What to do.
    pub action: StrongAction,
    /// The id of the write, or of the acquisition of a lease.
    #[serde(with = "encoded")]
    pub operation: OpId,
    /// A hash of a write, which reveals an id that is reused.
    pub digest: u32,
    /// Milliseconds since a write was first tried.
    pub age_ms: u64,
}

/// A command has no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrongFailure {
    /// Why.
    pub error: StrongError,
    /// It was proposed, here or by another node, and may still take effect.
    pub may_be_applied: bool,
}

/// Why a command has no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StrongError {
    /// A majority of the owners has not voted in time.
    NoMajority,
    /// The node does not vote yet, and knows no proposer.
    NotReady,
    /// The node that it was forwarded to does not propose.
    NotProposer,
    /// The write was first tried before the retry window, which has so many milliseconds.
    TooLate(u64),
    /// Its id was used for another write.
    OperationReused,
    /// The vnode has reached its limit of records, which is given.
    TooManyRecords(u64),
    /// The queue of the lease is full.
    TooManyContenders,
    /// The disk has no room for it.
    DiskFull,
    /// The replica cannot carry it out.
    Refused(Refusal),
}

impl StrongCommand {
    /// Returns the row that it reads or writes.
    #[must_use]
    pub fn row(&self) -> RowKey {
        self.prefix.strong_row(match self.action {
            StrongAction::Get | StrongAction::Write { .. } => StrongRow::Value,
            StrongAction::Lease(_) => StrongRow::Lease,
        })
    }

    /// Returns about how many bytes it has beside its key.
    #[must_use]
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
    #[must_use]
    pub fn unapplied(error: StrongError) -> Self {
        Self {
            error,
            may_be_applied: false,
        }
    }

    /// Returns the failure of a command that may have been proposed.
    #[must_use]
    pub fn uncertain(error: StrongError) -> Self {
        Self {
            error,
            may_be_applied: true,
        }
    }
}
