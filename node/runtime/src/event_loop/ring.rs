//! Takes this node through the changes of the ring, and makes the next layout when it is this
//! node's turn.

use std::time::Duration;

use super::next_layout::NextLayout;
use super::state::EventLoop;
use crate::http::Standing;
use protocol::cluster::{ClusterState, RingEffect, RingView, StepSize};
use protocol::replica::Input;
use protocol::time::Time;
use ring::change::{Mark, Waiting};
use ring::{Layout, Member, NodeId, ReplicaCount, Ring};

impl EventLoop {
    /// Does everything that the present change of the ring asks of this node now.
    pub(super) fn follow_ring(&mut self) {
        let mut look_after = LOOK_EVERY;
        while let Some(effect) = self.next_ring_effect() {
            match effect {
                RingEffect::Use { ring, coordinates } => self.use_ring(*ring, coordinates),
                RingEffect::Work(phase) => {
                    self.handler.submit(Input::Phase(phase));
                }
                RingEffect::Store(_) => self.persist(),
                RingEffect::Forget(layout) => {
                    tracing::info!(%layout, "all nodes read by the new layout");
                    self.change_ring(|ring| ring.forget_before(layout));
                    // The next layout can be made.
                    look_after = LOOK_SOON;
                }
            }
        }
        let is_busy = self.exchange.state().is_some_and(|state| {
            let ring = state.ring.as_ref();
            ring.is_some_and(|ring| !ring.is_single() || ring.wants_change())
        });
        let next = self.state.next_layout.as_ref();
        if next.is_some_and(NextLayout::is_under_way)
            || matches!(self.ring.waiting(), Some(Waiting::Operations))
        {
            look_after = LOOK_SOON;
        }
        if !is_busy {
            self.state.step_size = StepSize::default();
        }
        let now = self.clock.time();
        let has_work = is_busy || !self.ring.is_at_rest();
        self.state.follow_at = has_work.then(|| now.after(look_after));
        self.watch_retiring(now);
    }

    /// Tells the replica how fast it may receive data, if that has changed.
    pub(super) fn tell_transfer_limit(&mut self) {
        let state = self.exchange.state();
        let limit = state.map_or(0, |state| state.plan.transfers().bytes_per_second);
        if limit != self.state.transfer_limit {
            self.state.transfer_limit = limit;
            self.handler.submit(Input::TransferLimit(limit));
        }
    }

    /// Tells gossip who has no role, and the health of this node what its own role is.
    pub(super) fn use_roles(&mut self) {
        let Some(ring) = self.exchange.state().and_then(|state| state.ring.as_ref()) else {
            return;
        };
        let (roles, here) = (ring.roles(), self.here.node);
        let owns_data = || ring.participants().contains(&here);
        let standing = match roles.role(here) {
            None => Standing::Guest,
            Some(_) if roles.is_removed(here) => Standing::Removed,
            Some(role) if role.may_own() || owns_data() => Standing::Member,
            Some(_) => Standing::Left,
        };
        self.health.set_standing(standing);
        let members = self.gossip.members().iter().map(|member| member.id);
        let guests = members.filter(|id| roles.role(*id).is_none()).collect();
        let now = self.clock.time().since_start();
        self.gossip.set_guests(now, guests);
    }

    /// Looks at once whether a change that is under way can go on: another node has said something.
    pub(super) fn hurry_ring(&mut self) {
        let now = self.clock.time();
        self.state.follow_at = self.state.follow_at.map(|_| now);
    }

    /// Looks whether a change can go on, if it is time for that.
    pub(super) fn handle_ring_timeout(&mut self, now: Time) {
        let times = [self.state.follow_at, self.state.retire_at];
        if times.into_iter().flatten().any(|at| at <= now) {
            self.make_layout();
            self.follow_ring();
        }
    }

    /// The progress that was written with the agreed state is on the disk: the others may hear of
    /// it.
    pub(super) fn handle_stored_progress(&mut self) {
        self.ring.handle_stored();
        self.announce();
        self.follow_ring();
    }

    fn next_ring_effect(&mut self) -> Option<RingEffect> {
        let state = self.exchange.state()?;
        let members = self.gossip.members();
        let mark_of = |node: NodeId| members.member(node).and_then(Member::mark);
        let view = view(state, &mark_of, self.are_operations_current())?;
        self.ring.poll(view)
    }

