//! Whether this node may lack a backlog, because it was away.
//!
//! The number of missing events does not tell. A batch in transit can have more events than a node
//! has missed in some seconds, and a healthy first owner that sent a write away would give its key
//! a second coordinator. So only a node that is starting, or was paused or cut off a moment ago,
//! takes missing events for a backlog (`clock_query.rs`). Its clients have left it anyway.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::coordinator::Coordinator;
use common::time::Time;
use ring::VnodeId;

/// What this node knows about its own absence.
#[derive(Debug, Default)]
pub(super) struct Absence {
    /// The node has the writes from before its start.
    has_started_up: bool,
    /// When the last message of any peer arrived.
    heard: Option<Time>,
    /// When the last pause or cut ended.
    returned: Option<Time>,
    /// The vnodes that have been level with a quorum since the start or the return.
    level: BTreeSet<VnodeId>,
}

impl Coordinator {
    /// Records that this node has the writes from before its start.
    pub(crate) fn handle_started_up(&mut self) {
        self.peers.absence.has_started_up = true;
    }

    /// Records that a request or a reply of any peer has arrived.
    pub(crate) fn handle_heard(&mut self, now: Time) {
        let absence = &mut self.peers.absence;
        let before = absence.heard.replace(now);
        if before.is_some_and(|before| now.since(before) >= SHORTEST_ABSENCE) {
            absence.returned = Some(now);
            absence.level.clear();
        }
    }
}

impl Absence {
    /// Records that a vnode has everything that a quorum of its owners has reported.
    pub(super) fn handle_level(&mut self, now: Time, vnode: VnodeId) {
        if self.may_have_backlog(now, vnode) {
            self.level.insert(vnode);
        }
    }

    /// Returns whether a vnode may still lack the events of an absence.
    pub(super) fn may_have_backlog(&self, now: Time, vnode: VnodeId) -> bool {
        // The first input after a pause may be a client's request.
        let is_away = (self.heard).is_some_and(|heard| now.since(heard) >= SHORTEST_ABSENCE);
        let has_returned = self.returned.is_some_and(|at| now.since(at) < RETURN_LASTS);
        is_away || ((has_returned || !self.has_started_up) && !self.level.contains(&vnode))
    }
}

/// Longer than the interval between comparisons, which is at most 1.25 s.
const SHORTEST_ABSENCE: Duration = Duration::from_millis(1_500);
/// A node that still has a backlog after this time lags by the verdict of its peers.
const RETURN_LASTS: Duration = Duration::from_secs(10);
