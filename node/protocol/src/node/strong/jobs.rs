//! The commands of clients, from their arrival to their answer.
//!
//! ```text
//!   Queued ──> Voting ──> the answer, or Parked while waiting for a lease
//!     ├──────> Forwarded ──> the proposer's answer
//!     └── again after a takeover, a change of owners, or a forward that failed
//! ```
//!
//! A requeued command is a retry: the operation's record ensures that a write applies only once.

use std::collections::BTreeSet;
use std::time::Duration;

use super::ASK_AGAIN;
use super::decide::Attempt;
use super::partition::{Next, Owner};
use super::takeover::{Role, Term};
use super::votes::Round;
use crate::base::messages::{
    PeerReply, Refusal, StrongCall, StrongCommand, StrongError, StrongFailure, StrongReply,
};
use crate::mutants::mutant;
use crate::node::batch::{Output, Pending};
use crate::node::replication::StrongPurpose;
use crate::node::votes::Halt;
use common::time::Time;
use ring::NodeId;
use wire::{LeaseAction, StrongAction, StrongResponse};

/// A command in progress.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) origin: Origin,
    pub(super) command: StrongCommand,
    since: Time,
    until: Time,
    /// When a job that waits for a lease should recheck the queue.
    pub(super) wakes_at: Time,
    /// The command was proposed or forwarded, so a failure leaves its outcome unknown.
    may_be_applied: bool,
    /// The forwards without a reply, including those that the job no longer waits for.
    open_forwards: BTreeSet<(NodeId, u64)>,
    step: Step,
}

/// Who waits for the answer to a command.
#[derive(Debug, Clone, Copy)]
pub(super) enum Origin {
    /// This node's coordinator, under this ticket.
    Client(u64),
    /// A peer that forwarded the command, with the id of its call.
    Peer(NodeId, u64),
    /// Housekeeping, which needs no answer.
    Maintenance,
}

#[derive(Debug, Default)]
enum Step {
    #[default]
    Queued,
    Forwarded {
        call: (NodeId, u64),
        /// When to suspect the proposer if no reply has arrived.
        overdue_at: Time,
    },
    Voting(Box<Round>, StrongResponse),
    Parked(StrongResponse),
    Done(Result<StrongResponse, StrongError>),
}

impl Origin {
    pub(super) fn waiting(self) -> Option<Pending> {
        match self {
            Self::Client(ticket) => Some(Pending::Strong(ticket)),
            Self::Peer(node, call) => Some(Pending::Request(node, call)),
            Self::Maintenance => None,
        }
    }
}

impl Job {
    /// Returns when to stop waiting for a lease, early enough to reply before the deadline.
    fn waits_until(&self) -> Time {
        let left = self.until.since(self.since);
        self.since
            .after(self.command.action.wait().min(left / 4 * 3))
    }

    fn needs_proposer(&self) -> bool {
        matches!(self.step, Step::Queued | Step::Forwarded { .. })
    }
}

impl Owner<'_, '_> {
    pub(super) fn add_job(&mut self, origin: Origin, command: StrongCommand, until: Time) {
        let is_own = command.row().vnode(self.vnodes.topology.bits())
            == Some((self.id.n.into(), self.id.partition));
        let step = match is_own {
            true => Step::Queued,
            false => Step::Done(Err(StrongError::Refused(Refusal::Malformed))),
        };
        let job = Job {
            origin,
            command,
            since: self.now(),
            until,
            wakes_at: Time::NEVER,
            may_be_applied: false,
            open_forwards: BTreeSet::new(),
            step,
        };
        self.state.last_job += 1;
        self.state.jobs.insert(self.state.last_job, job);
    }

    /// Advances every job as far as possible, and drives any takeover.
    pub(super) fn advance_jobs(&mut self, next: &mut Next) -> Result<(), Halt> {
        // Repeat, because a proposal can wake jobs earlier in the order, and a completed takeover
        // unblocks all jobs.
        loop {
            let term = if self.state.jobs.is_empty() {
                None
            } else {
                self.term()?
            };
            let mut has_proposed = false;
            let mut after = 0;
            while let Some((&number, _)) = self.state.jobs.range(after + 1..).next() {
                has_proposed |= self.advance_job(number, term, next)?;
                after = number;
            }
            let mut jobs = self.state.jobs.values();
            let is_own = |job: &Job| match job.origin {
                Origin::Peer(peer, _) => self.substitutes_for(peer),
                Origin::Client(_) | Origin::Maintenance => true,
            };
            let has_commands = jobs.any(|job| job.needs_proposer() && is_own(job));
            let has_woken =
                has_proposed
                    && self.state.jobs.values().any(|job| {
                        matches!(job.step, Step::Parked(_)) && job.wakes_at <= self.now()
                    });
            if !self.take_over(has_commands, next)? && !has_woken {
                next.wake(self.state.leases.next_timer());
                return Ok(());
            }
        }
    }

