//! The parameters of a run, and the counts of what happened in it.

/// The parameters of a run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CausalOptions {
    pub(crate) nodes: u64,
    /// The probability that a message is lost.
    pub(crate) loss: f64,
    pub(crate) restarts: bool,
    pub(crate) replaces: bool,
}

/// How often each kind of event happened. A run that never takes a path does not test it.
#[derive(Debug, Default)]
pub(crate) struct CausalCoverage {
    pub(crate) writes: usize,
    pub(crate) pulls: usize,
    pub(crate) trimmed: usize,
    pub(crate) full_syncs: usize,
    pub(crate) pages: usize,
    pub(crate) restarts: usize,
    /// Restarts from copies that are older than two restarts.
    pub(crate) old_restarts: usize,
    pub(crate) clones: usize,
    pub(crate) replacements: usize,
    /// Rows that still have a context at the end of a run.
    pub(crate) contexts_left: usize,
}

impl CausalCoverage {
    pub(crate) fn add(&mut self, other: &Self) {
        self.writes += other.writes;
        self.pulls += other.pulls;
        self.trimmed += other.trimmed;
        self.full_syncs += other.full_syncs;
        self.pages += other.pages;
        self.restarts += other.restarts;
        self.old_restarts += other.old_restarts;
        self.clones += other.clones;
        self.replacements += other.replacements;
        self.contexts_left += other.contexts_left;
    }
}
