//! An owner's state for the intents of one partition, and its access to its vnode and peers.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::proposer::Tenure;
use super::recovery::Survey;
use super::takeover::Candidacy;
use super::voter::Request;
use super::{ASK_AGAIN, Released, unproposed};
use crate::base::command::{Rejected, Written};
use crate::base::messages::{
    Change, IntentCall, PeerRequest, Pull, Pulled, Question, Refusal, Term,
};
use crate::base::storage::{SourceError, Stage};
use crate::mutants::mutant;
use crate::node::batch::{Ack, Batch, ClientWrite, Pending, WriteError};
use crate::node::replication::{IntentPurpose, Purpose, Replication};
use crate::node::votes::{Halt, View, flatten};
use crate::vnode::core::Vnode;
use common::time::Time;
use crdt::dots::DotSet;
use ring::{NodeId, VnodeId};
use wire::Durability;

/// The in-memory state of one partition.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) view: Arc<View>,
    /// The nonce of the actor of the vnode that the role belongs to.
    incarnation: Option<u64>,
    pub(super) role: Role,
    /// The conditional writes that wait for the next intent, in the order of their arrival.
    pub(super) commands: VecDeque<ClientWrite>,
    /// The plain writes that wait for an open intent on their keys, and until when.
    pub(super) plain: Vec<(Time, ClientWrite)>,
    /// The requests of other owners that are not answered yet.
    pub(super) requests: Vec<Request>,
    /// The greatest term with which another owner has refused a claim or a vote.
    pub(super) rival: Term,
    /// The terms that this node has lost since it last had an intent chosen.
    pub(super) lost_terms: u32,
    /// The earliest start of the next claim.
    pub(super) claims_again_at: Time,
    /// The ballot of the intent in the pledge, and when that intent counts as abandoned.
    abandoned_at: Option<(Ballot, Time)>,
    pub(super) survey: Option<Survey>,
    /// When the next pull may begin; `Time::NEVER` while a pull is in flight.
    next_pull: Time,
    /// The number of the last sync that was asked for, and of the last one that has ended.
    asked_sync: u64,
    ended_sync: u64,
    pub(super) timer: Time,
}

/// The term of an intent, and its place in that term.
pub(super) type Ballot = (Term, u64);

/// An owner's role in its partition. Owners vote in every role.
#[derive(Debug, Default)]
pub(super) enum Role {
    #[default]
    Follower,
    Candidate(Box<Candidacy>),
    Proposer(Box<Tenure>),
}

/// This node as the owner of one partition, during one batch.
pub(super) struct Owner<'a, 'b> {
    pub(super) id: VnodeId,
    pub(super) state: &'a mut Partition,
    pub(super) suspects: &'a mut BTreeSet<NodeId>,
    pub(super) pending: &'a mut Vec<Pending>,
    pub(super) released: &'a mut Vec<Released>,
    pub(super) replication: Replication<'a>,
    pub(super) batch: &'a mut Batch<'b>,
}

impl Role {
    fn term(&self) -> Option<Term> {
        match self {
            Self::Follower => None,
            Self::Candidate(candidacy) => Some(candidacy.term),
            Self::Proposer(tenure) => Some(tenure.term),
        }
    }
}

impl Partition {
    pub(super) fn new(view: View) -> Self {
        Self {
            view: Arc::new(view),
            incarnation: None,
            role: Role::Follower,
            commands: VecDeque::new(),
            plain: Vec::new(),
            requests: Vec::new(),
            rival: Term::default(),
            lost_terms: 0,
            claims_again_at: Time::default(),
            abandoned_at: None,
            survey: None,
            next_pull: Time::default(),
            asked_sync: 0,
            ended_sync: 0,
            timer: Time::NEVER,
        }
    }

    pub(super) fn set_view(&mut self, view: View) {
        // A survey counts only for the phase in which it began.
        self.survey = None;
        self.view = Arc::new(view);
    }

    pub(super) fn handle_sync(&mut self, number: u64, is_done: bool) {
        if is_done {
            self.ended_sync = self.ended_sync.max(number);
        } else {
            // What this node has promised or voted for may be lost, so its role ends.
            self.incarnation = None;
        }
    }

    pub(super) fn has_synced(&self, number: u64) -> bool {
        mutant!(OwnVoteUnsynced => return true);
        number <= self.ended_sync
    }

    /// Returns true if new events in the vnode may let the partition go on.
    pub(super) fn awaits_events(&self) -> bool {
        !self.plain.is_empty()
            || !self.requests.is_empty()
            || self.survey.is_some()
            || matches!(self.role, Role::Candidate(_))
    }

    pub(super) fn planned(&self) -> impl Iterator<Item = (Option<u64>, &[Change])> {
        let tenure = match &self.role {
            Role::Proposer(tenure) => Some(tenure),
            Role::Follower | Role::Candidate(_) => None,
        };
        tenure.into_iter().flat_map(|tenure| tenure.planned())
    }