    /// Advances one job, and answers if the job is done or has timed out. Returns true if a voting
    /// round was started.
    fn advance_job(
        &mut self,
        number: u64,
        term: Option<Term>,
        next: &mut Next,
    ) -> Result<bool, Halt> {
        let Some(mut job) = self.state.jobs.remove(&number) else {
            return Ok(false);
        };
        let term = term.filter(|_| matches!(self.state.role, Role::Proposer(_)));
        self.continue_job(number, &mut job, term, next);
        let is_queued = matches!(job.step, Step::Queued) && self.now() < job.until;
        let begun = if is_queued {
            self.begin_job(number, &mut job, term, next)
        } else {
            Ok(())
        };
        let is_proposed = is_queued && matches!(job.step, Step::Voting(..));
        if is_proposed {
            self.continue_job(number, &mut job, term, next);
        }
        let is_voting = matches!(job.step, Step::Voting(..));
        match std::mem::take(&mut job.step) {
            Step::Done(result) => self.answer(&job, result),
            _ if job.until <= self.now() => {
                // A proposer that cannot reach a quorum must make way for an owner that can.
                let silence = self.now().since(job.since.max(self.state.decided_at));
                if is_voting && silence >= self.patience() / 2 {
                    self.step_down(None);
                    next.wake(self.now());
                }
                self.answer(&job, Err(StrongError::NoMajority));
            }
            step @ (Step::Queued | Step::Forwarded { .. } | Step::Voting(..) | Step::Parked(_)) => {
                next.wake(job.until);
                self.state.jobs.insert(number, Job { step, ..job });
            }
        }
        begun.map(|()| is_proposed)
    }

    /// Advances a job that waits for votes, a lease or the proposer. Requeues the job if the term,
    /// view or proposer that it depends on has changed.
    fn continue_job(&mut self, number: u64, job: &mut Job, term: Option<Term>, next: &mut Next) {
        let now = self.now();
        let view = self.state.view.digest;
        job.step = match std::mem::take(&mut job.step) {
            Step::Voting(mut round, answer)
                if term.is_some_and(|term| term.claim.term == round.vote.term)
                    && round.vote.view == view =>
            {
                mutant!(ReadWithoutVotes => if job.command.action.is_read() {
                    job.step = Step::Done(Ok(answer));
                    return;
                });
                if !self.collect(&mut round, StrongPurpose::Job(number), next) {
                    Step::Voting(round, answer)
                } else if matches!(answer, StrongResponse::Lease { is_own: false, .. }) {
                    self.park(job, answer, next)
                } else {
                    Step::Done(Ok(answer))
                }
            }
            Step::Parked(answer) if term.is_some() => self.park(job, answer, next),
            Step::Forwarded {
                call,
                mut overdue_at,
            } if term.is_none() && self.other_proposer().is_none_or(|node| node == call.0) => {
                // Keep the call open, since a proposer that is merely slow will still reply.
                if overdue_at <= now {
                    self.state.suspect = Some(call.0);
                    overdue_at = now.after(self.patience());
                }
                next.wake(overdue_at);
                Step::Forwarded { call, overdue_at }
            }
            Step::Queued | Step::Voting(..) | Step::Parked(_) | Step::Forwarded { .. } => {
                Step::Queued
            }
            done @ Step::Done(_) => done,
        };
    }

    /// Delays the answer that another client holds the lease. The job is requeued when the holder
    /// may have changed, and answered when its wait is over.
    fn park(&self, job: &Job, answer: StrongResponse, next: &mut Next) -> Step {
        if job.waits_until() <= self.now() {
            Step::Done(Ok(answer))
        } else if job.wakes_at <= self.now() {
            Step::Queued
        } else {
            next.wake(job.wakes_at.min(job.waits_until()));
            Step::Parked(answer)
        }
    }

