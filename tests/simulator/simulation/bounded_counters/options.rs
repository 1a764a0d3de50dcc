//! The faults of a schedule, and the counts of what happened in it.

/// The faults of a schedule, in addition to those of the network.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CounterFaults {
    pub(crate) restarts: bool,
    pub(crate) losses: bool,
    /// Whether time sometimes jumps so far that operations expire, and their records too.
    pub(crate) time_jumps: bool,
    /// The cap on the event log. A small one leaves every owner behind that does not answer.
    pub(crate) event_log_bytes: u64,
}

/// How often each kind of event happened.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct CounterCoverage {
    pub(crate) added: u64,
    pub(crate) spent: u64,
    pub(crate) refused: u64,
    pub(crate) out_of_reach: u64,
    pub(crate) not_synced: u64,
    pub(crate) duplicates: u64,
    pub(crate) given: u64,
    pub(crate) cancelled: u64,
    pub(crate) cuts: u64,
    pub(crate) cut_logs: u64,
    pub(crate) restarts: u64,
    pub(crate) lost: u64,
    pub(crate) restored: u64,
    pub(crate) crashed: u64,
    pub(crate) expired: u64,
}

impl CounterCoverage {
    pub(crate) fn add(&mut self, other: &Self) {
        self.added += other.added;
        self.spent += other.spent;
        self.refused += other.refused;
        self.out_of_reach += other.out_of_reach;
        self.not_synced += other.not_synced;
        self.duplicates += other.duplicates;
        self.given += other.given;
        self.cancelled += other.cancelled;
        self.cuts += other.cuts;
        self.cut_logs += other.cut_logs;
        self.restarts += other.restarts;
        self.lost += other.lost;
        self.restored += other.restored;
        self.crashed += other.crashed;
        self.expired += other.expired;
    }
}