    /// Ends the role, and returns all requests that wait.
    pub(super) fn take_waiting(&mut self) -> Vec<Pending> {
        self.incarnation = None;
        self.survey = None;
        let proposed = match std::mem::take(&mut self.role) {
            Role::Proposer(tenure) => tenure.into_writes().collect(),
            Role::Follower | Role::Candidate(_) => Vec::new(),
        };
        let writes = (proposed.into_iter().map(|(write, ..)| write))
            .chain(self.commands.drain(..))
            .chain(self.plain.drain(..).map(|(_, write)| write));
        let requests = self.requests.drain(..).map(|request| request.waiting());
        (writes.map(|write| Pending::Write(write.ticket)))
            .chain(requests)
            .collect()
    }
}

impl Owner<'_, '_> {
    /// Does all that can be done now, and sets the timer.
    pub(super) fn drive(&mut self) -> Result<(), Halt> {
        // A restarted vnode may have lost what it had not synced.
        let incarnation = Some(self.vnode()?.actor().nonce);
        if std::mem::replace(&mut self.state.incarnation, incarnation) != incarnation {
            self.step_down();
            self.state.survey = None;
        }
        self.recover()?;
        self.refuse_overdue_commands()?;
        self.step_down_if_outvoted()?;
        self.finish_round()?;
        self.answer_requests()?;
        self.step_down_if_outvoted()?;
        if self.release_plain_writes()? {
            return Ok(());
        }
        let is_abandoned = self.settle_pledge()?;
        self.take_over(is_abandoned)?;
        self.propose()?;
        // A request that has waited for the proposer's first intent need not wait for none.
        self.answer_requests()?;
        self.step_down_if_outvoted()?;
        if matches!(self.state.role, Role::Follower) {
            self.take_over(false)?;
        }
        Ok(())
    }

    /// Refuses everything, because the vnode is out of use.
    pub(super) fn refuse_all(&mut self, refusal: Refusal) {
        self.step_down();
        for write in std::mem::take(&mut self.state.commands) {
            self.decide(write, Err(unproposed(refusal)));
        }
        for (_, write) in std::mem::take(&mut self.state.plain) {
            self.release(write);
        }
        for waiting in self.state.take_waiting() {
            self.pending.push(waiting);
            self.batch.outputs.push(waiting.refused(refusal));
        }
    }

    fn refuse_overdue_commands(&mut self) -> Result<(), Halt> {
        let (now, may_propose) = (self.now(), self.may_propose()?);
        let rejected = match self.replication.vnodes.conditions.room.takes_writes() {
            true => Rejected::NoVotes,
            false => Rejected::DiskFull,
        };
        for write in std::mem::take(&mut self.state.commands) {
            if may_propose && now < write.until {
                self.wake(write.until);
                self.state.commands.push_back(write);
            } else {
                self.decide(write, Err(WriteError::Rejected(rejected)));
            }
        }
        Ok(())
    }

    fn step_down_if_outvoted(&mut self) -> Result<(), Halt> {
        let greatest = self.vnode()?.pledge().promised.max(self.state.rival);
        let may_propose = self.may_propose()?;
        let term = self.state.role.term();
        if term.is_some_and(|own| own < greatest || !may_propose) {
            self.step_down();
        }
        Ok(())
    }

    /// Returns true if some plain writes no longer wait.
    fn release_plain_writes(&mut self) -> Result<bool, Halt> {
        let before = self.released.len();
        for (until, write) in std::mem::take(&mut self.state.plain) {
            let vnode = self.replication.vnodes.get(&self.id);
            let mut keys = write.command.targets.iter().map(|target| &target.prefix);
            let is_open = vnode.is_some_and(|it| keys.any(|key| it.has_open_intent_on(key)));
            if is_open && self.now() < until {
                self.wake(until);
                self.state.plain.push((until, write));
            } else {
                self.release(write);
            }
        }
        Ok(self.released.len() > before)
    }

    /// Drops the rows of an applied intent from the pledge after a while. Returns true if the
    /// intent is still open by then: it may be chosen, and must not show only days later.
    fn settle_pledge(&mut self) -> Result<bool, Halt> {
        let vnode = self.vnode()?;
        let (intent, promised) = (&vnode.pledge().intent, vnode.pledge().promised);
        if !intent.has_changes() {
            return Ok(false);
        }
        let (ballot, is_open) = (intent.ballot, vnode.open_intent().is_some());
        let later = (self.now()).after(ABANDONED_AFTER + self.state.view.share_of(ABANDONED_AFTER));
        let known = self
            .state
            .abandoned_at
            .filter(|(known, _)| *known == ballot);
        let at = known.map_or(later, |(_, at)| at);
        let is_due = at <= self.now();
        let next = if is_due { later } else { at };
        self.state.abandoned_at = Some((ballot, next));
        self.wake(next);
        if is_due && !is_open && self.replication.vnodes.conditions.room.takes_writes() {
            self.change(|vnode, stage| vnode.promise(promised, stage))?;
        }
        mutant!(OpenIntentAbandoned => return Ok(false));
        Ok(is_due && is_open)
    }

