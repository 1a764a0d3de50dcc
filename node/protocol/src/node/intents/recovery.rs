//! The two surveys in which a vnode hears **all** other owners, and takes over their pledges.
//!
//! - A new, emptied or restored vnode may have voted before. A proposer stores its own promise and
//!   intent before it asks, so the others together have everything that the vnode has pledged,
//!   unless most owners have lost their disks. Then an operator must accept the loss.
//! - In a change of the ring, the old owners may have chosen an intent while the new ones were no
//!   voters yet. So each owner in a changed list surveys again once all of them vote, and before it
//!   reports that it is filled.

use std::time::Duration;

use super::partition::Owner;
use super::{ASK_AGAIN, PATIENCE};
use crate::base::messages::{IntentReply, Question, Report};
use crate::mutants::{Mutant, is_active, mutant};
use crate::node::replication::IntentPurpose;
use crate::node::votes::{Halt, QuorumCall};
use common::time::Time;
use ring::NodeId;

/// A survey that is under way.
#[derive(Debug)]
pub(super) struct Survey {
    calls: QuorumCall<Box<Report>>,
    /// When to begin again, because an owner may have lost the events that it has reported.
    until: Time,
}

impl Owner<'_, '_> {
    /// Begins, continues or ends a survey, if the vnode needs one.
    pub(super) fn recover(&mut self) -> Result<(), Halt> {
        let (vnode, now) = (self.vnode()?, self.now());
        if !vnode.pledge().may_have_forgotten && !vnode.awaits_pledges() {
            self.state.survey = None;
            return Ok(());
        }
        // The bulk of the data is left to the transfer, which respects the operator's rate limit.
        let has_data = match vnode.filling() {
            Some(_) => vnode.is_filled(),
            None => !vnode.is_catching_up(),
        };
        let may_begin = has_data
            && !vnode.full_sync().is_under_way()
            && self.replication.vnodes.conditions.room.takes_writes();
        let mut survey = match self.state.survey.take().filter(|survey| now < survey.until) {
            Some(survey) => survey,
            None if may_begin => Survey {
                calls: QuorumCall::new(&self.state.view),
                until: now.after(LONGEST_SURVEY),
            },
            None => {
                self.wake(now.after(PATIENCE));
                return Ok(());
            }
        };
        let ask = |peer| self.call(peer, IntentPurpose::Survey, Question::Survey);
        survey.calls.ask(now, ask);
        if has_heard_all(&survey) && self.has_events_of(&survey)? {
            let awaits_operator = self.awaits_operator(&survey)?;
            if let Some(vnode) = self.replication.vnodes.get_mut(&self.id) {
                vnode.note_lost_pledges(awaits_operator);
            }
            if !awaits_operator {
                let reports = survey.calls.answers();
                let pledges = Vec::from_iter(reports.map(|(_, report)| &report.pledge));
                self.change(|vnode, stage| vnode.adopt_pledges(&pledges, stage))?;
                return self.recover();
            }
        }
        self.wake(survey.calls.next_due().min(survey.until));
        self.state.survey = Some(survey);
        Ok(())
    }

    /// Returns true if a majority may have forgotten an intent, and no operator has accepted that.
    /// The owners of a new region look the same, except that none of them has ever voted.
    fn awaits_operator(&self, survey: &Survey) -> Result<bool, Halt> {
        mutant!(LostPledgesUnnoticed => return Ok(false));
        let (own, oldest) = (self.vnode()?.pledge(), &self.state.view.oldest);
        let others = || (survey.calls.answers()).map(|(owner, report)| (owner, &report.pledge));
        let intact =
            others().filter(|(owner, it)| oldest.contains(owner) && !it.may_have_forgotten);
        let accepted = self.replication.vnodes.topology.strong.loss;
        Ok(own.may_have_forgotten
            && 2 * intact.count() < oldest.len()
            && (own.has_voted() || others().any(|(_, pledge)| pledge.has_voted()))
            && !accepted.is_valid(self.batch.now.wall_ms))
    }

    fn has_events_of(&mut self, survey: &Survey) -> Result<bool, Halt> {
        for (owner, report) in survey.calls.answers() {
            let events = match self.replication.vnodes.takes_growth() {
                true => report.clock.dots(),
                // A full disk waits for anti-entropy, which knows what fits.
                false if self.vnode()?.clock().covers(&report.clock) => continue,
                false => return Ok(false),
            };
            if !self.fetch(events, owner)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn handle_reply_of_survey(
        &mut self,
        call: (NodeId, u64),
        reply: Option<IntentReply>,
    ) {
        // An owner that has replied at all will soon be able to answer. A silent one may be down.
        let pause = match reply {
            Some(_) => 2 * ASK_AGAIN,
            None => Duration::from_millis(500),
        };
        let again = self.now().after(pause);
        // A passing owner may never get its data. Each quorum had a majority of voters without it.
        let needs_voter = self.vnode().is_ok_and(|it| !it.pledge().may_have_forgotten)
            && !self.state.view.is_passing(call.0)
            && !is_active(Mutant::FillTrustsNonVoter);
        let report = match reply {
            Some(IntentReply::Report(it)) if !(needs_voter && it.pledge.may_have_forgotten) => {
                Some(it)
            }
            Some(_) | None => None,
        };
        if let Some(survey) = &mut self.state.survey {
            survey.calls.handle(call, report, again);
        }
    }
}

fn has_heard_all(survey: &Survey) -> bool {
    mutant!(PledgeRecoveredFromSome => return survey.calls.has_quorum());
    survey.calls.has_all()
}

const LONGEST_SURVEY: Duration = Duration::from_secs(5);
