//! The faults of the product that are known and not fixed yet. Each one switches off the checks
//! that it would fail, in the situations that it needs. A fix removes its line here.

use super::features::Feature;
use super::plan::Plan;
use super::simulation::Simulation;

/// A fault that is not fixed yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OpenFault {
    /// Records of operations and tombstones age by the wall clocks. If most of those are wrong by
    /// more than the retry window, a retry can count twice, and a tombstone stays too long.
    AgedByWallClocks,
    /// Strong keys wait while a step of a ring change replaces half of their owners.
    VotesWaitForTransfers,
    /// The sweep removes an expired version without an event. A delete there does not find it, and
    /// owners whose clocks are minutes behind still show it.
    SweepLeavesNoEvent,
}

impl OpenFault {
    /// Returns whether it may show at some time of a run.
    pub(crate) fn is_possible(self, plan: &Plan) -> bool {
        match self {
            Self::AgedByWallClocks => {
                let has_short_window = plan.has(Feature::ShortRetryWindow);
                plan.has(Feature::WrongClocks) || (has_short_window && plan.has_wrong_clocks())
            }
            Self::SweepLeavesNoEvent => plan.has_wrong_clocks(),
            Self::VotesWaitForTransfers => true,
        }
    }

    /// Returns whether it may show now.
    pub(crate) fn may_show(self, run: &Simulation) -> bool {
        match self {
            Self::VotesWaitForTransfers => run.rings.iter().any(|it| it.ring.layouts().count() > 1),
            _ => self.is_possible(&run.plan),
        }
    }
}
