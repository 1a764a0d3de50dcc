//! Counts how often a run took each path. A run that never lost a message has not tested message
//! loss.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use protocol::messages::{Cursor, Page};

/// The number of times that each path was taken.
#[derive(Debug, Clone, Default)]
pub struct Coverage(BTreeMap<&'static str, u64>);

impl Coverage {
    /// Adds one to a count.
    pub(crate) fn count(&mut self, what: &'static str) {
        self.add(what, 1);
    }

    /// Adds to a count.
    pub(crate) fn add(&mut self, what: &'static str, times: u64) {
        *self.0.entry(what).or_default() += times;
    }

    /// Adds the counts of another run.
    pub fn join(&mut self, other: &Self) {
        for (&what, &times) in &other.0 {
            self.add(what, times);
        }
    }

    /// Returns the count of a path.
    #[must_use]
    pub fn of(&self, what: &str) -> u64 {
        self.0.get(what).copied().unwrap_or(0)
    }

    /// Checks that every path was taken at least once.
    ///
    /// # Panics
    /// If one was not.
    pub fn assert_has(&self, paths: &[&str]) {
        let is_missing = |path: &&&str| self.of(path) == 0;
        let missing: Vec<_> = paths.iter().filter(is_missing).collect();
        assert!(
            missing.is_empty(),
            "no run took these paths: {missing:?}\n{self}"
        );
    }
}

/// Recognises full syncs that went on after a restart of their receiver.
#[derive(Debug, Default)]
pub(crate) struct FullSyncs {
    /// The incarnations that have asked for a first page.
    begun: BTreeSet<u64>,
}

impl FullSyncs {
    /// Counts what a page shows.
    pub(crate) fn observe(&mut self, page: &Page, coverage: &mut Coverage) {
        if page.from == Cursor::Rows {
            self.begun.insert(page.incarnation);
        } else if self.begun.insert(page.incarnation) {
            coverage.count("a full sync went on after a restart");
        }
        if page.next.is_none() {
            coverage.count("a full sync was finished");
        }
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (what, times) in &self.0 {
            writeln!(f, "  {times:>9}  {what}")?;
        }
        Ok(())
    }
}

/// The paths that every large range of seeds must take at least once.
pub const SOMETIMES: &[&str] = &[
    "a batch was lost in a crash",
    "a replica answered while catching up",
    "a collection was removed by a clear",
    "a large value was fetched separately",
    "a large value was left out of an answer",
    "a write was applied below its quorum",
    "the outcome of a write was unknown",
    "a counter was reset",
    "a disk was restored from a backup",
    "a disk was wiped",
    "a dotlog entry was trimmed",
    "a dotlog entry was trimmed unread",
    "a full sync was finished",
    "a full sync went on after a restart",
    "a hint was dropped",
    "a hint was kept",
    "a link was cut",
    "a lost version was restored",
    "a machine crashed",
    "a message was delivered twice",
    "a message was lost",
    "a monotonic read was checked",
    "a monotonic read was not confirmed",
    "a node was paused",
    "a peer was reported as far behind",
    "a process crashed",
    "a pull transferred rows",
    "a quorum read was checked",
    "a read started a repair",
    "a read showed siblings",
    "a reset counter share was removed",
    "a vnode recognised a retry",
    "a row was damaged",
    "a row was lost silently",
    "a session read was checked",
    "a session read timed out",
    "a stand-in coordinated a write",
    "a stand-in acknowledged a write",
    "a store failed",
    "a vnode could not be read",
    "a vnode restarted after damage",
    "a vnode went into quarantine",
    "a wall clock jumped",
    "an acknowledged write was lost as its level allows",
    "a duplicate increment was cancelled",
    "an expired request was refused",
];
