//! Takes this node through the changes of the ring, and makes the next layout when it is this
//! node's turn. The rules are in [`ring::change`], and their order in [`RingFollower`].

use std::time::Duration;

use super::{Control, Effect, Standing, Update};
use crate::mutants::mutant;
use crate::node::vnode_manager::Input;
use crate::service::cluster::{ClusterState, RingEffect, RingFollower, RingView, StepSize};
use common::time::{Moment, Time};
use ring::change::{Mark, Phase, Progress, Waiting};
use ring::{Layout, LayoutError, Member, NodeId, ReplicaCount, Ring, RingState};

/// How far this node is with the ring.
#[derive(Debug)]
pub(super) struct RingChanges {
    pub(super) follower: RingFollower,
    /// The ring that the node works by.
    pub(super) used: Option<Ring>,
    /// Its number.
    number: u64,
    /// Whether every operation in flight was begun with it.
    are_operations_current: bool,
    /// When to check whether a change can continue. `None` if there is none.
    follow_at: Option<Time>,
    /// When to ask whether a retiring node can be removed. `None` while none may be ready.
    pub(super) retire_at: Option<Time>,
    /// The last job of this node, and its layout once that is made.
    next_layout: Option<(LayoutJob, Option<Layout>)>,
    step_size: StepSize,
    /// The vnode manager's limit for receiving data, in bytes per second. 0 for none.
    transfer_limit: u64,
    /// Every n for which the vnode manager has vnodes. Empty until it is told.
    counts: Vec<ReplicaCount>,
}

/// The computation of the next layout.
#[derive(Debug, Clone)]
pub struct LayoutJob {
    /// The ring that the layout follows.
    ring: RingState,
    /// Every n in use.
    counts: Vec<ReplicaCount>,
    /// The most partitions that it gives a node.
    pub partitions: usize,
}

/// The result of a [`LayoutJob`].
#[derive(Debug)]
pub struct MadeLayout {
    job: LayoutJob,
    layout: Result<Layout, LayoutError>,
}

impl LayoutJob {
    /// Computes the layout.
    pub fn run(self) -> MadeLayout {
        let layout = self.ring.next_layout(&self.counts, self.partitions);
        MadeLayout { job: self, layout }
    }

    fn follows(&self, ring: &RingState, counts: &[ReplicaCount]) -> bool {
        self.ring == *ring && self.counts == counts
    }
}

impl RingChanges {
    pub(super) fn new(node: NodeId, progress: Progress) -> Self {
        Self {
            follower: RingFollower::new(node, progress),
            used: None,
            number: 0,
            are_operations_current: true,
            follow_at: None,
            retire_at: None,
            next_layout: None,
            step_size: StepSize::default(),
            transfer_limit: 0,
            counts: Vec::new(),
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.follow_at.into_iter().chain(self.retire_at).min()
    }

    /// Checks with the next timeout whether a change that is under way can continue.
    pub(super) fn hurry(&mut self, now: Time) {
        self.follow_at = self.follow_at.map(|_| now);
    }
}

impl Control {
    /// Returns the number of the last [`Update::Ring`], while operations that began before it may
    /// be in flight.
    pub fn awaited_ring(&self) -> Option<u64> {
        (!self.ring.are_operations_current).then_some(self.ring.number)
    }

    /// Handles that no shard has an operation in flight that began before the ring of this number.
    pub fn handle_operations_current(&mut self, now: Moment, number: u64) {
        if self.awaited_ring() == Some(number) {
            self.ring.are_operations_current = true;
            self.follow_ring(now);
        }
    }

    /// Handles the vnode manager's report that it has done the work of a phase.
    pub fn handle_phase_done(&mut self, now: Moment, phase: Phase) {
        self.ring.follower.handle_done(phase);
        self.follow_ring(now);
    }

    /// Handles the result of an [`Effect::MakeLayout`]. It is dropped if the ring has changed.
    pub fn handle_layout(&mut self, now: Moment, made: MadeLayout) {
        if let Some((job, layout)) = &mut self.ring.next_layout
            && job.follows(&made.job.ring, &made.job.counts)
        {
            let warn = |error: &LayoutError| tracing::warn!(%error, "the ring cannot change");
            *layout = made.layout.inspect_err(warn).ok();
            self.ring.hurry(now.time);
        }
    }

