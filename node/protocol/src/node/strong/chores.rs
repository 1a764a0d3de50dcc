//! The work that needs to hear **all** owners: a vnode recovers its votes, and the first owner
//! purges tombstones.
//!
//! A new, emptied or restored vnode may have voted before. Every proposer holds its own claims and
//! proposals, so the others together have all that it has voted for. Owners that were
//! emptied look like those of a new bucket. So nobody votes at first until all have stored that
//! they are **founders**: after that, an owner without a mark has lost it.
//!
//! A tombstone is purged at the second survey after all owners had it on their disks. The first one
//! shows that no owner will vote for an earlier proposal, and the second one fetches those that
//! were still on their way. Any of them would bring the key back.

use std::time::Duration;

use super::ASK_AGAIN;
use super::jobs::{CHORE_TIMEOUT, Origin};
use super::partition::{Halt, Next, Owner};
use super::poll::{Poll, Standings};
use crate::base::event::{Effect, Operation};
use crate::base::keys::{KeyPrefix, RowKey, successor};
use crate::base::marks::vacant;
use crate::base::messages::{PeerReply, StrongCall, StrongCommand, StrongReply};
use crate::base::proposals::{Content, Voting};
use crate::base::storage::{SourceError, Table};
use crate::base::time::Time;
use crate::mutants::mutant;
use crate::node::replication::Errand;
use crate::partition::vnode::Vnode;
use crdt::dots::DotSet;
use crdt::{Dot, OpId};
use ring::NodeId;
use wire::{Durability, StrongAction};

/// How far the chores of a partition are.
#[derive(Debug, Default)]
pub(super) struct Chores {
    /// When to look for work next.
    look_at: Time,
    /// The survey that is under way, and when it is given up.
    survey: Option<(Standings, Time)>,
    /// The earliest time for the next survey of the purge.
    purge_at: Time,
    /// What the last one has found.
    settled: Option<Settled>,
    /// The pass over the marks: what may go, and the next mark.
    pass: Option<(Settled, Vec<u8>)>,
}

/// What all owners had on their disks.
#[derive(Debug)]
struct Settled {
    dots: DotSet,
    term: u32,
}

impl Chores {
    pub(super) fn hurry(&mut self) {
        self.look_at = Time::default();
    }
}

impl Owner<'_, '_> {
    pub(super) fn do_chores(&mut self, next: &mut Next) -> Result<(), Halt> {
        if self.state.chores.survey.is_none() && self.state.chores.look_at <= self.now() {
            self.look_for_work()?;
        }
        self.continue_survey(next)?;
        if self.state.chores.survey.is_none() {
            next.wake(self.state.chores.look_at);
        }
        Ok(())
    }

    fn look_for_work(&mut self) -> Result<(), Halt> {
        let (now, vnode) = (self.now(), self.vnode()?);
        let has_room = self.config.limits.room.takes_writes();
        if !vnode.is_voter() {
            // Until then the transfer does the work, at the pace that the operator has set.
            let has_data =
                (!vnode.is_catching_up() || vnode.is_filled()) && !vnode.full_sync().is_under_way();
            self.state.chores.look_at = now.after(4 * ASK_AGAIN);
            mutant!(EmptyVnodeVotes => return self.set_voting(Some(Voting::Voter)));
            if has_data && has_room {
                self.begin_survey();
            }
            return Ok(());
        }
        let is_first = self.vnodes.topology.heir(self.id) == Some(self.state.view.here);
        if !is_first || !self.is_ready() || self.state.view.lacks_an_owner() {
            self.state.chores.pass = None;
            self.state.chores.look_at = now.after(if is_first {
                CHORE_TIMEOUT
            } else {
                self.purge_pause()
            });
            return Ok(());
        }
        if let Some((settled, from)) = self.state.chores.pass.take() {
            return self.purge(settled, &from);
        }
        if self.state.chores.purge_at <= now {
            self.state.chores.purge_at = now.after(self.purge_pause());
            if !self.next_marks(&[], 1)?.is_empty() {
                self.begin_survey();
            }
        }
        self.state.chores.look_at = self.state.chores.purge_at;
        Ok(())
    }

