//! Checks the rows of an owner that hold versions.
//!
//! *Exactly once*: a version is shown if it has not expired and nothing covers it or one of its
//! aliases. *Nothing is lost*: if only another alias is covered, this one may still be shown,
//! provided that it alone replaced versions of other clients. And a row is not empty if it received
//! a write that no removal has seen, neither directly nor under an alias.

use std::collections::{BTreeMap, BTreeSet};

use super::operation::RetriedOperation;
use super::oracle::{RecordedEvent, RetryOracle};
use super::vnode_on_disk::VnodeOnDisk;
use crdt::dots::DotSet;
use crdt::kinds::{Leaf, value};
use crdt::{Dot, OpId};
use protocol::event::Effect;
use protocol::keys::RowKey;

/// The events of one row that an owner has seen.
struct RowEvents<'a> {
    row: &'a RowKey,
    events: BTreeMap<Dot, &'a RecordedEvent>,
    now_ms: u64,
}

impl RetryOracle {
    pub(super) fn check_rows(
        &self,
        owner: &VnodeOnDisk,
        operations: &[RetriedOperation],
        now_ms: u64,
    ) -> Result<(), String> {
        let clock = owner.vnode.clock();
        let rows: BTreeSet<&RowKey> = self.0.values().map(|recorded| &recorded.row).collect();
        for row in rows.into_iter().filter(|row| row.leaf() != Leaf::Share) {
            let seen = self.0.iter();
            let seen = seen.filter(|(dot, recorded)| recorded.row == *row && clock.contains(**dot));
            let events = seen.map(|(&dot, recorded)| (dot, recorded)).collect();
            let seen = RowEvents {
                row,
                events,
                now_ms,
            };
            let node = owner.node;
            let checked = seen.check(owner, operations);
            checked.map_err(|what| {
                let events = seen.events.iter();
                let events: Vec<String> = events
                    .map(|(dot, recorded)| format!("{dot} {recorded}"))
                    .collect();
                format!("owner {node}, {row}: {what}:\n{}", events.join("\n"))
            })?;
        }
        Ok(())
    }
}

