//! How an owner becomes the proposer of a partition.
//!
//! The owner first surveys the other owners, and claims a term only if a quorum is not busy with
//! another proposer. An owner that cannot reach the proposer sends its commands through a
//! **relay**, an owner that can. So two owners that cannot reach each other do not keep deposing
//! each other. The survey only ensures progress: safety rests on the votes for the claim.

use std::time::Duration;

use super::ASK_AGAIN;
use super::SurveyCall;
use super::partition::{Next, Owner, RETURN_AFTER};
use super::votes::Round;
use crate::base::messages::{PeerReply, Standing, StrongCall, StrongReply};
use crate::base::proposals::{Ballot, Claim};
use crate::mutants::mutant;
use crate::node::replication::StrongPurpose;
use crate::node::votes::Halt;
use crate::node::votes::QuorumCall;
use common::time::Time;
use crdt::Clock;
use ring::NodeId;

/// An owner's role in its partition. Owners vote in every role.
#[derive(Debug, Default)]
pub(super) enum Role {
    #[default]
    Follower,
    Surveying(Survey),
    Claiming(Box<Candidacy>),
    Proposer(Term),
}

/// A pre-vote, which asks whether the other owners would vote for a claim.
#[derive(Debug)]
pub(super) struct Survey {
    calls: SurveyCall,
    reason: Reason,
    until: Time,
}

/// Why an owner wants the term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reason {
    /// Commands are waiting, and no proposer serves them. Only this reason yields to an active
    /// proposer.
    Commands,
    /// The first owner takes the term back.
    Return,
    /// No proposer has ended a lease that has expired.
    Lease,
}

/// A claim that waits for its votes.
#[derive(Debug)]
pub(super) struct Candidacy {
    claim: Claim,
    round: Round,
    until: Time,
}

/// The term of this node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Term {
    pub(super) claim: Claim,
    /// The number of ballots issued in this term.
    sequence: u32,
}

impl Owner<'_, '_> {
    /// Returns this node's term as proposer. Steps down and returns `None` if the term is
    /// superseded or exhausted, or this node should no longer propose.
    pub(super) fn term(&mut self) -> Result<Option<Term>, Halt> {
        let Role::Proposer(term) = self.state.role else {
            return Ok(None);
        };
        let is_current = self.state.view.serves()
            && !self.steps_back()
            && term.sequence < u32::MAX
            && term.claim.term >= self.vnodes.topology.strong.least_term()
            && self
                .read(|vnode, stage| vnode.strong_rows().promised(|_| true, stage))?
                .term
                <= term.claim.term;
        if !is_current {
            self.state.role = Role::Follower;
        }
        Ok(is_current.then_some(term))
    }

    /// Returns the ballot of the next proposal; `None` if the term has ended.
    pub(super) fn next_ballot(&mut self) -> Option<Ballot> {
        let Role::Proposer(term) = &mut self.state.role else {
            return None;
        };
        term.sequence = term.sequence.checked_add(1)?;
        Some(Ballot::new(term.claim.term, term.sequence))
    }

    /// Gives up the term or claim, and remembers the new `proposer` if known.
    pub(super) fn step_down(&mut self, proposer: Option<NodeId>) {
        self.state.role = Role::Follower;
        if let Some(proposer) = proposer.filter(|&node| node != self.state.view.here) {
            self.state.heard = Some((proposer, Time::default()));
        }
    }

    /// Records a vote request from `proposer` in a `term` that no known claim supersedes. Steps
    /// down if this node's own term is earlier.
    pub(super) fn note_proposer(&mut self, proposer: NodeId, term: u32) {
        self.state.heard = Some((proposer, self.now()));
        self.state.suspect.take_if(|suspect| *suspect == proposer);
        if matches!(self.state.role, Role::Proposer(own) if own.claim.term < term) {
            self.state.role = Role::Follower;
        }
    }

    /// Returns the node to forward commands to.
    pub(super) fn other_proposer(&self) -> Option<NodeId> {
        let (node, _) = self.state.heard?;
        let is_follower = matches!(self.state.role, Role::Follower | Role::Surveying(_));
        let is_trusted = self.state.suspect != Some(node) && self.state.view.others.contains(&node);
        (is_follower && is_trusted).then_some(node)
    }

    /// Returns the node to forward a peer's command to. Only a proposer that has contacted this
    /// node directly qualifies: terms then grow along the forwarding path, which rules out cycles.
    pub(super) fn proposer_for(&self, peer: NodeId) -> Option<NodeId> {
        let is_heard = self.state.heard.is_some_and(|(_, at)| at > Time::default());
        self.other_proposer()
            .filter(|&node| is_heard && node != peer)
    }

