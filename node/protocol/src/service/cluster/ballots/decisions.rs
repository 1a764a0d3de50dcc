//! What the agreed state keeps of the decisions so far, and who votes on the next one.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::mutants::mutant;
use common::quorum::majority;
use ring::{NodeId, ReplicaCount};

/// How many of the latest changes of buckets are recognised when their request is repeated. Beyond
/// that, a bucket recognises only the last request that emptied or dropped it.
pub const REMEMBERED_REQUESTS: usize = 512;

/// The decisions so far. Of two values the greater one stays, which is the one with more decisions.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Decisions {
    count: u64,
    /// The voters on the next decision. An initial member that has never been heard has no known
    /// disk.
    voters: BTreeMap<NodeId, Option<DiskId>>,
    /// The hashes of the latest requests that changed a bucket, each with the n of that bucket.
    requests: Vec<(u64, ReplicaCount)>,
}

/// A random number that a node stores with its votes, and loses with them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DiskId(pub u64);

/// The voters on one decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Electorate {
    /// Their number, including those that were removed since.
    size: usize,
    /// Those that were not removed.
    remaining: BTreeMap<NodeId, Option<DiskId>>,
}

impl Decisions {
    /// Returns how many decisions were made.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the voters on the next decision. Before the first one, and when all voters were
    /// removed, they are the `owners` of the ring.
    pub fn electorate(
        &self,
        owners: &BTreeSet<NodeId>,
        is_removed: impl Fn(NodeId) -> bool,
    ) -> Electorate {
        mutant!(VotersFollowRing => return Electorate::initial(owners));
        let mut remaining = self.voters.clone();
        remaining.retain(|&voter, _| !is_removed(voter));
        if remaining.is_empty() {
            return Electorate::initial(owners);
        }
        Electorate {
            size: self.voters.len(),
            remaining,
        }
    }

    /// Returns these decisions with one more, on which `electorate` votes. The voters after it are
    /// those of the `owners` that vote now, or whose disks are among the `heard`.
    #[must_use]
    pub fn next(
        &self,
        electorate: &Electorate,
        owners: &BTreeSet<NodeId>,
        heard: &BTreeMap<NodeId, DiskId>,
    ) -> Self {
        let voters = owners.iter().filter_map(|owner| match heard.get(owner) {
            Some(&disk) => Some((*owner, Some(disk))),
            None => Some((*owner, *electorate.remaining.get(owner)?)),
        });
        Self {
            count: self.count.saturating_add(1),
            voters: voters.collect(),
            requests: self.requests.clone(),
        }
    }

    /// Returns whether the same nodes vote after both, with the same disks.
    pub fn has_voters_of(&self, other: &Self) -> bool {
        self.voters == other.voters
    }

    /// Returns whether the last decision has named a voter that is not among the `owners`.
    pub fn has_voter_beside(&self, owners: &BTreeSet<NodeId>) -> bool {
        self.voters.keys().any(|voter| !owners.contains(voter))
    }

    /// Returns the disk with which a node votes, if a decision has named it.
    pub fn disk_of(&self, node: NodeId) -> Option<DiskId> {
        self.voters.get(&node).copied().flatten()
    }

    /// Records that a request has changed a bucket with this n.
    pub fn remember(&mut self, request: u64, n: ReplicaCount) {
        self.requests.push((request, n));
        let excess = self.requests.len().saturating_sub(REMEMBERED_REQUESTS);
        self.requests.drain(..excess);
    }

    /// Returns the n of the bucket that a request has changed. `None` if it has changed none.
    pub fn changed_by(&self, request: u64) -> Option<ReplicaCount> {
        let mut requests = self.requests.iter();
        requests.find_map(|&(known, n)| (known == request).then_some(n))
    }
}

impl Electorate {
    fn initial(owners: &BTreeSet<NodeId>) -> Self {
        Self {
            size: owners.len(),
            remaining: owners.iter().map(|&owner| (owner, None)).collect(),
        }
    }

    /// Returns the voters that were not removed.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.remaining.keys().copied()
    }

    /// Returns whether a node is a voter, and has all its votes on this disk.
    pub fn remembers(&self, node: NodeId, disk: DiskId) -> bool {
        let known = self.remaining.get(&node);
        mutant!(EmptyDiskVotes => return known.is_some());
        known.is_some_and(|known| known.is_none_or(|known| known == disk))
    }

    /// Returns whether the votes from these disks decide, together with those of the `expected`
    /// nodes. Any two sets that do have a voter in common who remembers, unless a whole majority
    /// is lost.
    pub(super) fn is_quorum(
        &self,
        votes: &BTreeMap<NodeId, DiskId>,
        expected: &BTreeSet<NodeId>,
    ) -> bool {
        let remembers = |voter: &NodeId| match votes.get(voter) {
            Some(&disk) => self.remembers(*voter, disk),
            None => expected.contains(voter),
        };
        let answers = |voter| votes.contains_key(&voter) || expected.contains(&voter);
        self.voters().filter(remembers).count() >= self.majority()
            || (!self.remaining.is_empty() && self.voters().all(answers))
    }

    fn majority(&self) -> usize {
        mutant!(RemovalShrinksMajority => return majority(self.remaining.len()));
        majority(self.size)
    }
}