    /// Returns whether every operation in flight was begun with the present ring, in all shards.
    fn are_operations_current(&self) -> bool {
        self.handler.coordinator.are_operations_current() && self.others.are_operations_current()
    }

    /// Makes the next layout if it is this node's turn.
    fn make_layout(&mut self) {
        let begun = self.state.next_layout.take();
        let state = self.exchange.state();
        let Some(state) = state.filter(|state| !state.plan.transfers().is_paused) else {
            return;
        };
        let Some(ring) = &state.ring else {
            return;
        };
        let members = self.gossip.members();
        let mark_of = |node: NodeId| members.member(node).and_then(Member::mark);
        let now = self.clock.time();
        let is_up = |node: NodeId| self.is_up(now.since_start(), node);
        let view = view(state, &mark_of, true);
        if !view.is_some_and(|view| self.ring.makes_next_layout(view, is_up)) {
            return;
        }
        let counts = counts(state);
        let begun = begun.filter(|next| next.follows(ring, &counts));
        let mut next = begun.unwrap_or_else(|| {
            let most = self.state.step_size.next(now);
            NextLayout::begin(ring.clone(), counts, most)
        });
        let made = next.layout();
        let Some(layout) = made.filter(|next| ring.can_follow(next, is_up)).cloned() else {
            self.state.next_layout = Some(next);
            return;
        };
        tracing::info!(layout = %layout.id(), "the next layout");
        self.change_ring(|ring| {
            ring.add(layout);
        });
    }

    /// Changes the agreed ring, and tells the peers.
    pub(super) fn change_ring(&mut self, change: impl FnOnce(&mut ring::RingState)) {
        let now = self.clock.now();
        let changed = self.exchange.change_ring(now, |ring, _| change(ring));
        if let Err(error) = changed {
            tracing::error!(%error, "the ring cannot change");
        }
        self.drain_exchange();
    }

    /// Hands a ring to everything that works by it.
    fn use_ring(&mut self, ring: Ring, coordinates: bool) {
        let (reads, newest) = (ring.layout().id(), ring.newest().id());
        tracing::info!(layout = %newest, %reads, "the ring is known");
        let is_removed = ring.is_removed(self.here.node);
        if is_removed {
            tracing::error!(
                "this node was removed from the cluster for good, and serves no client; its data \
                 is still on its disk: stop it"
            );
        }
        let now = self.clock.time();
        self.state.step_size.handle_layout(now, newest);
        for &node in ring.removed().iter() {
            self.gossip.remove(now.since_start(), node);
        }
        self.state.awaits_layout = !coordinates && !is_removed;
        self.health.set_awaiting_layout(self.state.awaits_layout);
        self.tell_serving();
        let coordinates = coordinates && !is_removed;
        self.others.set_ring(&ring, coordinates);
        self.handler.set_ring(ring, coordinates);
        self.health.set_initialised();
        self.tell_cluster();
        self.tell_topology();
    }

    /// Tells the replica which vnodes this node owns, and who else does. A removed node keeps its
    /// disk as it is.
    pub(super) fn tell_topology(&mut self) {
        let counts = self.exchange.state().map(counts);
        let ring = self.handler.ring();
        let ring = ring.filter(|ring| !ring.is_removed(self.here.node));
        if let (Some(ring), Some(counts)) = (ring, counts) {
            let ring = Box::new(ring.clone());
            self.handler.submit(Input::Topology { ring, counts });
        }
    }
}

fn view<'a>(
    state: &'a ClusterState,
    mark_of: &'a dyn Fn(NodeId) -> Option<Mark>,
    are_operations_current: bool,
) -> Option<RingView<'a>> {
    Some(RingView {
        cluster: state.cluster,
        state: state.ring.as_ref()?,
        mark_of,
        are_operations_current,
    })
}

/// Returns every n in use: those of the buckets, that of the layout, and the default of new
/// buckets.
pub(super) fn counts(state: &ClusterState) -> Vec<ReplicaCount> {
    let mut counts = state.buckets.counts();
    let layout = state.ring.as_ref().map(|ring| Layout::n(ring.newest()));
    counts.extend(layout.into_iter().chain([ReplicaCount::DEFAULT]));
    counts.sort_unstable();
    counts.dedup();
    counts
}

/// The time between two looks at a change that is under way.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The same while the change waits only for something that is over within milliseconds.
const LOOK_SOON: Duration = Duration::from_millis(5);
