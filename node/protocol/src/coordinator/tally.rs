//! Counts the owners that have a write, in every live layout at once.

use crate::coordinator::node_set::NodeSet;
use crate::mutants::mutant;
use common::quorum::{LiveOwners, Quorum};
use ring::{LayoutId, NodeId};

/// The owners that have acknowledged a write. The quorum is reached when each layout has at least
/// `required` of them.
#[derive(Debug, Clone)]
pub struct Tally {
    owners: LiveOwners,
    required: u8,
    acked: NodeSet,
    failed: NodeSet,
}

impl Tally {
    /// Creates the tally for the owners in all live layouts.
    pub fn new(owners: LiveOwners, required: u8) -> Self {
        Self {
            owners,
            required,
            acked: NodeSet::default(),
            failed: NodeSet::default(),
        }
    }

    /// Returns an owner in the region with the fewest acks, if a quorum spans regions.
    pub(crate) fn lacking_region(&self, quorum: u8) -> Option<NodeId> {
        self.owners
            .lacking_region(Quorum::Write(quorum), |node| self.acked.contains(node))
    }

    /// Stops counting the owners of layouts older than `layout`.
    pub fn forget_before(&mut self, layout: LayoutId) {
        self.owners.forget_before(layout);
    }

    /// Records that an owner has the write.
    pub fn ack(&mut self, node: NodeId) {
        self.failed.remove(node);
        self.acked.insert(node);
    }

    /// Records that an owner will not have the write in time.
    pub fn fail(&mut self, node: NodeId) {
        if !self.acked.contains(node) {
            self.failed.insert(node);
        }
    }

    /// Returns the number of owners that are needed in each layout.
    pub fn required(&self) -> u8 {
        self.required
    }

    /// Returns the number of acks in the layout that has the fewest.
    pub fn acks(&self) -> u8 {
        self.acks_towards(self.required)
    }

    /// Returns the acks that count towards another quorum, such as the w of a sloppy write. That
    /// differs only while the layouts give a key different numbers of owners.
    pub fn acks_towards(&self, quorum: u8) -> u8 {
        self.fewest(quorum, |node| self.acked.contains(node))
    }

    /// Returns whether the quorum is reached.
    pub fn is_reached(&self) -> bool {
        self.acks() >= self.required
    }

    /// Returns the number of acks that are still possible in the layout that has the fewest.
    pub fn possible(&self) -> u8 {
        self.possible_towards(self.required)
    }

    /// Returns the acks that are still possible towards another quorum.
    pub fn possible_towards(&self, quorum: u8) -> u8 {
        self.fewest(quorum, |node| !self.failed.contains(node))
    }

    /// Returns whether the quorum cannot be reached any more.
    pub fn is_impossible(&self) -> bool {
        self.possible() < self.required
    }

    fn fewest(&self, quorum: u8, counts: impl Fn(NodeId) -> bool) -> u8 {
        debug_assert!(
            self.failed.iter().all(|node| !self.acked.contains(node)),
            "an owner that acknowledged never counts as failed"
        );
        mutant!(QuorumOfUnion => return self.owners.count_in_union(counts));
        self.owners.count(Quorum::Write(quorum), counts)
    }
}
