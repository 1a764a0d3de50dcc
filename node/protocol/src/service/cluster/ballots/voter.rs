//! What one node has promised and accepted.

use serde::{Deserialize, Serialize};

use super::{Ballot, DiskId, Motion, Vote};
use crate::mutants::mutant;

/// The votes of a node. A granted vote may leave only when this is on the disk, together with the
/// agreed state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voter {
    disk: DiskId,
    promised: Ballot,
    accepted: Option<Box<Motion>>,
}

impl Voter {
    /// Returns a voter that remembers no vote. `disk` must not have been used before.
    pub fn new(disk: DiskId) -> Self {
        Self {
            disk,
            promised: Ballot::default(),
            accepted: None,
        }
    }

    /// Promises to refuse lower ballots. `decided` is the number of decisions that the node knows.
    pub fn prepare(&mut self, decided: u64, ballot: Ballot) -> Vote {
        if !self.may_grant(decided, ballot) {
            return self.refusal();
        }
        self.promised = ballot;
        Vote::Granted {
            disk: self.disk,
            accepted: self.accepted.clone(),
        }
    }

    /// Accepts a proposal, if its ballot is the one that was promised last. Only the request for
    /// that promise has shown that the proposal is meant for this state.
    pub fn accept(&mut self, decided: u64, motion: Box<Motion>) -> Vote {
        if !self.may_grant(decided, motion.ballot) || motion.ballot > self.promised {
            return self.refusal();
        }
        self.accepted = Some(motion);
        Vote::Granted {
            disk: self.disk,
            accepted: None,
        }
    }

    /// Forgets a proposal for a decision that has been made.
    pub fn handle_decided(&mut self, decided: u64) {
        self.accepted
            .take_if(|motion| motion.ballot.number <= decided);
    }

    /// Returns the disk that holds these votes.
    pub fn disk(&self) -> DiskId {
        self.disk
    }

    /// Returns the greatest ballot that it has promised. `None` if it has never voted.
    pub fn promised(&self) -> Option<Ballot> {
        Some(self.promised).filter(|ballot| *ballot != Ballot::default())
    }

    /// Returns whether it has accepted a proposal, and knows of no decision about it.
    pub fn awaits_decision(&self) -> bool {
        self.accepted.is_some()
    }

    fn may_grant(&self, decided: u64, ballot: Ballot) -> bool {
        let is_next = decided.checked_add(1) == Some(ballot.number);
        mutant!(PromiseBroken => return is_next);
        mutant!(VotedOnDecided => return ballot >= self.promised);
        debug_assert!(
            self.accepted
                .iter()
                .all(|motion| motion.ballot <= self.promised),
            "only what was promised is accepted, and promises only grow"
        );
        is_next && ballot >= self.promised
    }

    fn refusal(&self) -> Vote {
        Vote::Refused {
            promised: self.promised,
        }
    }
}
