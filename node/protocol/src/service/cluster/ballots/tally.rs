//! Counts the votes in one phase of a ballot.

use std::collections::{BTreeMap, BTreeSet};

use super::{Ballot, DiskId, Electorate, Motion, Proposal, Vote};
use crate::mutants::mutant;
use ring::NodeId;

/// The promises for a ballot, or the votes for its proposal.
#[derive(Debug, Clone)]
pub struct Tally {
    ballot: Ballot,
    electorate: Electorate,
    /// The nodes that were asked and have neither answered nor failed.
    awaited: BTreeSet<NodeId>,
    granted: BTreeMap<NodeId, DiskId>,
    /// The proposal that was accepted under the greatest ballot.
    latest: Option<Box<Motion>>,
    /// The greatest ballot above this one that a node has promised.
    rival: Option<Ballot>,
}

impl Tally {
    /// Waits for the nodes that were `asked`. They need not be voters.
    pub fn new(ballot: Ballot, electorate: Electorate, asked: BTreeSet<NodeId>) -> Self {
        Self {
            ballot,
            electorate,
            awaited: asked,
            granted: BTreeMap::new(),
            latest: None,
            rival: None,
        }
    }

    /// Handles the vote of a node. `None` if its call has failed.
    pub fn handle_vote(&mut self, from: NodeId, vote: Option<Vote>) {
        self.awaited.remove(&from);
        match vote {
            Some(Vote::Granted { disk, accepted }) => {
                self.granted.insert(from, disk);
                if accepted
                    .as_ref()
                    .is_some_and(|motion| self.is_later(motion))
                {
                    self.latest = accepted;
                }
            }
            Some(Vote::Refused { promised }) if promised > self.ballot => {
                self.rival = self.rival.max(Some(promised));
            }
            Some(Vote::Refused { .. }) | None => {}
        }
    }

    /// Returns the ballot.
    pub fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// Returns the voters.
    pub fn electorate(&self) -> &Electorate {
        &self.electorate
    }

    /// Returns the nodes that have granted their votes, and their disks.
    pub fn granted(&self) -> &BTreeMap<NodeId, DiskId> {
        &self.granted
    }

    /// Returns whether enough voters have granted their votes.
    pub fn has_quorum(&self) -> bool {
        self.electorate.is_quorum(&self.granted, &BTreeSet::new())
    }

    /// Returns whether that can still happen.
    pub fn may_reach_quorum(&self) -> bool {
        self.electorate.is_quorum(&self.granted, &self.awaited)
    }

    /// Returns whether every node that was asked has answered or failed.
    pub fn has_all_answers(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Stops waiting for the nodes that have not answered.
    pub fn handle_timeout(&mut self) {
        self.awaited.clear();
    }

    /// Returns the voters that have not granted their votes, and are no longer waited for.
    pub fn missing(&self) -> impl Iterator<Item = NodeId> {
        let voters = self.electorate.voters();
        voters.filter(|voter| !self.granted.contains_key(voter) && !self.awaited.contains(voter))
    }

    /// Returns the proposal that this ballot has to propose, because it may have been decided.
    pub fn unfinished(&self) -> Option<&Proposal> {
        mutant!(AcceptedProposalIgnored => return None);
        self.latest.as_ref().map(|motion| &motion.proposal)
    }

    /// Returns a greater ballot for which a node has refused this one.
    pub fn rival(&self) -> Option<Ballot> {
        self.rival
    }

    fn is_later(&self, motion: &Motion) -> bool {
        mutant!(FirstProposalKept => return self.latest.is_none());
        let latest = self.latest.as_ref();
        latest.is_none_or(|latest| latest.ballot < motion.ballot)
    }
}
