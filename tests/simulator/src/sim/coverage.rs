//! Counts how often a run took each path. A run that never lost a message has not tested message
//! loss.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::features::{EXCLUSIONS, Feature, Features};
use protocol::messages::{Cursor, Page};

/// The number of times that each path was taken.
#[derive(Debug, Clone, Default)]
pub struct Coverage {
    paths: BTreeMap<&'static str, u64>,
    /// For each pair of features, the number of runs in which both have taken effect.
    pairs: BTreeMap<(Feature, Feature), u64>,
}

impl Coverage {
    /// Adds one to a count.
    pub(crate) fn count(&mut self, what: &'static str) {
        self.add(what, 1);
    }

    /// Adds to a count.
    pub(crate) fn add(&mut self, what: &'static str, times: u64) {
        *self.paths.entry(what).or_default() += times;
    }

    /// Adds the counts of another run.
    pub fn join(&mut self, other: &Self) {
        for (&what, &times) in &other.paths {
            self.add(what, times);
        }
        for (&pair, &times) in &other.pairs {
            *self.pairs.entry(pair).or_default() += times;
        }
    }

    /// Counts the pairs among the features of one run that have taken effect.
    pub(crate) fn count_pairs(&mut self, drawn: Features) {
        let has_effect =
            |feature: &Feature| feature.evidence().is_none_or(|path| self.of(path) > 0);
        let features: Vec<Feature> = drawn.iter().filter(has_effect).collect();
        for (at, &one) in features.iter().enumerate() {
            for &other in &features[..=at] {
                self.pairs.insert((one, other), 1);
            }
        }
    }

    /// Returns the pairs of features that may run together, and never have.
    pub(crate) fn unmet_pairs(&self) -> Vec<(Feature, Feature)> {
        let earlier = |one| Feature::all().take_while(move |&feature| feature < one);
        let pairs = Feature::all().flat_map(|one| earlier(one).map(move |other| (one, other)));
        pairs
            .filter(|pair| !self.pairs.contains_key(pair) && !is_excluded(*pair))
            .collect()
    }

    /// Returns the given paths that no run has taken.
    #[must_use]
    pub fn unreached<'a>(&self, paths: &[&'a str]) -> Vec<&'a str> {
        let paths = paths.iter().copied();
        paths.filter(|path| self.of(path) == 0).collect()
    }

    /// Returns the table of how often each pair of features has met, in blocks of some columns.
    pub(crate) fn table_of_pairs(&self) -> String {
        let all: Vec<_> = Feature::all().enumerate().collect();
        let mut lines = Vec::new();
        for columns in all.chunks(14) {
            let numbers = columns.iter().map(|(number, _)| format!("{number:>6}"));
            lines.push(format!("\n{:21}{}", "", numbers.collect::<String>()));
            for &(number, one) in &all[columns[0].0..] {
                let cells = columns.iter().take_while(|(_, other)| *other <= one);
                let cells = cells.map(|&(_, other)| match self.pairs.get(&(one, other)) {
                    None if is_excluded((one, other)) => format!("{:>6}", "-"),
                    times => format!("{:>6}", times.unwrap_or(&0)),
                });
                let name = format!("{one:?}");
                lines.push(format!(
                    "{number:>2} {name:18}{}",
                    cells.collect::<String>()
                ));
            }
        }
        lines.join("\n")
    }

    /// Returns the count of a path.
    #[must_use]
    pub fn of(&self, what: &str) -> u64 {
        self.paths.get(what).copied().unwrap_or(0)
    }
}

fn is_excluded((one, other): (Feature, Feature)) -> bool {
    let mut pairs = EXCLUSIONS.iter();
    pairs.any(|&(a, b, _)| (a, b) == (one, other) || (b, a) == (one, other))
}

/// Recognises full syncs that went on after a restart of their receiver.
#[derive(Debug, Default)]
pub(crate) struct FullSyncs {
    /// The incarnations that have asked for a first page.
    begun: BTreeSet<u64>,
}