    /// Continues a takeover, or starts one if there is a [`Reason`]. Returns true if this node has
    /// just become the proposer.
    pub(super) fn take_over(&mut self, has_commands: bool, next: &mut Next) -> Result<bool, Halt> {
        let now = self.now();
        let view = self.state.view.digest;
        let may_propose = self.is_ready() && self.state.view.serves() && !self.steps_back();
        let is_needed = has_commands && self.other_proposer().is_none();
        let returns = has_commands && self.state.view.is_first() && self.state.returns_at <= now;
        let reason = if self.state.leases.are_overdue() {
            Some(Reason::Lease)
        } else if is_needed {
            Some(Reason::Commands)
        } else {
            returns.then_some(Reason::Return)
        };
        self.state.role = match std::mem::take(&mut self.state.role) {
            role @ Role::Proposer(_) => {
                self.state.role = role;
                return Ok(false);
            }
            _ if !may_propose => Role::Follower,
            Role::Claiming(attempt) if attempt.round.vote.view == view && now < attempt.until => {
                self.claim(attempt, next)?
            }
            Role::Surveying(attempt)
                if attempt.calls.view.digest == view
                    && now < attempt.until
                    && (reason == Some(attempt.reason) || attempt.reason == Reason::Return) =>
            {
                self.survey(attempt, next)?
            }
            Role::Follower | Role::Surveying(_) | Role::Claiming(_) => match reason {
                Some(_) if now < self.state.claims_again_at => {
                    next.wake(self.state.claims_again_at);
                    Role::Follower
                }
                Some(reason) => self.begin_survey_for(reason, next)?,
                None => Role::Follower,
            },
        };
        Ok(matches!(self.state.role, Role::Proposer(_)))
    }

    fn begin_survey_for(&mut self, reason: Reason, next: &mut Next) -> Result<Role, Halt> {
        if reason == Reason::Return {
            self.state.returns_at = self.now().after(RETURN_AFTER);
        }
        let survey = Survey {
            calls: QuorumCall::new(&self.state.view),
            reason,
            until: self.now().after(ATTEMPT),
        };
        self.survey(survey, next)
    }

    /// Advances the pre-vote. Once a quorum is willing and its events are here, writes a claim for
    /// the next term. Returns the next role.
    fn survey(&mut self, mut survey: Survey, next: &mut Next) -> Result<Role, Halt> {
        let calls = &mut survey.calls;
        let view = self.state.view.digest;
        next.wake(survey.until);
        if !calls.has_quorum() {
            calls.ask(self.now(), |peer| {
                self.call(peer, StrongPurpose::Takeover, StrongCall::Survey(view))
            });
            next.wake(calls.next_due());
            return Ok(Role::Surveying(survey));
        }
        // After a recent takeover, try a relay once: an unreachable proposer that is merely idle
        // would take the term back with its next command.
        if survey.reason == Reason::Commands
            && self.now() < std::mem::take(&mut self.state.relays_until)
            && let Some((relay, _)) = calls.answers().next()
        {
            self.state.heard = Some((relay, Time::default()));
            next.wake(self.now());
            return Ok(Role::Follower);
        }
        // Pull before claiming, or an owner that is far behind would block the partition meanwhile.
        if !self.has_fetched(calls, |answer| &answer.clock, next)? {
            return Ok(Role::Surveying(survey));
        }
        if survey.reason == Reason::Lease {
            self.observe_overdue_leases()?;
            if !self.state.leases.are_overdue() {
                next.wake(self.now());
                return Ok(Role::Follower);
            }
        }
        debug_assert_eq!(calls.view.digest, view, "the survey used the current view");
        let own = self.read(|vnode, stage| vnode.strong_rows().promised(|_| true, stage))?;
        let promised = calls
            .answers()
            .map(|(_, answer)| answer.promised)
            .fold(own, Claim::max);
        let claim = promised.next(self.vnodes.topology.strong.least_term());
        let row = self.vnode()?.strong_rows().term_row();
        let change = self.change(|vnode, hlc, stage| {
            vnode
                .state_mut()
                .overwrite(hlc, &row, Some(claim.encode()), None, stage)
        })?;
        self.state.heard = None;
        self.state.suspect = None;
        // If the claim loses, the winner gets time to end the leases.
        self.state.leases.forget_overdue();
        let round = self.new_round(claim.term, row, None, Some(change));
        let until = self.now().after(ATTEMPT);
        self.claim(
            Box::new(Candidacy {
                claim,
                round,
                until,
            }),
            next,
        )
    }

