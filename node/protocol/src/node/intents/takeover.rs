//! How an owner becomes the proposer of a partition.
//!
//! The candidate first asks only the last proposer, which answers once its current intent is
//! chosen. So two owners that both get conditional writes alternate, and leave no write in doubt. A
//! proposer that stays silent is passed over. Safety rests only on the promises of a majority.

use std::time::Duration;

use super::partition::{Owner, Role};
use super::proposer::Tenure;
use super::{ASK_AGAIN, PATIENCE};
use crate::base::messages::{IntentReply, Question, Report, Term};
use crate::mutants::mutant;
use crate::node::replication::IntentPurpose;
use crate::node::votes::{Halt, QuorumCall};
use common::time::Time;
use ring::NodeId;

/// A claim that waits for its promises.
#[derive(Debug)]
pub(super) struct Candidacy {
    pub(super) term: Term,
    /// An answer without a report is that of an owner which is no voter yet.
    calls: QuorumCall<Option<Box<Report>>>,
    stage: Stage,
    /// When to begin again if no command waits, or if the reported intent cannot be fetched.
    until: Time,
}

#[derive(Debug, Clone, Copy)]
enum Stage {
    /// Only the last proposer is asked, until this time.
    AskingProposer(NodeId, Time),
    /// All owners are asked. This node's own promise waits for the sync with this number.
    AskingAll(u64),
}

impl Candidacy {
    /// Returns true once the claim can make other proposers fail.
    pub(super) fn is_public(&self) -> bool {
        matches!(self.stage, Stage::AskingAll(_))
    }
}

impl Owner<'_, '_> {
    /// Continues a claim, or begins one if commands wait or an open intent `is_abandoned`.
    pub(super) fn take_over(&mut self, is_abandoned: bool) -> Result<(), Halt> {
        let has_commands = !self.state.commands.is_empty();
        let candidacy = match std::mem::take(&mut self.state.role) {
            Role::Candidate(candidacy) if self.is_worth_going_on(&candidacy) => candidacy,
            role @ Role::Proposer(_) => {
                self.state.role = role;
                return Ok(());
            }
            _ if !(has_commands || is_abandoned) || !self.may_propose()? => return Ok(()),
            _ if self.now() < self.state.claims_again_at => {
                self.wake(self.state.claims_again_at);
                return Ok(());
            }
            Role::Follower | Role::Candidate(_) => self.begin_claim()?,
        };
        self.state.role = self.claim(candidacy)?;
        Ok(())
    }

    fn is_worth_going_on(&self, candidacy: &Candidacy) -> bool {
        let awaits_disks = match candidacy.stage {
            Stage::AskingProposer(..) => true,
            Stage::AskingAll(sync) => !self.state.has_synced(sync) || !has_quorum(candidacy),
        };
        candidacy.calls.view.digest == self.state.view.digest
            && (self.now() < candidacy.until || (awaits_disks && !self.state.commands.is_empty()))
    }

    fn begin_claim(&mut self) -> Result<Box<Candidacy>, Halt> {
        let last = self.vnode()?.pledge().promised.max(self.state.rival);
        let (view, proposer) = (&self.state.view, NodeId(last.node));
        let term = Term {
            number: last.number.saturating_add(1),
            node: view.here.0,
        };
        let mut calls = QuorumCall::new(view);
        let is_present = view.others.contains(&proposer)
            && self.replication.peers.is_reachable(proposer)
            && !self.suspects.contains(&proposer);
        let stage = if is_present {
            let until = self.now().after(self.patience());
            calls.ask_others_at(proposer, until);
            Stage::AskingProposer(proposer, until)
        } else {
            self.promise_own(term)?
        };
        Ok(Box::new(Candidacy {
            term,
            calls,
            stage,
            until: self.now().after(ATTEMPT),
        }))
    }

    fn promise_own(&mut self, term: Term) -> Result<Stage, Halt> {
        self.change(|vnode, stage| vnode.promise(term, stage))?;
        Ok(Stage::AskingAll(self.sync()))
    }

    /// Returns how long a proposer may take for an intent, and for the clock query before it.
    pub(super) fn patience(&self) -> Duration {
        let peers = self.state.view.others.iter();
        let peers = peers.filter_map(|owner| self.replication.peers.get(owner));
        let round_trip = peers.map(|peer| peer.round_trip).min();
        PATIENCE + 4 * round_trip.unwrap_or_default().min(ATTEMPT / 8)
    }

