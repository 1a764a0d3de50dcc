//! The requests of operators who look at the ring or change it, and the removal of retiring nodes.
//!
//! Before a node applies a plan, it asks all others for their condition and refuses what would lose
//! writes. A node that is removed while it answers **retires**: it leaves like any other, and its
//! peers remove it when it owns nothing and keeps no hints. A removed node is not waited for.

use std::time::Duration;

use serde::Serialize;
use serde_bytes::ByteBuf;

use super::persistence::Promise;
use super::ring_changes::counts;
use super::surveys::Purpose;
use super::{Control, Reports};
use crate::service::api::failure;
use crate::service::cluster::{self, AppliedPlan, Asked, RingError, RingPlan};
use common::time::{Moment, Time};
use ring::change::Stage;
use ring::{Member, MemberState, NodeId, RingState};
use wire::{
    AcceptedHarm, AppliedChange, Failure, Response, RingNode, RingReport, RingRequest, Role,
};

impl Control {
    /// Carries out an operator's request. A change is answered when it is on the disk.
    pub(super) fn handle_ring_request(
        &mut self,
        now: Moment,
        ticket: u64,
        operator: &Role,
        request: RingRequest,
    ) {
        let Some((ring, mut plan)) = self.ring_and_plan() else {
            return self.fail(ticket, failure::not_initialised());
        };
        let here = self.here.node;
        let mut result = Ok(());
        let apply = |accepted| Purpose::Apply {
            ticket,
            accepted,
            operator: operator.clone(),
        };
        match request {
            RingRequest::Show => return self.show_ring(now.time, ticket),
            RingRequest::Stage(changes) => {
                let asked = self.asked(now, operator);
                result = cluster::stage(ring.roles(), &mut plan, asked, &changes);
            }
            RingRequest::AcceptLoss => plan.accept_loss(now.wall_ms),
            RingRequest::Revert => plan.revert(ring.roles(), here),
            RingRequest::Transfers {
                is_paused,
                bytes_per_second,
            } => {
                let known = plan.transfers();
                let limit = bytes_per_second.unwrap_or(known.bytes_per_second);
                plan.set_transfers(here, is_paused.unwrap_or(known.is_paused), limit);
            }
            RingRequest::Apply => {
                return self.begin_survey(now.time, apply(AcceptedHarm::default()));
            }
            RingRequest::ApplyAccepting(accepted) => {
                return self.begin_survey(now.time, apply(accepted));
            }
        }
        self.finish_ring_request(now, ticket, result.map(|()| (ring, plan)));
    }

    /// Applies the plan, unless the reports show harm that is not accepted.
    pub(super) fn apply_plan(
        &mut self,
        now: Moment,
        ticket: u64,
        reports: Reports,
        accepted: AcceptedHarm,
        operator: &Role,
    ) {
        if let Some(node) = self.too_old_to_join(&reports) {
            let name = self.name_of(node);
            return self.fail(ticket, failure::of_ring(&RingError::TooOld { name }));
        }
        let asked = self.asked(now, operator);
        let applied = self.ring_and_plan().and_then(|(mut ring, mut plan)| {
            let result = self.judge(now.time, reports, |survey| {
                cluster::apply(&mut ring, &mut plan, asked, survey, accepted)
            })?;
            Some(result.map(|()| (ring, plan)))
        });
        let applied = applied.unwrap_or(Err(RingError::NothingStaged));
        self.finish_ring_request(now, ticket, applied);
    }

    /// Returns a node that the plan gives data, and that does not support the cluster's format.
    fn too_old_to_join(&self, reports: &Reports) -> Option<NodeId> {
        let (state, ring) = self.state().zip(self.agreed_ring())?;
        let is_older = |node: &NodeId| {
            let supports = reports.get(node).map(|report| report.supports);
            supports.is_some_and(|format| format < state.gate.format)
        };
        let staged = state.plan.staged(ring.roles());
        let owners = staged.iter().filter(|(_, role)| role.may_own());
        owners.map(|(node, _)| node).find(is_older)
    }

    fn finish_ring_request(
        &mut self,
        now: Moment,
        ticket: u64,
        result: Result<(RingState, RingPlan), RingError>,
    ) {
        let changed = match result {
            Ok(changed) => changed,
            Err(error) => return self.fail(ticket, failure::of_ring(&error)),
        };
        let replace = |ring: &mut _, plan: &mut _| (*ring, *plan) = changed;
        match self.exchange.change_ring(now, replace) {
            // A request that changes nothing may repeat one that is not on the disk yet.
            Ok(_) => self.promise(now, Promise::Ring { ticket }),
            Err(too_large) => self.fail(ticket, failure::bad_request(&too_large)),
        }
    }

