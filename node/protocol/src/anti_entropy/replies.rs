//! The ends of calls to peers: each answer, or its absence, goes to the part that made the call.

use crate::messages::{PeerReply, Refusal};
use crate::replica::calls::{Call, Purpose, Unanswered};
use crate::replica::{Batch, Replica};
use crate::storage::SourceError;
use crate::time::Time;
use ring::NodeId;

impl Replica {
    /// Handles the reply to a call; `None` if the peer could not be reached.
    pub(crate) fn handle_reply(
        &mut self,
        from: NodeId,
        tag: u64,
        reply: Option<PeerReply>,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        let Some(call) = self.calls.remove(&tag) else {
            return Ok(());
        };
        self.end_search_call(tag, from, reply.as_ref());
        if let Purpose::Hint(hint) = call.purpose {
            return self.handle_hint_reply(from, hint, reply, batch);
        } else if let Purpose::Again(waiting) = call.purpose {
            return self.handle_missing_events(&waiting, reply, batch);
        } else if let Purpose::Scrub(id) = call.purpose {
            return self.handle_compared(id, from, reply, batch);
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
        if !self.takes_growth() && call.purpose.brings_rows() {
            self.handle_failed_call(call, unanswered, batch.now.time);
            return Ok(());
        }
        match (&call.purpose, reply) {
            (Purpose::Compare, Some(PeerReply::Differences(differences))) => {
                self.handle_differences(from, differences, batch);
            }
            (Purpose::Pull(_) | Purpose::PullKey(..), Some(PeerReply::Pulled(pulled))) => {
                self.handle_pulled(from, call, &pulled, batch)?;
            }
            (Purpose::Page(_), Some(PeerReply::Page(page))) => {
                self.handle_page(from, call, &page, batch)?;
            }
            (Purpose::Spread, Some(_)) => {}
            (Purpose::Grant(id, prefix), reply) => {
                self.handle_granted(from, *id, prefix, reply.as_ref(), batch);
            }
            (Purpose::Sync(id), reply) => {
                self.handle_synced_there(from, *id, reply.as_ref(), batch);
            }
            (
                Purpose::Compare | Purpose::Pull(_) | Purpose::PullKey(..) | Purpose::Page(_),
                Some(
                    PeerReply::Acked
                    | PeerReply::Rows(_)
                    | PeerReply::Differences(_)
                    | PeerReply::Pulled(_)
                    | PeerReply::Page(_)
                    | PeerReply::Examined(_)
                    | PeerReply::Refused(
                        Refusal::NotOwner
                        | Refusal::Starting
                        | Refusal::DiskFull
                        | Refusal::Storage
                        | Refusal::Malformed
                        | Refusal::Overloaded
                        | Refusal::TooLarge
                        | Refusal::Behind
                        | Refusal::Quarantined
                        | Refusal::HintsFull,
                    ),
                )
                | None,
            )
            | (Purpose::Spread, None)
            | (Purpose::Again(_) | Purpose::Hint(_) | Purpose::Scrub(_), _) => {
                self.handle_failed_call(call, unanswered, batch.now.time);
            }
        }
        self.pull(batch);
        Ok(())
    }

    /// Handles a call that brought nothing.
    pub(crate) fn handle_failed_call(&mut self, call: &Call, unanswered: Unanswered, now: Time) {
        match &call.purpose {
            Purpose::Compare => self.handle_no_comparison(call.peer, unanswered, now),
            Purpose::Pull(id) => self.fail_pull(call.peer, *id),
            Purpose::Page(id) => {
                if let Some(vnode) = self.vnodes.get_mut(id) {
                    vnode.interrupt_sync();
                }
            }
            Purpose::Hint(hint) => self.handle_failed_hint(call.peer, hint),
            Purpose::Scrub(id) => self.scrub.handle_unanswered(*id, call.peer),
            // The requests that waited for these calls have ended, too.
            Purpose::PullKey(..)
            | Purpose::Spread
            | Purpose::Again(_)
            | Purpose::Grant(..)
            | Purpose::Sync(_) => {}
        }
    }
}
