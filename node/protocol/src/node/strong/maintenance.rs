//! The work that needs replies from **all** owners: a vnode recovers its votes, and the first owner
//! purges tombstones.
//!
//! A new, emptied or restored vnode may have voted before. Every proposer holds its own claims and
//! proposals, so the other owners together have everything that the vnode voted for. Emptied owners
//! look like the owners of a new bucket. To tell the two cases apart, voting starts only after all
//! owners have stored a marker ([`Voting::Founder`]). From then on, a missing marker means lost
//! data.
//!
//! A tombstone is purged at the second survey after becoming durable at all owners. The first
//! survey shows that no owner will vote for an earlier proposal, and the second fetches the earlier
//! proposals that were still in flight. Any such proposal would resurrect the key.

use std::time::Duration;

use super::ASK_AGAIN;
use super::SurveyCall;
use super::jobs::{MAINTENANCE_TIMEOUT, Origin};
use super::partition::{Next, Owner};
use crate::base::event::{Effect, Operation};
use crate::base::keys::{KeyPrefix, RowKey, successor};
use crate::base::marks::vacant;
use crate::base::messages::{PeerReply, StrongCall, StrongCommand, StrongReply};
use crate::base::proposals::{Content, Top, Voting};
use crate::base::storage::{SourceError, Table};
use crate::mutants::mutant;
use crate::node::replication::StrongPurpose;
use crate::node::votes::Halt;
use crate::node::votes::QuorumCall;
use crate::vnode::core::Vnode;
use common::time::Time;
use crdt::dots::DotSet;
use crdt::{Dot, OpId};
use ring::NodeId;
use wire::{Durability, StrongAction};

/// The progress of a partition's vote recovery and tombstone purge.
#[derive(Debug, Default)]
pub(super) struct Maintenance {
    /// When to look for work next.
    look_at: Time,
    survey: Option<Survey>,
    /// The earliest time for the next survey of the purge.
    purge_at: Time,
    /// The result of the purge's previous survey.
    settled: Option<Settled>,
    pass: Option<Pass>,
}

/// A survey that is under way.
#[derive(Debug)]
struct Survey {
    calls: SurveyCall,
    /// The survey's deadline.
    until: Time,
}

/// A pass over the index of tombstones.
#[derive(Debug)]
struct Pass {
    /// Only tombstones included here may be purged.
    settled: Settled,
    /// The entry at which the pass continues.
    from: Vec<u8>,
}

/// The events and the claimed term that were durable at all owners.
#[derive(Debug)]
struct Settled {
    dots: DotSet,
    term: u32,
}

impl Settled {
    /// Returns true if all owners had this proposal, and a claim of at least its term.
    fn includes(&self, top: &Top) -> bool {
        self.dots.contains(top.dot) && top.proposal.ballot.term() <= self.term
    }
}

impl Maintenance {
    pub(super) fn hurry(&mut self) {
        self.look_at = Time::default();
    }
}

impl Owner<'_, '_> {
    pub(super) fn maintain(&mut self, next: &mut Next) -> Result<(), Halt> {
        if self.state.maintenance.survey.is_none() && self.state.maintenance.look_at <= self.now() {
            self.look_for_work()?;
        }
        self.continue_survey(next)?;
        if self.state.maintenance.survey.is_none() {
            next.wake(self.state.maintenance.look_at);
        }
        Ok(())
    }

    /// Starts vote recovery if the vnode is not a voter. Otherwise advances the purge, if this node
    /// is the first owner.
    fn look_for_work(&mut self) -> Result<(), Halt> {
        let now = self.now();
        let vnode = self.vnode()?;
        let has_room = self.vnodes.conditions.room.takes_writes();
        if !vnode.is_voter() {
            // Leave the bulk of the data to the transfer, which respects the operator's rate limit.
            let has_data =
                (!vnode.is_catching_up() || vnode.is_filled()) && !vnode.full_sync().is_under_way();
            self.state.maintenance.look_at = now.after(4 * ASK_AGAIN);
            mutant!(EmptyVnodeVotes => return self.set_voting(Some(Voting::Voter)));
            if has_data && has_room {
                self.begin_survey();
            }
            return Ok(());
        }
        let is_first =
            self.vnodes.topology.stable_first_owner(self.id) == Some(self.state.view.here);
        if !is_first || !self.is_ready() || self.state.view.lacks_an_owner {
            self.state.maintenance.pass = None;
            self.state.maintenance.look_at = now.after(if is_first {
                MAINTENANCE_TIMEOUT
            } else {
                self.purge_pause()
            });
            return Ok(());
        }
        if let Some(pass) = self.state.maintenance.pass.take() {
            return self.purge(pass);
        }
        if self.state.maintenance.purge_at <= now {
            self.state.maintenance.purge_at = now.after(self.purge_pause());
            if !self.next_index_entries(&[], 1)?.is_empty() {
                self.begin_survey();
            }
        }
        self.state.maintenance.look_at = self.state.maintenance.purge_at;
        Ok(())
    }

