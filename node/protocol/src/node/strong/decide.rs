//! Applies a command to its key's top proposal, which has the greatest ballot. The results are the
//! next proposal, and the response to send once a quorum has voted.

use bytes::Bytes;
use serde_bytes::ByteBuf;

use super::jobs::Job;
use super::partition::Owner;
use super::takeover::Term;
use super::votes::Round;
use crate::base::event::{Effect, Operation};
use crate::base::keys::RowKey;
use crate::base::messages::{Refusal, StrongCommand, StrongError};
use crate::base::proposals::{Ballot, Contender, Content, Decision, Proposal, Queue};
use crate::mutants::mutant;
use crate::node::votes::Halt;
use crate::vnode::core::Vnode;
use crate::vnode::retries::Record;
use crdt::OpId;
use wire::{LeaseAction, Precondition, StrongAction, StrongResponse, StrongTtl};

/// The result of applying a command at the proposer.
#[derive(Debug)]
pub(super) enum Attempt {
    /// The voting round, and the response to send if the round reaches a quorum.
    Round(Box<Round>, StrongResponse),
    Refused(StrongError),
    /// The key has a proposal of a later term.
    Deposed,
}

/// The next proposal of a key.
struct Draft {
    proposal: Proposal,
    /// The proposal must be written. If false, the round votes on the existing proposal.
    is_new: bool,
    /// The outcome of a write or a release, for its record.
    decision: Option<Decision>,
}

/// Whether a command added its contender to a lease's queue, or renewed an existing place.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    Joined,
    Renewed,
}

impl Owner<'_, '_> {
    /// Applies a command to the top proposal of its key. Commands are pipelined: the next command
    /// builds on the result without waiting for its votes.
    pub(super) fn decide(&mut self, job: &mut Job, term: Term) -> Result<Attempt, Halt> {
        let row = job.command.row();
        let number = term.claim.term;
        if self.vnodes.dropped().has_key(row.as_bytes()) {
            return Ok(Attempt::Refused(StrongError::Refused(Refusal::Dropped)));
        }
        let top = self.read(|vnode, stage| vnode.strong_rows().top(&row, stage))?;
        let top_term = top
            .as_ref()
            .map_or(number, |top| top.proposal.ballot.term());
        let Some(ballot) = self
            .next_ballot()
            .filter(|_| may_overwrite(top_term, number))
        else {
            return Ok(Attempt::Deposed);
        };
        let (dot, top) = top.map(|top| (top.dot, top.proposal)).unzip();
        let mut draft = Draft {
            proposal: Proposal {
                ballot,
                ..top.unwrap_or_default()
            },
            is_new: must_propose_again(top_term, number),
            decision: None,
        };
        let ttl_left_ms = self.expire_value(&row, &mut draft);
        let answer = match &job.command.action {
            StrongAction::Get => Ok(draft.entry(ttl_left_ms)),
            StrongAction::Write {
                value, condition, ..
            } => {
                let command = &job.command;
                let ttl_ms = match command.action.ttl() {
                    Some(StrongTtl::After(ttl_ms)) => Some(ttl_ms),
                    Some(StrongTtl::Keep) => ttl_left_ms,
                    None => None,
                };
                let record =
                    self.read(|vnode, stage| vnode.strong_rows().record(command.operation, stage))?;
                self.write(
                    command,
                    record,
                    content_of(value.as_ref(), ttl_ms),
                    *condition,
                    &mut draft,
                )
            }
            StrongAction::Lease(action) => {
                let id = job.command.operation;
                let release = match action {
                    LeaseAction::Acquire { .. } | LeaseAction::Release => {
                        self.read(|vnode, stage| vnode.strong_rows().record(id, stage))?
                    }
                    LeaseAction::Renew | LeaseAction::Show => None,
                };
                self.lease(&job.command, action, release, &mut draft)
            }
        };
        let answer =
            match answer.and_then(|answer| self.extend_lineage(&mut draft).map(|()| answer)) {
                Ok(answer) => answer,
                Err(error) => return Ok(Attempt::Refused(error)),
            };
        if matches!(job.command.action, StrongAction::Lease(_)) {
            self.note_lease(job, &row, &draft.proposal);
        } else if draft.is_new {
            let now = self.now();
            if job.command.action.ttl() == Some(StrongTtl::Keep) {
                self.state.leases.keep_expiry(&row, draft.proposal.version);
            }
            self.state.leases.observe(&row, &draft.proposal, now);
        }
        let id = job.command.operation;
        let digest = job.command.digest;
        let operation = draft.decision.map(|decision| Operation {
            id,
            digest,
            effect: Effect::Proposed(decision),
            result: None,
        });
        let change = draft.is_new.then(|| {
            let body = Some(draft.proposal.encode());
            self.change(|vnode, hlc, stage| {
                vnode
                    .state_mut()
                    .overwrite(hlc, &row, body, operation, stage)
            })
        });
        let round = self.new_round(number, row.clone(), dot, change.transpose()?);
        Ok(Attempt::Round(Box::new(round), answer))
    }

