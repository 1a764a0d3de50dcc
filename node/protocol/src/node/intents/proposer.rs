//! The work of the proposer: it plans an intent, has it chosen, and applies it.
//!
//! One intent is open at a time, and the commands that arrive meanwhile share the next.

use std::collections::BTreeSet;

use super::ASK_AGAIN;
use super::partition::{Ballot, Owner, Role};
use super::takeover::ATTEMPT;
use crate::base::command::{Command, Rejected};
use crate::base::messages::{Change, Intent, IntentReply, Question, Term};
use crate::base::storage::Stage;
use crate::mutants::mutant;
use crate::node::batch::{ClientWrite, Pending, WriteError};
use crate::node::replication::{IntentPurpose, Replication, refusal_of};
use crate::node::votes::{Halt, QuorumCall, flatten};
use crate::vnode::core::{Outcome, Vnode};
use common::time::Time;
use crdt::Hlc;
use ring::NodeId;
use wire::Durability;

/// This node's term as the proposer.
#[derive(Debug)]
pub(super) struct Tenure {
    pub(super) term: Term,
    /// The number of intents that were proposed in this term.
    sequence: u64,
    /// The vnode has the events of all intents of earlier terms, except for an open one.
    is_level: bool,
    /// The tickets of the commands that were sent back for a clock query, because the vnode is not
    /// level. Such a query finds all that was chosen for their keys.
    querying: BTreeSet<u64>,
    /// Until when rivals wait for those commands.
    awaits_queries_until: Time,
    /// Some commands of this term have been decided.
    has_decided: bool,
    round: Option<Round>,
}

/// An intent that waits for its votes.
#[derive(Debug)]
struct Round {
    question: Question,
    /// An answer `false` is that of an owner which is no voter yet.
    calls: QuorumCall<bool>,
    /// The number of the sync that this node's own vote waits for.
    sync: u64,
    /// The commands with their planned outcomes. Empty for an intent of an earlier term.
    writes: Vec<PlannedWrite>,
    until: Time,
}

/// A command of an intent, the time at which it was planned, and its outcome.
type PlannedWrite = (ClientWrite, Hlc, Outcome);

impl Tenure {
    pub(super) fn new(term: Term, is_level: bool) -> Self {
        Self {
            term,
            sequence: 0,
            is_level,
            querying: BTreeSet::new(),
            awaits_queries_until: Time::default(),
            has_decided: false,
            round: None,
        }
    }

    /// Returns true if an intent is open, or the term's first commands are about to be planned.
    pub(super) fn is_busy(&self, has_commands: bool) -> bool {
        self.round.is_some() || (has_commands && !self.has_decided)
    }

    /// Returns until when the term's first commands may return from their clock queries.
    pub(super) fn awaited_commands_until(&self) -> Option<Time> {
        (!self.has_decided).then_some(self.awaits_queries_until)
    }

    pub(super) fn planned(&self) -> impl Iterator<Item = (Option<u64>, &[Change])> {
        let writes = self.round.iter().flat_map(|round| &round.writes);
        writes.map(|(write, _, outcome)| {
            let is_write = matches!(outcome, Outcome::Write(_));
            (is_write.then_some(write.ticket), outcome.changes())
        })
    }

    /// Returns the commands of the open intent.
    pub(super) fn into_writes(self) -> impl Iterator<Item = PlannedWrite> {
        self.round.into_iter().flat_map(|round| round.writes)
    }

    /// Returns true if the command must query the clocks once more.
    fn needs_query(&mut self, ticket: u64, command: &Command, has_heard: bool) -> bool {
        mutant!(ProposerStaysBehind => return false);
        // The only owner that reads ask has voted for every chosen intent.
        if self.is_level || !command.can_hear {
            return false;
        }
        if !self.querying.remove(&ticket) {
            self.querying.insert(ticket);
            return true;
        }
        self.is_level = has_heard;
        false
    }
}

impl Owner<'_, '_> {
    /// Gives up the claim or the term.
    pub(super) fn step_down(&mut self) {
        let Role::Proposer(tenure) = std::mem::take(&mut self.state.role) else {
            return;
        };
        for (write, _, outcome) in tenure.into_writes() {
            self.begin_again(write, &outcome);
        }
    }

    /// Hands a command back to the coordinator, whose intent may or may not be chosen. After the
    /// next clock query and claim, either its record is here or that intent is lost for good.
    fn begin_again(&mut self, mut write: ClientWrite, outcome: &Outcome) {
        if let Some(first) = outcome.changes().first() {
            if let Some(vnode) = self.replication.vnodes.get_mut(&self.id) {
                vnode.end_second_actor();
            }
            if let Outcome::Write(_) = outcome {
                write.command.proposed = Some(first.event.dot);
            }
        }
        self.decide(write, Err(WriteError::Rejected(Rejected::Unheard)));
    }

