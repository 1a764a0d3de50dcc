//! Confirming that this replica holds events that another node names. Usually it does, and nothing
//! else travels.
//!
//! ```text
//!   other node             this replica
//!   Again(dots)   ------>  has all of them: acknowledges, as durably as was asked
//!   Pull(missing) <------  otherwise, while the request waits
//!   Pulled(rows)  ------>  acknowledges, or refuses if something is still missing
//! ```
//!
//! A coordinator asks so about a repeated operation. A session's write waits in the same way until
//! this replica holds what its session has seen.
//!
//! The other node does not simply send the rows: a row that many clients write to takes along every
//! event that the receiver may lack, and a client that retries because the nodes are slow would
//! make them slower.

use crate::base::disk_space::Room;
use crate::base::messages::{Again, PeerReply, PeerRequest, Pull, Pulled, Refusal};
use crate::base::storage::SourceError;
use crate::node::batch::{Batch, Held, Output};
use crate::node::replication::Replication;
use crate::node::replication::peers::Purpose;
use crate::partition::vnode::Vnode;
use crdt::dots::DotSet;
use ring::{NodeId, VnodeId};
use wire::Durability;

/// A request that is answered when the missing events have been pulled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WaitingRequest {
    /// The node that has the events.
    pub from: NodeId,
    pub answer_to: AnswerTo,
    pub vnode: VnodeId,
    pub dots: DotSet,
    pub durability: Durability,
}

/// Who gets the answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AnswerTo {
    /// The peer, which made this call.
    Peer(u64),
    /// This node's coordinator, for the write with this ticket.
    Write(u64),
}

impl WaitingRequest {
    /// Answers the request after the peer has sent what was missing.
    pub(crate) fn answer(&self, reply: PeerReply, batch: &mut Batch<'_>) {
        self.send(reply, true, batch);
    }

    fn send(&self, reply: PeerReply, has_answered: bool, batch: &mut Batch<'_>) {
        let to = self.from;
        batch.outputs.push(match self.answer_to {
            AnswerTo::Peer(call) => Output::Answer { to, call, reply },
            AnswerTo::Write(ticket) => Output::Held {
                ticket,
                held: Held {
                    from: Some(to),
                    is_held: reply == PeerReply::Acked,
                    has_answered,
                },
            },
        });
    }
}

