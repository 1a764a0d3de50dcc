//! Decides how long to wait for several nodes that were asked at once.

use std::collections::BTreeSet;
use std::time::Duration;

use ring::NodeId;

/// The nodes that did not answer their last request. Nobody waits for them while enough others do.
pub type Silent = BTreeSet<NodeId>;

/// One request to groups of nodes. It needs one answer from every majority of each group.
#[derive(Debug)]
pub(super) struct Survey {
    groups: Vec<Vec<NodeId>>,
    awaited: BTreeSet<NodeId>,
    useful: BTreeSet<NodeId>,
    /// When it began, or got its last result.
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

    /// Handles the result of a node's request.
    pub(super) fn handle_result(&mut self, now: Duration, node: NodeId, is_useful: bool) {
        self.awaited.remove(&node);
        self.useful.extend(is_useful.then_some(node));
        self.since = now;
    }

    /// Returns how much longer to wait. `None` at the end, when the missing nodes count as silent.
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

    /// Returns whether the useful answers include one from every majority of these nodes.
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
