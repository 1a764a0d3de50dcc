//! Runs this node's ballots, one at a time. The rules are those of [`Tally`] and its module.
//!
//! ```text
//!   prepare ── a quorum has promised ──> accept ── a quorum has accepted ──> decide, spread
//!      │                                   │
//!      └───────────────┬───────────────────┘
//!                      ├─ another node has decided ──> the next ballot, at once
//!                      ├─ a greater ballot ──────────> the next ballot, after a random pause
//!                      └─ too few voters ────────────> the tasks fail
//! ```
//!
//! Events are only recorded when they arrive. [`Control::advance_ballots`] acts on them.
//!
//! 1. The node that was asked collects promises from a majority of the voters, and joins their
//!    states. If one has accepted a proposal, it finishes that first.
//! 2. It proposes all its waiting tasks together. When a majority has the proposal on disk, the
//!    records enter the agreed state.
//! 3. It pushes the state to all owners, and answers when a majority has stored it. `empty` and
//!    `drop` also must not leave an uninformed majority of owners in any partition, region and live
//!    layout. They check that with the promises, before they propose.
//!
//! A layout is forgotten only with the decision that ends the votes of its last owners. A voter
//! whose accepted proposal gets no decision finishes it after a second.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_bytes::ByteBuf;

use super::persistence::Promise;
use super::proposals::{Outcomes, QueuedTask};
use super::{Call, Control, Effect};
use crate::service::cluster::{
    Ballot, ClusterReply, ClusterRequest, Motion, Proposal, Tally, Vote,
};
use common::time::{Moment, Time};
use ring::{LayoutId, NodeId};

/// What this node wants decided, and how far it is with that.
#[derive(Debug)]
pub(super) struct Ballots {
    /// The tasks of clients, oldest first.
    pub(super) tasks: Vec<QueuedTask>,
    /// When to begin a ballot without a task. `None` while none is needed.
    pub(super) upkeep_at: Option<Time>,
    /// All nodes read by this layout. The owners of older ones are to stop voting.
    pub(super) read_by_all: Option<LayoutId>,
    pub(super) random: fastrand::Rng,
    attempt: Option<Attempt>,
    /// Until when a rival gets time to finish.
    paused_until: Option<Time>,
    last_round: u64,
    last_call: u64,
    /// Something has happened that has not been acted on.
    has_news: bool,
}

/// A ballot of this node.
#[derive(Debug)]
struct Attempt {
    begun: Time,
    /// The number of the calls of the present phase.
    call: u64,
    tally: Tally,
    /// In the second phase: the proposal, and what it means for the tasks.
    proposed: Option<(Proposal, Outcomes)>,
}

impl Ballots {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            tasks: Vec::new(),
            upkeep_at: None,
            read_by_all: None,
            random: fastrand::Rng::with_seed(seed),
            attempt: None,
            paused_until: None,
            last_round: 0,
            last_call: 0,
            has_news: false,
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let next = match &self.attempt {
            Some(attempt) => Some(attempt.deadline()),
            None => self.paused_until.or(self.upkeep_at),
        };
        let oldest = self.tasks.first().map(QueuedTask::deadline);
        next.into_iter().chain(oldest).min()
    }

    /// Adds the task of a client.
    pub(super) fn push(&mut self, task: QueuedTask) {
        self.tasks.push(task);
        self.has_news = true;
    }

    /// Handles a vote for one of this node's ballots. `None` if there is none.
    pub(super) fn handle_vote(&mut self, call: u64, from: NodeId, vote: Option<Vote>) {
        if let Some(attempt) = self.attempt.as_mut().filter(|attempt| attempt.call == call) {
            attempt.tally.handle_vote(from, vote);
            self.has_news = true;
        }
    }

    /// Handles a new decision. It ends the wait for any rival.
    pub(super) fn handle_decision(&mut self) {
        self.paused_until = None;
        self.upkeep_at = None;
        self.has_news = true;
    }
}

impl Attempt {
    /// Returns until when it waits for votes.
    fn deadline(&self) -> Time {
        let within = match self.tally.has_quorum() {
            true => LAST_VOTES_WITHIN,
            false => QUORUM_WITHIN,
        };
        self.begun.after(within)
    }
}