    /// Turns an expired value into a tombstone, so that no client sees the expiry before a quorum
    /// has decided it. For a live value, returns the remaining milliseconds, and periodically
    /// stores that remainder in the proposal.
    fn expire_value(&mut self, row: &RowKey, draft: &mut Draft) -> Option<u64> {
        let Content::Expiring(..) = draft.proposal.content else {
            return None;
        };
        let now = self.now();
        let leases = &mut self.state.leases;
        leases.observe(row, &draft.proposal, now);
        let left = leases.next_expiry(row).since(now);
        if let Content::Expiring(_, stored_ms) = &mut draft.proposal.content
            && !left.is_zero()
        {
            let left_ms = u64::try_from(left.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
            if leases.next_due(row) <= now {
                *stored_ms = left_ms;
                draft.is_new = true;
            }
            return Some(left_ms);
        }
        draft.proposal.content = Content::None;
        draft.proposal.version = 0;
        draft.is_new = true;
        None
    }

    /// Decides a write, or repeats the recorded outcome of an earlier attempt.
    fn write(
        &self,
        command: &StrongCommand,
        record: Option<Record>,
        content: Content,
        condition: Precondition,
        draft: &mut Draft,
    ) -> Result<StrongResponse, StrongError> {
        let limits = &self.config.limits;
        if limits.retry_window.has_passed(command.age_ms) {
            return Err(StrongError::TooLate(limits.retry_window.milliseconds()));
        }
        if record
            .as_ref()
            .is_some_and(|record| record.digest != command.digest)
        {
            return Err(StrongError::OperationReused);
        }
        mutant!(StrongRetryApplied => {
            return Ok(written(draft.write(content, condition), Try::First));
        });
        // An earlier attempt counts only if the current proposal descends from its ballot.
        // Otherwise that attempt has lost, and the write is applied again.
        let mut decisions = record.into_iter().flat_map(|record| record.decisions);
        if let Some(first) =
            decisions.find(|decision| draft.proposal.lineage.contains(decision.ballot))
        {
            return Ok(written(first, Try::Repeated));
        }
        if self
            .vnode()
            .is_ok_and(|vnode| vnode.records() >= limits.records)
        {
            return Err(StrongError::TooManyRecords(limits.records));
        }
        if matches!(content, Content::Expiring(..))
            && !self.state.leases.has_room_for(&command.row())
        {
            return Err(StrongError::Refused(Refusal::Overloaded));
        }
        let decision = draft.write(content, condition);
        let grows = decision.version != 0;
        let has_space = |owner| !self.peers.is_full(owner);
        if !self.vnodes.conditions.room.takes(grows)
            || (grows && !self.state.view.has_majority(has_space))
        {
            return Err(StrongError::DiskFull);
        }
        Ok(written(decision, Try::First))
    }

    /// Decides a command about a lease, whose contenders may have expired. `release` is the record
    /// of an earlier release of the same acquisition.
    fn lease(
        &mut self,
        command: &StrongCommand,
        mut action: &LeaseAction,
        release: Option<Record>,
        draft: &mut Draft,
    ) -> Result<StrongResponse, StrongError> {
        match action {
            // A node that has hung may deliver an attempt to acquire long after the release. Even
            // a release that was not chosen shows that the client no longer wants the lease.
            LeaseAction::Acquire { .. } if release.is_some() => action = &LeaseAction::Show,
            LeaseAction::Release => self.record_release(command, release, draft),
            LeaseAction::Acquire { .. } | LeaseAction::Renew | LeaseAction::Show => {}
        }
        let row = command.row();
        let now = self.now();
        let leases = &mut self.state.leases;
        mutant!(ForeignReadingsKept => if draft.is_new {
            leases.observe(&row, &Proposal::default(), now);
            leases.observe(&row, &draft.proposal, common::time::Time::default());
        });
        leases.observe(&row, &draft.proposal, now);
        if matches!(action, LeaseAction::Acquire { .. }) && !leases.has_room_for(&row) {
            return Err(StrongError::Refused(Refusal::Overloaded));
        }
        draft.change_lease(action, command.operation, &leases.expired(&row, now))
    }

    /// Gives a release a record, unless the current proposal descends from an `earlier` attempt.
    fn record_release(&self, command: &StrongCommand, earlier: Option<Record>, draft: &mut Draft) {
        mutant!(ReleaseUnrecorded => return);
        let Proposal {
            ballot, lineage, ..
        } = &draft.proposal;
        let is_recorded = earlier.is_some_and(|record| {
            let mut decisions = record.decisions.iter();
            record.digest != command.digest
                || decisions.any(|decision| lineage.contains(decision.ballot))
        });
        // A release must not fail for want of a record, nor leave no room for those of writes.
        let most = self.config.limits.records / 2;
        if !is_recorded && self.vnode().is_ok_and(|vnode| vnode.records() < most) {
            draft.decision = Some(Decision {
                ballot: *ballot,
                is_applied: true,
                version: 0,
            });
            draft.is_new = true;
        }
    }

    /// Makes a recorded write an ancestor of all later proposals of its key.
    fn extend_lineage(&self, draft: &mut Draft) -> Result<(), StrongError> {
        debug_assert!(
            draft.is_new || draft.decision.is_none(),
            "a decision needs a new proposal"
        );
        let life_ms = self.config.limits.retry_window.record_life_ms();
        let Proposal {
            ballot, lineage, ..
        } = &mut draft.proposal;
        let retried = self.vnode().map_or(0, Vnode::least_retried_term);
        lineage.forget_before(retried, self.hlc.passed_ms().saturating_sub(life_ms));
        if draft.decision.is_some() && !lineage.push(*ballot, self.batch.now.wall_ms) {
            return Err(StrongError::Refused(Refusal::Overloaded));
        }
        Ok(())
    }

    /// Updates the timers for a lease's new proposal, and wakes the first contender's job. `job` is
    /// set to wake when the next contender expires.
    fn note_lease(&mut self, job: &mut Job, row: &RowKey, proposal: &Proposal) {
        let now = self.now();
        self.state.leases.observe(row, proposal, now);
        job.wakes_at = self.state.leases.next_expiry(row);
        let Content::Lease(queue) = &proposal.content else {
            return;
        };
        let jobs = self.state.jobs.values_mut();
        for first in jobs.filter(|other| Some(other.command.operation) == queue.first()) {
            first.wakes_at = now;
        }
    }
}

impl Draft {
    fn entry(&self, ttl_ms: Option<u64>) -> StrongResponse {
        let value = self.proposal.value().map(|value| ByteBuf::from(&value[..]));
        StrongResponse::Entry {
            value,
            version: self.proposal.version,
            ttl_ms: ttl_ms.map(|ttl_ms| u32::try_from(ttl_ms).unwrap_or(u32::MAX)),
            long_ttl_ms: ttl_ms.filter(|&ttl_ms| ttl_ms > u32::MAX.into()),
        }
    }

