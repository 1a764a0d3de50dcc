//! Deferred records, which are not stored because the event log has the same information.
//!
//! Most operations are sent once, and are reported as finished within milliseconds. So the vnode
//! only remembers the dots of such an operation, and rebuilds the record from the log if a retry
//! does come. Before the log entries are trimmed, the record is dropped if the operation is
//! finished, and stored otherwise.
//!
//! This keeps the invariant *recorded*, provided that all events of a deferred record stay in the
//! log, and that recovery reads their entries.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use crate::base::event::Event;
use crate::base::log_entry::LoggedEvent;
use crate::base::storage::{SourceError, Stage};
use crate::vnode::retries::Record;
use crdt::dots::DotSet;
use crdt::{Actor, Dot, OpId};
use ring::VnodeId;

/// The operations whose records are deferred.
#[derive(Debug, Default)]
pub(crate) struct Deferred(BTreeMap<OpId, Span>);

/// The dots of the only known application of an operation.
#[derive(Debug, Clone, Copy)]
pub(super) struct Span {
    actor: Actor,
    first: u64,
    last: u64,
}

impl Deferred {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Adds an operation. Any of its events will do, since each names the whole span.
    pub(crate) fn insert(&mut self, id: OpId, event: &Event) {
        let span = Span {
            actor: event.dot.actor,
            first: event.first,
            last: event.last,
        };
        self.0.insert(id, span);
    }

    pub(super) fn get(&self, id: OpId) -> Option<Span> {
        self.0.get(&id).copied()
    }

    /// Returns true if the operation's record was deferred.
    pub(super) fn remove(&mut self, id: OpId) -> bool {
        self.0.remove(&id).is_some()
    }

    /// Removes the finished operations whose events are all among `dots`. Returns how many.
    pub(super) fn remove_finished(
        &mut self,
        dots: &DotSet,
        mut is_finished: impl FnMut(OpId) -> bool,
    ) -> usize {
        let before = self.0.len();
        let dots = Ranges::of(dots);
        self.0
            .retain(|&id, span| !(dots.cover(*span) && is_finished(id)));
        before - self.0.len()
    }

    /// Returns the operations after `id` in order, or all operations for `None`.
    pub(super) fn after(&self, id: Option<OpId>) -> impl Iterator<Item = (OpId, Span)> + '_ {
        let start = id.map_or(Bound::Unbounded, Bound::Excluded);
        let later = self.0.range((start, Bound::Unbounded));
        later.map(|(&id, &span)| (id, span))
    }
}

/// A set of dots as sorted ranges, so that the cost of a comparison is independent of span length.
pub(super) struct Ranges(Vec<(Actor, u64, u64)>);

impl Ranges {
    pub(super) fn of(dots: &DotSet) -> Self {
        Self(dots.ranges().collect())
    }

    /// Returns the first range that has a dot of the span.
    pub(super) fn overlap(&self, span: Span) -> Option<(u64, u64)> {
        let at = self
            .0
            .partition_point(|&(actor, _, last)| (actor, last) < (span.actor, span.first));
        let &(actor, first, last) = self.0.get(at)?;
        (actor == span.actor && first <= span.last).then_some((first, last))
    }

    fn cover(&self, span: Span) -> bool {
        self.overlap(span)
            .is_some_and(|(first, last)| first <= span.first && span.last <= last)
    }
}

impl Span {
    pub(super) fn len(self) -> usize {
        usize::try_from(self.last.saturating_sub(self.first))
            .map_or(usize::MAX, |more| more.saturating_add(1))
    }

    /// Rebuilds the record from the event log. Returns `None` if no entry is left.
    ///
    /// Entries may be missing, because recovery also finds the partly trimmed events of finished
    /// operations whose records were already dropped.
    pub(super) fn record(
        self,
        vnode: VnodeId,
        stage: &Stage<'_>,
    ) -> Result<Option<Record>, SourceError> {
        let mut record: Option<Record> = None;
        let dots = Dot::new(self.actor, self.first)..=Dot::new(self.actor, self.last);
        LoggedEvent::scan(vnode, dots, stage, |LoggedEvent { event, .. }| {
            record = record.take().or_else(|| Record::new(&event));
            record.iter_mut().for_each(|record| record.enter(&event));
            ControlFlow::Continue(())
        })?;
        Ok(record)
    }
}

/// Returns, for each actor, the smallest range that contains all its spans. The result stays small
/// however the writes of different clients interleave.
pub(super) fn hull(spans: impl Iterator<Item = Span>) -> DotSet {
    let mut ranges: BTreeMap<Actor, (u64, u64)> = BTreeMap::new();
    for Span { actor, first, last } in spans {
        let range = ranges.entry(actor).or_insert((first, last));
        *range = (range.0.min(first), range.1.max(last));
    }
    let mut dots = DotSet::default();
    for (actor, (first, last)) in ranges {
        dots.insert_range(actor, first, last);
    }
    dots
}

#[cfg(test)]
mod tests {
    use super::{Actor, Dot, DotSet, Ranges, Span};

    #[test]
    fn comparing_a_span_does_not_visit_its_dots() {
        let actor = Actor { node: 1, nonce: 1 };
        let last = 1 << 60;
        let mut dots = DotSet::default();
        dots.insert(Dot::new(actor, last));
        assert!(
            Ranges::of(&dots)
                .overlap(Span {
                    actor,
                    first: 1,
                    last
                })
                .is_some()
        );
        dots.insert_range(actor, 1, last);
        assert!(Ranges::of(&dots).cover(Span {
            actor,
            first: 1,
            last
        }));
    }

    #[test]
    fn range_comparisons_agree_with_checking_each_dot() {
        let actors = [1, 2].map(|node| Actor { node, nonce: 1 });
        let all = || {
            actors
                .into_iter()
                .flat_map(|actor| (1..=4).map(move |at| Dot::new(actor, at)))
        };
        for subset in 0..=u8::MAX {
            let chosen = all().enumerate().filter(|(bit, _)| subset >> bit & 1 == 1);
            let dots: DotSet = chosen.map(|(_, dot)| dot).collect();
            let ranges = Ranges::of(&dots);
            for (dot, more) in all().flat_map(|dot| (0..3).map(move |more| (dot, more))) {
                let span = Span {
                    actor: dot.actor,
                    first: dot.counter,
                    last: dot.counter + more,
                };
                let is_found = |&counter: &u64| dots.contains(Dot::new(span.actor, counter));
                let found = (span.first..=span.last).filter(is_found).count();
                assert_eq!(ranges.overlap(span).is_some(), found > 0);
                assert_eq!(ranges.cover(span), found == span.len());
            }
        }
    }
}