impl RowEvents<'_> {
    fn check(&self, owner: &VnodeOnDisk, operations: &[RetriedOperation]) -> Result<(), String> {
        let shown = owner.row(self.row);
        let dots: BTreeSet<Dot> = shown.versions().keys().copied().collect();
        for &dot in self.events.keys() {
            let expectation = self.expectation(dot);
            let is_wrong = match expectation {
                Expectation::Shown => !dots.contains(&dot),
                Expectation::Hidden => dots.contains(&dot),
                Expectation::Either => false,
            };
            if is_wrong {
                return Err(format!("shows {dots:?}, but {dot} must be {expectation:?}"));
            }
        }
        if let Some(dot) = dots.iter().find(|dot| !self.events.contains_key(dot)) {
            return Err(format!("shows {dot}, which no operation wrote"));
        }
        if let Some(lost) = self.unremoved().filter(|_| dots.is_empty()) {
            return Err(format!("shows nothing, but no removal has seen {lost}"));
        }
        if self.row.leaf() == Leaf::Register
            && let Some(latest) = value::latest(&shown)
        {
            return self.check_assigned(latest.dot, operations);
        }
        Ok(())
    }

    /// Returns whether a version must be shown.
    fn expectation(&self, dot: Dot) -> Expectation {
        let Some(recorded) = self.events.get(&dot) else {
            return Expectation::Hidden;
        };
        if self.is_covered(dot) || !self.is_unexpired(recorded) {
            return Expectation::Hidden;
        }
        let covered: Vec<&&RecordedEvent> = self
            .tries(recorded)
            .filter(|(alias, _)| self.is_covered(**alias))
            .map(|(_, alias)| alias)
            .collect();
        let mut alone = recorded.unseen.clone();
        for alias in &covered {
            alone = alone.difference(&alias.unseen);
        }
        match (covered.is_empty(), alone.is_empty()) {
            (true, _) => Expectation::Shown,
            (false, true) => Expectation::Hidden,
            (false, false) => Expectation::Either,
        }
    }

    /// Returns whether the event wrote a version that has not expired.
    fn is_unexpired(&self, recorded: &RecordedEvent) -> bool {
        let is_unexpired = |end: Option<u64>| end.is_none_or(|end| end > self.now_ms);
        recorded.version.is_some_and(is_unexpired)
    }

    fn is_covered(&self, dot: Dot) -> bool {
        self.events
            .values()
            .any(|recorded| recorded.covers.contains(dot))
    }

    /// Returns the events of an operation in this row, one for each coordinator that applied it.
    fn tries(&self, of: &RecordedEvent) -> impl Iterator<Item = (&Dot, &&RecordedEvent)> {
        let operation = of.operation;
        let events = self.events.iter();
        events.filter(move |(_, recorded)| operation.is_some() && recorded.operation == operation)
    }

    /// Returns an operation that wrote to the row and that no removal has seen. Returns `None` if
    /// any version of the row has an expiry.
    fn unremoved(&self) -> Option<OpId> {
        if self
            .events
            .values()
            .any(|recorded| matches!(recorded.version, Some(Some(_))))
        {
            return None;
        }
        let removals = self.events.values();
        let removals = removals.filter(|recorded| recorded.effect == Some(Effect::Removal));
        let mut seen = DotSet::default();
        let mut over: Vec<DotSet> = removals
            .map(|recorded| recorded.covers.dots().clone())
            .collect();
        while let Some(over_these) = over.pop() {
            for (&dot, recorded) in &self.events {
                if over_these.contains(dot) && !seen.contains(dot) {
                    seen.insert(dot);
                    over.push(recorded.covers.dots().clone());
                    // Every copy covers what the client of the operation had seen.
                    let copies = self.tries(recorded);
                    over.extend(
                        copies.map(|(_, copy)| copy.covers.dots().difference(&copy.unseen)),
                    );
                }
            }
        }
        let mut written = self.events.values();
        let written = written.find(|recorded| {
            let is_written = recorded.effect == Some(Effect::Carried);
            is_written && self.tries(recorded).all(|(dot, _)| !seen.contains(*dot))
        });
        written.and_then(|recorded| recorded.operation)
    }

    /// Checks that the current value of a register has not been replaced by a later assignment
    /// whose client had seen it. Ignored are assignments that have expired or were themselves
    /// removed or replaced, and operations of which a retry did not state its age. Values with an
    /// expiry are not checked, because they cover more.
    fn check_assigned(&self, latest: Dot, operations: &[RetriedOperation]) -> Result<(), String> {
        let has_no_expiry = |recorded: &&&RecordedEvent| recorded.version == Some(None);
        let Some(recorded) = self.events.get(&latest).filter(has_no_expiry) else {
            return Ok(());
        };
        let mut own = operations
            .iter()
            .filter(|operation| recorded.operation == Some(operation.id()));
        if !own.any(|operation| operation.states_age) {
            return Ok(());
        }
        let is_over = |other: &RecordedEvent| {
            let is_other = self.is_unexpired(other) && other.operation != recorded.operation;
            is_other
                && self
                    .tries(recorded)
                    .any(|(dot, _)| other.covers.contains(*dot))
        };
        let is_gone_by_others = |other: &RecordedEvent| {
            let mut others = self
                .events
                .values()
                .filter(|by| by.operation != recorded.operation);
            others.any(|by| self.tries(other).any(|(dot, _)| by.covers.contains(*dot)))
        };
        let mut others = self.events.values();
        match others.find(|other| is_over(other) && !is_gone_by_others(other)) {
            Some(over) => Err(format!("shows {latest}, which was replaced by {over}")),
            None => Ok(()),
        }
    }
}

/// Whether a version must be shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Expectation {
    Shown,
    Hidden,
    /// Another alias is covered, but this one alone replaced versions of other clients.
    Either,
}
