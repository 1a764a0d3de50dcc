//! Writes and grants that wait for rights of a bounded counter.
//!
//! ```text
//!   this node has too few rights   it gets more (`search`, `release`), and the request waits
//!   its rights have changed        it tries the request again
//!   nothing is under way any more  it refuses the request: there are no more rights to be had now
//! ```
//!
//! So a client has one answer to one call, as soon as the answer is known, and retries nothing
//! meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::counters::search::{Counter, Searches};
use crate::messages::{Change, Grant, PeerReply};
use crate::replica::{Batch, Output, Pending, Replica, WriteError};
use crate::storage::SourceError;
use crate::time::Time;
use crate::vnode::{Command, Rejected, Sending, Vnode, Written};
use crdt::kinds::Leaf;
use ring::{NodeId, VnodeId};
use wire::Durability;

/// The requests that wait for rights, and what is under way to get some.
#[derive(Debug, Default)]
pub(crate) struct RightsQueue {
    waiting: Vec<Waiting>,
    pub(super) searches: Searches,
}

/// A request that may need more rights than this node has.
#[derive(Debug)]
struct RightsRequest {
    work: Work,
    vnode: VnodeId,
    /// When it is refused if there are still too few.
    deadline: Time,
}

/// What is requested.
#[derive(Debug)]
pub(crate) enum Work {
    /// A client's write. Most writes need no rights.
    Write {
        ticket: u64,
        command: Command,
        durability: Durability,
    },
    /// Rights for another owner, which made this call.
    Grant {
        from: NodeId,
        call: u64,
        grant: Grant,
    },
}

/// A request that waits.
#[derive(Debug)]
struct Waiting {
    request: RightsRequest,
    shortage: KnownShortage,
    /// How often the rights in the vnode had changed when the request was tried last.
    changes: Option<u64>,
}

/// A counter in which this node has too few rights, while more may come.
#[derive(Debug)]
struct KnownShortage {
    counter: Counter,
    /// This node has none at all.
    has_none: bool,
    /// When to try again even if nothing has changed.
    retry_at: Time,
}

impl RightsRequest {
    /// Creates a request for whose answer nobody waits any more after `until`.
    fn new(now: Time, vnode: VnodeId, work: Work, until: Time) -> Self {
        // A refusal must still arrive in time.
        let patience = (until.since(now) / 4 * 3).min(MAX_WAIT);
        Self {
            work,
            vnode,
            deadline: now.after(patience),
        }
    }

