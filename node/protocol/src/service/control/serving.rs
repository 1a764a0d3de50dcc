//! Whether this node accepts operations: it does not while it is drained, stops, shares its id with
//! another process, or does not know by which layout to read.

use std::time::Duration;

use super::surveys::Purpose;
use super::{Control, Effect, Notice, Reports, Subject, Update};
use crate::mutants::mutant;
use crate::service::api::{ServingState, failure};
use crate::service::cluster::Alarm;
use common::health::Condition;
use common::time::{Moment, Time};
use ring::{NodeId, RingState};

/// The state of this node apart from its vnodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnState {
    /// The ring is known.
    pub initialised: bool,
    /// Another live process has this node's certificate.
    pub duplicate: bool,
    /// The node was drained, or is stopping.
    pub draining: bool,
    /// The node does not know by which layout to read.
    pub awaiting_layout: bool,
    /// Its place in the cluster.
    pub standing: Standing,
}

/// The place of a node in the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Standing {
    /// It owns data, or will.
    #[default]
    Member,
    /// It has no role.
    Guest,
    /// It has handed over its data.
    Left,
    /// It was removed for good.
    Removed,
}

/// What decides whether this node accepts operations.
#[derive(Debug, Default)]
pub(super) struct Serving {
    pub(super) own: OwnState,
    /// What the rest of the node was told last.
    published: Option<OwnState>,
    /// The node has started empty during a change of the ring, whose current step is not over.
    pub(super) awaits_step: bool,
    /// The node has started from a copy, and has not compared its state with any peer yet.
    pub(super) is_ring_unconfirmed: bool,
    /// An operator wants clients to use the other nodes.
    is_drained: bool,
    /// When the node stops at the latest. `None` while it is to keep running.
    stop_by: Option<Time>,
}

impl Serving {
    pub(super) fn new(is_restored: bool) -> Self {
        Self {
            is_ring_unconfirmed: is_restored,
            ..Self::default()
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.stop_by
    }
}

impl OwnState {
    fn serving(self, node: NodeId) -> ServingState {
        if self.draining {
            ServingState::Draining
        } else if self.duplicate {
            ServingState::Alarmed(Alarm::DuplicateNode { node })
        } else if self.awaiting_layout {
            ServingState::AwaitingLayout
        } else {
            // While the vnodes recover, operations wait in the committers' queues.
            ServingState::Serving
        }
    }
}

impl Control {
    /// Begins to stop the node. Requests in progress get the time `within` to finish.
    pub fn handle_stop(&mut self, now: Moment, within: Duration) {
        if self.serving.stop_by.is_none() {
            tracing::info!("stopping: requests in progress are finished, new ones refused");
            self.serving.stop_by = Some(now.time.after(within));
            self.publish_own_state(now);
            self.update(Update::Stop);
        }
    }

    /// Returns whether the node has stopped. `is_idle` says that no request waits for an answer.
    pub fn has_stopped(&self, now: Time, is_idle: bool) -> bool {
        self.serving.stop_by.is_some_and(|by| is_idle || by <= now)
    }

    /// Returns the condition of this node if its store has no problem.
    pub fn condition(&self) -> Condition {
        let serving = self.serving.own.serving(self.here.node);
        Condition {
            // Otherwise two nodes that are drained at the same time would each count on the other.
            coordinates: serving == ServingState::Serving && !self.surveys.is_any_for_drain(),
            is_drained: serving == ServingState::Draining,
            ..Condition::SOUND
        }
    }

    /// Drains this node, if the other owners can serve its keys.
    pub(super) fn drain(&mut self, now: Moment, ticket: u64) {
        if self.serving.is_drained {
            self.describe(ticket, Subject::Node);
        } else {
            self.begin_survey(now.time, Purpose::Drain { ticket });
        }
    }

    pub(super) fn drain_if_harmless(&mut self, now: Moment, ticket: u64, reports: Reports) {
        let here = self.here.node;
        let harms = self.judge(now.time, reports, |survey| survey.harms_of_drain(here));
        match harms.filter(|harms| !harms.is_empty()) {
            Some(harms) => {
                let message = format!("the node was not drained. {harms}");
                self.fail(ticket, failure::bad_request(&message));
            }
            None => self.set_drained(now, ticket, true),
        }
    }

    pub(super) fn set_drained(&mut self, now: Moment, ticket: u64, drains: bool) {
        tracing::info!(
            drains,
            "an operator has changed whether clients use this node"
        );
        self.serving.is_drained = drains;
        self.publish_own_state(now);
        self.describe(ticket, Subject::Node);
    }

    /// Returns true if this node could answer alone for keys that have moved since its data
    /// directory was copied. With n above 1, a restored vnode waits for the other owners anyway.
    fn may_be_former_owner(&self) -> bool {
        mutant!(RestoredRingTrusted => return false);
        let Some(state) = self.state().filter(|_| self.serving.is_ring_unconfirmed) else {
            return false;
        };
        let is_peer = |node: NodeId| node != self.here.node && !self.exchange.is_removed(node);
        let mut nodes = state.ring.iter().flat_map(RingState::participants);
        state.buckets.counts().iter().any(|&n| u8::from(n) == 1) && nodes.any(is_peer)
    }

    /// Tells the shards and the readiness check the state of this node, if it has changed.
    pub(super) fn publish_own_state(&mut self, now: Moment) {
        let may_be_former_owner = self.may_be_former_owner();
        let serving = &mut self.serving;
        serving.own.awaiting_layout = serving.awaits_step || may_be_former_owner;
        serving.own.draining = serving.is_drained || serving.stop_by.is_some();
        serving.own.duplicate = self.exchange.alarm(now).is_some();
        let own = serving.own;
        if serving.published.replace(own) != Some(own) {
            self.update(Update::Serving(own.serving(self.here.node)));
            self.emit(Effect::Notice(Notice::OwnState(own)));
        }
    }
}