    /// Returns the time between two surveys of the purge. No message takes that long.
    fn purge_pause(&self) -> Duration {
        let window = Duration::from_millis(self.config.limits.retry_window.milliseconds());
        (window / 4).max(2 * self.config.call_timeout)
    }

    fn begin_survey(&mut self) {
        debug_assert!(
            self.state.maintenance.survey.is_none(),
            "one survey runs at a time"
        );
        let until = self.now().after(self.config.call_timeout);
        self.state.maintenance.survey = Some(Survey {
            calls: QuorumCall::new(&self.state.view),
            until,
        });
    }

    /// Sends the survey's due calls. The survey completes once all owners have replied and the
    /// vnode has pulled their events.
    fn continue_survey(&mut self, next: &mut Next) -> Result<(), Halt> {
        let now = self.now();
        let survey = self.state.maintenance.survey.take();
        let Some(Survey { mut calls, until }) = survey.filter(|survey| now < survey.until) else {
            return Ok(());
        };
        let view = self.state.view.digest;
        let is_voter = self.vnode()?.is_voter();
        calls.ask(now, |peer| {
            self.call(peer, StrongPurpose::Maintenance, StrongCall::Survey(view))
        });

        if !has_heard_all(&calls, is_voter) || !self.covers(&calls, |answer| &answer.clock, next)? {
            next.wake(calls.next_due().min(until));
            self.state.maintenance.survey = Some(Survey { calls, until });
            Ok(())
        } else if is_voter {
            self.end_survey_of_purge(&calls)
        } else {
            self.end_recovery(&calls)
        }
    }

    pub(super) fn handle_reply_of_maintenance(
        &mut self,
        call: (NodeId, u64),
        reply: Option<PeerReply>,
    ) {
        // An owner that replied at all will soon be able to answer. A silent owner may be down for
        // long.
        let pause = if reply.is_some() {
            4 * ASK_AGAIN
        } else {
            MAINTENANCE_TIMEOUT
        };
        let again = self.now().after(pause);
        let answer = match reply {
            Some(PeerReply::Strong(StrongReply::Standing(answer))) => Some(answer),
            Some(_) | None => None,
        };
        if let Some(Survey { calls, .. }) = &mut self.state.maintenance.survey {
            calls.handle(call, answer, again);
        }
    }

