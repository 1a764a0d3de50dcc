//! The requests of operators who look at the ring or change it.

use std::time::Duration;

use super::ring::counts;
use super::state::EventLoop;
use super::surveys::{Purpose, Reports};
use crate::http::RequestKind;
use protocol::api::NodeProgress;
use protocol::cluster::{self, Asked, RingError, RingPlan};
use protocol::time::Time;
use ring::{Member, MemberState, NodeId, RingState};
use transport::ReplyTo;
use wire::{AcceptedHarm, Response, RingRequest};

impl EventLoop {
    /// Carries out an operator's request, and answers when the change is on the disk.
    pub(super) fn handle_ring_request(&mut self, request: RingRequest, to: ReplyTo, since: Time) {
        let Some((ring, mut plan)) = self.ring_and_plan() else {
            return self.answer_ring_change(to, since, true);
        };
        let here = self.here.node;
        let mut result = Ok(());
        match request {
            RingRequest::Show => {}
            RingRequest::Stage(changes) => {
                result = cluster::stage(ring.roles(), &mut plan, self.asked(), &changes);
            }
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
                return self.begin_survey(Purpose::Apply(to, AcceptedHarm::default()));
            }
            RingRequest::ApplyAccepting(accepted) => {
                return self.begin_survey(Purpose::Apply(to, accepted));
            }
        }
        self.finish_ring_request(result.map(|()| (ring, plan)), to, since);
    }

    /// Applies the plan, unless the reports of the peers show harm that is not accepted.
    pub(super) fn apply_plan(
        &mut self,
        reports: Reports,
        accepted: AcceptedHarm,
        to: ReplyTo,
        since: Time,
    ) {
        let applied = self.ring_and_plan().and_then(|(mut ring, mut plan)| {
            let result = self.judge(reports, |survey| {
                cluster::apply(&mut ring, &mut plan, self.asked(), survey, accepted)
            })?;
            Some(result.map(|()| (ring, plan)))
        });
        self.finish_ring_request(applied.unwrap_or(Err(RingError::NothingStaged)), to, since);
    }

    /// Starts a survey now and then while a retiring node owns nothing any more, or is gone.
    pub(super) fn watch_retiring(&mut self, now: Time) {
        let is_any_ready = self.exchange.state().is_some_and(|state| {
            let is_gone = |node| self.is_gone(now, node);
            let ring = state.ring.as_ref();
            ring.is_some_and(|ring| {
                !cluster::ready_to_retire(ring, &state.plan, is_gone).is_empty()
            })
        });
        let is_due = is_any_ready && self.state.retire_at.is_some_and(|at| at <= now);
        let next = self.state.retire_at.filter(|_| !is_due);
        self.state.retire_at =
            is_any_ready.then(|| next.unwrap_or_else(|| now.after(RETIRE_AFTER)));
        if is_due {
            self.begin_survey(Purpose::Retire);
        }
    }

    /// Removes the retiring nodes that the reports show to be ready for that.
    pub(super) fn remove_retired(&mut self, reports: Reports) {
        let Some((mut retired, plan)) = self.ring_and_plan() else {
            return;
        };
        let is_gone = |node| self.is_gone(self.clock.time(), node);
        self.judge(reports, |survey| {
            cluster::retire(&mut retired, &plan, survey, is_gone);
        });
        self.change_ring(|ring| *ring = retired);
    }

    fn is_gone(&self, now: Time, node: NodeId) -> bool {
        let now = now.since_start();
        self.gossip.status(now, node).is_some_and(|status| {
            status.state == MemberState::Down && now.saturating_sub(status.since) >= GONE_AFTER
        })
    }

    fn ring_and_plan(&self) -> Option<(RingState, RingPlan)> {
        let state = self.exchange.state()?;
        Some((state.ring.clone()?, state.plan.clone()))
    }

    fn asked(&self) -> Asked<'_> {
        Asked {
            here: self.here.node,
            members: self.gossip.members(),
            wall_ms: self.clock.now().wall_ms,
        }
    }

    fn finish_ring_request(
        &mut self,
        result: Result<(RingState, RingPlan), RingError>,
        to: ReplyTo,
        since: Time,
    ) {
        let now = self.clock.now();
        let changed = result.map(|changed| {
            self.exchange
                .change_ring(now, |ring, plan| (*ring, *plan) = changed)
        });
        self.drain_exchange();
        let response = match changed {
            Err(error) => self.handler.api.ring_refused(&error),
            Ok(Err(error)) => self.handler.api.ring_too_large(&error),
            Ok(Ok(true)) => return self.reply_to_ring_change(to, since),
            Ok(Ok(false)) => self.ring_report(),
        };
        self.handler
            .answer_client(to, RequestKind::Cluster, since, &response);
    }

    /// Tells an operator the ring after a change.
    pub(super) fn answer_ring_change(&self, to: ReplyTo, since: Time, is_persisted: bool) {
        let response = if is_persisted {
            self.ring_report()
        } else {
            self.handler.api.ring_not_stored()
        };
        self.handler
            .answer_client(to, RequestKind::Cluster, since, &response);
    }

    fn ring_report(&self) -> Response {
        let now = self.clock.time().since_start();
        let node = |member: &Member| {
            let is_up = self.is_up(now, member.id);
            let progress = NodeProgress {
                name: member.name.as_str().to_owned(),
                is_up,
                mark: member.mark(),
            };
            (member.id, progress)
        };
        let nodes = self.gossip.members().iter().map(node).collect();
        let state = self.exchange.state();
        let counts = state.map(counts).unwrap_or_default();
        self.handler.api.ring(state, &counts, nodes)
    }

    /// Returns whether a node takes part in the cluster now, as far as this node knows.
    pub(super) fn is_up(&self, now: Duration, node: NodeId) -> bool {
        let status = self.gossip.status(now, node);
        node == self.here.node || status.is_some_and(|status| status.state == MemberState::Alive)
    }
}

/// How long a node seems ready to retire before it is asked, and the time between two questions.
/// What it reports of its hints is up to a second old.
const RETIRE_AFTER: Duration = Duration::from_millis(1_500);
/// A retiring node that has been down for so long is not waited for, if that loses nothing.
const GONE_AFTER: Duration = Duration::from_secs(10);
