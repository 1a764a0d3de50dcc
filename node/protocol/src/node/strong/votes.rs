//! Casting and collecting votes.

use super::ASK_AGAIN;
use super::partition::{Next, Owner};
use super::takeover::Role;
use crate::base::keys::{RowKey, StrongRow};
use crate::base::messages::{
    Change, PeerReply, Refusal, Replicate, Standing, StrongCall, StrongReply, Vote,
};
use crate::mutants::mutant;
use crate::node::batch::{Output, Pending};
use crate::node::replication::StrongPurpose;
use crate::node::votes::Halt;
use crate::node::votes::QuorumCall;
use crdt::dots::DotSet;
use crdt::{Clock, Dot};
use ring::NodeId;
use wire::Durability;

/// A vote that is sent when its dot is on the disk.
#[derive(Debug)]
pub(super) struct HeldVote {
    to: NodeId,
    call: u64,
    dots: DotSet,
    clock: Clock,
}

/// The votes that this node collects for one claim, proposal or read.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) vote: Vote,
    pub(super) calls: QuorumCall<Clock>,
}

impl HeldVote {
    pub(super) fn waiting(&self) -> Pending {
        Pending::Request(self.to, self.call)
    }
}

impl Owner<'_, '_> {
    /// Reports this owner's clocks, greatest claim and voting status, and any active proposer.
    /// Abstains if the views differ.
    pub(super) fn answer_survey(&mut self, view: u64) -> Result<StrongReply, Halt> {
        if !self.state.view.is(view) {
            return Ok(StrongReply::Abstained);
        }
        let is_ready = self.is_ready();
        let now = self.now();
        let busy_with = if is_ready && matches!(self.state.role, Role::Proposer(_)) {
            Some(self.state.view.here)
        } else {
            let recent = self
                .state
                .heard
                .filter(|&(_, at)| now.since(at) < self.patience());
            let proposer = recent.map(|(proposer, _)| proposer);
            proposer.filter(|&node| self.state.suspect != Some(node))
        };
        let answer = self.read(|vnode, stage| {
            let durable = vnode.owners().durable();
            Ok(Standing {
                clock: vnode.clock().clone(),
                durable: durable.clone(),
                promised: vnode.strong_rows().promised(|_| true, stage)?,
                durable_term: vnode
                    .strong_rows()
                    .promised(|dot| durable.contains(dot), stage)?
                    .term,
                voting: vnode.voting(),
                is_ready,
                busy_with,
            })
        })?;
        Ok(StrongReply::Standing(Box::new(answer)))
    }

    /// Stores a claim or proposal, and decides the vote. Returns `None` for a vote in favour, which
    /// [`Self::release_votes`] sends once the version is durable.
    pub(super) fn vote(
        &mut self,
        from: NodeId,
        call: u64,
        vote: &Vote,
    ) -> Result<Option<StrongReply>, Halt> {
        let stored = self.store(from, vote);
        if let Err(Halt::Failed(error)) = stored {
            return Err(Halt::Failed(error));
        }
        self.attach()?;
        let is_claim = vote.row.strong() == Some(StrongRow::Term);
        // A claim was just stored, and must not count as its own rival.
        let rival = self.read(|vnode, stage| {
            vnode
                .strong_rows()
                .promised(|dot| !vote.dots.contains(dot), stage)
        })?;
        if is_outvoted(vote.term, rival.term, is_claim) {
            let proposer = match self.state.role {
                Role::Proposer(_) => Some(self.state.view.here),
                Role::Follower | Role::Surveying(_) | Role::Claiming(_) => {
                    self.state.heard.map(|(node, _)| node)
                }
            };
            return Ok(Some(StrongReply::Outvoted(proposer)));
        }
        self.note_proposer(from, vote.term);
        // Report a refusal only now, so that a deposed proposer learns of the greater claim first.
        stored?;
        self.observe_vote(vote)?;
        if !self.is_ready() || !self.state.view.is(vote.view) {
            return Ok(Some(StrongReply::Abstained));
        }
        // A new proposer needs each voter's clock, to pull the proposals of earlier terms.
        let clock = if is_claim {
            self.vnode()?.clock().clone()
        } else {
            Clock::default()
        };
        mutant!(VotedBeforeSync => return Ok(Some(StrongReply::Voted(clock))));
        let dots = vote.dots.clone();
        self.state.votes.push(HeldVote {
            to: from,
            call,
            dots,
            clock,
        });
        Ok(None)
    }

