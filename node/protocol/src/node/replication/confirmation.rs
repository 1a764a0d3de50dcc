//! Confirms that this replica holds the events that another node names. Usually the events are
//! already here, and no rows are sent.
//!
//! ```text
//!   other node             this replica
//!   Again(dots)   ------>  has all of them: acknowledges, as durably as was asked
//!   Pull(missing) <------  otherwise, while the request waits
//!   Pulled(rows)  ------>  acknowledges, or refuses if something is still missing
//! ```
//!
//! A coordinator requests this confirmation for a retried operation. A write in a session waits in
//! the same way until this replica holds the events that the session has seen.
//!
//! Simply sending the rows would be too expensive: a row that many clients write to carries every
//! event that the receiver may lack, so retries caused by slow nodes would add to the load.

use crate::base::disk_space::Room;
use crate::base::event::Event;
use crate::base::messages::{Again, Need, PeerReply, PeerRequest, Pull, Pulled, Refusal};
use crate::base::storage::SourceError;
use crate::mutants::mutant;
use crate::node::batch::{Batch, Held, Output};
use crate::node::replication::Replication;
use crate::node::replication::peers::Purpose;
use crate::vnode::core::Vnode;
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
    pub need: Option<Box<Need>>,
    /// The events removed from `dots` because the peer found them unrelated to `need`.
    pub unrelated: DotSet,
}

/// The recipient of a confirmation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AnswerTo {
    /// A peer, with the id of its call.
    Peer(u64),
    /// This node's coordinator, for the write with this ticket.
    Write(u64),
}

impl WaitingRequest {
    pub(crate) fn new(from: NodeId, answer_to: AnswerTo, events: Again) -> Self {
        Self {
            from,
            answer_to,
            vnode: events.vnode,
            dots: events.dots,
            durability: events.durability,
            need: events.need,
            unrelated: DotSet::default(),
        }
    }

    /// Answers the request after the pull has ended.
    pub(crate) fn answer(&self, reply: PeerReply, batch: &mut Batch<'_>) {
        self.send(reply, true, batch);
    }

    fn send(&self, reply: PeerReply, has_answered: bool, batch: &mut Batch<'_>) {
        let to = self.from;
        let unrelated = self.unrelated.clone();
        match self.answer_to {
            AnswerTo::Peer(call) => {
                let reply = if reply == PeerReply::Acked && !unrelated.is_empty() {
                    PeerReply::AckedExcept(unrelated)
                } else {
                    reply
                };
                batch.answer((to, call), reply, (self.vnode, self.durability));
            }
            AnswerTo::Write(ticket) => batch.outputs.push(Output::Held {
                ticket,
                held: Held {
                    from: Some(to),
                    is_held: reply == PeerReply::Acked,
                    has_answered,
                },
                unrelated,
            }),
        }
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
        self.confirm(
            WaitingRequest::new(from, AnswerTo::Peer(call), events.clone()),
            batch,
        )
    }

    /// Confirms the events that a write of the local coordinator depends on. Missing events are
    /// pulled from `from`; with `None`, only the local clock is checked.
    pub(crate) fn confirm_for_write(
        &mut self,
        ticket: u64,
        from: Option<NodeId>,
        vnode: VnodeId,
        dots: DotSet,
        need: Option<Box<Need>>,
        batch: &mut Batch<'_>,
    ) {
        let events = Again {
            vnode,
            durability: Durability::Memory,
            dots,
            need,
        };
        let reply = match from {
            Some(from) => self.confirm(
                WaitingRequest::new(from, AnswerTo::Write(ticket), events),
                batch,
            ),
            None => Some(self.confirm_held(AnswerTo::Write(ticket), vnode, &events.dots, batch)),
        };
        if let Some(reply) = reply {
            let held = Held {
                from,
                is_held: reply == PeerReply::Acked,
                has_answered: false,
            };
            batch.outputs.push(Output::Held {
                ticket,
                held,
                unrelated: DotSet::default(),
            });
        }
    }

