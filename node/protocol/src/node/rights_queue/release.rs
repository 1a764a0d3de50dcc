//! Releases withheld rights early, because a request is waiting. The rights that this node adds to
//! a bounded counter stay withheld until every owner holds the additions durably.
//!
//! ```text
//!   this node                     every other owner
//!   Again(events, synced) ------> pulls any missing events, and syncs
//!                         <------ Acked
//!   Compare(this vnode)   ------> reports its clock and its durable clock
//! ```
//!
//! This node syncs in parallel, so a release takes two round trips and one sync. The vnode then
//! applies the same rules as when trimming its event log (`rights`).

use std::time::Duration;

use crate::base::messages::{Again, PeerReply, PeerRequest};
use crate::base::storage::SourceError;
use crate::node::batch::{Ack, Batch};
use crate::node::replication::Purpose;
use crate::node::rights_queue::RightsHandler;
use crate::node::rights_queue::search::{Calls, Counter};
use common::time::Time;
use crdt::dots::DotSet;
use ring::{NodeId, VnodeId};
use wire::Durability;

/// The progress of releasing one counter's withheld rights.
#[derive(Debug, Default)]
pub(super) struct Release {
    /// The events that all owners were asked to sync.
    events: DotSet,
    calls: Calls,
    /// An owner has refused.
    is_refused: bool,
}

impl Release {
    /// Ends the call `tag`. Returns false if the call does not belong to this release.
    pub(super) fn end_call(&mut self, tag: u64, is_acked: bool) -> bool {
        let is_ended = self.calls.remove(&tag).is_some();
        self.is_refused |= is_ended && !is_acked;
        is_ended
    }

    /// Returns true if syncs were requested and all calls have ended, successfully or not.
    fn is_synced(&self) -> bool {
        !self.events.is_empty() && self.calls.is_empty()
    }

    /// Returns when the oldest call in flight becomes overdue.
    fn overdue_at(&self) -> Time {
        let since = self.calls.values().map(|&(_, since)| since).min();
        since.map_or(Time::NEVER, |since| since.after(UNRESPONSIVE_AFTER))
    }
}

impl RightsHandler<'_> {
    /// Asks every owner to sync this node's additions to a counter. Returns when to retry the
    /// waiting request; `None` if no rights can be released now.
    pub(super) fn release_added(
        &mut self,
        (id, counter): &Counter,
        release: &mut Release,
        batch: &mut Batch<'_>,
    ) -> Option<Time> {
        let now = batch.now.time;
        let calls = release.calls.values();
        let overdue = calls.filter(|(_, since)| since.after(UNRESPONSIVE_AFTER) <= now);
        let unresponsive = &mut self.queue.searches.unresponsive;
        unresponsive.extend(overdue.map(|&(owner, _)| owner));
        let vnode = self.vnodes.get(id)?;
        let events = vnode.state().rights(&batch.stage).withheld_events(counter);
        let owners = self.vnodes.other_owners(*id);
        let are_responsive = owners
            .iter()
            .all(|&owner| self.queue.is_responsive(owner, self.peers));
        if events.is_empty() || release.is_refused || !are_responsive {
            return None;
        }
        let new = events.difference(&release.events);
        if !new.is_empty() {
            release.events.join(&new);
            batch.acks.push((*id, Ack::Rights));
            for owner in owners {
                let request = PeerRequest::Again(Again {
                    vnode: *id,
                    durability: Durability::Synced,
                    dots: new.clone(),
                    need: None,
                });
                let tag = self.peers.call(owner, Purpose::Sync(*id), request, batch);
                release.calls.insert(tag, (owner, now));
            }
        }
        Some(release.overdue_at())
    }

    /// Handles an owner's reply to a sync request. On success, compares clocks at once to learn the
    /// owner's durable clock.
    pub(crate) fn handle_synced_there(
        &mut self,
        from: NodeId,
        id: VnodeId,
        reply: Option<&PeerReply>,
        batch: &mut Batch<'_>,
    ) {
        if reply == Some(&PeerReply::Acked) && self.peers.hurry(from, id) {
            self.peers.compare_hurried(self.vnodes, batch);
        }
    }

    /// For each counter whose sync calls have ended, releases the additions that every owner is
    /// known to hold.
    pub(super) fn release_synced(&mut self, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        let releases = self.queue.searches.releases();
        let synced = releases.filter(|(_, release)| release.is_synced());
        let synced: Vec<Counter> = synced.map(|(counter, _)| counter.clone()).collect();
        for (id, counter) in synced {
            let released =
                self.vnodes
                    .change(id, &self.config.limits, batch, |vnode, limits, stage| {
                        vnode.trimmer().release_added(&counter, limits, stage)
                    })?;
            if released == Ok(true) {
                batch.touched.push(id);
            }
        }
        Ok(())
    }
}

/// An owner that takes longer to sync counts as unreachable until it answers a comparison.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(1);