    /// Returns the time between two surveys of the purge. No message takes that long.
    fn purge_pause(&self) -> Duration {
        let window = Duration::from_millis(self.config.limits.retry_window.milliseconds());
        (window / 4).max(2 * self.config.call_timeout)
    }

    fn begin_survey(&mut self) {
        let until = self.now().after(self.config.call_timeout);
        self.state.chores.survey = Some((Poll::new(&self.state.view), until));
    }

    fn continue_survey(&mut self, next: &mut Next) -> Result<(), Halt> {
        let now = self.now();
        let Some((mut poll, until)) = self
            .state
            .chores
            .survey
            .take()
            .filter(|(_, until)| now < *until)
        else {
            return Ok(());
        };
        let (view, is_voter) = (self.state.view.digest, self.vnode()?.is_voter());
        poll.ask(now, |peer| {
            self.call(peer, Errand::Chore, StrongCall::Survey(view))
        });

        if !has_heard_all(&poll, is_voter) || !self.covers(&poll, |it| &it.clock, next)? {
            next.wake(poll.next_due().min(until));
            self.state.chores.survey = Some((poll, until));
            Ok(())
        } else if is_voter {
            self.end_survey_of_purge(&poll)
        } else {
            self.end_recovery(&poll)
        }
    }

    pub(super) fn handle_reply_of_chore(&mut self, call: (NodeId, u64), reply: Option<PeerReply>) {
        // An owner that answers at all is about to agree. Others may be away for long.
        let pause = if reply.is_some() {
            4 * ASK_AGAIN
        } else {
            CHORE_TIMEOUT
        };
        let again = self.now().after(pause);
        let standing = match reply {
            Some(PeerReply::Strong(StrongReply::Standing(standing))) => Some(standing),
            Some(_) | None => None,
        };
        if let Some((poll, _)) = &mut self.state.chores.survey {
            poll.handle(call, standing, again);
        }
    }

    /// Lets the vnode vote, unless too many other owners have lost their data too.
    fn end_recovery(&mut self, poll: &Standings) -> Result<(), Halt> {
        mutant!(RecoveredFromSome => return self.set_voting(Some(Voting::Voter)));
        let promised = self.read(|vnode, stage| vnode.strong_rows().promised(|_| true, stage))?;
        let (own, oldest) = (self.vnode()?.voting(), &poll.view.oldest);
        let all = || poll.answers().map(|(_, it)| it.voting).chain([own]);
        let is_new =
            promised.term == 0 && all().all(|it| matches!(it, Voting::Unknown | Voting::Founder));
        let intact = poll.answers().filter(|(peer, it)| {
            matches!(it.voting, Voting::Voter | Voting::Founder) && oldest.contains(peer)
        });
        let is_accepted = self
            .vnodes
            .topology
            .strong
            .loss
            .covers(promised, self.batch.now.wall_ms);
        mutant!(UnclaimedTakenForNew => if promised.term == 0 {
            return self.set_voting(Some(Voting::Voter));
        });
        if is_new && all().any(|it| it == Voting::Unknown) {
            // Others may vote as soon as they hear of the mark.
            if own == Voting::Unknown {
                self.batch.barrier = Durability::Synced;
            }
            self.state.chores.look_at = self.now().after(ASK_AGAIN);
            self.set_voting(Some(Voting::Founder))
        } else if own == Voting::Founder || 2 * intact.count() >= oldest.len() || is_accepted {
            self.set_voting(Some(Voting::Voter))
        } else {
            self.state.chores.look_at = self.now().after(CHORE_TIMEOUT);
            self.set_voting(None)
        }
    }

    fn set_voting(&mut self, voting: Option<Voting>) -> Result<(), Halt> {
        self.change(|vnode, _, stage| {
            vnode.end_recovery(voting, stage);
            Ok(())
        })
    }

    fn end_survey_of_purge(&mut self, poll: &Standings) -> Result<(), Halt> {
        if !poll
            .answers()
            .all(|(_, standing)| standing.voting == Voting::Voter)
        {
            return Ok(());
        }
        let mut settled = self.read(|vnode, stage| {
            let durable = vnode.owners().durable();
            let term = vnode
                .strong_rows()
                .promised(|dot| durable.contains(dot), stage)?
                .term;
            Ok(Settled {
                dots: durable.dots().clone(),
                term,
            })
        })?;
        for (_, standing) in poll.answers() {
            settled.dots = settled.dots.intersection(standing.durable.dots());
            settled.term = settled.term.min(standing.durable_term);
        }
        let (next, chores) = (self.now().after(self.purge_pause()), &mut self.state.chores);
        chores.pass = chores
            .settled
            .replace(settled)
            .map(|before| (before, Vec::new()));
        chores.purge_at = next;
        chores.hurry();
        Ok(())
    }