impl FullSyncs {
    /// Counts the full syncs that this page resumes or finishes.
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
        for (what, times) in &self.paths {
            writeln!(f, "  {times:>9}  {what}")?;
        }
        Ok(())
    }
}

/// The paths that a large range of seeds should take at least once.
pub const SOMETIMES: &[&str] = &[
    "a backup has failed",
    "a backup started again with a scan",
    "a backup was checked",
    "a batch was lost in a crash",
    "a bucket was dropped",
    "a call gave up an attempt at a silent node",
    "a closed port refused a ping",
    "a poll left a silent node",
    "an attempt arrived after its release",
    "a candidate did not match",
    "a change of owners ended",
    "a collection was removed by a clear",
    "a counter was reset",
    "a strong key that expires was read",
    "a strong key was written over long links",
    "a turn was checked",
    "a turn was retried",
    "a default was changed",
    "a disk was restored from a backup",
    "a disk was wiped",
    "a dotlog entry was trimmed",
    "a dotlog entry was trimmed unread",
    "a run was logged",
    "a duplicate increment was cancelled",
    "a full sync was finished",
    "a share was folded",
    "a restarted node had what it had missed",
    "a bucket was full",
    "a write was refused for a full disk",
    "all owners lost power with full disks",
    "a quota was used up",
    "a disk stalled during a drop",
    "the share of a fold was written",
    "a full sync went on after a restart",
    "a hint was dropped",
    "a hint was kept",
    "a key could not be restored",
    "a key of many was checked",
    "a key of many was left to a single read",
    "a key was too large for a watcher",
    "a large value was fetched separately",
    "a large value was left out of an answer",
    "a lease was acquired",
    "a lease was renewed",
    "a link was cut",
    "a link was cut for long",
    "a load had several partition keys",
    "a load was retried",
    "a lost version was restored",
    "a machine crashed",
    "a message was delivered twice",
    "a message was lost",
    "a monotonic read was checked",
    "a monotonic read was not confirmed",
    "a node crashed before it stored the state",
    "a node crashed between storing and replying",
    "a node of another forming was met",
    "a node was drained",
    "a node was paused",
    "a node was removed",
    "a peer was reported as far behind",
    "a process crashed",
    "a pull transferred rows",
    "a run had several pages",
    "a change of the ring was paused",
    "a quorum read was checked",
    "a read showed siblings",
    "a read started a repair",
    "a region was cut off",
    "a region was told to join",
    "a region was told to leave",
    "a removed node was refused",
    "a replica answered while catching up",
    "a request lacked another region",
    "a request succeeded beside a lasting fault",
    "a request was denied",
    "a reset counter share was removed",
    "a restored key did not fit into a message",
    "a restored key was checked",
    "a row was damaged",
    "a row was lost silently",
    "a running node was removed",
    "a session read timed out",
    "a session read was checked",
    "a session was lost",
    "a stand-in acknowledged a write",
    "a stand-in coordinated a write",
    "a store failed",
    "a strong retry learnt the first outcome",
    "a suspicion was refuted",
    "a tombstone was purged",
    "a verdict was compared with requests that fail",
    "a verdict was compared with requests that succeed",
    "a vnode could not be read",
    "a vnode recognised a retry",
    "a vnode restarted after damage",
    "a vnode went into quarantine",
    "a wall clock jumped",
    "a key was read from a page",
    "a replica ended a page early",
    "a wall clock was wrong by hours",
    "a watcher crashed",
    "a watcher got a clear",
    "a watcher got a strong key",
    "a watcher was reset",
    "a wipe has left a gap",
    "a write was applied below its quorum",
    "a write was relayed",
    "an acknowledged write was lost as its level allows",
    "an alias was removed",
    "an archive was used",
    "an event log was cut",
    "an expired request was refused",
    "stock was sold",
    "the condition of a strong write failed",
    "the copy of a watcher was checked",
    "the hit of a find was checked",
    "a hit lacked its field",
    "a hit passed a filter",
    "a range of a partition key had a hit",
    "an ordinary index had a hit within a partition key",
    "the holder of a lease fell silent",
    "the nodes formed a cluster",
    "the outcome of a write was unknown",
    "the state could not be stored",
];