    /// Returns what this node waits for in a change of the ring.
    pub fn waiting_for(&self) -> Option<&Waiting> {
        self.ring.follower.waiting()
    }

    pub(super) fn handle_ring_timeout(&mut self, now: Moment) {
        self.ring.follow_at = None;
        self.make_layout(now);
        self.settle(now);
        self.follow_ring(now);
    }

    /// This node's progress is on the disk, so the others may hear of it.
    pub(super) fn handle_stored_progress(&mut self, now: Moment) {
        self.ring.follower.handle_stored();
        self.announce(now.time);
        self.follow_ring(now);
    }

    /// Does everything that the present change of the ring asks of this node now.
    pub(super) fn follow_ring(&mut self, now: Moment) {
        while let Some(effect) = self.poll_follower() {
            match effect {
                RingEffect::Use { ring, coordinates } => self.use_ring(now.time, ring, coordinates),
                RingEffect::Work(phase) => self.emit(Effect::Submit(Input::Phase(phase))),
                RingEffect::Store(_) => self.persist(),
                RingEffect::Forget(layout) => {
                    if !self.may_forget_before(now.time, layout) {
                        break;
                    }
                    tracing::info!(%layout, "all nodes read from the new layout");
                    self.change_ring(now, |ring| ring.forget_before(layout));
                }
            }
        }
        let ring = self.agreed_ring();
        let is_changing = ring.is_some_and(|ring| !ring.is_single() || ring.wants_change());
        if !is_changing {
            self.ring.step_size = StepSize::default();
        }
        let pause = if self.waiting_for() == Some(&Waiting::Operations) {
            FOLLOW_SOON
        } else {
            FOLLOW_EVERY
        };
        let next = now.time.after(pause);
        let next = self.ring.follow_at.map_or(next, |at| at.min(next));
        self.ring.follow_at = (is_changing || !self.ring.follower.is_at_rest()).then_some(next);
        self.watch_retiring(now.time);
    }

    fn poll_follower(&mut self) -> Option<RingEffect> {
        let members = self.gossip.members();
        let mark_of = |node: NodeId| members.member(node).and_then(Member::mark);
        let are_current = self.ring.are_operations_current;
        let view = view(self.exchange.state()?, &mark_of, are_current)?;
        self.ring.follower.poll(view)
    }

    /// Hands a ring to everything that works by it.
    fn use_ring(&mut self, now: Time, ring: Box<Ring>, coordinates: bool) {
        let reads = ring.layout().id();
        let newest = ring.newest().id();
        tracing::info!(layout = %newest, %reads, "the ring is known");
        let is_removed = ring.is_removed(self.here.node);
        if is_removed {
            tracing::error!(
                "this node was permanently removed from the cluster, and serves no client; its \
                 data is still on its disk: stop it"
            );
        }
        let configured = self.gossip.own().zone.region();
        if let Some(region) = ring
            .region_of(self.here.node)
            .filter(|region| *region != configured)
        {
            tracing::warn!(%region, %configured, "a node cannot change its region, so node.region \
                is ignored: set it back, or remove this node and let a new one join");
        }
        self.ring.step_size.handle_layout(now, newest);
        for &node in ring.removed().iter() {
            self.gossip.remove(now.since_start(), node);
        }
        self.serving.own.initialised = true;
        self.serving.awaits_step = !coordinates && !is_removed;
        self.ring.used = Some(Ring::clone(&ring));
        self.ring.number += 1;
        self.ring.are_operations_current = false;
        self.update(Update::Ring {
            number: self.ring.number,
            ring,
            coordinates: coordinates && !is_removed,
        });
        self.publish_state();
        self.publish_topology();
    }