impl Replication<'_> {
    /// Confirms events for a peer. `None` if the answer comes after a pull.
    pub(crate) fn confirm_for_peer(
        &mut self,
        from: NodeId,
        call: u64,
        events: &Again,
        batch: &mut Batch<'_>,
    ) -> Option<PeerReply> {
        self.confirm(from, AnswerTo::Peer(call), events, batch)
    }

    /// Confirms the events that a session has seen, for a write of this node's coordinator. Pulls
    /// what is missing from `from`; without that it only looks.
    pub(crate) fn confirm_for_write(
        &mut self,
        ticket: u64,
        from: Option<NodeId>,
        vnode: VnodeId,
        dots: DotSet,
        batch: &mut Batch<'_>,
    ) {
        let events = &Again {
            vnode,
            durability: Durability::Memory,
            dots,
        };
        let reply = match from {
            Some(from) => self.confirm(from, AnswerTo::Write(ticket), events, batch),
            None => Some(self.confirm_held(AnswerTo::Write(ticket), vnode, &events.dots, batch)),
        };
        if let Some(reply) = reply {
            let held = Held {
                from,
                is_held: reply == PeerReply::Acked,
                has_answered: false,
            };
            batch.outputs.push(Output::Held { ticket, held });
        }
    }

    fn confirm(
        &mut self,
        from: NodeId,
        answer_to: AnswerTo,
        events: &Again,
        batch: &mut Batch<'_>,
    ) -> Option<PeerReply> {
        let Again {
            vnode: id,
            durability,
            dots,
        } = events;
        let Some(vnode) = self.vnodes.get(id) else {
            return Some(PeerReply::Refused(self.vnodes.refusal(*id)));
        };
        let want = dots.difference(vnode.clock().dots());
        if want.is_empty() {
            batch.barrier = batch.barrier.max(*durability);
            return Some(self.confirm_held(answer_to, *id, dots, batch));
        }
        let has_room = match self.vnodes.conditions.room {
            Room::Ample => true,
            // A delete needs a coordinator with all events, even if every disk is full. The owner
            // that has most of them completes its copy, which takes the least space.
            Room::Scarce => {
                let view = vnode.owners().peer(from);
                matches!(answer_to, AnswerTo::Write(_))
                    && view.is_some_and(|view| view.lacks_of(vnode.clock()) >= want.len())
            }
            Room::Spent => false,
        };
        if !has_room {
            return Some(PeerReply::Refused(Refusal::DiskFull));
        }
        let page = u64::try_from(self.config.limits.events_per_pull).unwrap_or(u64::MAX);
        if want.len() > page {
            // One pull would not bring all of it. Anti-entropy is pulling it anyway.
            return Some(PeerReply::Refused(Refusal::Behind));
        }
        let pull = Pull {
            vnode: *id,
            incarnation: vnode.actor().nonce,
            want,
            have: vnode.clock().clone(),
        };
        let waiting = WaitingRequest {
            from,
            answer_to,
            vnode: *id,
            dots: dots.clone(),
            durability: *durability,
        };
        let purpose = Purpose::Again(Box::new(waiting));
        self.peers
            .call(from, purpose, PeerRequest::Pull(pull), batch);
        None
    }

    /// Stores the events that were missing, and answers the request that waits for them.
    pub(crate) fn handle_missing_events(
        &mut self,
        waiting: &WaitingRequest,
        reply: Option<PeerReply>,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        let has_answered = matches!(reply, Some(PeerReply::Pulled(_)));
        if let Some(PeerReply::Pulled(pulled)) = reply
            && let Err(refusal) = self.absorb_pulled(
                waiting.from,
                waiting.vnode,
                &pulled,
                waiting.durability,
                batch,
            )?
        {
            waiting.send(PeerReply::Refused(refusal), has_answered, batch);
            return Ok(());
        }
        let reply = self.confirm_held(waiting.answer_to, waiting.vnode, &waiting.dots, batch);
        if reply == PeerReply::Acked {
            batch.barrier = batch.barrier.max(waiting.durability);
        }
        waiting.send(reply, has_answered, batch);
        Ok(())
    }

    /// Stores the answer to a pull that a request waits for, unless it is outdated or has no room.
    pub(crate) fn absorb_pulled(
        &mut self,
        from: NodeId,
        id: VnodeId,
        pulled: &Pulled,
        durability: Durability,
        batch: &mut Batch<'_>,
    ) -> Result<Result<(), Refusal>, SourceError> {
        let accepts = |vnode: &Vnode| {
            vnode.actor().nonce == pulled.incarnation
                && !vnode.is_bundle_outdated(from, &pulled.bundle)
                && !vnode.sends_too_early(from, &pulled.bundle)
        };
        if self.vnodes.get(&id).is_some_and(accepts) && self.vnodes.conditions.room.takes_writes() {
            self.absorb_bundle(id, &pulled.bundle, durability, batch)
        } else {
            Ok(Ok(()))
        }
    }

    /// Acknowledges events if a vnode has seen all of them, unless a peer repeats a write to a
    /// dropped bucket.
    fn confirm_held(
        &self,
        answer_to: AnswerTo,
        id: VnodeId,
        dots: &DotSet,
        batch: &Batch<'_>,
    ) -> PeerReply {
        let has_seen = |vnode: &&Vnode| vnode.clock().dots().covers(dots);
        let is_for_peer = matches!(answer_to, AnswerTo::Peer(_));
        match self.vnodes.get(&id).filter(has_seen) {
            None => PeerReply::Refused(Refusal::Behind),
            Some(vnode) if is_for_peer && vnode.is_dropped_write(dots, &batch.stage) => {
                PeerReply::Refused(Refusal::Dropped)
            }
            Some(_) => PeerReply::Acked,
        }
    }
}
