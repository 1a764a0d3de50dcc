//! Takes this node through the changes of the ring: which layouts it uses, how far it says that it
//! is, and when it makes the next layout.
//!
//! ```text
//!   RingState (agreed), marks of all nodes (gossip)
//!        │
//!        v                    ┌─> Use(ring)        the coordinator and the replica
//!   RingFollower ─ effects ───┼─> Work(phase)      the replica, which reports when it is done
//!        ^                    ├─> Store(progress)  the disk; then gossip tells the mark
//!        │                    └─> Forget, Add      the agreed state
//!   operations in flight, work done, what is stored
//! ```
//!
//! The rules are in [`ring::change`]. Here is their order in time: nothing is told before it is on
//! the disk, and operations follow a ring before the node says so.

use ring::change::{Facts, Mark, Next, Phase, Progress, Waiting};
use ring::{ClusterId, LayoutId, NodeId, Ring, RingState};

/// Takes a node through the changes of the ring. Drain [`RingFollower::poll`] after anything in its
/// [`RingView`] may have changed.
#[derive(Debug)]
pub struct RingFollower {
    node: NodeId,
    progress: Progress,
    /// What is being written to the disk.
    storing: Option<Progress>,
    used: Option<Used>,
    phase: Phase,
    is_phase_done: bool,
    waiting: Option<Waiting>,
}

/// What the follower looks at.
#[expect(missing_debug_implementations, reason = "it borrows functions")]
#[derive(Clone, Copy)]
pub struct RingView<'a> {
    /// The cluster.
    pub cluster: ClusterId,
    /// The agreed state.
    pub state: &'a RingState,
    /// Returns how far a node says that it is.
    pub mark_of: &'a dyn Fn(NodeId) -> Option<Mark>,
    /// Every operation in flight was begun with the ring that [`RingEffect::Use`] brought last.
    pub are_operations_current: bool,
}

/// What the control machine must do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RingEffect {
    /// Use this ring from now on.
    Use {
        /// The ring.
        ring: Box<Ring>,
        /// Whether this node may coordinate. Not while it does not know by which layout to read.
        coordinates: bool,
    },
    /// Hand this to the replica. When it is done, call [`RingFollower::handle_done`].
    Work(Phase),
    /// Write this to the disk, and call [`RingFollower::handle_stored`].
    Store(Progress),
    /// Forget the layouts before this one.
    Forget(LayoutId),
}

/// What identifies the ring that was used last.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Used {
    layouts: Vec<LayoutId>,
    reads: Option<LayoutId>,
    removed: Vec<NodeId>,
}

impl RingFollower {
    /// Begins with the progress that was on the disk.
    pub fn new(node: NodeId, progress: Progress) -> Self {
        Self {
            node,
            progress,
            storing: None,
            used: None,
            phase: Phase::Idle,
            is_phase_done: false,
            waiting: None,
        }
    }

    /// Returns how far this node is. It is on the disk.
    pub fn progress(&self) -> Progress {
        self.progress
    }

    /// Returns what has to be written to the disk with the agreed state.
    pub fn to_store(&self) -> Progress {
        self.storing.unwrap_or(self.progress)
    }

    /// Returns whether something waits for the disk.
    pub fn is_storing(&self) -> bool {
        self.storing.is_some()
    }

    /// Returns whether this node has followed every layout to the end. A node that is restored from
    /// an old copy has not, although the other nodes are at rest.
    pub fn is_at_rest(&self) -> bool {
        self.storing.is_none() && self.waiting.is_none()
    }

    /// Returns what this node waits for.
    pub fn waiting(&self) -> Option<&Waiting> {
        self.waiting.as_ref()
    }

    /// Handles that what [`RingFollower::to_store`] has returned is on the disk.
    pub fn handle_stored(&mut self) {
        if let Some(progress) = self.storing.take() {
            self.progress = progress;
        }
    }

    /// Handles the replica's answer that it has done the work of a phase.
    pub fn handle_done(&mut self, phase: Phase) {
        self.is_phase_done |= phase == self.phase;
    }

    /// Returns what the control machine must do next.
    pub fn poll(&mut self, view: RingView<'_>) -> Option<RingEffect> {
        if let Some(effect) = self.poll_ring(view) {
            return Some(effect);
        }
        if self.storing.is_some() {
            return None;
        }
        let RingView { state, mark_of, .. } = view;
        if self.progress.mark.is_none() && self.is_uninvolved(view) {
            return Some(self.store(Progress::done(state.newest().id())));
        }
        let phase = state.phase(&self.progress, view.are_operations_current, mark_of);
        if phase != self.phase {
            self.phase = phase;
            self.is_phase_done = false;
            return Some(RingEffect::Work(phase));
        }
        let facts = Facts {
            are_operations_current: view.are_operations_current,
            is_phase_done: self.is_phase_done,
        };
        self.waiting = None;
        match state.next(&self.progress, facts, mark_of) {
            Next::Rest => None,
            Next::Wait(waiting) => {
                self.waiting = Some(waiting);
                None
            }
            Next::Advance(progress) => Some(self.store(progress)),
            Next::Forget(layout) => Some(RingEffect::Forget(layout)),
        }
    }

    /// Returns whether it is this node that makes the next layout now: of the owners that are up it
    /// has the least id.
    pub fn makes_next_layout(&self, view: RingView<'_>, is_up: impl Fn(NodeId) -> bool) -> bool {
        let RingView { state, mark_of, .. } = view;
        if !state.wants_change() || !(state.is_at_rest(mark_of) || state.is_urgent()) {
            return false;
        }
        let mut makers = state.participants();
        let mut owners = state.layouts().flat_map(|layout| layout.owning_nodes());
        if owners.all(|node| state.roles().is_removed(node)) {
            // All owners were lost and removed, so one of their successors has to begin.
            let successors = state.roles().iter().filter(|(_, role)| role.may_own());
            makers.extend(successors.map(|(node, _)| node));
        }
        makers.iter().find(|node| is_up(**node)) == Some(&self.node)
    }

    /// Returns the ring to use if it is another one than before.
    fn poll_ring(&mut self, view: RingView<'_>) -> Option<RingEffect> {
        let RingView { cluster, state, .. } = view;
        let reads = state.reads(&self.progress);
        let roles = state.roles().iter().map(|(node, _)| node);
        let used = Used {
            layouts: state.layouts().map(|layout| layout.id()).collect(),
            reads,
            removed: roles
                .filter(|node| state.roles().is_removed(*node))
                .collect(),
        };
        if self.used.as_ref() == Some(&used) {
            return None;
        }
        self.used = Some(used);
        let ring = state.ring(cluster, reads.unwrap_or_else(|| state.oldest().id()));
        Some(RingEffect::Use {
            ring: Box::new(ring),
            coordinates: reads.is_some(),
        })
    }

    /// Returns whether a node without a mark has nothing to go through: there is one layout, and no
    /// other node follows a later one.
    fn is_uninvolved(&self, view: RingView<'_>) -> bool {
        let newest = view.state.newest().id();
        let marks = view.state.participants().into_iter();
        let mut marks = marks.filter_map(view.mark_of);
        view.state.is_single() && marks.all(|mark| mark.layout <= newest)
    }

    fn store(&mut self, progress: Progress) -> RingEffect {
        self.storing = Some(progress);
        RingEffect::Store(progress)
    }
}
