//! A node's progress towards the newest layout, and the node's next action.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::change::state::RingState;
use crate::id::NodeId;
use crate::layout::LayoutId;
use crate::mutants::{self, Mutant};

/// How far a node is with a layout. Each stage includes the ones before it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum Stage {
    /// The node sends each write to the owners of every live layout.
    Writing,
    /// The node's new vnodes have copied the other owners' data.
    Filled,
    /// The node reads by the new layout alone, and the new owners durably hold the data of the
    /// node's old vnodes.
    #[default]
    Reading,
}

/// The progress that a node announces for the newest layout it follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Mark {
    /// The layout.
    pub layout: LayoutId,
    /// How far the node is.
    pub stage: Stage,
}

/// A node's mark and private progress. Both are stored before the mark is announced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The announced progress. `None` for a node that has just joined, or has lost its disk.
    pub mark: Option<Mark>,
    /// The layout by which the node reads and coordinates, if any is known.
    pub reads: Option<LayoutId>,
}

/// The state of a node's own operations and vnodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// Every operation in flight was begun with the ring as it is now.
    pub are_operations_current: bool,
    /// Whether the vnodes have completed the current [`Phase`].
    pub is_phase_done: bool,
}

/// The work that a ring change requires of a node's vnodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// Nothing.
    #[default]
    Idle,
    /// New vnodes contact every other owner, and pull the missing events.
    Fill(LayoutId),
    /// Departing vnodes wait until the new owners hold their data durably.
    Leave(LayoutId),
}

/// A node's next action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Nothing changes at present.
    Rest,
    /// Wait for a condition.
    Wait(Waiting),
    /// Store this progress, and then announce the mark.
    Advance(Progress),
    /// All nodes read by this layout: the older ones are forgotten.
    Forget(LayoutId),
}

/// The condition that a node waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Waiting {
    /// Operations that began with an earlier ring must end.
    Operations,
    /// For these nodes to come to a stage.
    Nodes {
        /// The nodes.
        nodes: BTreeSet<NodeId>,
        /// The stage.
        stage: Stage,
    },
    /// The new vnodes must copy the other owners' data.
    Filling,
    /// The new owners must durably hold the data of the departing vnodes.
    Leaving,
}

impl Progress {
    /// Returns the progress of a node that has followed this layout to the end.
    pub fn done(layout: LayoutId) -> Self {
        Self {
            mark: Some(Mark {
                layout,
                stage: Stage::Reading,
            }),
            reads: Some(layout),
        }
    }
}

impl RingState {
    /// Returns the layout by which a node reads. It is never an older one than the oldest live one.
    /// A node that does not know one waits until there is only one.
    pub fn reads(&self, own: &Progress) -> Option<LayoutId> {
        let oldest = self.oldest().id();
        let known = own.reads.map(|reads| reads.max(oldest));
        known.or_else(|| self.is_single().then_some(oldest))
    }

    /// Returns the current work of a node's vnodes. Vnodes depart only when no operation from an
    /// earlier ring is in flight.
    pub fn phase(
        &self,
        own: &Progress,
        are_operations_current: bool,
        mark_of: impl Fn(NodeId) -> Option<Mark>,
    ) -> Phase {
        let newest = self.newest().id();
        match own.mark.filter(|mark| mark.layout == newest) {
            Some(Mark {
                stage: Stage::Writing,
                ..
            }) if self.lagging(Stage::Writing, mark_of).is_empty()
                || mutants::is_active(Mutant::HeardTooEarly) =>
            {
                Phase::Fill(newest)
            }
            Some(Mark {
                stage: Stage::Filled,
                ..
            }) if own.reads == Some(newest) && are_operations_current => Phase::Leave(newest),
            _ => Phase::Idle,
        }
    }

    /// Returns a node's next action. `mark_of` returns the announced progress of each node.
    pub fn next(
        &self,
        own: &Progress,
        facts: Facts,
        mark_of: impl Fn(NodeId) -> Option<Mark>,
    ) -> Next {
        let newest = self.newest().id();
        let at = |stage| Progress {
            mark: Some(Mark {
                layout: newest,
                stage,
            }),
            ..*own
        };
        let wait_for = |stage| {
            let nodes = self.lagging(stage, &mark_of);
            (!nodes.is_empty()).then_some(Next::Wait(Waiting::Nodes { nodes, stage }))
        };
        let Some(mark) = own.mark.filter(|mark| mark.layout == newest) else {
            return if facts.are_operations_current {
                Next::Advance(at(Stage::Writing))
            } else {
                Next::Wait(Waiting::Operations)
            };
        };
        match mark.stage {
            Stage::Writing => {
                let is_early = mutants::is_active(Mutant::HeardTooEarly);
                if let Some(waiting) = wait_for(Stage::Writing).filter(|_| !is_early) {
                    waiting
                } else if facts.is_phase_done || mutants::is_active(Mutant::ReadsMovedUnfilled) {
                    Next::Advance(at(Stage::Filled))
                } else {
                    Next::Wait(Waiting::Filling)
                }
            }
            Stage::Filled => {
                if let Some(waiting) = wait_for(Stage::Filled) {
                    waiting
                } else if own.reads != Some(newest) {
                    Next::Advance(Progress {
                        reads: Some(newest),
                        ..*own
                    })
                } else if !facts.are_operations_current {
                    Next::Wait(Waiting::Operations)
                } else if facts.is_phase_done {
                    Next::Advance(at(Stage::Reading))
                } else {
                    Next::Wait(Waiting::Leaving)
                }
            }
            Stage::Reading if self.is_single() => Next::Rest,
            Stage::Reading => {
                let last = if mutants::is_active(Mutant::ForgottenWhileRead) {
                    Stage::Filled
                } else {
                    Stage::Reading
                };
                wait_for(last).unwrap_or(Next::Forget(newest))
            }
        }
    }

    /// Returns whether all nodes have followed the only live layout to the end, as far as this node
    /// has heard.
    pub fn is_at_rest(&self, mark_of: impl Fn(NodeId) -> Option<Mark>) -> bool {
        self.is_single() && self.lagging(Stage::Reading, mark_of).is_empty()
    }

    /// Returns the participants that have not come to a stage of the newest layout.
    pub fn lagging(
        &self,
        stage: Stage,
        mark_of: impl Fn(NodeId) -> Option<Mark>,
    ) -> BTreeSet<NodeId> {
        let newest = self.newest().id();
        let has_come = |node: &NodeId| {
            mark_of(*node).is_some_and(|mark| mark.layout == newest && mark.stage >= stage)
        };
        let participants = self.participants().into_iter();
        participants.filter(|node| !has_come(node)).collect()
    }
}