    pub(super) fn answer_ring_change(&mut self, now: Time, ticket: u64, is_persisted: bool) {
        if is_persisted {
            self.show_ring(now, ticket);
        } else {
            self.fail(ticket, failure::ring_not_stored());
        }
    }

    /// Starts a survey now and then while a retiring node owns nothing any more, or is gone.
    pub(super) fn watch_retiring(&mut self, now: Time) {
        let is_gone = |node| self.is_gone(now, node);
        let known = self.agreed_ring().zip(self.state());
        let ready = known
            .map(|(ring, conditions)| cluster::ready_to_retire(ring, &conditions.plan, is_gone));
        if ready.is_none_or(|ready| ready.is_empty()) {
            self.ring.retire_at = None;
            return;
        }
        if self.ring.retire_at.take_if(|at| *at <= now).is_some() {
            self.begin_survey(now, Purpose::Retire);
        }
        self.ring
            .retire_at
            .get_or_insert_with(|| now.after(RETIRE_AFTER));
    }

    /// Removes the retiring nodes that the reports show to be ready for that.
    pub(super) fn remove_retired(&mut self, now: Moment, reports: Reports) {
        let Some((mut retired, plan)) = self.ring_and_plan() else {
            return;
        };
        let is_gone = |node| self.is_gone(now.time, node);
        self.judge(now.time, reports, |survey| {
            cluster::retire(&mut retired, &plan, survey, is_gone);
        });
        self.change_ring(now, |ring| *ring = retired);
    }

    fn is_gone(&self, now: Time, node: NodeId) -> bool {
        self.status_of(now, node).is_some_and(|status| {
            status.state == MemberState::Down && now.since(Time::at(status.since)) >= GONE_AFTER
        })
    }

    fn ring_and_plan(&self) -> Option<(RingState, RingPlan)> {
        let state = self.state()?;
        Some((state.ring.clone()?, state.plan.clone()))
    }

    fn asked<'a>(&'a self, now: Moment, operator: &'a Role) -> Asked<'a> {
        Asked {
            here: self.here.node,
            members: self.gossip.members(),
            wall_ms: now.wall_ms,
            operator,
        }
    }

    fn show_ring(&mut self, now: Time, ticket: u64) {
        match self.ring_report(now) {
            Ok(report) => self.respond(ticket, Response::Ring(Box::new(report))),
            Err(failure) => self.fail(ticket, failure),
        }
    }

    fn ring_report(&self, now: Time) -> Result<RingReport, Failure> {
        let known = self.agreed_ring().zip(self.state());
        let (ring, state) = known.ok_or_else(failure::not_initialised)?;
        let newest = ring.newest().id();
        let node = |member: &Member| RingNode {
            node: member.id.0,
            name: member.name.as_str().to_owned(),
            is_up: self.is_up(now, member.id),
            stage: match member.mark().filter(|mark| mark.layout == newest) {
                None => 0,
                Some(mark) => match mark.stage {
                    Stage::Writing => 1,
                    Stage::Filled => 2,
                    Stage::Reading => 3,
                },
            },
        };
        let applied = |plan: &AppliedPlan| -> Result<AppliedChange, Failure> {
            Ok(AppliedChange {
                wall_ms: plan.wall_ms,
                by: plan.by.0,
                roles: encode(&plan.roles)?,
                operator: plan.operator.clone(),
            })
        };
        let applied = state.plan.applied().iter().map(applied);
        let staged = state.plan.staged(ring.roles());
        let retiring = state.plan.retiring(ring.roles());
        Ok(RingReport {
            node: self.here.node.0,
            ring: encode(ring)?,
            staged: encode(&staged.iter().collect::<Vec<_>>())?,
            counts: counts(state).into_iter().map(u8::from).collect(),
            nodes: self.gossip.members().iter().map(node).collect(),
            applied: applied.collect::<Result<_, _>>()?,
            is_paused: state.plan.transfers().is_paused,
            bytes_per_second: state.plan.transfers().bytes_per_second,
            buckets: Some(self.all_buckets()),
            retiring: retiring.iter().map(|(node, _)| node.0).collect(),
        })
    }
}

fn encode(value: &impl Serialize) -> Result<ByteBuf, Failure> {
    let bytes = rmp_serde::to_vec(value).map_err(|error| failure::of_layout(&error))?;
    Ok(ByteBuf::from(bytes))
}

/// How long a node seems ready to retire before it is asked, and the time between two questions.
/// What it reports of its hints is up to a second old.
const RETIRE_AFTER: Duration = Duration::from_millis(1_500);
/// A retiring node that has been down for this long is not waited for, if that loses nothing.
const GONE_AFTER: Duration = Duration::from_secs(10);