    /// Stores the delta of a vote request. If the version to vote on is missing, pulls the key and
    /// refuses; the proposer then retries.
    fn store(&mut self, from: NodeId, vote: &Vote) -> Result<(), Halt> {
        if let Some(delta) = &vote.delta {
            let stored =
                self.replicate(|replication, batch| replication.replicate(from, delta, batch));
            if let PeerReply::Refused(refusal) = stored.map_err(Halt::Failed)? {
                return Err(Halt::Refused(refusal));
            }
        }
        if self.vnodes.dropped().has_key(vote.row.as_bytes()) {
            return Err(Halt::Refused(Refusal::Dropped));
        }
        if !self.vnode()?.clock().dots().covers(&vote.dots) {
            let id = self.id;
            self.replicate(|replication, batch| {
                replication.repair(from, id, vote.row.prefix(), batch)
            });
            return Err(Halt::Refused(Refusal::Behind));
        }
        Ok(())
    }

    /// Sends the votes whose dots are durable. Abstains from the rest if the disk accepts no
    /// writes.
    pub(super) fn release_votes(&mut self, next: &mut Next) -> Result<(), Halt> {
        let can_sync = self.vnodes.conditions.room.takes_writes();
        let vnode = self
            .vnodes
            .get(&self.id)
            .ok_or(Halt::Refused(Refusal::Storage))?;
        let is_durable = |vote: &HeldVote| vnode.owners().durable().dots().covers(&vote.dots);
        for vote in self
            .state
            .votes
            .extract_if(.., |vote| is_durable(vote) || !can_sync)
        {
            self.pending.push(vote.waiting());
            let to = vote.to;
            let call = vote.call;
            let reply = if is_durable(&vote) {
                StrongReply::Voted(vote.clock)
            } else {
                StrongReply::Abstained
            };
            self.batch.outputs.push(Output::Answer {
                to,
                call,
                reply: PeerReply::Strong(reply),
            });
        }
        next.awaits_sync |= !self.state.votes.is_empty();
        Ok(())
    }

    /// Creates a round that votes on `change`, or else on the existing version `dot`, if any.
    pub(super) fn new_round(
        &self,
        term: u32,
        row: RowKey,
        dot: Option<Dot>,
        change: Option<Change>,
    ) -> Round {
        let mut dots = DotSet::default();
        if let Some(dot) = change.as_ref().map(|change| change.event.dot).or(dot) {
            dots.insert(dot);
        }
        let delta = change.map(|change| Replicate {
            vnode: self.id,
            durability: Durability::Memory,
            changes: vec![change],
            archives: Vec::new(),
            finished: None,
            is_compact: false,
        });
        let view = &self.state.view;
        Round {
            vote: Vote {
                view: view.digest,
                term,
                row,
                dots,
                delta,
            },
            calls: QuorumCall::new(view),
        }
    }

    /// Requests the missing votes. Returns true once a quorum has voted and the version is durable
    /// locally. All owners sync in parallel, so the local vote, which every quorum needs, may come
    /// last.
    pub(super) fn collect(
        &mut self,
        round: &mut Round,
        purpose: StrongPurpose,
        next: &mut Next,
    ) -> bool {
        let Round { vote, calls } = round;
        if !calls.has_quorum() {
            calls.ask(self.now(), |peer| {
                self.call(peer, purpose, StrongCall::Vote(vote.clone()))
            });
            next.wake(calls.next_due());
        }
        let is_durable = self
            .vnode()
            .is_ok_and(|vnode| vnode.owners().durable().dots().covers(&vote.dots));
        next.awaits_sync |= !is_durable;
        if calls.has_quorum() {
            self.state.decided_at = self.now();
        }
        is_durable && calls.has_quorum()
    }

    /// Records the reply to a vote request, and steps down if the voter knows a superseding claim.
    pub(super) fn count(
        &mut self,
        round: &mut Round,
        call: (NodeId, u64),
        reply: Option<PeerReply>,
    ) {
        let clock = match reply {
            Some(PeerReply::Strong(StrongReply::Voted(clock))) => Some(clock),
            Some(PeerReply::Strong(StrongReply::Outvoted(proposer)))
                if round.calls.awaits(call) =>
            {
                self.step_down(proposer);
                None
            }
            Some(_) | None => None,
        };
        round.calls.handle(call, clock, self.now().after(ASK_AGAIN));
    }
}

/// Returns true if `rival`, the term of the greatest other claim, forbids a vote in `term`. A claim
/// also loses a tie, so that no term is granted twice.
fn is_outvoted(term: u32, rival: u32, is_claim: bool) -> bool {
    mutant!(StoredProposalCounts => return is_claim && rival >= term);
    mutant!(TermGrantedTwice => return rival > term);
    rival > term || (is_claim && rival == term)
}