    /// Returns the reply to a request, or `None` if the request waits for a pull.
    fn confirm(&mut self, mut waiting: WaitingRequest, batch: &mut Batch<'_>) -> Option<PeerReply> {
        let WaitingRequest {
            from,
            answer_to,
            vnode: id,
            ..
        } = waiting;
        let Some(vnode) = self.vnodes.get(&id) else {
            return Some(PeerReply::Refused(self.vnodes.refusal(id)));
        };
        let want = waiting.dots.difference(vnode.clock().dots());
        if want.is_empty() {
            batch.log(waiting.durability);
            return Some(self.confirm_held(answer_to, id, &waiting.dots, batch));
        }
        let room = self.vnodes.conditions.room;
        // A narrow pull fetches only the events in `need`. Use that only if the disk is short of
        // space and the healthy owners are too few to form a majority.
        waiting
            .need
            .take_if(|_| room.takes_growth() || self.has_healthy_majority(id));
        let has_room = match room {
            Room::Ample => true,
            // Only the answer tells whether anything has to be stored.
            Room::Scarce | Room::Spent if waiting.need.is_some() => true,
            // Without a narrow pull, a delete needs a coordinator with all events. The owner that
            // lacks the fewest events completes its copy, which takes the least space.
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
        let most = u64::try_from(self.config.limits.rows_per_operation).unwrap_or(u64::MAX);
        mutant!(LargePullGivenUp => if want.len() > self.config.limits.events_per_pull as u64 {
            return Some(PeerReply::Refused(Refusal::Behind));
        });
        if want.len() > most && waiting.need.is_none() {
            // That is a backlog, not one write, and anti-entropy is fetching it anyway.
            return Some(PeerReply::Refused(Refusal::Behind));
        }
        let pull = Pull {
            vnode: id,
            incarnation: vnode.actor().nonce,
            want,
            have: vnode.clock().clone(),
            need: waiting.need.clone(),
        };
        let purpose = Purpose::Again(Box::new(waiting));
        self.peers
            .call(from, purpose, PeerRequest::Pull(pull), batch);
        None
    }

    /// Stores the pulled events, and answers the waiting request.
    pub(crate) fn handle_missing_events(
        &mut self,
        mut waiting: WaitingRequest,
        reply: Option<PeerReply>,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        let has_answered = matches!(reply, Some(PeerReply::Pulled(_)));
        if let Some(PeerReply::Pulled(pulled)) = reply {
            let missing_before = self.count_missing(&waiting);
            waiting.dots = waiting.dots.difference(&pulled.unrelated);
            waiting.unrelated.join(&pulled.unrelated);
            if let Err(refusal) = self.absorb_needed(&waiting, &pulled, batch)? {
                waiting.answer(PeerReply::Refused(refusal), batch);
                return Ok(());
            }
            if pulled.more && self.count_missing(&waiting) < missing_before {
                if let Some(reply) = self.confirm(waiting.clone(), batch) {
                    waiting.answer(reply, batch);
                }
                return Ok(());
            }
        }
        let reply = self.confirm_held(waiting.answer_to, waiting.vnode, &waiting.dots, batch);
        if reply == PeerReply::Acked {
            batch.log(waiting.durability);
        }
        waiting.send(reply, has_answered, batch);
        Ok(())
    }

    /// Returns true if the healthy peers alone are a majority of the region's owners. A node with a
    /// full disk then fetches nothing, because each fetch makes the peers' sweeps wait for this
    /// node again.
    pub(crate) fn has_healthy_majority(&self, id: VnodeId) -> bool {
        let owners = self.vnodes.topology.local_read_owners(id);
        let healthy = owners.iter().filter(|&&owner| self.peers.keeps_up(owner));
        2 * healthy.count() > owners.len()
    }

    fn count_missing(&self, waiting: &WaitingRequest) -> u64 {
        let vnode = self.vnodes.get(&waiting.vnode);
        vnode.map_or(0, |vnode| {
            waiting.dots.difference(vnode.clock().dots()).len()
        })
    }

    /// Stores pulled rows, unless a read would take the space that is kept for removals.
    fn absorb_needed(
        &mut self,
        waiting: &WaitingRequest,
        pulled: &Pulled,
        batch: &mut Batch<'_>,
    ) -> Result<Result<(), Refusal>, SourceError> {
        if let Some(need) = &waiting.need {
            let events = &pulled.bundle.events;
            if events.is_empty() {
                return Ok(Ok(()));
            }
            let may_grow = need.is_removal || self.vnodes.conditions.has_room_for_reads;
            if !may_grow && events.iter().any(Event::grows) {
                return Ok(Err(Refusal::DiskFull));
            }
        }
        self.absorb_pulled(
            waiting.from,
            waiting.vnode,
            pulled,
            waiting.durability,
            batch,
        )
    }

    /// Stores the reply to a pull that a request waits for. An outdated or premature reply is
    /// silently skipped, as is any reply if the disk accepts no writes.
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

    /// Acknowledges `dots` if the vnode's clock covers them, unless a peer is retrying a write to a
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
