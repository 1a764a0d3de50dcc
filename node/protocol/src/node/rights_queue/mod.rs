//! Writes and gifts that wait for rights of a bounded counter.
//!
//! ```text
//!   this node has too few rights   the request waits while more are sought (`search`, `release`)
//!   the rights have changed        the request is retried
//!   nothing is under way any more  the request is refused: no more rights are available now
//! ```
//!
//! So a client has one answer to one call, as soon as the answer is known, and retries nothing
//! meanwhile. A write comes here only after its vnode has refused it for lack of rights.

mod release;
mod search;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::base::messages::{GiftRequest, PeerReply, Refusal};
use crate::base::storage::SourceError;
use crate::node::batch::{Batch, ClientWrite, Output, Pending, WriteError};
use crate::node::lifecycle::Vnodes;
use crate::node::replication::{Peers, Replication, Stamps, VnodeManagerConfig, log_rights};
use crate::vnode::core::{Command, Rejected, Vnode, Written};
use common::time::Time;
use ring::{NodeId, VnodeId};
use search::{Counter, Searches};

/// The requests that wait for rights, and the searches on their behalf.
#[derive(Debug, Default)]
pub(crate) struct RightsQueue {
    waiting: Vec<Waiting>,
    searches: Searches,
}

/// A request that may need more rights than this node has.
#[derive(Debug)]
struct RightsRequest {
    work: Work,
    vnode: VnodeId,
    /// When to refuse the request if rights are still lacking.
    deadline: Time,
}

#[derive(Debug)]
enum Work {
    /// A client's write.
    Spend(ClientWrite),
    /// Rights for another owner, which made this call.
    Gift {
        from: NodeId,
        call: u64,
        gift: GiftRequest,
    },
}

#[derive(Debug)]
struct Waiting {
    request: RightsRequest,
    shortage: KnownShortage,
    /// The vnode's count of rights changes at the last attempt. Reset to `None` to force a retry.
    changes: Option<u64>,
}

/// A counter in which this node has too few rights, while more may come.
#[derive(Debug)]
struct KnownShortage {
    counter: Counter,
    /// This node has no spendable rights at all.
    has_none: bool,
    /// When to try again even if nothing has changed.
    retry_at: Time,
}

impl RightsRequest {
    fn pending(&self) -> Pending {
        match &self.work {
            Work::Spend(spend) => Pending::Write(spend.ticket),
            Work::Gift { from, call, .. } => Pending::Request(*from, *call),
        }
    }
}

impl RightsQueue {
    /// When a waiting request is to be tried again or refused.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let waiting = self.waiting.iter();
        let times = waiting.map(|next| next.shortage.retry_at.min(next.request.deadline));
        times.min()
    }

    /// Marks all requests that wait in a vnode for a retry.
    fn wake(&mut self, id: VnodeId) {
        let waiting = self.waiting.iter_mut();
        let concerned = waiting.filter(|waiting| waiting.request.vnode == id);
        concerned.for_each(|waiting| waiting.changes = None);
    }

    /// Has the requests that wait in a vnode tried again at once, after the sync of a release.
    pub(crate) fn handle_sync(&mut self, id: VnodeId) {
        let waiting = self.waiting.iter_mut();
        let concerned = waiting.filter(|waiting| waiting.request.vnode == id);
        concerned.for_each(|waiting| waiting.shortage.retry_at = Time::default());
    }

    /// Returns true if a search for rights is under way in this vnode.
    pub(crate) fn is_waiting_in(&self, id: VnodeId) -> bool {
        self.searches.are_in(id)
    }

    /// Notes that `peer` has answered a clock comparison, and may be asked for rights again.
    pub(crate) fn handle_answer_of(&mut self, peer: NodeId) {
        self.searches.unresponsive.remove(&peer);
    }

    fn may_wait(&self, deadline: Time, now: Time) -> bool {
        now < deadline && self.waiting.len() < MAX_WAITING
    }

    /// Moves all requests to `pending` after a failed batch, to be refused with the batch's own
    /// requests.
    pub(crate) fn give_up(&mut self, pending: &mut Vec<Pending>) {
        self.searches.clear();
        for waiting in self.waiting.drain(..) {
            let waiting = waiting.request.pending();
            if !pending.contains(&waiting) {
                pending.push(waiting);
            }
        }
    }

    /// Handles the end of a call. If the call belongs to a search, wakes that vnode's requests.
    pub(crate) fn end_call(&mut self, tag: u64, from: NodeId, reply: Option<&PeerReply>) {
        let is_acked = reply == Some(&PeerReply::Acked);
        if let Some(id) = self.searches.end_call(tag, is_acked) {
            if reply.is_none() {
                self.searches.unresponsive.insert(from);
            }
            self.wake(id);
        }
    }

    /// Returns true if `owner` is reachable and has not left a call about rights unanswered.
    pub(crate) fn is_responsive(&self, owner: NodeId, peers: &Peers) -> bool {
        peers.is_reachable(owner) && !self.searches.unresponsive.contains(&owner)
    }
}