impl Control {
    /// Takes one step, if something has happened or is due. Returns whether that was so.
    pub(super) fn advance_ballots(&mut self, now: Moment) -> bool {
        let is_due = self.ballots.poll_timeout().is_some_and(|at| at <= now.time);
        if !std::mem::take(&mut self.ballots.has_news) && !is_due {
            return false;
        }
        self.fail_overdue_tasks(now.time);
        match self.ballots.attempt.take() {
            Some(attempt) => {
                self.continue_attempt(now, attempt);
                // The next attempt may begin.
                self.ballots.has_news |= self.ballots.attempt.is_none();
            }
            None => self.begin_attempt(now),
        }
        true
    }

    /// Handles a peer's reply to a ballot. `None` if the call has failed.
    pub(super) fn handle_ballot_reply(
        &mut self,
        now: Moment,
        call: u64,
        from: NodeId,
        reply: Option<ClusterReply>,
    ) {
        let mut counted = None;
        if let Some(ClusterReply::Vote { vote, state }) = reply
            && !self.exchange.is_removed(from)
            // A proposal must build on all that its voters know.
            && state.is_none_or(|state| self.exchange.join(now, &state).is_ok())
        {
            counted = Some(vote);
        }
        self.ballots.handle_vote(call, from, counted);
    }

    fn begin_attempt(&mut self, now: Moment) {
        let ballots = &mut self.ballots;
        ballots.paused_until.take_if(|until| *until <= now.time);
        let is_upkeep_due = ballots.upkeep_at.is_some_and(|at| at <= now.time);
        if ballots.paused_until.is_some() || (ballots.tasks.is_empty() && !is_upkeep_due) {
            return;
        }
        let Some((state, encoded)) = self.exchange.state().zip(self.exchange.encoded_state())
        else {
            return;
        };
        let encoded = ByteBuf::from(encoded);
        let promised = self.exchange.voter().promised().unwrap_or_default();
        ballots.last_round = ballots.last_round.max(promised.round).saturating_add(1);
        let ballot = Ballot {
            number: state.decisions.count().saturating_add(1),
            round: ballots.last_round,
            instance: self.here.instance,
        };
        let tally = Tally::new(ballot, state.electorate(), self.nodes_to_ask());
        if !tally.may_reach_quorum() {
            return self.give_up(now.time, now.time, &tally);
        }
        let own = self.exchange.prepare(now, ballot);
        let attempt = Attempt {
            begun: now.time,
            call: self.next_ballot_call(),
            tally,
            proposed: None,
        };
        let prepare = ClusterRequest::Prepare {
            ballot,
            state: encoded,
        };
        self.ask(now, attempt, prepare, own);
    }

    fn continue_attempt(&mut self, now: Moment, mut attempt: Attempt) {
        let decided = self.state().map_or(0, |state| state.decisions.count());
        if decided >= attempt.tally.ballot().number {
            return;
        }
        if attempt.deadline() <= now.time {
            attempt.tally.handle_timeout();
        }
        let tally = &attempt.tally;
        if tally.has_quorum() {
            match attempt.proposed {
                Some((proposal, outcomes)) => self.decide(now, &proposal, outcomes),
                None if self.needs_more_promises(tally) => self.ballots.attempt = Some(attempt),
                None => self.propose(now, &attempt),
            }
        } else if let Some(rival) = tally.rival() {
            self.yield_to(now.time, rival, now.time.since(attempt.begun));
        } else if tally.may_reach_quorum() {
            self.ballots.attempt = Some(attempt);
        } else {
            self.give_up(now.time, attempt.begun, tally);
        }
    }

    /// Returns whether to wait for promises beyond the quorum: they name the disks of new voters,
    /// and show which owners can be told of a deletion.
    fn needs_more_promises(&self, tally: &Tally) -> bool {
        let has_use = || self.ballots.tasks.is_empty() || self.lacks_owners_for_a_task(tally);
        !tally.has_all_answers() && tally.unfinished().is_none() && has_use()
    }

