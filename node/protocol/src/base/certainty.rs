//! Whether a node knows the time well enough to judge and set times to live.

use crdt::Row;

/// How far a node can rely on its corrected wall clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Certainty {
    /// It has the time that other nodes agree on, or there are no others.
    #[default]
    Agreed,
    /// It has reached no other node since its start.
    Alone,
    /// It has not compared its clock yet, or nothing decides which one is right.
    Unknown,
}

impl Certainty {
    /// Is it enough for an operation? One that other nodes take part in can wait for their clocks.
    #[must_use]
    pub fn suffices(self, involves_others: bool) -> bool {
        match self {
            Self::Agreed => true,
            Self::Alone => !involves_others,
            Self::Unknown => false,
        }
    }
}

/// Does it depend on the time which versions of a row readers see?
pub(crate) fn depends_on_time(row: &Row) -> bool {
    row.expiries_ms()
        .any(|at_ms| at_ms != 0 && at_ms != u64::MAX)
}
