//! The coordinator's knowledge of full disks, and the two decisions that depend on it.
//!
//! A write that adds data is refused if full owners rule out its quorum. Otherwise the write would
//! stay at a minority, and the full owners would have to fetch it before the key could be read.
//!
//! A vnode on a full disk may lack the space to finish catching up. A request then does that for
//! its own keys: the replies of all owners together hold everything that the vnode would have
//! pulled, so its reply counts once all owners have answered.
//!
//! A full owner finds the writes that it lacks in the event logs of the others. Once those are
//! truncated, or reads have used up their share of its reserve, monotonic reads, strong keys and
//! deletes of counters can be refused until space is added. A full owner that fetches a key while
//! it lacks more than 4,096 writes of the partition stops voting on strong keys until it has them
//! all.

use std::collections::BTreeMap;

use crate::base::disk_space::REPORT_LASTS;
use crate::base::messages::RowsRead;
use crate::coordinator::node_set::NodeSet;
use common::quorum::LiveOwners;
use common::time::Time;
use ring::NodeId;

/// The nodes that have recently reported a full disk.
#[derive(Debug, Default)]
pub(super) struct FullDisks {
    /// When each report expires.
    until: BTreeMap<NodeId, Time>,
}

impl FullDisks {
    pub(super) fn handle_report(&mut self, now: Time, node: NodeId, is_full: bool) {
        self.until
            .retain(|&other, until| other != node && now < *until);
        if is_full {
            self.until.insert(node, now.after(REPORT_LASTS));
        }
    }

    /// Forgets the report of a node that may be restarting with more space.
    pub(super) fn handle_unreachable(&mut self, node: NodeId) {
        self.until.remove(&node);
    }

    pub(super) fn at(&self, now: Time) -> NodeSet {
        let current = self.until.iter().filter(|(_, until)| now < **until);
        current.map(|(&node, _)| node).collect()
    }

    /// Returns the catch-up of one request. `None` if no owner is full.
    pub(super) fn catch_up(&self, now: Time, owners: &LiveOwners) -> Option<Box<RequestCatchUp>> {
        if self.until.is_empty() {
            return None;
        }
        let mut all = owners.all();
        all.retain(|&owner| !owners.is_removed(owner));
        let full = self.at(now);
        let full: NodeSet = full.iter().filter(|node| all.contains(node)).collect();
        (!full.is_empty()).then(|| {
            Box::new(RequestCatchUp {
                all,
                full,
                behind: NodeSet::default(),
            })
        })
    }
}

/// Catches up the vnodes of full owners for the keys of one request.
#[derive(Debug)]
pub(crate) struct RequestCatchUp {
    /// The owners in all regions and live layouts, as in the catch-up of a vnode.
    all: Vec<NodeId>,
    full: NodeSet,
    /// The full owners that have answered that they are catching up.
    behind: NodeSet,
}

impl RequestCatchUp {
    /// Lets the replies of full owners count exactly while `replies` has one of every owner.
    pub(super) fn update(&mut self, replies: &mut BTreeMap<NodeId, RowsRead>) {
        let has_all = self.all.iter().all(|owner| replies.contains_key(owner));
        for (&owner, reply) in replies {
            if reply.catching_up && self.full.contains(owner) {
                self.behind.insert(owner);
            }
            if self.behind.contains(owner) {
                reply.catching_up = !has_all;
            }
        }
    }

    /// Returns true if some reply counts only beside those of all owners.
    pub(super) fn needs_all_owners(&self) -> bool {
        !self.behind.is_empty()
    }
}
