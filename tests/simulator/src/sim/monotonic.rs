//! Monotonic reads. In runs that have them, three of four reads are monotonic. Their results are
//! recorded, because no later one may return an older state.

use std::collections::BTreeSet;

use super::clients::Attempt;
use super::features::Feature;
use super::ledger::TestKey;
use super::queue::Instant;
use super::simulation::Simulation;
use crate::invariants::monotonic_reads;
use crdt::Dot;
use protocol::coordinator::ReadDone;
use protocol::keys::KeyPrefix;
use protocol::messages::{RowsRead, Selection};
use wire::Durability;

/// The result of a monotonic read of a key.
#[derive(Debug)]
pub(crate) struct MonotonicResult {
    /// When the read was answered.
    pub(crate) at: Instant,
    /// The region in which the read was confirmed; `None` if it was confirmed in every region.
    pub(crate) region: Option<usize>,
    /// How many promises had been revoked when the read began. If that number has grown, a node may
    /// have lost data that this read relied on.
    pub(crate) revoked: u64,
    /// The versions that the read showed.
    pub(crate) versions: BTreeSet<Dot>,
    /// The versions that earlier reads showed and this read no longer shows.
    pub(crate) gone: BTreeSet<Dot>,
}

/// A read that a node must answer from durable data. The answer is a promise to keep everything
/// that the node has seen of the key.
#[derive(Debug, Clone)]
pub(crate) struct DurableRead {
    pub(crate) prefix: KeyPrefix,
    pub(crate) durability: Durability,
}

impl DurableRead {
    pub(crate) fn of(
        selection: &Selection,
        durability: Durability,
        subjects: &[TestKey],
    ) -> Option<Self> {
        // The API selects the rows of a key's kind, which are all the rows that the key has.
        let first = match selection {
            Selection::Key(prefix) => prefix.as_bytes(),
            Selection::Row(row) => row.as_bytes(),
            Selection::Range(range) => &range.from,
            _ => return None,
        };
        let mut prefixes = subjects.iter().map(|subject| &subject.prefix);
        let prefix = prefixes
            .find(|prefix| first.starts_with(prefix.as_bytes()))?
            .clone();
        Some(Self { prefix, durability })
    }
}

impl Simulation {
    /// Returns whether an operation is a monotonic read.
    pub(crate) fn is_monotonic(&self, is_read: bool, sequence: u64) -> bool {
        self.plan.has(Feature::MonotonicReads) && is_read && !sequence.is_multiple_of(4)
    }

    /// Records the promise of a node that has answered a durable read.
    pub(crate) fn promise_rows(&mut self, node: usize, read: &DurableRead, rows: &RowsRead) {
        let entries = self.ledger.entries_of(&read.prefix);
        let seen = entries.map(|entry| entry.event.dot);
        let seen: Vec<Dot> = seen.filter(|&dot| rows.clock.contains(dot)).collect();
        let now = self.queue.now();
        for dot in seen {
            self.ledger.promise(dot, node, read.durability, now);
        }
    }

    /// Records the same promise for a read by the node's own coordinator.
    pub(crate) fn promise_own_rows(&mut self, node: usize, ticket: u64, rows: &RowsRead) {
        let operation = self.attempts.get(&ticket).map(|attempt| attempt.operation);
        let operation = operation.map(|operation| &self.ledger.operations[operation]);
        let Some(asked) = operation.filter(|operation| operation.is_monotonic) else {
            return;
        };
        let read = DurableRead {
            prefix: self.ledger.subjects[asked.subject].prefix.clone(),
            durability: asked.durability,
        };
        self.promise_rows(node, &read, rows);
    }

    /// Records the result of a monotonic read.
    pub(crate) fn record_monotonic_read(
        &mut self,
        attempt: &Attempt,
        subject: usize,
        done: &ReadDone,
    ) {
        let versions = done.rows.values().flat_map(|row| row.versions().keys());
        let versions: BTreeSet<Dot> = versions.copied().collect();
        let mut gone = BTreeSet::new();
        let region = self.region_of_attempt(attempt);
        for earlier in monotonic_reads::earlier_reads(&self.ledger, subject, region, attempt.began)
        {
            self.coverage.count("a monotonic read was checked");
            gone.extend(earlier.versions.difference(&versions));
            gone.extend(earlier.gone.difference(&versions));
        }
        let shown = MonotonicResult {
            at: self.queue.now(),
            region,
            revoked: attempt.revoked,
            versions,
            gone,
        };
        self.ledger.show(subject, shown);
    }
}