    fn propose(&mut self, now: Moment, prepared: &Attempt) {
        let promises = &prepared.tally;
        let proposed = match promises.unfinished() {
            Some(unfinished) => Some((unfinished.clone(), Outcomes::new())),
            None => self.make_proposal(now, promises),
        };
        let Some((proposal, outcomes)) = proposed else {
            return self.postpone_upkeep(now.time);
        };
        let ballot = promises.ballot();
        let electorate = promises.electorate().clone();
        let motion = Box::new(Motion {
            ballot,
            proposal: proposal.clone(),
        });
        let own = self.exchange.accept(now, motion.clone());
        let attempt = Attempt {
            begun: prepared.begun,
            call: self.next_ballot_call(),
            tally: Tally::new(ballot, electorate, self.nodes_to_ask()),
            proposed: Some((proposal, outcomes)),
        };
        self.ask(now, attempt, ClusterRequest::Accept(motion), own);
    }

    /// Begins a phase. The vote of this node counts when it is on the disk, like any other.
    fn ask(&mut self, now: Moment, attempt: Attempt, request: ClusterRequest, own: Option<Vote>) {
        let call = attempt.call;
        let here = self.here.node;
        self.ballots.attempt = Some(attempt);
        let peers = self.nodes_to_ask().into_iter();
        self.emit(Effect::Call {
            peers: peers.filter(|&peer| peer != here).collect(),
            call: Call::Ballot(call),
            request,
        });
        match own {
            Some(vote @ Vote::Granted { .. }) => {
                self.persist();
                self.promise(now, Promise::Vote { call, vote });
            }
            Some(Vote::Refused { .. }) | None => self.ballots.handle_vote(call, here, own),
        }
    }

    fn decide(&mut self, now: Moment, proposal: &Proposal, outcomes: Outcomes) {
        match self.exchange.decide(now, proposal) {
            Ok(()) => self.finish_tasks(now, outcomes),
            Err(error) => {
                tracing::error!(%error, "a change of the buckets was decided and cannot be stored");
                self.ballots.paused_until = Some(now.time.after(QUORUM_WITHIN));
            }
        }
    }

    /// Gives a rival the time for both phases, judged by how long this node's attempt has taken.
    fn yield_to(&mut self, now: Time, rival: Ballot, taken: Duration) {
        let ballots = &mut self.ballots;
        ballots.last_round = ballots.last_round.max(rival.round);
        let pause = taken.clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
        let pause = pause.mul_f64(2.0 + 2.0 * ballots.random.f64());
        ballots.paused_until = Some(now.after(pause));
    }

    /// Ends an attempt that too few voters have answered. Later tasks get an attempt of their own.
    fn give_up(&mut self, now: Time, begun: Time, tally: &Tally) {
        let missing: Vec<NodeId> = tally.missing().collect();
        self.fail_tasks_up_to(begun, &missing);
        self.postpone_upkeep(now);
    }

    /// Returns the voters that the present attempt has not heard.
    pub(super) fn unheard_voters(&self) -> Vec<NodeId> {
        let Some(Attempt { tally, .. }) = &self.ballots.attempt else {
            return Vec::new();
        };
        let voters = tally.electorate().voters();
        voters
            .filter(|voter| !tally.granted().contains_key(voter))
            .collect()
    }

    /// Returns this node, and the voters and owners that are connected.
    fn nodes_to_ask(&self) -> BTreeSet<NodeId> {
        let mut nodes = self.owners();
        if let Some(state) = self.state() {
            nodes.extend(state.electorate().voters());
        }
        nodes.retain(|&node| self.peers.is_connected(node));
        nodes.insert(self.here.node);
        nodes
    }

    fn next_ballot_call(&mut self) -> u64 {
        self.ballots.last_call += 1;
        self.ballots.last_call
    }
}

/// How long both phases may take together. A client's retry joins an attempt that is slow.
const QUORUM_WITHIN: Duration = Duration::from_secs(3);
/// How long an attempt waits for the promises beyond its quorum.
const LAST_VOTES_WITHIN: Duration = Duration::from_secs(1);
/// The bounds of the time that one phase of a rival is expected to take.
const SHORTEST_PAUSE: Duration = Duration::from_millis(25);
/// A node yields for up to four times this long. At ten times the value, one pause could exceed
/// `QUORUM_WITHIN`; at a tenth, rivals on long links would keep interrupting each other.
const LONGEST_PAUSE: Duration = Duration::from_millis(250);
