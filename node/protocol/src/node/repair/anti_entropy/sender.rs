//! The sender of a full sync. Each batch reads only one page, so that no write waits long. The
//! reply is a run: several consecutive pages.

use std::time::Duration;

use super::AntiEntropy;
use crate::base::messages::{Cursor, Page, PeerReply, Pull, Refusal, Run, Sync};
use crate::base::storage::SourceError;
use crate::node::batch::{Batch, Output, Pending, rows_of_page};
use crate::vnode::core::Limits;
use common::time::Time;
use crdt::Clock;
use ring::NodeId;

/// A request for a run of pages.
#[derive(Debug)]
pub(super) struct WantedRun {
    peer: NodeId,
    call: u64,
    /// The request, with the cursor of the next page to read.
    sync: Sync,
    bytes: usize,
    arrived: Time,
    /// The pages that were read so far.
    run: Option<Run>,
}

impl WantedRun {
    /// Adds the request to `pending`, so that the peer gets a refusal if the current batch fails.
    pub(super) fn add_to(&self, pending: &mut Vec<Pending>) {
        let request = Pending::Request(self.peer, self.call);
        if !pending.contains(&request) {
            pending.push(request);
        }
    }

    /// Adds a page. Returns the reply if the run is complete.
    fn add(&mut self, mut page: Page, now: Time) -> Option<PeerReply> {
        if page.from != Cursor::Rows {
            // Entries that wait for the end of this sync leave ever more gaps in the whole set.
            page.unlogged = Clock::of(page.unlogged.missing_from(&self.sync.have));
        }
        let Ok(page) = Run::of(&page) else {
            return Some(PeerReply::Refused(Refusal::Malformed));
        };
        let run = match self.run.take() {
            None => page,
            // The receiver asks for this page again, and gets it as the first of its run.
            Some(run) if run.size() + page.size() > MOST_BYTES => {
                return Some(PeerReply::Run(Box::new(run)));
            }
            Some(mut run) => {
                run.append(page);
                run
            }
        };
        match &run.next {
            Some(next) if run.size() < self.bytes && now.since(self.arrived) < LONGEST_RUN => {
                self.sync.from = next.clone();
                self.run = Some(run);
                None
            }
            Some(_) | None => Some(PeerReply::Run(Box::new(run))),
        }
    }
}

impl AntiEntropy<'_> {
    /// Returns the limits for the answer to a pull. A backlog goes in parts.
    pub(crate) fn limits_of(&self, peer: NodeId, pull: &Pull, now: Time) -> Limits {
        let mut limits = self.config.limits.clone();
        // A confirmation relies on getting up to `events_per_pull` events in one answer.
        if pull.want.len() > limits.events_per_pull as u64 {
            limits.events_per_pull = self.events_per_part(peer, now);
        }
        limits
    }

    /// Queues a request for a run of pages. Returns a refusal if too many wait.
    pub(crate) fn begin_run(
        &mut self,
        peer: NodeId,
        call: u64,
        sync: Sync,
        bytes: u32,
        batch: &mut Batch<'_>,
    ) -> Result<Option<PeerReply>, SourceError> {
        if self.pulls.wanted.len() >= MOST_WANTED {
            return Ok(Some(PeerReply::Refused(Refusal::Overloaded)));
        }
        self.pulls.wanted.push_back(WantedRun {
            peer,
            call,
            sync,
            bytes: (bytes as usize).min(MOST_BYTES),
            arrived: batch.now.time,
            run: None,
        });
        self.move_page(batch)?;
        Ok(None)
    }

    /// Reads a page for the oldest request, and answers the request if its run is complete.
    pub(super) fn read_page(&mut self, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        let Some(mut wanted) = self.pulls.wanted.pop_front() else {
            return Ok(());
        };
        wanted.add_to(self.pending);
        debug_assert!(
            self.pulls
                .wanted
                .front()
                .is_none_or(|next| next.run.is_none()),
            "only the oldest request holds pages"
        );
        let now = batch.now.time;
        let page = match now.since(wanted.arrived) < self.config.call_timeout {
            true => self.page(&wanted.sync, &self.config.limits, batch)?,
            false => Err(Refusal::Overloaded),
        };
        let reply = match page {
            Ok(page) => wanted.add(page, now),
            Err(refusal) => Some(PeerReply::Refused(refusal)),
        };
        if let Some(reply) = reply {
            let (to, call) = (wanted.peer, wanted.call);
            batch.outputs.push(Output::Answer { to, call, reply });
        } else {
            let bits = self.vnodes.topology.bits();
            batch.read_ahead.extend(rows_of_page(&wanted.sync, bits));
            self.pulls.wanted.push_front(wanted);
        }
        Ok(())
    }

    fn page(
        &mut self,
        sync: &Sync,
        limits: &Limits,
        batch: &Batch<'_>,
    ) -> Result<Result<Page, Refusal>, SourceError> {
        let Some(vnode) = self.vnodes.get(&sync.vnode) else {
            return Ok(Err(self.vnodes.refusal(sync.vnode)));
        };
        let page = vnode.answer_sync(sync, limits, &batch.stage);
        self.begin_page(sync.vnode, batch.now.time);
        self.vnodes.checked(sync.vnode, page)
    }
}

/// The size limit for a run of more than one page.
const MOST_BYTES: usize = wire::MAX_MESSAGE / 2;
/// The maximum number of queued requests. Only the oldest request holds pages.
const MOST_WANTED: usize = 64;
/// A busy source ends a run this long after its request, well before the call times out.
const LONGEST_RUN: Duration = Duration::from_millis(250);
