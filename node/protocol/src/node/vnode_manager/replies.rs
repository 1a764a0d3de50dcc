//! Routes each peer's reply, or the failure of a call, to the handler that made the call.

use crate::base::messages::{KeyedRow, PeerReply};
use crate::base::storage::SourceError;
use crate::mutants::mutant;
use crate::node::batch::Batch;
use crate::node::replication::{Call, Purpose, Unanswered};
use crate::node::vnode_manager::VnodeManager;
use common::time::Time;
use crdt::dots::DotSet;
use ring::NodeId;

impl VnodeManager {
    /// Handles the reply to a call; `None` if the peer could not be reached.
    pub(super) fn handle_reply(
        &mut self,
        from: NodeId,
        tag: u64,
        reply: Option<PeerReply>,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        if reply.is_some() {
            self.peers.handle_contact(from, batch.now.time);
            self.consents.presence.handle_heard(from, batch.now.time);
        }
        let Some(call) = self.peers.end_call(tag) else {
            return Ok(());
        };
        self.rights_queue.end_call(tag, from, reply.as_ref());
        if let Purpose::Hint(hint) = call.purpose {
            return self.stand_in().handle_hint_reply(from, hint, reply, batch);
        } else if let Purpose::Again(waiting) = call.purpose {
            return self
                .replication()
                .handle_missing_events(*waiting, reply, batch);
        } else if let Purpose::Scrub(id) = call.purpose {
            return self.scrubber().handle_compared(id, from, reply, batch);
        } else if let Purpose::Strong(id, purpose) = call.purpose {
            return self
                .strong()
                .handle_reply(id, purpose, (from, tag), reply, batch);
        } else if let Purpose::Forward(to, asked) = call.purpose {
            let forwarded = &mut self.peers.forwarded;
            forwarded.handle_reply((to, asked), from, reply.as_ref(), &self.vnodes, batch);
            return Ok(());
        } else if let Purpose::Confirm(id, durability) = call.purpose {
            self.watches()
                .handle_confirmation((id, durability), from, reply.as_ref(), batch);
            return Ok(());
        } else if let Purpose::ClockQuery(ticket) = call.purpose {
            self.watches().handle_clock(ticket, reply);
            return Ok(());
        } else if let Purpose::Journal(asked) = call.purpose {
            self.watches()
                .handle_copy(from, &asked, reply.as_ref(), batch);
            return Ok(());
        } else if let Purpose::Survey(id, begun) = call.purpose {
            self.surveys.handle_reply(id, begun, from, reply);
            return Ok(());
        } else if let Purpose::Intent(id, purpose) = call.purpose {
            return (self.intents()).handle_reply((id, purpose), (from, tag), reply, batch);
        } else if let Purpose::Consent(id) = call.purpose {
            if let Some(PeerReply::LastConsent(_)) = reply {
                self.intents().switch();
            }
            return self.consents().handle_reply(id, (tag, &call), reply, batch);
        }
        self.handle_reply_of_vnode(from, &call, reply, batch)
    }