    /// Applies the write if `condition` holds, and records the decision either way.
    fn write(&mut self, content: Content, condition: Precondition) -> Decision {
        debug_assert!(self.decision.is_none(), "a proposal decides one write");
        let proposal = &mut self.proposal;
        let is_applied = condition.holds_for(proposal.version);
        if is_applied {
            proposal.version = match content {
                Content::None => 0,
                Content::Value(_) | Content::Expiring(..) | Content::Lease(_) => {
                    next_version(proposal.version, proposal.ballot)
                }
            };
            proposal.content = content;
        }
        let decision = Decision {
            ballot: proposal.ballot,
            is_applied,
            version: proposal.version,
        };
        mutant!(RefusalUnrecorded => if !is_applied { return decision });
        // Record a refusal too, or a late attempt could succeed after the client saw the refusal.
        self.is_new = true;
        self.decision = Some(decision);
        decision
    }

    /// Changes a lease, and removes the contenders that have expired.
    fn change_lease(
        &mut self,
        action: &LeaseAction,
        id: OpId,
        expired: &[OpId],
    ) -> Result<StrongResponse, StrongError> {
        let ballot = self.proposal.ballot;
        let mut queue = match std::mem::take(&mut self.proposal.content) {
            Content::Lease(queue) => queue,
            Content::None | Content::Value(_) | Content::Expiring(..) => Queue::default(),
        };
        let first_before = queue.first();

        self.is_new |= queue.remove(expired);
        let is_held = self.proposal.version != 0 && queue.first() == first_before;
        let presence = match action {
            LeaseAction::Acquire { .. } | LeaseAction::Renew if queue.renew(id, ballot) => {
                Some(Presence::Renewed)
            }
            LeaseAction::Acquire {
                ttl_ms,
                note,
                wait_ms,
            } if wait_ms.is_some() || !is_held => {
                if queue.is_full() {
                    return Err(StrongError::TooManyContenders);
                }
                queue.push(Contender {
                    id,
                    ttl_ms: *ttl_ms,
                    note: note.clone(),
                    renewal: ballot.0,
                });
                Some(Presence::Joined)
            }
            LeaseAction::Release => {
                self.is_new |= queue.remove(&[id]);
                None
            }
            LeaseAction::Acquire { .. } | LeaseAction::Renew | LeaseAction::Show => None,
        };
        self.is_new |= presence.is_some();
        // A client that cannot wait must not be refused because of waiters that may have gone.
        if matches!(action, LeaseAction::Acquire { .. }) && action.wait().is_zero() && !is_held {
            queue.move_to_front(id);
        }

        // A lease's version is its fencing token, or 0 until the first contender acquires or
        // renews. A holder that has just expired and rejoins gets a new token.
        let has_rejoined = presence == Some(Presence::Joined) && first_before == Some(id);
        if queue.first() != first_before || has_rejoined {
            self.proposal.version = 0;
        }
        let is_own = presence.is_some() && queue.first() == Some(id);
        if is_own && self.proposal.version == 0 {
            self.proposal.version = ballot.0;
        }

        let holder = queue.holder(self.proposal.version);
        if !queue.is_empty() {
            self.proposal.content = Content::Lease(queue);
        }
        Ok(StrongResponse::Lease { holder, is_own })
    }
}

/// Returns the content that a write stores; a tombstone if there is no `value`.
fn content_of(value: Option<&ByteBuf>, ttl_ms: Option<u64>) -> Content {
    match (value.map(|value| Bytes::copy_from_slice(value)), ttl_ms) {
        (Some(value), Some(ttl_ms)) => Content::Expiring(value, ttl_ms),
        (Some(value), None) => Content::Value(value),
        (None, _) => Content::None,
    }
}

/// Forbids overwriting a proposal of a later term, which may have been chosen even though its claim
/// has not arrived here.
fn may_overwrite(top_term: u32, term: u32) -> bool {
    mutant!(LaterTermOverwritten => return true);
    top_term <= term
}

/// Returns true if the top proposal must be rewritten in the current term. Votes for an earlier
/// term's proposal prove nothing: an owner that has not voted may hold a rival with a greater
/// ballot.
fn must_propose_again(top_term: u32, term: u32) -> bool {
    mutant!(EarlierTermTrusted => return false);
    top_term != term
}

/// Uses the ballot as the version, so versions keep growing after a key's tombstone is purged.
#[cfg_attr(
    not(feature = "mutants"),
    expect(unused_variables, reason = "only the deliberate bug counts")
)]
fn next_version(before: u64, ballot: Ballot) -> u64 {
    mutant!(VersionsCounted => return before + 1);
    ballot.0
}

/// Which attempt of a write is answered.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Try {
    First,
    Repeated,
}

fn written(decision: Decision, attempt: Try) -> StrongResponse {
    StrongResponse::Written {
        is_applied: decision.is_applied,
        version: decision.version,
        is_repeated: attempt == Try::Repeated,
    }
}