    /// Looks at the next marks: removes old tombstones.
    fn purge(&mut self, settled: Settled, from: &[u8]) -> Result<(), Halt> {
        let marks = self.next_marks(from, MARKS_PER_STEP)?;
        for mark in &marks {
            let row = self.row_of_mark(mark)?;
            let top = self.read(|vnode, stage| vnode.strong_rows().top(&row, stage))?;
            match top.map(|it| (it.dot, it.proposal.ballot, it.proposal.content)) {
                None | Some((.., Content::Value(_))) => {
                    self.batch.stage.delete(Table::Meta, mark.clone());
                }
                // One that was never chosen may have come without a vote.
                Some((.., Content::Lease(_))) => self.observe_lease(&row)?,
                Some((dot, ballot, Content::None))
                    if self.has_outlived_retries(dot)
                        && settled.dots.contains(dot)
                        && ballot.term() <= settled.term =>
                {
                    self.remove(&row)?;
                }
                Some(_) => {}
            }
        }
        self.state.chores.pass = marks.last().map(|last| (settled, successor(last)));
        self.state.chores.look_at = self.now().after(ASK_AGAIN);
        Ok(())
    }

    /// Can no write be retried that this proposal has in its lineage?
    fn has_outlived_retries(&self, dot: Dot) -> bool {
        mutant!(PurgedEarly => return true);
        let is_old = |it: &Vnode| it.has_outlived_retries(dot, self.now(), &self.config.limits);
        self.vnode().is_ok_and(is_old)
    }

    pub(super) fn row_of_mark(&mut self, mark: &[u8]) -> Result<RowKey, Halt> {
        let row = RowKey::decode(vacant::row_of_mark(mark));
        self.read(|_, _| row.map_err(|error| SourceError::corrupt(mark, error)))
    }

    pub(super) fn next_marks(&mut self, from: &[u8], limit: usize) -> Result<Vec<Vec<u8>>, Halt> {
        let (first, to) = vacant::marks_of_vnode(self.id, self.vnodes.topology.bits());
        let marks = self.read(|_, stage| stage.range(Table::Meta, from.max(&first), &to, limit))?;
        Ok(marks.into_iter().map(|(mark, _)| mark).collect())
    }

    fn remove(&mut self, row: &RowKey) -> Result<(), Halt> {
        let removal = self.change(|vnode, hlc, stage| {
            // An event of a strong key counts as a proposal unless its operation is a removal.
            let dot = vnode.state().next_dot();
            let id = OpId {
                client: dot.actor.nonce.into(),
                sequence: dot.counter,
            };
            let operation = Operation {
                id,
                digest: 0,
                effect: Effect::Removal,
            };
            vnode
                .state_mut()
                .overwrite(hlc, row, None, Some(operation), stage)
        })?;
        let id = self.id;
        self.replicate(|it, batch| it.spread(id, &[removal], batch));
        Ok(())
    }

    /// Has the proposer read a key.
    pub(super) fn add_chore(&mut self, prefix: KeyPrefix, action: StrongAction) {
        let operation = OpId {
            client: 0,
            sequence: 0,
        };
        let command = StrongCommand {
            vnode: self.id,
            prefix,
            action,
            operation,
            digest: 0,
            age_ms: 0,
        };
        self.add_job(Origin::Chore, command, self.now().after(CHORE_TIMEOUT));
    }
}

#[cfg_attr(
    not(feature = "mutants"),
    expect(unused_variables, reason = "only the deliberate bugs differ")
)]
fn has_heard_all(poll: &Standings, is_voter: bool) -> bool {
    mutant!(RecoveredFromSome => if !is_voter { return poll.has_quorum() });
    mutant!(PurgedUnheard => if is_voter { return poll.has_quorum() });
    poll.has_all()
}

/// The marks that a purge looks at in one batch.
pub(super) const MARKS_PER_STEP: usize = 64;