    /// Proposes or forwards a queued job, if that is possible now.
    fn begin_job(
        &mut self,
        number: u64,
        job: &mut Job,
        term: Option<Term>,
        next: &mut Next,
    ) -> Result<(), Halt> {
        debug_assert!(matches!(job.step, Step::Queued), "only a queued job begins");
        // The waiter may have released its place since the first attempt, so a retry only renews
        // and never rejoins the queue. A client that is still waiting sends a new request.
        if job.may_be_applied && !job.command.action.wait().is_zero() {
            job.command.action = StrongAction::Lease(LeaseAction::Renew);
        }
        let now = self.now();
        let is_ready = self.is_ready();
        let (is_forwarded, proposer) = match job.origin {
            Origin::Peer(peer, _) if !self.substitutes_for(peer) => (true, self.proposer_for(peer)),
            Origin::Peer(..) | Origin::Maintenance => (false, self.other_proposer()),
            Origin::Client(_) => (
                false,
                self.other_proposer().or_else(|| self.distant_substitute()),
            ),
        };
        if let Some(term) = term.filter(|_| is_ready) {
            job.step = match self.decide(job, term)? {
                Attempt::Round(round, answer) => {
                    job.may_be_applied = true;
                    Step::Voting(round, answer)
                }
                Attempt::Refused(error) => Step::Done(Err(error)),
                Attempt::Deposed => {
                    self.step_down(None);
                    next.wake(now);
                    Step::Queued
                }
            };
        } else if let Some(proposer) = proposer {
            let left = job.until.since(now).min(self.config.call_timeout);
            let left_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX);
            let forward = StrongCall::Forward {
                command: job.command.clone(),
                left_ms,
            };
            let call = (
                proposer,
                self.call(proposer, StrongPurpose::Job(number), forward),
            );
            let overdue_at = now.after(self.patience().saturating_add(job.command.action.wait()));
            job.step = Step::Forwarded { call, overdue_at };
            job.open_forwards.insert(call);
            job.may_be_applied = true;
            next.wake(overdue_at);
            self.check_proposer_beside(job);
        } else if is_forwarded && !matches!(self.state.role, Role::Claiming(_)) {
            job.step = Step::Done(Err(StrongError::NotProposer));
        } else if self.steps_back() {
            job.step = Step::Done(Err(StrongError::NotReady));
        } else if !is_ready && now.since(job.since) >= self.patience() {
            let has_room = self.vnodes.conditions.room.takes_writes();
            job.step = Step::Done(Err(if has_room {
                StrongError::NotReady
            } else {
                StrongError::DiskFull
            }));
        } else if !is_ready {
            next.wake(now.after(ASK_AGAIN));
        }
        Ok(())
    }

    /// The proposer may hold its answer to a waiter back for seconds. A read of the same lease is
    /// answered at once, and so shows whether the proposer still runs.
    fn check_proposer_beside(&mut self, job: &Job) {
        mutant!(WaitHidesDeadProposer => return);
        if matches!(job.origin, Origin::Client(_)) && !job.command.action.wait().is_zero() {
            let show = StrongAction::Lease(LeaseAction::Show);
            self.add_maintenance_job(job.command.prefix.clone(), show);
        }
    }

    pub(super) fn handle_reply_of_job(
        &mut self,
        number: u64,
        call: (NodeId, u64),
        reply: Option<PeerReply>,
    ) {
        let Some(mut job) = self.state.jobs.remove(&number) else {
            return;
        };
        let was_forward = job.open_forwards.remove(&call);
        if let Some(PeerReply::Strong(StrongReply::Decided(Ok(_)))) = reply {
            self.state.lost_claims = 0;
        }
        match (&mut job.step, reply) {
            (Step::Voting(round, _), Some(PeerReply::Refused(Refusal::Dropped)))
                if round.calls.awaits(call) =>
            {
                job.step = Step::Done(Err(StrongError::Refused(Refusal::Dropped)));
            }
            (Step::Voting(round, _), reply) => self.count(round, call, reply),
            (Step::Forwarded { call: made, .. }, reply) if *made == call => {
                job.step = self.after_forward(call.0, reply);
            }
            // A proposer that is slow but active is not deposed. If only the latest forward
            // counted, the job would alternate between that proposer and a relay for ever.
            (
                Step::Queued | Step::Forwarded { .. },
                Some(PeerReply::Strong(StrongReply::Decided(Ok(answer)))),
            ) if was_forward && is_final(&job.command.action, &answer) => {
                job.step = Step::Done(Ok(answer));
            }
            (Step::Queued | Step::Forwarded { .. } | Step::Parked(_) | Step::Done(_), _) => {}
        }
        self.state.jobs.insert(number, job);
    }

    /// Returns a forwarded job's next step. If the proposer could not decide, suspects the proposer
    /// and requeues the job.
    fn after_forward(&mut self, proposer: NodeId, reply: Option<PeerReply>) -> Step {
        let result = match reply {
            Some(PeerReply::Strong(StrongReply::Decided(result))) => {
                result.map_err(|failure| failure.error)
            }
            Some(_) | None => Err(StrongError::NotProposer),
        };
        if let Err(StrongError::NotProposer | StrongError::NotReady | StrongError::NoMajority) =
            result
        {
            self.state.suspect = Some(proposer);
            return Step::Queued;
        }
        Step::Done(result)
    }

    fn answer(&mut self, job: &Job, result: Result<StrongResponse, StrongError>) {
        let may_be_applied = job.may_be_applied;
        let result = result.map_err(|error| StrongFailure {
            error,
            may_be_applied,
        });
        self.pending.extend(job.origin.waiting());
        self.batch.outputs.extend(match job.origin {
            Origin::Client(ticket) => Some(Output::Decided { ticket, result }),
            Origin::Peer(to, call) => Some(Output::Answer {
                to,
                call,
                reply: PeerReply::Strong(StrongReply::Decided(result)),
            }),
            Origin::Maintenance => None,
        });
    }
}

/// Returns false if `answer` refuses a lease, which a later attempt could still acquire.
fn is_final(action: &StrongAction, answer: &StrongResponse) -> bool {
    mutant!(LateAnswerDropped => return false);
    let acquires = matches!(action, StrongAction::Lease(LeaseAction::Acquire { .. }));
    !acquires || answer.own_token().is_some()
}

/// How long housekeeping waits for the answer to its own commands.
pub(super) const MAINTENANCE_TIMEOUT: Duration = Duration::from_secs(1);
