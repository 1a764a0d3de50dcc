//! The faults of the product that are known and not fixed yet. Each one switches off the checks
//! that it would fail, in the situations that it needs. A fix removes its line here.

use super::plan::Plan;

/// A fault that is not fixed yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OpenFault {
    /// The sweep removes an expired version without an event. A delete there does not find it, and
    /// owners whose clocks are minutes behind still show it.
    SweepLeavesNoEvent,
}

impl OpenFault {
    /// Returns whether it may show at some time of a run.
    pub(crate) fn is_possible(self, plan: &Plan) -> bool {
        match self {
            Self::SweepLeavesNoEvent => plan.has_wrong_clocks(),
        }
    }
}