/// The parts of the vnode manager that move rights between owners.
pub(crate) struct RightsHandler<'a> {
    pub(crate) queue: &'a mut RightsQueue,
    /// The requests that are refused if the batch fails.
    pub(crate) pending: &'a mut Vec<Pending>,
    pub(crate) config: &'a VnodeManagerConfig,
    pub(crate) hlc: &'a mut Stamps,
    pub(crate) vnodes: &'a mut Vnodes,
    pub(crate) peers: &'a mut Peers,
}

impl RightsHandler<'_> {
    /// Queues a spend that its vnode has refused if more rights may arrive, or else sends the
    /// refusal.
    pub(crate) fn handle_refused_spend(
        &mut self,
        id: VnodeId,
        spend: ClientWrite,
        refusal: Rejected,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        let deadline = deadline(batch.now.time, spend.until);
        let refused = Err(WriteError::Rejected(refusal));
        let shortage = self.answer_spend(id, &spend, refused, deadline, batch)?;
        let request = RightsRequest {
            work: Work::Spend(spend),
            vnode: id,
            deadline,
        };
        let waiting = self.waiting(request, shortage);
        self.queue.waiting.extend(waiting);
        debug_assert!(
            self.queue.waiting.len() <= MAX_WAITING,
            "the queue is bounded"
        );
        Ok(())
    }

    /// Answers another owner that lacks rights, now or when this node has some to spare.
    pub(crate) fn handle_rights_request(
        &mut self,
        from: NodeId,
        call: u64,
        gift: GiftRequest,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        let request = RightsRequest {
            vnode: gift.vnode,
            work: Work::Gift { from, call, gift },
            deadline: deadline(batch.now.time, Time::NEVER),
        };
        let waiting = self.try_request(request, batch)?;
        self.queue.waiting.extend(waiting);
        debug_assert!(
            self.queue.waiting.len() <= MAX_WAITING,
            "the queue is bounded"
        );
        Ok(())
    }

    /// Retries the waiting requests whose rights have changed or whose timer has expired.
    pub(crate) fn retry(&mut self, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        if self.queue.waiting.is_empty() {
            self.queue.searches.clear();
            return Ok(());
        }
        self.release_synced(batch)?;
        // Once a request finds no rights at all, skip the later requests for the same counter.
        let mut exhausted: BTreeMap<Counter, Time> = BTreeMap::new();
        let mut waiting = std::mem::take(&mut self.queue.waiting).into_iter();
        while let Some(mut next) = waiting.next() {
            let now = batch.now.time;
            let changes = self.rights_changes(next.request.vnode);
            let is_overdue = next.request.deadline <= now;
            let has_changed = next.changes != changes || next.shortage.retry_at <= now;
            let retry_at = exhausted.get(&next.shortage.counter).copied();
            if !is_overdue && (!has_changed || retry_at.is_some()) {
                next.shortage.retry_at = retry_at.unwrap_or(next.shortage.retry_at);
                next.changes = changes;
                self.queue.waiting.push(next);
                continue;
            }
            // If this batch fails, the request must be refused too.
            let pending = next.request.pending();
            if !self.pending.contains(&pending) {
                self.pending.push(pending);
            }
            match self.try_request(next.request, batch) {
                Ok(Some(next)) => {
                    if next.shortage.has_none {
                        exhausted.insert(next.shortage.counter.clone(), next.shortage.retry_at);
                    }
                    self.queue.waiting.push(next);
                }
                Ok(None) => {}
                Err(error) => {
                    self.queue.waiting.extend(waiting);
                    return Err(error);
                }
            }
        }
        let RightsQueue { waiting, searches } = &mut self.queue;
        let counters = waiting.iter().map(|waiting| &waiting.shortage.counter);
        searches.retain(&counters.collect::<BTreeSet<_>>());
        Ok(())
    }

    /// Answers a request if this node has enough rights, or if nothing under way could bring more.
    /// Otherwise returns the request for the caller to queue.
    fn try_request(
        &mut self,
        request: RightsRequest,
        batch: &mut Batch<'_>,
    ) -> Result<Option<Waiting>, SourceError> {
        let id = request.vnode;
        let deadline = request.deadline;
        let shortage = match &request.work {
            // After a process pause, do not spend rights for a client that has already given up.
            Work::Spend(spend) if spend.until <= batch.now.time => {
                let refused = Err(WriteError::Refused(Refusal::Overloaded));
                self.answer_spend(id, spend, refused, deadline, batch)?
            }
            Work::Spend(spend) => {
                let result =
                    self.replication()
                        .write(id, &spend.command, spend.durability, batch)?;
                self.answer_spend(id, spend, result, deadline, batch)?
            }
            Work::Gift { from, call, gift } => {
                let retry_at = self.release_for_owner(gift, batch)?;
                let retry_at = retry_at.filter(|_| self.queue.may_wait(deadline, batch.now.time));
                if retry_at.is_none() {
                    let to = *from;
                    let call = *call;
                    let reply = self.give(to, gift, batch)?;
                    batch.outputs.push(Output::Answer { to, call, reply });
                }
                retry_at.map(|retry_at| KnownShortage {
                    counter: (gift.vnode, gift.prefix.clone()),
                    has_none: false,
                    retry_at,
                })
            }
        };
        Ok(self.waiting(request, shortage))
    }

    /// Sends a spend's `result`, or returns the shortage instead if the missing rights may arrive
    /// before `deadline`.
    fn answer_spend(
        &mut self,
        id: VnodeId,
        spend: &ClientWrite,
        mut result: Result<Written, WriteError>,
        deadline: Time,
        batch: &mut Batch<'_>,
    ) -> Result<Option<KnownShortage>, SourceError> {
        let shortage = match &mut result {
            Err(WriteError::Rejected(refusal)) => {
                self.find_rights_for(id, &spend.command, refusal, batch)?
            }
            Ok(_) | Err(WriteError::Refused(_) | WriteError::Final(_)) => None,
        };
        let shortage = shortage.filter(|_| self.queue.may_wait(deadline, batch.now.time));
        if shortage.is_none() {
            batch.answer_write(spend.ticket, result, (id, spend.durability));
        }
        Ok(shortage)
    }

    fn waiting(&self, request: RightsRequest, shortage: Option<KnownShortage>) -> Option<Waiting> {
        let changes = self.rights_changes(request.vnode);
        shortage.map(|shortage| Waiting {
            request,
            shortage,
            changes,
        })
    }

    /// Searches for rights if a write was refused for lack of rights. Returns the shortage to wait
    /// on, and updates `refusal` with the rights held by unreachable owners.
    fn find_rights_for(
        &mut self,
        id: VnodeId,
        command: &Command,
        refusal: &mut Rejected,
        batch: &mut Batch<'_>,
    ) -> Result<Option<KnownShortage>, SourceError> {
        let Rejected::Insufficient { available, .. } = *refusal else {
            return Ok(None);
        };
        if self.queue.waiting.len() >= MAX_WAITING {
            return Ok(None);
        }
        let Some(search) = self.search_rights(id, command, *refusal, batch)? else {
            return Ok(None);
        };
        *refusal = search.refusal;
        Ok(search.retry_at.map(|retry_at| KnownShortage {
            counter: search.counter,
            has_none: available == 0,
            retry_at,
        }))
    }

    /// Gives spare rights to the owner `to`, and replicates the gift.
    fn give(
        &mut self,
        to: NodeId,
        gift: &GiftRequest,
        batch: &mut Batch<'_>,
    ) -> Result<PeerReply, SourceError> {
        let hlc = self.hlc.stamp(batch.now.wall_ms);
        let given =
            self.vnodes
                .change(gift.vnode, &self.config.limits, batch, |vnode, _, stage| {
                    vnode
                        .rights_writer()
                        .give(hlc, &gift.prefix, to, gift.lacking, stage)
                })?;
        let given = match given {
            Ok(given) => given,
            Err(refusal) => return Ok(PeerReply::Refused(refusal)),
        };
        log_rights(given.as_slice(), batch);
        batch.touched.push(gift.vnode);
        self.replication()
            .spread(gift.vnode, given.as_slice(), batch);
        Ok(PeerReply::Acked)
    }

    fn rights_changes(&self, id: VnodeId) -> Option<u64> {
        self.vnodes.get(&id).map(Vnode::rights_changes)
    }

    fn replication(&mut self) -> Replication<'_> {
        Replication {
            config: self.config,
            hlc: self.hlc,
            vnodes: self.vnodes,
            peers: self.peers,
        }
    }
}

/// Returns when to refuse a request whose caller gives up at `until`.
fn deadline(now: Time, until: Time) -> Time {
    // Leave a quarter of the time for the refusal to reach the caller.
    now.after((until.since(now) / 4 * 3).min(MAX_WAIT))
}

/// The longest time that a request waits, however long its client would.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// The maximum queue length. Further requests are refused, and their clients retry.
const MAX_WAITING: usize = 256;