    /// Applies the open intent if it is chosen, and otherwise asks for the missing votes.
    pub(super) fn finish_round(&mut self) -> Result<(), Halt> {
        let Some(mut round) = self.tenure().and_then(|tenure| tenure.round.take()) else {
            return Ok(());
        };
        if round.calls.view.digest != self.state.view.digest {
            round.calls = QuorumCall::new(&self.state.view);
        }
        if round.calls.has_quorum_of(|&voted| voted) && self.state.has_synced(round.sync) {
            return self.apply(round);
        }
        let is_overdue = round.until <= self.now();
        if !is_overdue {
            self.ask_for_votes(&mut round);
        }
        if let Some(tenure) = self.tenure() {
            tenure.round = Some(round);
        }
        if is_overdue {
            self.step_down();
        }
        Ok(())
    }

    fn ask_for_votes(&mut self, round: &mut Round) {
        let Round {
            question, calls, ..
        } = round;
        if !calls.has_quorum_of(|&voted| voted) {
            let now = self.now();
            calls.ask(now, |peer| {
                self.call(peer, IntentPurpose::Vote, question.clone())
            });
            self.wake(calls.next_due());
        }
        self.wake(round.until);
    }

    fn apply(&mut self, round: Round) -> Result<(), Halt> {
        self.state.lost_terms = 0;
        let (id, has_writes) = (self.id, !round.writes.is_empty());
        if let Some(tenure) = self.tenure() {
            tenure.has_decided |= has_writes;
        }
        if let Question::VoteAgain(Intent { changes, .. }) = &round.question {
            let durability = Durability::Wal;
            return flatten((self.replication).absorb_bundle(id, changes, durability, self.batch));
        }
        let tickets = round.writes.iter().map(|(write, ..)| write.ticket);
        self.pending.extend(tickets.map(Pending::Write));
        let (actor, mut records) = (self.vnode()?.actor(), Vec::new());
        for (write, hlc, outcome) in round.writes {
            // After a read error the vnode lacks a change, which later ones may build on.
            if !self.vnode().is_ok_and(|vnode| vnode.actor() == actor) {
                self.begin_again(write, &outcome);
                continue;
            }
            let result = match outcome {
                Outcome::Write(planned) => (self.replication)
                    .write_planned(id, &write, (hlc, planned), self.batch)
                    .map_err(Halt::Failed)?,
                Outcome::Refusal(rejected) => Err(WriteError::Rejected(rejected)),
                Outcome::FinalRefusal(rejected, changes) => {
                    // The chosen intent keeps the record, even if this vnode cannot store it now.
                    let store = |vnode: &mut Vnode, stage: &mut Stage<'_>| {
                        vnode.receive(hlc, &changes, stage).map(drop)
                    };
                    match self.change(store) {
                        Ok(()) => records.extend(changes),
                        Err(Halt::Refused(_)) => {}
                        Err(failed @ Halt::Failed(_)) => return Err(failed),
                    }
                    self.batch.touched.push(id);
                    Err(WriteError::Final(rejected))
                }
            };
            self.decide(write, result);
        }
        self.replication.spread(id, &records, self.batch);
        if self.vnode()?.actor() != actor {
            self.step_down();
        }
        Ok(())
    }

    /// Proposes an open intent of an earlier term again, or else one for the waiting commands.
    pub(super) fn propose(&mut self) -> Result<(), Halt> {
        let Some(tenure) = self.tenure().filter(|tenure| tenure.round.is_none()) else {
            return Ok(());
        };
        let ballot = (tenure.term, tenure.sequence + 1);
        let mut until = self.now().after(ATTEMPT);
        let (intent, writes) = match self.inherited_intent()? {
            Some(open) => (Intent { ballot, ..open }, Vec::new()),
            None => match self.plan(ballot)? {
                Some(planned) => planned,
                None => return Ok(()),
            },
        };
        self.change(|vnode, stage| vnode.vote(intent.clone(), stage))?;
        let deadlines = writes.iter().map(|(write, ..)| write.until);
        let question = match deadlines.max() {
            Some(last) => {
                until = last;
                Question::Vote(intent)
            }
            None => {
                let waiting = self.state.commands.iter().map(|write| write.until);
                until = waiting.fold(until, Time::max);
                Question::VoteAgain(intent)
            }
        };
        let mut round = Round {
            question,
            calls: QuorumCall::new(&self.state.view),
            sync: self.sync(),
            writes,
            until,
        };
        self.ask_for_votes(&mut round);
        if let Some(tenure) = self.tenure() {
            tenure.sequence += 1;
            tenure.round = Some(round);
        }
        Ok(())
    }

    fn inherited_intent(&mut self) -> Result<Option<Intent>, Halt> {
        let open = self.vnode()?.open_intent().cloned();
        mutant!(InheritedIntentAppliedAtOnce => if let Some(Intent { changes, .. }) = &open {
            let (id, durability) = (self.id, Durability::Wal);
            flatten((self.replication).absorb_bundle(id, changes, durability, self.batch))?;
            return Ok(None);
        });
        Ok(open)
    }

    /// Plans the waiting commands. Returns `None` if no outcome has to be chosen.
    fn plan(&mut self, ballot: Ballot) -> Result<Option<Planned>, Halt> {
        self.return_for_queries()?;
        if self.state.commands.is_empty() {
            return Ok(None);
        }
        let (id, now) = (self.id, self.batch.now);
        let Replication {
            config,
            hlc,
            vnodes,
            ..
        } = &mut self.replication;
        let (conditions, nonce) = (vnodes.conditions.clone(), vnodes.random_nonce());
        let refusal = vnodes.refusal(id);
        let vnode = vnodes.get_mut(&id).ok_or(Halt::Refused(refusal))?;
        let mut planning = vnode.begin_intent(nonce, &self.batch.stage);
        let (mut writes, mut returned) = (Vec::new(), Vec::new());
        let commands = &mut self.state.commands;
        while let Some(mut write) = commands.pop_front_if(|it| planning.admits(&it.command)) {
            self.pending.push(Pending::Write(write.ticket));
            let (stamp, command) = (hlc.stamp(now.wall_ms), &mut write.command);
            command.note_start(now.time);
            if let Some(error) = refusal_of(vnode, command) {
                returned.push((write, error));
                continue;
            }
            if command.has_lifetimes() {
                vnode.set_passed_ms(hlc.passed_ms());
            }
            match vnode.plan_in_intent(&mut planning, stamp, command, &config.limits, &conditions) {
                Ok(Ok(Some(outcome))) => writes.push((write, stamp, outcome)),
                Ok(Ok(None)) => {
                    commands.push_front(write);
                    break;
                }
                Ok(Err(rejected)) => {
                    returned.push((write, WriteError::Rejected(rejected)));
                }
                Err(error) => {
                    let planned = writes.into_iter().map(|(write, ..)| write);
                    let returned = returned.into_iter().map(|(write, _)| write);
                    commands.extend(planned.chain(returned).chain([write]));
                    return flatten(vnodes.checked(id, Err(error)));
                }
            }
        }
        let intent = vnode.finish_intent(planning, ballot);
        let patience = self.patience();
        for (write, error) in returned {
            if let Some(tenure) = self.tenure() {
                tenure.awaits_queries_until = now.time.after(patience);
            }
            self.decide(write, Err(error));
        }
        mutant!(RefusalUnvoted => if !intent.has_changes() {
            let (question, calls) = (Question::Vote(intent), QuorumCall::new(&self.state.view));
            let (sync, until) = (0, Time::NEVER);
            return self.apply(Round { question, calls, sync, writes, until }).map(|()| None);
        });
        Ok((!writes.is_empty()).then_some((intent, writes)))
    }

    /// Hands the commands back to the coordinator whose clock queries may have missed an intent.
    fn return_for_queries(&mut self) -> Result<(), Halt> {
        let until = self.now().after(self.patience());
        self.vnode()?;
        for write in std::mem::take(&mut self.state.commands) {
            let heard = write.command.heard.as_deref();
            let vnode = self.replication.vnodes.get(&self.id);
            let has_heard = heard.zip(vnode).is_some_and(|(heard, vnode)| {
                heard.unrelated.is_empty() && vnode.clock().dots().covers(&heard.by_any)
            });
            if let Some(tenure) = self.tenure()
                && tenure.needs_query(write.ticket, &write.command, has_heard)
            {
                tenure.awaits_queries_until = until;
                self.decide(write, Err(WriteError::Rejected(Rejected::Unheard)));
            } else {
                self.state.commands.push_back(write);
            }
        }
        Ok(())
    }

    pub(super) fn handle_reply_of_vote(
        &mut self,
        call: (NodeId, u64),
        reply: Option<&IntentReply>,
    ) {
        let again = self.now().after(ASK_AGAIN);
        let round = self.tenure().and_then(|tenure| tenure.round.as_mut());
        let Some(round) = round.filter(|round| round.calls.awaits(call)) else {
            return;
        };
        let answer = match reply {
            Some(IntentReply::Voted) => Some(true),
            Some(IntentReply::NoVoterYet) => Some(false),
            Some(IntentReply::Outvoted(rival)) => return self.handle_outvoted(*rival),
            Some(IntentReply::Report(_) | IntentReply::Abstained) | None => None,
        };
        round.calls.handle(call, answer, again);
    }

    fn tenure(&mut self) -> Option<&mut Tenure> {
        match &mut self.state.role {
            Role::Proposer(tenure) => Some(tenure),
            Role::Follower | Role::Candidate(_) => None,
        }
    }
}

/// An intent, and its commands with their outcomes.
type Planned = (Intent, Vec<PlannedWrite>);