    /// Collects the votes for a claim, and pulls the voters' events. Returns the next role.
    fn claim(&mut self, mut candidacy: Box<Candidacy>, next: &mut Next) -> Result<Role, Halt> {
        let Candidacy {
            claim,
            round,
            until,
        } = &mut *candidacy;
        debug_assert_eq!(
            round.vote.term, claim.term,
            "the votes are for the claimed term"
        );
        next.wake(*until);
        // Quorums overlap, so the voters together hold every chosen proposal.
        if !self.collect(round, StrongPurpose::Takeover, next)
            || !self.has_fetched(&round.calls, |clock| clock, next)?
        {
            return Ok(Role::Claiming(candidacy));
        }
        *self.takeovers += 1;
        self.state.lost_claims = 0;
        self.hurry_leases();
        self.state.returns_at = self.now().after(RETURN_AFTER);
        self.state.relays_until = self.state.returns_at;
        Ok(Role::Proposer(Term {
            claim: *claim,
            sequence: 0,
        }))
    }

    fn has_fetched<T>(
        &mut self,
        calls: &QuorumCall<T>,
        clock_of: fn(&T) -> &Clock,
        next: &mut Next,
    ) -> Result<bool, Halt> {
        mutant!(TakeoverUncovered => return Ok(true));
        self.covers(calls, clock_of, next)
    }

    pub(super) fn handle_reply_of_takeover(
        &mut self,
        call: (NodeId, u64),
        reply: Option<PeerReply>,
    ) {
        match std::mem::take(&mut self.state.role) {
            Role::Surveying(mut survey) if survey.calls.awaits(call) => {
                let willing = self.willing(call.0, reply, survey.reason);
                survey
                    .calls
                    .handle(call, willing, self.now().after(ASK_AGAIN));
                self.state.role = Role::Surveying(survey);
            }
            Role::Claiming(mut candidacy) if candidacy.round.calls.awaits(call) => {
                let is_outvoted =
                    matches!(reply, Some(PeerReply::Strong(StrongReply::Outvoted(_))));
                if is_outvoted {
                    self.back_off(call.0);
                }
                self.count(&mut candidacy.round, call, reply);
                if !is_outvoted {
                    self.state.role = Role::Claiming(candidacy);
                }
            }
            role
            @ (Role::Follower | Role::Surveying(_) | Role::Claiming(_) | Role::Proposer(_)) => {
                self.state.role = role;
            }
        }
    }

    /// Delays the next claim after `rival` has refused one. Owners that claim in lockstep would
    /// keep outvoting each other, so the delay is random, and grows until it exceeds their round
    /// trips.
    fn back_off(&mut self, rival: NodeId) {
        mutant!(ClaimsInStep => return);
        let first = self.patience() / 2;
        let longest = first * (1 << self.state.lost_claims.min(MOST_DOUBLINGS));
        self.state.lost_claims = self.state.lost_claims.saturating_add(1);
        // Chance alone can keep two rivals in lockstep for many rounds. So the one with the lower
        // id draws from the first third of the time, and the other from the last third.
        let third = longest / 3;
        let earliest = if self.state.view.here < rival {
            Duration::ZERO
        } else {
            2 * third
        };
        let delay = earliest + self.vnodes.random_part_of(third);
        self.state.claims_again_at = self.now().after(delay);
    }

    /// Returns the survey reply if `from` would vote for this node's claim. If `from` is busy with
    /// another proposer, notes where to forward commands instead.
    fn willing(
        &mut self,
        from: NodeId,
        reply: Option<PeerReply>,
        reason: Reason,
    ) -> Option<Box<Standing>> {
        let Some(PeerReply::Strong(StrongReply::Standing(answer))) = reply else {
            return None;
        };
        let Some(proposer) = answer
            .busy_with
            .filter(|&node| node != self.state.view.here && reason == Reason::Commands)
        else {
            return answer.is_ready.then_some(answer);
        };
        if proposer == from {
            self.state.suspect.take_if(|suspect| *suspect == from);
        }
        if self.other_proposer().is_none() {
            // If forwarding to that proposer has failed, use `from` as a relay.
            let is_suspected = self.state.suspect == Some(proposer);
            let next = if is_suspected { from } else { proposer };
            self.state.heard = Some((next, Time::default()));
        }
        None
    }
}

/// How long a survey or a claim may take before the takeover begins again.
pub(super) const ATTEMPT: Duration = Duration::from_secs(2);
/// The longest delay after a lost claim is then four times the patience for a proposer.
const MOST_DOUBLINGS: u32 = 3;
