//! How an owner answers surveys, claims and requests for votes.

use std::time::Duration;

use super::PATIENCE;
use super::partition::{Owner, Partition, Role};
use crate::base::messages::{Intent, IntentCall, IntentReply, PeerReply, Question, Term};
use crate::mutants::{Mutant, is_active, mutant};
use crate::node::batch::Pending;
use crate::node::votes::Halt;
use common::time::Time;
use ring::NodeId;
use wire::Durability;

/// A request of another owner.
#[derive(Debug)]
pub(super) struct Request {
    from: NodeId,
    call: u64,
    asked: IntentCall,
    arrived: Time,
}

impl Request {
    pub(super) fn waiting(&self) -> Pending {
        Pending::Request(self.from, self.call)
    }
}

impl Partition {
    pub(super) fn add_request(
        &mut self,
        (from, call): (NodeId, u64),
        asked: IntentCall,
        now: Time,
    ) {
        self.requests.push(Request {
            from,
            call,
            asked,
            arrived: now,
        });
    }
}

impl Owner<'_, '_> {
    /// Answers the requests that need not wait any longer.
    pub(super) fn answer_requests(&mut self) -> Result<(), Halt> {
        let mut requests = std::mem::take(&mut self.state.requests).into_iter();
        while let Some(request) = requests.next() {
            let reply = match self.reply_to(&request) {
                Ok(Some(reply)) => reply,
                Ok(None) => {
                    self.state.requests.push(request);
                    continue;
                }
                Err(halt) => {
                    self.state.requests.extend(requests.chain([request]));
                    return Err(halt);
                }
            };
            let promises = matches!(
                (&request.asked.question, &reply),
                (Question::Claim(_), IntentReply::Report(_)) | (_, IntentReply::Voted)
            );
            let durability = match promises && !is_active(Mutant::PledgeUnsynced) {
                true => Durability::Synced,
                false => Durability::Memory,
            };
            self.pending.push(request.waiting());
            self.batch.log(durability);
            let call = (request.from, request.call);
            (self.batch).answer(call, PeerReply::Intent(reply), (self.id, durability));
        }
        Ok(())
    }

    /// Returns the reply, or `None` if the request has to wait.
    fn reply_to(&mut self, request: &Request) -> Result<Option<IntentReply>, Halt> {
        let vnode = self.vnode()?;
        let (term, intent) = match &request.asked.question {
            _ if !self.state.view.is(request.asked.view) => {
                return Ok(Some(IntentReply::Abstained));
            }
            Question::Survey => return Ok(Some(IntentReply::Report(vnode.report()))),
            Question::Claim(term) => (*term, None),
            Question::Vote(intent) | Question::VoteAgain(intent) => (intent.ballot.0, Some(intent)),
        };
        let pledge = vnode.pledge();
        if pledge.may_have_forgotten {
            // Proposers may count this answer because the vnode has yet to end its copy, and will
            // hear all pledges then. Any other vnode is about to vote.
            return Ok(Some(match vnode.is_catching_up() {
                true => IntentReply::NoVoterYet,
                false => IntentReply::Abstained,
            }));
        }
        if term < pledge.promised && !is_active(Mutant::PromisedTermIgnored) {
            return Ok(Some(IntentReply::Outvoted(pledge.promised)));
        }
        if !self.replication.vnodes.conditions.room.takes_writes() {
            return Ok(Some(IntentReply::Abstained));
        }
        match intent {
            None => self.reply_to_claim(term, request.arrived),
            Some(intent) => self.reply_to_vote(intent, request),
        }
    }

    fn reply_to_claim(&mut self, term: Term, arrived: Time) -> Result<Option<IntentReply>, Halt> {
        let until = arrived.after(LONGEST_WAIT);
        if self.goes_before(term) && self.now() < until {
            self.wake(until);
            return Ok(None);
        }
        self.change(|vnode, stage| vnode.promise(term, stage))?;
        Ok(Some(IntentReply::Report(self.vnode()?.report())))
    }

    /// Returns true if this owner's writes go before those of a rival that claims `term`. So each
    /// term has an intent chosen, and no intent is interrupted and left in doubt.
    fn goes_before(&mut self, term: Term) -> bool {
        let (now, has_commands) = (self.now(), !self.state.commands.is_empty());
        match &self.state.role {
            Role::Follower => false,
            Role::Candidate(own) => own.is_public() && own.term.number < term.number,
            Role::Proposer(own) if own.is_busy(has_commands) => true,
            Role::Proposer(own) => {
                let until = own.awaited_commands_until().filter(|&until| now < until);
                until.inspect(|&until| self.wake(until)).is_some()
            }
        }
    }

    fn reply_to_vote(
        &mut self,
        intent: &Intent,
        request: &Request,
    ) -> Result<Option<IntentReply>, Halt> {
        let stored = self.vnode()?.pledge().intent.ballot;
        if stored == intent.ballot {
            return Ok(Some(IntentReply::Voted));
        }
        let is_stale = intent.ballot < stored && !is_active(Mutant::StaleIntentStored);
        if is_stale || self.lacks_space_for(&request.asked.question) {
            return Ok(Some(IntentReply::Abstained));
        }
        if !self.vnode()?.clock().dots().covers(&intent.needs) {
            // Usually the deltas of the intent before are on their way.
            let pull_at = request.arrived.after(PATIENCE / 10);
            let until = request.arrived.after(LONGEST_WAIT);
            if until <= self.now() {
                return Ok(Some(IntentReply::Abstained));
            } else if pull_at <= self.now() {
                self.fetch(&intent.needs, request.from)?;
                self.wake(until);
            } else {
                self.wake(pull_at);
            }
            return Ok(None);
        }
        self.change(|vnode, stage| vnode.vote(intent.clone(), stage))?;
        Ok(Some(IntentReply::Voted))
    }

    fn lacks_space_for(&self, question: &Question) -> bool {
        let is_full = !self.replication.vnodes.takes_growth();
        mutant!(FullOwnerRefusesInheritance => if let Question::VoteAgain(intent) = question {
            return is_full && intent.grows();
        });
        is_full && matches!(question, Question::Vote(intent) if intent.grows())
    }
}

/// How long a request waits for events, or for this owner's own intent.
const LONGEST_WAIT: Duration = Duration::from_secs(1);