    /// Handles the reply to a call for one vnode, or to a comparison of all clocks.
    fn handle_reply_of_vnode(
        &mut self,
        from: NodeId,
        call: &Call,
        reply: Option<PeerReply>,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        let unanswered = Unanswered::of(reply.as_ref());
        if !self.vnodes.takes_growth()
            && call.purpose.brings_rows()
            && !self.is_needed_for_catch_up(call)
            && !self.is_needed_for_vote(call, reply.as_ref())
        {
            self.handle_failed_call(call, unanswered, batch.now.time);
            return Ok(());
        }
        match (&call.purpose, reply) {
            (Purpose::Compare, Some(PeerReply::Differences(differences))) => {
                self.rights_queue.handle_answer_of(from);
                self.anti_entropy()
                    .handle_differences(from, differences, batch);
            }
            (Purpose::Pull(_) | Purpose::PullKey(..), Some(PeerReply::Pulled(pulled))) => {
                self.anti_entropy()
                    .handle_pulled(from, call, &pulled, batch)?;
            }
            (Purpose::Page(id), Some(PeerReply::Run(run))) => {
                self.anti_entropy().handle_run(*id, call, *run, batch)?;
            }
            (Purpose::Spread, Some(_)) => {}
            (Purpose::Rights(id, prefix), reply) => {
                self.rights()
                    .handle_rights_reply(from, *id, prefix, reply.as_ref(), batch);
            }
            (Purpose::Sync(id), reply) => {
                self.rights()
                    .handle_synced_there(from, *id, reply.as_ref(), batch);
            }
            (Purpose::Compare | Purpose::Pull(_) | Purpose::PullKey(..) | Purpose::Page(_), _)
            | (Purpose::Spread, None)
            | (
                Purpose::Again(_)
                | Purpose::Forward(..)
                | Purpose::Hint(_)
                | Purpose::Scrub(_)
                | Purpose::Strong(..)
                | Purpose::Confirm(..)
                | Purpose::ClockQuery(_)
                | Purpose::Survey(..)
                | Purpose::Consent(_)
                | Purpose::Intent(..)
                | Purpose::Journal(_),
                _,
            ) => {
                self.handle_failed_call(call, unanswered, batch.now.time);
            }
        }
        self.anti_entropy().pull(batch);
        Ok(())
    }

    /// Returns whether a node with a full disk stores the reply to a pull, to finish a catch-up.
    fn is_needed_for_catch_up(&self, call: &Call) -> bool {
        let Purpose::Pull(id) = &call.purpose else {
            return false;
        };
        let vnode = self.vnodes.get(id);
        vnode.is_some_and(|vnode| self.vnodes.has_room_for(vnode, &self.config.limits))
    }

    /// Returns whether a node with a full disk stores a pulled strong key all the same. An owner
    /// that has missed a proposal can vote for the key's deletion only after such a pull.
    fn is_needed_for_vote(&mut self, call: &Call, reply: Option<&PeerReply>) -> bool {
        mutant!(FullOwnerCannotVote => return false);
        let (Purpose::PullKey(id, _), Some(PeerReply::Pulled(pulled))) = (&call.purpose, reply)
        else {
            return false;
        };
        let events = pulled.bundle.events.iter();
        // The events that this node would also accept as deltas.
        let acceptable: DotSet = events
            .filter(|event| !event.grows())
            .map(|event| event.dot)
            .collect();
        let is_acceptable = |KeyedRow { key, row }: &KeyedRow| {
            key.strong().is_some() && row.versions().keys().all(|&dot| acceptable.contains(dot))
        };
        self.vnodes.conditions.room.takes_writes()
            && !acceptable.is_empty()
            && pulled.bundle.rows.iter().all(is_acceptable)
            && !self.replication().has_healthy_majority(*id)
    }

    /// Handles a call that failed or whose reply cannot be used.
    pub(super) fn handle_failed_call(&mut self, call: &Call, unanswered: Unanswered, now: Time) {
        match &call.purpose {
            Purpose::Compare => self
                .anti_entropy()
                .handle_no_comparison(call.peer, unanswered, now),
            Purpose::Pull(id) => self.anti_entropy().fail_pull(call.peer, *id),
            Purpose::Page(id) => self.anti_entropy().fail_sync(call.peer, *id),
            Purpose::Hint(hint) => self.stand_in().handle_failed_hint(call.peer, hint),
            Purpose::Scrub(id) => self.scrub.handle_unanswered(*id, call.peer),
            // The requests that waited for these calls have ended, too.
            Purpose::PullKey(..)
            | Purpose::Spread
            | Purpose::Forward(..)
            | Purpose::Again(_)
            | Purpose::Rights(..)
            | Purpose::Sync(_)
            | Purpose::Strong(..)
            | Purpose::Confirm(..)
            | Purpose::ClockQuery(_)
            | Purpose::Survey(..)
            | Purpose::Consent(_)
            | Purpose::Intent(..)
            | Purpose::Journal(_) => {}
        }
    }
}
