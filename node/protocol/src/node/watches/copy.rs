//! Copies missing journal entries from the other owners, so that a new or refilled owner can
//! continue the same cursors as its peers.

use std::collections::BTreeSet;

use super::{WatchHandler, Watches};
use crate::base::messages::{CopyJournal, PeerReply, PeerRequest};
use crate::node::batch::Batch;
use crate::node::replication::{Purpose, Replication};
use ring::{NodeId, VnodeId};

/// The vnodes that copy journals.
#[derive(Debug, Default)]
pub(super) struct Copies {
    due: BTreeSet<VnodeId>,
    in_flight: BTreeSet<VnodeId>,
}

impl Watches {
    /// Queues a vnode to request its missing journal entries, unless a request is in flight.
    pub(crate) fn copy_soon(&mut self, id: VnodeId) {
        if !self.copies.in_flight.contains(&id) {
            self.copies.due.insert(id);
        }
    }
}

impl WatchHandler<'_> {
    pub(super) fn copy_journals(&mut self, batch: &mut Batch<'_>) {
        let Replication { vnodes, peers, .. } = &mut self.replication;
        let copies = &mut self.watches.copies;
        while copies.in_flight.len() < MAX_IN_FLIGHT
            && vnodes.takes_growth()
            && let Some(id) = copies.due.pop_first()
        {
            debug_assert!(
                !copies.in_flight.contains(&id),
                "one copy per vnode is in flight"
            );
            let next = vnodes
                .get(&id)
                .and_then(|vnode| vnode.next_copy(|owner| peers.is_reachable(owner)));
            if let Some((owner, copy)) = next {
                let purpose = Purpose::Journal(Box::new(copy.clone()));
                peers.call(owner, purpose, PeerRequest::Journal(copy), batch);
                copies.in_flight.insert(id);
            }
        }
    }

    /// Handles the end of a call for entries. After a failure, housekeeping asks again.
    pub(crate) fn handle_copy(
        &mut self,
        from: NodeId,
        asked: &CopyJournal,
        reply: Option<&PeerReply>,
        batch: &mut Batch<'_>,
    ) {
        self.watches.copies.in_flight.remove(&asked.vnode);
        if let Some(PeerReply::Journal(copy)) = reply
            && let Some(vnode) = self.replication.vnodes.get_mut(&asked.vnode)
        {
            vnode
                .journal_writer()
                .handle_copy(from, asked, copy, &mut batch.stage);
            self.watches.copy_soon(asked.vnode);
        }
    }
}

const MAX_IN_FLIGHT: usize = 8;
