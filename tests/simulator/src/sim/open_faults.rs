//! The faults of the product that are known and not fixed yet. Each one switches off the checks that
//! it would fail, in the situations that it needs. A fix removes its line here.

use super::features::Feature;
use super::plan::Plan;

/// A fault that is not fixed yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OpenFault {
    /// Records of operations and tombstones age by the wall clocks. If most of those are wrong by
    /// more than the retry window, a retry can count twice, and a tombstone stays too long.
    AgedByWallClocks,
}

impl OpenFault {
    /// Returns whether it may show in a run.
    pub(crate) fn may_show(self, plan: &Plan) -> bool {
        match self {
            Self::AgedByWallClocks => {
                let has_short_window = plan.has(Feature::ShortRetryWindow);
                plan.has(Feature::WrongClocks) || (has_short_window && plan.has_wrong_clocks())
            }
        }
    }
}