    /// Lets the vnode vote, unless too many other owners have lost their data too.
    fn end_recovery(&mut self, calls: &SurveyCall) -> Result<(), Halt> {
        mutant!(RecoveredFromSome => return self.set_voting(Some(Voting::Voter)));
        let promised = self.read(|vnode, stage| vnode.strong_rows().promised(|_| true, stage))?;
        let own = self.vnode()?.voting();
        let oldest = &calls.view.oldest;
        let all = || {
            calls
                .answers()
                .map(|(_, answer)| answer.voting)
                .chain([own])
        };
        let is_new = promised.term == 0
            && all().all(|voting| matches!(voting, Voting::Unknown | Voting::Founder));
        let intact = calls.answers().filter(|(peer, answer)| {
            matches!(answer.voting, Voting::Voter | Voting::Founder) && oldest.contains(peer)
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
        if is_new && all().any(|voting| voting == Voting::Unknown) {
            // Other owners may vote as soon as they learn of the marker, so sync first.
            if own == Voting::Unknown {
                self.batch.barrier = Durability::Synced;
            }
            self.state.maintenance.look_at = self.now().after(ASK_AGAIN);
            self.set_voting(Some(Voting::Founder))
        } else if own == Voting::Founder || 2 * intact.count() >= oldest.len() || is_accepted {
            self.set_voting(Some(Voting::Voter))
        } else {
            self.state.maintenance.look_at = self.now().after(MAINTENANCE_TIMEOUT);
            self.set_voting(None)
        }
    }

    fn set_voting(&mut self, voting: Option<Voting>) -> Result<(), Halt> {
        self.change(|vnode, _, stage| {
            vnode.end_recovery(voting, stage);
            Ok(())
        })
    }

    /// Computes the state that is durable at all owners, and starts a purge pass if an earlier
    /// survey exists. Does nothing unless all owners are voters.
    fn end_survey_of_purge(&mut self, calls: &SurveyCall) -> Result<(), Halt> {
        if !calls
            .answers()
            .all(|(_, answer)| answer.voting == Voting::Voter)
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
        for (_, answer) in calls.answers() {
            settled.dots = settled.dots.intersection(answer.durable.dots());
            settled.term = settled.term.min(answer.durable_term);
        }
        let next = self.now().after(self.purge_pause());
        let maintenance = &mut self.state.maintenance;
        // Purge by the previous survey's result, and keep this result for the next pass.
        maintenance.pass = maintenance.settled.replace(settled).map(|settled| Pass {
            settled,
            from: Vec::new(),
        });
        maintenance.purge_at = next;
        maintenance.hurry();
        Ok(())
    }

    /// Processes the next index entries: removes purgeable tombstones, and drops stale entries.
    fn purge(&mut self, mut pass: Pass) -> Result<(), Halt> {
        let entries = self.next_index_entries(&pass.from, ENTRIES_PER_STEP)?;
        for entry in &entries {
            let row = self.row_of_entry(entry)?;
            let Some(top) = self.read(|vnode, stage| vnode.strong_rows().top(&row, stage))? else {
                self.batch.stage.delete(Table::Meta, entry.clone());
                continue;
            };
            match top.proposal.content {
                Content::Value(_) => self.batch.stage.delete(Table::Meta, entry.clone()),
                // A proposal that was never chosen may have arrived without a vote, and lack a
                // timer.
                Content::Lease(_) | Content::Expiring(..) => self.observe_lease(&row)?,
                Content::None => {
                    if self.has_outlived_retries(top.dot) && pass.settled.includes(&top) {
                        self.remove(&row)?;
                    }
                }
            }
        }
        if let Some(last) = entries.last() {
            pass.from = successor(last);
            self.state.maintenance.pass = Some(pass);
        }
        self.state.maintenance.look_at = self.now().after(ASK_AGAIN);
        Ok(())
    }

    /// Returns true if no write in the lineage of the proposal `dot` can still be retried.
    fn has_outlived_retries(&self, dot: Dot) -> bool {
        mutant!(PurgedEarly => return true);
        let is_old =
            |vnode: &Vnode| vnode.has_outlived_retries(dot, self.now(), &self.config.limits);
        self.vnode().is_ok_and(is_old)
    }

    pub(super) fn row_of_entry(&mut self, entry: &[u8]) -> Result<RowKey, Halt> {
        let row = RowKey::decode(vacant::row_of_entry(entry));
        self.read(|_, _| row.map_err(|error| SourceError::corrupt(entry, error)))
    }

    pub(super) fn next_index_entries(
        &mut self,
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Vec<u8>>, Halt> {
        let (first, to) = vacant::range_of_vnode(self.id, self.vnodes.topology.bits());
        let entries =
            self.read(|_, stage| stage.range(Table::Meta, from.max(&first), &to, limit))?;
        Ok(entries.into_iter().map(|(entry, _)| entry).collect())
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
                result: None,
            };
            vnode
                .state_mut()
                .overwrite(hlc, row, None, Some(operation), stage)
        })?;
        let id = self.id;
        self.replicate(|replication, batch| replication.spread(id, &[removal], batch));
        Ok(())
    }

    /// Queues an internal command, which makes the proposer read a key and record any expiry.
    pub(super) fn add_maintenance_job(&mut self, prefix: KeyPrefix, action: StrongAction) {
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
        self.add_job(
            Origin::Maintenance,
            command,
            self.now().after(MAINTENANCE_TIMEOUT),
        );
    }
}

#[cfg_attr(
    not(feature = "mutants"),
    expect(unused_variables, reason = "only the deliberate bugs differ")
)]
fn has_heard_all(calls: &SurveyCall, is_voter: bool) -> bool {
    mutant!(RecoveredFromSome => if !is_voter { return calls.has_quorum() });
    mutant!(PurgedUnheard => if is_voter { return calls.has_quorum() });
    calls.has_all()
}

/// The entries that a purge looks at in one batch.
pub(super) const ENTRIES_PER_STEP: usize = 64;