    /// Collects the promises, and takes over the last intent that may have been chosen. Returns the
    /// next role.
    fn claim(&mut self, mut candidacy: Box<Candidacy>) -> Result<Role, Halt> {
        let (term, now) = (candidacy.term, self.now());
        if let Stage::AskingProposer(proposer, until) = candidacy.stage
            && (until <= now || self.suspects.contains(&proposer))
        {
            if candidacy.calls.is_waiting_for(proposer) {
                self.suspects.insert(proposer);
            }
            candidacy.stage = self.promise_own(term)?;
            candidacy.calls.ask_others_at(proposer, now);
        }
        if !has_quorum(&candidacy) {
            let ask = |peer| self.call(peer, IntentPurpose::Claim, Question::Claim(term));
            candidacy.calls.ask(now, ask);
            self.wake(candidacy.calls.next_due());
        }
        if now < candidacy.until {
            self.wake(candidacy.until);
        }
        let is_promised = match candidacy.stage {
            Stage::AskingProposer(_, until) => {
                self.wake(until);
                false
            }
            Stage::AskingAll(sync) => self.state.has_synced(sync) && has_quorum(&candidacy),
        };
        if !is_promised || !self.adopt_last_intent(&candidacy)? {
            return Ok(Role::Candidate(candidacy));
        }
        // Each chosen intent before the last one is in the clocks of a majority.
        let vnode = self.vnode()?;
        let is_covered = |(_, report): (NodeId, &Report)| {
            !report.is_catching_up && vnode.clock().covers(&report.clock)
        };
        let is_level = !vnode.is_catching_up() && reports(&candidacy).all(is_covered);
        Ok(Role::Proposer(Box::new(Tenure::new(term, is_level))))
    }

    /// Makes the intent with the greatest ballot this vnode's own. Quorums overlap, so no later one
    /// was chosen. Returns false while the events that the intent needs are missing.
    fn adopt_last_intent(&mut self, candidacy: &Candidacy) -> Result<bool, Halt> {
        mutant!(ReportedIntentIgnored => return Ok(true));
        let intents = reports(candidacy).map(|(owner, report)| (owner, &report.pledge.intent));
        let own = self.vnode()?.pledge().intent.rank();
        let last = intents.max_by_key(|(_, intent)| intent.rank());
        let Some((owner, last)) = last.filter(|(_, last)| last.rank() > own) else {
            return Ok(true);
        };
        let is_here = self.fetch(&last.needs, owner)?;
        if is_here {
            self.change(|vnode, stage| vnode.vote(last.clone(), stage))?;
        }
        Ok(is_here)
    }

    pub(super) fn handle_reply_of_claim(
        &mut self,
        call: (NodeId, u64),
        reply: Option<IntentReply>,
    ) {
        let now = self.now();
        let Role::Candidate(candidacy) = &mut self.state.role else {
            return;
        };
        if !candidacy.calls.awaits(call) {
            return;
        }
        if let Stage::AskingProposer(_, until) = &mut candidacy.stage {
            *until = now;
        }
        let answer = match reply {
            Some(IntentReply::Report(report)) => Some(Some(report)),
            Some(IntentReply::NoVoterYet) => Some(None),
            Some(IntentReply::Outvoted(rival)) => return self.handle_outvoted(rival),
            Some(IntentReply::Voted | IntentReply::Abstained) | None => None,
        };
        candidacy.calls.handle(call, answer, now.after(ASK_AGAIN));
    }

    /// Notes a greater term, which ends this node's role at the end of the batch. Owners that
    /// cannot reach each other would keep outvoting each other, so further claims wait at random.
    pub(super) fn handle_outvoted(&mut self, rival: Term) {
        if rival <= self.state.rival {
            return;
        }
        self.state.rival = rival;
        let factor = (1 << self.state.lost_terms.min(MOST_DOUBLINGS)) - 1;
        self.state.lost_terms = self.state.lost_terms.saturating_add(1);
        let longest = self.patience() * factor;
        let delay = self.replication.vnodes.random_part_of(longest);
        self.state.claims_again_at = self.now().after(delay);
    }
}

fn has_quorum(candidacy: &Candidacy) -> bool {
    candidacy.calls.has_quorum_of(Option::is_some)
}

fn reports(candidacy: &Candidacy) -> impl Iterator<Item = (NodeId, &Report)> {
    let answers = candidacy.calls.answers();
    answers.filter_map(|(owner, report)| Some((owner, report.as_deref()?)))
}

/// How long a claim may take before it begins again.
pub(super) const ATTEMPT: Duration = Duration::from_secs(2);
/// The longest delay after a lost term is then 15 times the patience.
const MOST_DOUBLINGS: u32 = 4;
