//! Decides how long to wait for several nodes that were asked at once.

use std::collections::BTreeSet;
use std::time::Duration;

use ring::NodeId;

/// The nodes that failed to answer their last request. Once enough other nodes have replied, these
/// nodes get only a brief wait.
pub type Silent = BTreeSet<NodeId>;

/// Tracks a request sent to several groups of nodes. At least half of each group must reply, which
/// intersects every majority.
#[derive(Debug)]
pub(super) struct Survey {
    groups: Vec<Vec<NodeId>>,
    awaited: BTreeSet<NodeId>,
    useful: BTreeSet<NodeId>,
    /// The time of the last result, or of the start if there is no result yet.
    since: Duration,
}

impl Survey {
    pub(super) fn new(now: Duration, groups: Vec<Vec<NodeId>>) -> Self {
        Self {
            awaited: groups.iter().flatten().copied().collect(),
            groups,
            useful: BTreeSet::new(),
            since: now,
        }
    }

    pub(super) fn handle_result(&mut self, now: Duration, node: NodeId, is_useful: bool) {
        self.awaited.remove(&node);
        self.useful.extend(is_useful.then_some(node));
        self.since = now;
    }

    /// Returns the remaining wait. Once the wait is over, adds the outstanding nodes to `silent`
    /// and returns `None`.
    pub(super) fn time_left(&self, now: Duration, silent: &mut Silent) -> Option<Duration> {
        let patience = if self.awaited.is_empty() {
            Duration::ZERO
        } else if !self.groups.iter().all(|group| self.has_heard(group)) {
            2 * TIMEOUT
        } else if self.awaited.is_subset(silent) {
            Duration::from_millis(5)
        } else {
            Duration::from_secs(1)
        };
        let left = (self.since + patience).saturating_sub(now);
        if left.is_zero() {
            silent.extend(&self.awaited);
            return None;
        }
        Some(left)
    }

    /// Returns whether at least half of `group` has sent a usable reply.
    pub(super) fn has_heard(&self, group: &[NodeId]) -> bool {
        let heard = group.iter().filter(|node| self.useful.contains(node));
        heard.count() >= group.len().div_ceil(2).max(1)
    }
}

/// Records whether a node has answered its last request.
pub(super) fn note_result(silent: &mut Silent, node: NodeId, has_answered: bool) {
    if has_answered {
        silent.remove(&node);
    } else {
        silent.insert(node);
    }
}

/// How long one request may take.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);
