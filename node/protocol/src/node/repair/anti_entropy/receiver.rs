//! The receiver of a full sync. Each batch stores only one page, so that no write waits long. The
//! next run of pages is requested meanwhile.
//!
//! A queued page is no different from a page that the network has delayed: every check is made when
//! the page is stored.

use std::collections::VecDeque;

use serde_bytes::ByteBuf;

use super::AntiEntropy;
use super::pull_order::Candidate;
use crate::base::messages::{Cursor, Page, PeerRequest, Run, codec};
use crate::base::storage::SourceError;
use crate::node::batch::Batch;
use crate::node::replication::{Call, Purpose};
use crate::vnode::core::Vnode;
use ring::{NodeId, VnodeId};
use wire::Durability;

/// The pages of a run that are not stored yet.
#[derive(Debug)]
pub(super) struct ReceivedRun {
    vnode: VnodeId,
    source: NodeId,
    pages: VecDeque<ByteBuf>,
    next: Option<Cursor>,
}

impl AntiEntropy<'_> {
    /// Asks for the next pages of the vnodes that are in a full sync.
    pub(super) fn ask_for_pages(&mut self, mut vnodes: Vec<Candidate>, batch: &mut Batch<'_>) {
        let asked = self.peers.syncing();
        let mut runs = asked.len() + self.pulls.received.len();
        let is_limited = |vnode: &&Candidate| vnode.is_being_filled && asked.contains(&vnode.id);
        let mut limited = vnodes.iter().filter(is_limited).count();
        let is_paused = self.vnodes.conditions.policies.is_ring_paused;
        // Replace lost copies before filling new vnodes. The fixed order finishes vnodes one after
        // the other, so each counts for reads early.
        vnodes.sort_unstable_by_key(|vnode| (vnode.is_being_filled, vnode.id));
        for Candidate {
            id,
            is_being_filled,
        } in vnodes
        {
            // A vnode cannot pull before its first page arrives, so that page gets a higher limit.
            let is_first = self.vnodes.get(&id).is_some_and(Vnode::awaits_first_page);
            let most = match is_first {
                true => self.config.pulls + RUNS,
                false => RUNS,
            };
            let must_wait = !is_first && self.pace.awaits_compaction(batch.now.time);
            if must_wait || runs >= most || asked.contains(&id) {
                continue;
            }
            if is_being_filled
                && (is_paused && !is_first
                    || limited >= self.pace.at_a_time(self.config)
                    || !self.pace.allows_more(batch.now.time))
            {
                continue;
            }
            if let Some((source, request)) = self.next_request(id) {
                self.peers.call(source, Purpose::Page(id), request, batch);
                self.pace.handle_request(batch.now.time);
                runs += 1;
                limited += usize::from(is_being_filled);
            }
        }
    }

    /// Returns the request for a vnode's next pages.
    fn next_request(&mut self, id: VnodeId) -> Option<(NodeId, PeerRequest)> {
        let vnode = self.vnodes.get(&id)?;
        let (source, from) = self.next_to_receive(id)?;
        let is_first = *from == Cursor::Rows;
        // With a backlog, the source would search its log again for each page.
        if !is_first && self.has_backlog(id, source) {
            return None;
        }
        let (_, mut sync) = vnode.next_page()?;
        sync.from = from.clone();
        let is_single_page = is_first || self.pace.compaction_lags;
        let peer = self.peers.get_mut(&source).filter(|_| !is_single_page);
        let mut bytes = peer.map_or(0, |peer| peer.run_size.bytes());
        if self.vnodes.topology.is_receiving(vnode) {
            bytes = bytes.min(self.pace.limit() / RUNS_PER_SECOND);
        }
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        Some((source, PeerRequest::SyncRun(sync, bytes)))
    }

    /// Returns the source and the cursor of the page that a vnode has to store next.
    fn next_to_store(&self, id: VnodeId) -> Option<(NodeId, &Cursor)> {
        let sync = self.vnodes.get(&id)?.full_sync().progress()?;
        Some((sync.source(), sync.next_page()?))
    }

    /// Returns the source and the cursor of the first page that is not queued yet.
    fn next_to_receive(&self, id: VnodeId) -> Option<(NodeId, &Cursor)> {
        let (source, next) = self.next_to_store(id)?;
        match self.pulls.received.iter().rfind(|run| run.vnode == id) {
            Some(last) => Some((source, last.next.as_ref()?)),
            None => Some((source, next)),
        }
    }

    /// Queues a run of pages, unless the sync has moved elsewhere since the request.
    pub(crate) fn handle_run(
        &mut self,
        id: VnodeId,
        call: &Call,
        run: Run,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        self.note_received(id, run.size(), call, batch);
        if let Some(peer) = self.peers.get_mut(&call.peer) {
            let took = batch.now.time.since(call.begun);
            peer.run_size.handle_run(run.size(), took);
        }
        if self.next_to_receive(id) == Some((call.peer, &run.from)) {
            self.pulls.received.push_back(ReceivedRun {
                vnode: id,
                source: call.peer,
                pages: run.pages.into(),
                next: run.next,
            });
        }
        self.move_page(batch)
    }

    /// Interrupts the sync of a vnode whose source has sent no usable page.
    pub(crate) fn fail_sync(&mut self, source: NodeId, id: VnodeId) {
        self.pulls.received.retain(|run| run.vnode != id);
        if let Some(peer) = self.peers.get_mut(&source) {
            peer.run_size.handle_failure();
        }
        if let Some(vnode) = self.vnodes.get_mut(&id) {
            vnode.interrupt_sync();
        }
    }

    /// Stores the oldest queued page.
    pub(super) fn store_page(&mut self, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        let Some(run) = self.pulls.received.front_mut() else {
            return Ok(());
        };
        let (id, source, page) = (run.vnode, run.source, run.pages.pop_front());
        self.pulls.received.retain(|run| !run.pages.is_empty());
        let page = page.and_then(|page| codec::decode_reply::<Page>(&page).ok());
        let usable = self.vnodes.get(&id).zip(page).filter(|(vnode, page)| {
            self.vnodes.takes_growth()
                && page.vnode == id
                && !vnode.is_bundle_outdated(source, &page.bundle)
        });
        let Some((vnode, page)) = usable else {
            self.fail_sync(source, id);
            return Ok(());
        };
        if self.next_to_store(id) != Some((source, &page.from)) {
            // The sync was interrupted, or an earlier page lacked too many rows for one step.
            self.pulls.received.retain(|run| run.vnode != id);
            return Ok(());
        }
        let before = vnode.parts_to_sync();
        self.begin_page(id, batch.now.time);
        let stamps = page.bundle.events.iter().map(|event| event.hlc);
        // Later local writes must get later timestamps than the copied versions.
        let hlc = self.hlc.observe(stamps, batch.now);
        let absorbed =
            (self.vnodes).change(id, &self.config.limits, batch, |vnode, _, stage| {
                Ok((vnode.absorb_page(hlc, &page, stage)?, vnode.parts_to_sync()))
            })?;
        if let Ok((own_changes, left)) = absorbed {
            // With this durability, a kill of the process costs none of the pages.
            self.replication()
                .entered(id, Durability::Wal, &own_changes, batch);
            let rows = page.bundle.rows.len();
            self.pulls
                .refill
                .advance(batch.now.time, rows, before.saturating_sub(left));
        }
        self.report_phase_after(id, batch);
        Ok(())
    }
}

/// Runs that are queued or asked for at a time. More would only take memory, because one thread
/// stores them.
const RUNS: usize = 3;
/// A rate-limited transfer uses at least this many runs per second, so that a new limit or a pause
/// takes effect quickly.
const RUNS_PER_SECOND: usize = 4;
