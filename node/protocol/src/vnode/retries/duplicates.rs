//! An in-memory index of the operations that were applied more than once.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64;

use crate::base::keys::RowKey;
use crate::vnode::retries::Increment;
use crdt::dots::DotSet;
use crdt::{Applications, Dot, OpId};

/// The operations whose records list several applications.
#[derive(Debug, Clone, Default)]
pub(crate) struct Duplicates {
    operations: BTreeMap<OpId, State>,
    /// Maps the last dot of each application to its first counter and its operation.
    spans: BTreeMap<Dot, (u64, OpId)>,
    /// The operation of each duplicate increment, by a hash of its counter and by its dot. So a
    /// write reads only the records of its own counter. A collision causes just a needless check.
    increments: BTreeMap<(u64, Dot), OpId>,
    /// The operation that was checked last.
    last_checked: Option<OpId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// An increment of the operation may still count twice.
    Open,
    /// No increment of the operation is left to cancel or take back.
    Resolved,
}

impl Duplicates {
    /// Adds an operation, or reopens a resolved operation: another application may have arrived.
    pub(super) fn insert(&mut self, id: OpId, applied: &Applications, increments: &[Increment]) {
        debug_assert!(
            applied.has_duplicates(),
            "only duplicated operations are indexed"
        );
        self.operations.insert(id, State::Open);
        self.increments
            .extend(index_keys(applied, increments).map(|key| (key, id)));
        for (first, last) in applied.spans() {
            self.spans
                .insert(Dot::new(first.actor, last), (first.counter, id));
        }
    }

    /// Marks an operation as having no increment left that counts twice.
    pub(crate) fn resolve(&mut self, id: OpId) {
        debug_assert!(self.contains(id), "only an indexed operation is resolved");
        self.operations.insert(id, State::Resolved);
    }

    /// Removes an operation whose record is removed.
    pub(super) fn remove(&mut self, id: OpId, applied: &Applications, increments: &[Increment]) {
        if self.operations.remove(&id).is_some() {
            for (first, last) in applied.spans() {
                self.spans.remove(&Dot::new(first.actor, last));
            }
            for key in index_keys(applied, increments) {
                self.increments.remove(&key);
            }
        }
    }

    /// Removes an operation that turns out to have no record.
    pub(crate) fn remove_unrecorded(&mut self, id: OpId) {
        self.operations.remove(&id);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }

    pub(crate) fn contains(&self, id: OpId) -> bool {
        self.operations.contains_key(&id)
    }

    /// Returns the operations that incremented `share` with a dot counter in `first..=last`.
    pub(crate) fn in_share(
        &self,
        share: &RowKey,
        first: u64,
        last: u64,
    ) -> impl Iterator<Item = OpId> {
        let is_possible = first <= last && !self.increments.is_empty();
        let found = share.actor().filter(|_| is_possible).map(|actor| {
            let counter = xxh3_64(share.head());
            self.increments
                .range((counter, Dot::new(actor, first))..=(counter, Dot::new(actor, last)))
        });
        found.into_iter().flatten().map(|(_, &id)| id)
    }

    /// Returns the dots of every application of every duplicated operation.
    pub(crate) fn dots(&self) -> DotSet {
        let mut dots = DotSet::default();
        for (last, &(first, _)) in &self.spans {
            dots.insert_range(last.actor, first, last.counter);
        }
        dots
    }

    /// Returns the duplicated operation that `dot` belongs to.
    pub(super) fn of_dot(&self, dot: Dot) -> Option<OpId> {
        let (last, &(first, id)) = self.spans.range(dot..).next()?;
        (last.actor == dot.actor && first <= dot.counter).then_some(id)
    }

    /// Returns true if an increment of the operation may still count twice.
    pub(super) fn is_open(&self, id: OpId) -> bool {
        self.operations.get(&id) == Some(&State::Open)
    }

    /// Returns true if any increment may still count twice.
    pub(super) fn has_open(&self) -> bool {
        self.operations.values().any(|state| *state == State::Open)
    }

    /// Returns true if the operation has duplicates, and none is left to cancel or take back.
    pub(crate) fn is_resolved(&self, id: OpId) -> bool {
        self.operations.get(&id) == Some(&State::Resolved)
    }

    /// Returns all duplicated operations, ordered by id.
    pub(crate) fn operations(&self) -> impl Iterator<Item = OpId> + '_ {
        self.operations.keys().copied()
    }

    /// Returns the operations with an increment that may still count twice, ordered by id.
    pub(crate) fn open(&self) -> impl Iterator<Item = OpId> + '_ {
        let all = self.operations.iter();
        all.filter_map(|(&id, state)| (*state == State::Open).then_some(id))
    }

    /// Returns up to [`PER_PASS`] open operations to check, round-robin so that none starves.
    pub(crate) fn next_open(&mut self) -> Vec<OpId> {
        let mut open: Vec<OpId> = self.open().collect();
        let checked = open.partition_point(|id| Some(*id) <= self.last_checked);
        open.rotate_left(checked);
        open.truncate(PER_PASS);
        self.last_checked = open.last().copied().or(self.last_checked);
        open
    }
}

/// Returns the keys of an operation in [`Duplicates::increments`].
fn index_keys(
    applied: &Applications,
    increments: &[Increment],
) -> impl Iterator<Item = (u64, Dot)> {
    increments.iter().flat_map(|increment| {
        let counter = xxh3_64(increment.row.head());
        applied
            .at_offset(increment.place)
            .map(move |dot| (counter, dot))
    })
}

/// Operations that one pass checks.
const PER_PASS: usize = 256;

#[cfg(test)]
mod tests {
    use super::{Duplicates, PER_PASS};
    use crdt::{Actor, Applications, Dot, OpId};

    fn id(sequence: u64) -> OpId {
        OpId {
            client: 1,
            sequence,
        }
    }

    fn applied(counter: u64) -> Applications {
        let dot = |node| Dot::new(Actor { node, nonce: 1 }, counter);
        let mut applied = Applications::new(dot(1), counter);
        applied.insert(dot(2), counter);
        applied
    }

    #[test]
    fn every_open_operation_is_checked_in_turn() {
        let mut duplicates = Duplicates::default();
        let count = PER_PASS as u64 + 2;
        (0..count).for_each(|at| duplicates.insert(id(at), &applied(at + 1), &[]));
        assert_eq!(duplicates.next_open().len(), PER_PASS);
        let next = duplicates.next_open();
        assert_eq!(next[..3], [id(count - 2), id(count - 1), id(0)]);
        duplicates.resolve(id(5));
        assert!(duplicates.is_resolved(id(5)) && !duplicates.is_open(id(5)));
        assert!((0..3).all(|_| !duplicates.next_open().contains(&id(5))));
    }

    #[test]
    fn an_operation_whose_record_is_gone_leaves_no_dots() {
        let mut duplicates = Duplicates::default();
        let first = applied(1);
        let second = applied(2);
        duplicates.insert(id(1), &first, &[]);
        duplicates.insert(id(2), &second, &[]);
        duplicates.remove(id(1), &first, &[]);
        let dots = |applied: &Applications| applied.dots().collect::<Vec<_>>();
        assert!(
            !dots(&first)
                .iter()
                .any(|&dot| duplicates.of_dot(dot).is_some())
        );
        assert!(
            dots(&second)
                .iter()
                .all(|&dot| duplicates.of_dot(dot).is_some())
        );
        assert!(!duplicates.contains(id(1)) && duplicates.contains(id(2)));
    }
}