    /// Has the next layout made if it is this node's turn, and adds it once all its owners are up.
    fn make_layout(&mut self, now: Moment) {
        let last = self.ring.next_layout.take();
        if self.awaits_first_decision() {
            return;
        }
        let Some(state) = self
            .state()
            .filter(|state| !state.plan.transfers().is_paused)
        else {
            return;
        };
        let mark_of = |node: NodeId| self.gossip.members().member(node).and_then(Member::mark);
        let is_up = |node: NodeId| self.is_up(now.time, node);
        let is_due = |view: &RingView<'_>| self.ring.follower.makes_next_layout(*view, is_up);
        let Some(RingView { state: ring, .. }) = view(state, &mark_of, true).filter(is_due) else {
            return;
        };
        let counts = counts(state);
        match last.filter(|(job, _)| job.follows(ring, &counts)) {
            None => {
                let job = LayoutJob {
                    ring: ring.clone(),
                    counts,
                    partitions: self.ring.step_size.next(now.time),
                };
                self.ring.next_layout = Some((job.clone(), None));
                self.emit(Effect::MakeLayout(job));
            }
            Some((_, Some(layout))) if ring.can_follow(&layout, is_up) => {
                tracing::info!(layout = %layout.id(), "the next layout");
                self.change_ring(now, |ring| {
                    ring.add(layout);
                });
            }
            waiting @ Some(_) => self.ring.next_layout = waiting,
        }
    }

    /// Changes the agreed ring.
    pub(super) fn change_ring(&mut self, now: Moment, change: impl FnOnce(&mut RingState)) {
        if let Err(error) = self.exchange.change_ring(now, |ring, _| change(ring)) {
            tracing::error!(%error, "the ring cannot change");
        }
    }

    /// Tells the vnode manager which vnodes this node owns, and who else does. A removed node keeps
    /// its disk as it is.
    pub(super) fn publish_topology(&mut self) {
        let ring = self.ring.used.as_ref();
        let ring = ring.filter(|ring| !ring.is_removed(self.here.node));
        if let (Some(ring), Some(counts)) = (ring, self.state().map(counts)) {
            let ring = Box::new(ring.clone());
            let before = std::mem::replace(&mut self.ring.counts, counts.clone());
            let mut new_counts = counts.clone();
            // A new cluster has no writes to catch up on, so it serves without a late founder.
            let is_unused = self
                .state()
                .is_some_and(|state| state.buckets.counts().is_empty());
            // A node that has lost its disk may have had vnodes of which it only learns now.
            new_counts.retain(|n| {
                (is_unused || !before.is_empty()) && !before.contains(n) && self.has_kept_its_disk()
            });
            mutant!(NewBucketCatchesUp => new_counts.clear());
            self.emit(Effect::Submit(Input::Topology {
                ring,
                counts,
                new_counts,
            }));
        }
    }

    /// Tells the vnode manager how fast it may receive data, if that has changed.
    pub(super) fn publish_transfer_limit(&mut self) {
        let transfers = self.state().map(|state| state.plan.transfers());
        let limit = transfers.unwrap_or_default().bytes_per_second;
        if std::mem::replace(&mut self.ring.transfer_limit, limit) != limit {
            self.emit(Effect::Submit(Input::TransferLimit(limit)));
        }
    }

    /// Publishes the roles to gossip and the readiness check.
    pub(super) fn publish_roles(&mut self, now: Time) {
        let Some(ring) = self.exchange.state().and_then(|state| state.ring.as_ref()) else {
            return;
        };
        let roles = ring.roles();
        let here = self.here.node;
        self.serving.own.standing = match roles.role(here) {
            None => Standing::Guest,
            Some(_) if roles.is_removed(here) => Standing::Removed,
            Some(role) if role.may_own() || ring.participants().contains(&here) => Standing::Member,
            Some(_) => Standing::Left,
        };
        let members = self.gossip.members().iter().map(|member| member.id);
        let guests = members.filter(|id| roles.role(*id).is_none()).collect();
        self.gossip.set_guests(now.since_start(), guests);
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

/// The time between two checks of a change that is under way.
const FOLLOW_EVERY: Duration = Duration::from_millis(100);
/// The same while it waits for operations. They end within milliseconds, and those of other shards
/// do not wake the driver.
const FOLLOW_SOON: Duration = Duration::from_millis(5);
