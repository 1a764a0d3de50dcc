//! What a node can do for clients at the moment.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::buckets::BucketGroup;
use ring::{NodeId, VnodeId, mutant};

/// The conditions of the nodes that have answered.
pub type Conditions = BTreeMap<NodeId, Condition>;

/// What a node can do. Nodes send it to each other, so new fields go at the end and have a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// It accepts the requests of clients.
    pub coordinates: bool,
    /// It refuses them because it was drained, or is stopping.
    pub is_drained: bool,
    /// Its disk has room and works.
    pub takes_writes: bool,
    /// It keeps writes for other nodes.
    pub keeps_hints: bool,
    /// The vnodes that are not fully usable. `None` if there may be some, and it is unknown which.
    pub impaired: Option<BTreeMap<VnodeId, Impairment>>,
}

/// Why a vnode is not fully usable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Impairment {
    /// It takes writes, but may lack earlier ones.
    CatchingUp,
    /// It is out of use.
    Damaged,
    /// It does not vote on strong keys. Other buckets are not affected.
    RecoversVotes,
}

impl Default for Condition {
    fn default() -> Self {
        Self::SOUND
    }
}

impl Condition {
    /// The condition of a node without a problem.
    pub const SOUND: Self = Self {
        coordinates: true,
        is_drained: false,
        takes_writes: true,
        keeps_hints: false,
        impaired: Some(BTreeMap::new()),
    };

    /// Returns whether a vnode holds every write that it has acknowledged, so that it counts for
    /// reads.
    pub fn is_intact(&self, vnode: VnodeId) -> bool {
        let impaired = self.impaired.as_ref();
        impaired.is_some_and(|all| {
            all.get(&vnode)
                .is_none_or(|&impairment| impairment == Impairment::RecoversVotes)
        })
    }

    /// Returns whether a vnode holds all that it has acknowledged of some buckets.
    pub fn counts_for(&self, group: &BucketGroup, vnode: VnodeId) -> bool {
        let is_sound = || {
            mutant!(StatusIgnoresVotes => return self.is_intact(vnode));
            self.impaired
                .as_ref()
                .is_some_and(|all| !all.contains_key(&vnode))
        };
        if group.is_strong {
            is_sound()
        } else {
            self.is_intact(vnode)
        }
    }

    /// Returns whether a vnode acknowledges writes.
    pub fn is_writable(&self, vnode: VnodeId) -> bool {
        let impairment = self.impaired.as_ref().and_then(|all| all.get(&vnode));
        self.takes_writes && impairment != Some(&Impairment::Damaged)
    }
}
