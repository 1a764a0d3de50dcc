//! How far two owners are apart.

/// How far two owners are apart, in events of all vnodes that both own, as far as this node knows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lag {
    /// Events that the peer has and this node lacks.
    pub missing_here: u64,
    /// Events that this node has and the peer lacks.
    pub missing_there: u64,
    /// Those among them that this node has had for so long that they are not merely on their way.
    pub overdue_there: u64,
}

impl Lag {
    pub(crate) fn add(&mut self, other: Self) {
        self.missing_here += other.missing_here;
        self.missing_there += other.missing_there;
        self.overdue_there += other.overdue_there;
    }
}
