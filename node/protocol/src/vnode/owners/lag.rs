//! The replication lag between two owners.

/// How far two owners are apart, in events of all vnodes that both own, as far as this node knows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lag {
    /// Events that the peer has and this node lacks.
    pub missing_here: u64,
    /// Events that this node has and the peer lacks.
    pub missing_there: u64,
    /// The events in `missing_there` that are too old to be merely in transit.
    pub overdue_there: u64,
}

impl Lag {
    pub(crate) fn add(&mut self, other: Self) {
        self.missing_here += other.missing_here;
        self.missing_there += other.missing_there;
        self.overdue_there += other.overdue_there;
    }
}
