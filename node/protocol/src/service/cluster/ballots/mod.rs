//! Decides the changes of buckets one after the other, by Paxos (Lamport, *Paxos Made Simple*,
//! 2001).
//!
//! ```text
//!   prepare   the voters promise to refuse lower ballots, and report what they have accepted
//!   accept    they store a proposal: the latest one that was reported, or else a new one
//!   decide    its records enter the agreed state, and spread with it
//! ```
//!
//! Decisions are numbered. The agreed state counts them and holds the records of all of them, so a
//! node votes only on the next one, and stores one promise and one proposal. Until a proposal is
//! decided, no client sees it.
//!
//! Each decision names the voters of the next one. They follow the owners of the ring, but only by
//! decisions. So all nodes count the same majority however the ring changes, and a new voter has
//! nothing to catch up on.
//!
//! A decision also names the disk of each voter. A node with another disk has forgotten its votes,
//! and is not part of a majority until a decision has named that disk. If too many voters have lost
//! their disks or were removed, all that are left decide together. An initial member that has been
//! away since the cluster formed counts with any disk, because nothing tells its first from a later
//! one.
//!
//! So two conflicting changes can be decided in a new cluster, if one node has been cut off from
//! the start and another loses its disk.

mod decisions;
mod tally;
#[cfg(test)]
mod tests;
mod voter;

use serde::{Deserialize, Serialize};

use crate::service::cluster::buckets::Buckets;
pub use decisions::{Decisions, DiskId, Electorate, REMEMBERED_REQUESTS};
use ring::LayoutId;
pub use tally::Tally;
pub use voter::Voter;

/// One attempt at a decision. Of two attempts, the greater one goes on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ballot {
    /// The number of the decision, from 1.
    pub number: u64,
    /// Greater than every round that its process has seen.
    pub round: u64,
    /// The proposer's run id, so that a node that restarts cannot repeat a ballot.
    pub instance: u64,
}

/// What a decision adds to the agreed state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The decisions, with this one.
    pub decisions: Decisions,
    /// The records that it decides.
    pub records: Buckets,
    /// The voters are the owners in this layout and later ones. Older ones are forgotten with the
    /// decision, so that no node is told that it has left while its vote is still needed.
    pub oldest: LayoutId,
}

/// A proposal under a ballot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Motion {
    /// The ballot.
    pub ballot: Ballot,
    /// The proposal.
    pub proposal: Proposal,
}

/// A node's answer to a ballot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Vote {
    /// It has promised or accepted, and that is on its disk.
    Granted {
        /// The disk.
        disk: DiskId,
        /// With a promise: what it has last accepted for this decision.
        accepted: Option<Box<Motion>>,
    },
    /// It has promised another ballot, or votes on another decision.
    Refused {
        /// The greatest ballot that it has promised.
        promised: Ballot,
    },
}
