//! Whether a node knows the time well enough to judge and set times to live.

use crdt::Row;

/// How far a node can rely on its corrected wall clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Certainty {
    /// The node has agreed on the time with its peers, or has no peers.
    #[default]
    Agreed,
    /// The node has not reached any peer since starting.
    Alone,
    /// The node has not compared clocks yet, or cannot tell whose clock is right.
    Unknown,
}

impl Certainty {
    /// Returns true if an operation may rely on the clock. An operation that involves other nodes
    /// anyway can afford to wait for a comparison with their clocks.
    pub fn suffices(self, involves_others: bool) -> bool {
        match self {
            Self::Agreed => true,
            Self::Alone => !involves_others,
            Self::Unknown => false,
        }
    }
}

/// Returns true if the current time affects which versions of `row` are visible.
pub(crate) fn depends_on_time(row: &Row) -> bool {
    row.expiries_ms()
        .any(|at_ms| at_ms != 0 && at_ms != u64::MAX)
}