    fn pending(&self) -> Pending {
        match &self.work {
            Work::Write { ticket, .. } => Pending::Write(*ticket),
            Work::Grant { from, call, .. } => Pending::Request(*from, *call),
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

    /// Notes an event that concerns the requests that wait in a vnode: they are tried again.
    pub(super) fn wake(&mut self, id: VnodeId) {
        let waiting = self.waiting.iter_mut();
        let concerned = waiting.filter(|waiting| waiting.request.vnode == id);
        concerned.for_each(|waiting| waiting.changes = None);
    }

    /// Does a request wait for rights in this vnode?
    pub(crate) fn is_waiting_in(&self, id: VnodeId) -> bool {
        self.searches.are_in(id)
    }

    /// A peer has answered something: it may be asked for rights again.
    pub(crate) fn handle_answer_of(&mut self, peer: NodeId) {
        self.searches.unresponsive.remove(&peer);
    }

    fn has_place_for(&self, request: &RightsRequest, now: Time) -> bool {
        now < request.deadline && self.waiting.len() < MAX_WAITING
    }

    /// Gives up all requests, because the batch could not be written: they get the same answer as
    /// those in the batch.
    pub(crate) fn give_up(&mut self, pending: &mut Vec<Pending>) {
        self.searches.clear();
        for waiting in self.waiting.drain(..) {
            let waiting = waiting.request.pending();
            if !pending.contains(&waiting) {
                pending.push(waiting);
            }
        }
    }
}

impl Replica {
    /// Answers a request that may need rights, now or when there are enough. Nobody waits for the
    /// answer any more after `until`.
    pub(crate) fn handle_rights_request(
        &mut self,
        id: VnodeId,
        work: Work,
        until: Time,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        let request = RightsRequest::new(batch.now.time, id, work, until);
        let waiting = self.try_request(request, batch)?;
        self.rights_queue.waiting.extend(waiting);
        Ok(())
    }

    /// Tries the waiting requests again for which something has changed.
    pub(crate) fn retry_rights_requests(
        &mut self,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        if self.rights_queue.waiting.is_empty() {
            self.rights_queue.searches.clear();
            return Ok(());
        }
        self.release_synced(batch)?;
        // Where one request finds no rights, none of the same counter would.
        let mut exhausted: BTreeMap<Counter, Time> = BTreeMap::new();
        let mut waiting = std::mem::take(&mut self.rights_queue.waiting).into_iter();
        while let Some(mut next) = waiting.next() {
            let (now, changes) = (batch.now.time, self.rights_changes(next.request.vnode));
            let is_overdue = next.request.deadline <= now;
            let has_changed = next.changes != changes || next.shortage.retry_at <= now;
            let retry_at = exhausted.get(&next.shortage.counter).copied();
            if !is_overdue && (!has_changed || retry_at.is_some()) {
                next.shortage.retry_at = retry_at.unwrap_or(next.shortage.retry_at);
                next.changes = changes;
                self.rights_queue.waiting.push(next);
                continue;
            }
            // If this batch fails, the request is answered with it.
            let pending = next.request.pending();
            if !self.pending.contains(&pending) {
                self.pending.push(pending);
            }
            match self.try_request(next.request, batch) {
                Ok(Some(next)) => {
                    if next.shortage.has_none {
                        exhausted.insert(next.shortage.counter.clone(), next.shortage.retry_at);
                    }
                    self.rights_queue.waiting.push(next);
                }
                Ok(None) => {}
                Err(error) => {
                    self.rights_queue.waiting.extend(waiting);
                    return Err(error);
                }
            }
        }
        let RightsQueue { waiting, searches } = &mut self.rights_queue;
        let counters = waiting.iter().map(|waiting| &waiting.shortage.counter);
        searches.retain(&counters.collect::<BTreeSet<_>>());
        Ok(())
    }

    /// Answers a request if this node has enough rights, or if nothing is under way that could
    /// bring more. Otherwise returns it: it waits.
    fn try_request(
        &mut self,
        request: RightsRequest,
        batch: &mut Batch<'_>,
    ) -> Result<Option<Waiting>, SourceError> {
        let may_wait = self.rights_queue.has_place_for(&request, batch.now.time);
        let shortage = match &request.work {
            Work::Write {
                ticket,
                command,
                durability,
            } => {
                let mut result = self.write(request.vnode, command, *durability, batch)?;
                let shortage = match &mut result {
                    Err(WriteError::Rejected(refusal)) => {
                        self.find_rights_for(request.vnode, command, refusal, batch)?
                    }
                    Ok(_) | Err(WriteError::Refused(_)) => None,
                };
                let shortage = shortage.filter(|_| may_wait);
                if shortage.is_none() {
                    let ticket = *ticket;
                    batch.outputs.push(Output::Written { ticket, result });
                }
                shortage
            }
            Work::Grant { from, call, grant } => {
                let retry_at = self.release_for_owner(grant, batch)?;
                let retry_at = retry_at.filter(|_| may_wait);
                if retry_at.is_none() {
                    let (to, call) = (*from, *call);
                    let reply = self.grant(to, grant, batch)?;
                    batch.outputs.push(Output::Answer { to, call, reply });
                }
                retry_at.map(|retry_at| KnownShortage {
                    counter: (grant.vnode, grant.prefix.clone()),
                    has_none: false,
                    retry_at,
                })
            }
        };
        let changes = self.rights_changes(request.vnode);
        Ok(shortage.map(|shortage| Waiting {
            request,
            shortage,
            changes,
        }))
    }

    /// Gets rights for a refused write, if it is a spend that found too few. Returns what to wait
    /// for, and says in the refusal which rights are out of reach.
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
        if self.rights_queue.waiting.len() >= MAX_WAITING {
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

    /// Enters a client's write.
    pub(crate) fn write(
        &mut self,
        id: VnodeId,
        command: &Command,
        durability: Durability,
        batch: &mut Batch<'_>,
    ) -> Result<Result<Written, WriteError>, SourceError> {
        let hlc = self.hlc.stamp(batch.now.wall_ms);
        let written = self.work(id, batch, |vnode, limits, stage| {
            let mut written = vnode.write(hlc, command, limits, stage)?;
            if let Ok(written) = &mut written {
                vnode.shorten_contexts(command, written, stage)?;
            }
            Ok(written)
        })?;
        let written = match written {
            Ok(written) => written,
            Err(refusal) => return Ok(Err(WriteError::Refused(refusal))),
        };
        batch.barrier = batch.barrier.max(durability);
        batch.touched.push(id);
        if let Ok(Written {
            sending: Sending::Changes(changes),
            ..
        }) = &written
        {
            log_rights(changes, batch);
        }
        Ok(written.map_err(WriteError::Rejected))
    }

    /// Grants what this node can spare to another owner that lacks rights.
    fn grant(
        &mut self,
        to: NodeId,
        grant: &Grant,
        batch: &mut Batch<'_>,
    ) -> Result<PeerReply, SourceError> {
        let hlc = self.hlc.stamp(batch.now.wall_ms);
        let granted = self.work(grant.vnode, batch, |vnode, _, stage| {
            vnode.grant(hlc, &grant.prefix, to, grant.lacking, stage)
        })?;
        let granted = match granted {
            Ok(granted) => granted,
            Err(refusal) => return Ok(PeerReply::Refused(refusal)),
        };
        log_rights(granted.as_slice(), batch);
        self.entered(grant.vnode, Durability::Memory, granted.as_slice(), batch);
        Ok(PeerReply::Acked)
    }

    fn rights_changes(&self, id: VnodeId) -> Option<u64> {
        self.vnodes.get(&id).map(Vnode::rights_changes)
    }
}

/// Has changes of this node's rights written to the log before another node hears of them, however
/// durable they were asked to be. A node that forgets at each crash what it spent would have to
/// wait for the others each time.
pub(crate) fn log_rights(changes: &[Change], batch: &mut Batch<'_>) {
    let mut rows = changes.iter().map(|change| &change.event.row);
    if rows.any(|row| row.leaf() == Leaf::Rights) {
        batch.barrier = batch.barrier.max(Durability::Wal);
    }
}

/// The longest time that a request waits, however long its client would.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// The most requests that wait at one time. One more is refused, and its client retries.
const MAX_WAITING: usize = 256;