    /// Returns true if this owner may claim a term and plan. A full sync brings rows before their
    /// events and records.
    pub(super) fn may_propose(&self) -> Result<bool, Halt> {
        let vnode = self.vnode()?;
        Ok(self.state.view.serves()
            && self.replication.vnodes.conditions.room.takes_writes()
            && !vnode.pledge().may_have_forgotten
            && !vnode.full_sync().is_under_way())
    }

    pub(super) fn now(&self) -> Time {
        self.batch.now.time
    }

    pub(super) fn wake(&mut self, at: Time) {
        self.state.timer = self.state.timer.min(at);
    }

    pub(super) fn vnode(&self) -> Result<&Vnode, Halt> {
        let vnodes = &self.replication.vnodes;
        let vnode = vnodes.get(&self.id);
        vnode.ok_or_else(|| Halt::Refused(vnodes.refusal(self.id)))
    }

    pub(super) fn change(
        &mut self,
        change: impl FnOnce(&mut Vnode, &mut Stage<'_>) -> Result<(), SourceError>,
    ) -> Result<(), Halt> {
        let Replication { vnodes, config, .. } = &mut self.replication;
        let change = |vnode: &mut Vnode, _: &_, stage: &mut Stage<'_>| change(vnode, stage);
        flatten(vnodes.change(self.id, &config.limits, self.batch, change))
    }

    /// Asks for a sync of this batch. Returns the number for [`Partition::has_synced`].
    pub(super) fn sync(&mut self) -> u64 {
        self.state.asked_sync += 1;
        let number = self.state.asked_sync;
        self.batch.log(Durability::Synced);
        self.batch.acks.push((self.id, Ack::Pledge(number)));
        number
    }

    /// Asks a peer. Returns the tag of the call.
    pub(super) fn call(&mut self, peer: NodeId, purpose: IntentPurpose, question: Question) -> u64 {
        let view = self.state.view.digest;
        let request = PeerRequest::Intent(self.id, Box::new(IntentCall { view, question }));
        let purpose = Purpose::Intent(self.id, purpose);
        (self.replication.peers).call(peer, purpose, request, self.batch)
    }

    /// Returns true if the vnode has these events. Otherwise pulls them from `source`, without
    /// waiting for anti-entropy.
    pub(super) fn fetch(&mut self, events: &DotSet, source: NodeId) -> Result<bool, Halt> {
        let vnode = self.vnode()?;
        let want = events.difference(vnode.clock().dots());
        if want.is_empty() {
            return Ok(true);
        }
        if self.state.next_pull <= self.now() {
            let pull = PeerRequest::Pull(Pull {
                vnode: self.id,
                incarnation: vnode.actor().nonce,
                want,
                have: vnode.clock().clone(),
                need: None,
            });
            let purpose = Purpose::Intent(self.id, IntentPurpose::Pull);
            (self.replication.peers).call(source, purpose, pull, self.batch);
            self.state.next_pull = Time::NEVER;
        }
        self.wake(self.state.next_pull);
        Ok(false)
    }

    /// Stores pulled events, also in the reserve of a full disk: no delete gets votes without them.
    pub(super) fn handle_pulled(
        &mut self,
        from: NodeId,
        pulled: Option<&Pulled>,
    ) -> Result<(), SourceError> {
        let seen = |owner: &Self| owner.vnode().map_or(0, |vnode| vnode.clock().dots().len());
        let before = seen(self);
        if let Some(pulled) = pulled {
            let (id, durability) = (self.id, Durability::Memory);
            // A vnode that refuses has restarted, which the next drive notices.
            _ = (self.replication).absorb_pulled(from, id, pulled, durability, self.batch)?;
        }
        // Events that the peer has trimmed need a full sync, which anti-entropy starts.
        let pause = match seen(self) > before {
            true => Duration::ZERO,
            false => 4 * ASK_AGAIN,
        };
        self.state.next_pull = self.now().after(pause);
        Ok(())
    }

    pub(super) fn decide(&mut self, write: ClientWrite, result: Result<Written, WriteError>) {
        self.pending.push(Pending::Write(write.ticket));
        self.released
            .push(Released::Decided(self.id, write, result));
    }

    fn release(&mut self, write: ClientWrite) {
        self.pending.push(Pending::Write(write.ticket));
        self.released.push(match self.now() < write.until {
            true => Released::Plain(self.id, write),
            false => Released::Decided(
                self.id,
                write,
                Err(WriteError::Refused(Refusal::Overloaded)),
            ),
        });
    }
}

/// How long an intent may stay open before its voters take over, one after the other.
const ABANDONED_AFTER: Duration = Duration::from_secs(1);
