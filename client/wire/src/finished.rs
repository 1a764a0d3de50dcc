//! Which operations of a client are finished, so that no node needs their records any more (Lee et
//! al., *Implementing Linearizability at Large Scale and Low Latency*, SOSP'15).
//!
//! This concerns only operations whose id no program and no other client knows. Such a write
//! carries the latest report of its client.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::Outcome;
use crate::mutants::{Mutant, is_active};

/// Consecutive operations of one client, of which none will arrive at a node again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finished {
    /// The sequence number of the first one.
    pub start: u64,
    /// The sequence number after that of the last one.
    pub end: u64,
}

/// How an operation has ended for its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperationEnding {
    /// It has succeeded, after so many attempts.
    Succeeded(u32),
    /// It has failed, or was cancelled.
    Failed(Outcome),
}

/// Follows the operations of a client, which end in any order.
#[derive(Debug)]
pub struct FinishedTracker {
    finished: Finished,
    /// Whether each operation from `finished.end` on is finished; `None` while it is under way.
    later: VecDeque<Option<bool>>,
}

impl Finished {
    /// Returns whether the operation with this sequence number is among them.
    #[must_use]
    pub fn contains(self, sequence: u64) -> bool {
        (self.start..self.end).contains(&sequence)
    }
}

impl OperationEnding {
    /// After a second attempt, the first one may still be on its way. After a failure, a program
    /// may send the operation again; if nothing was applied, there is no record that it could miss.
    fn is_finished(self) -> bool {
        matches!(self, Self::Succeeded(1) | Self::Failed(Outcome::NotApplied))
            || is_active(Mutant::RetriedRecordFreed)
    }
}

impl FinishedTracker {
    /// Creates the tracker of a client whose first operation has this sequence number.
    #[must_use]
    pub fn new(first: u64) -> Self {
        Self {
            finished: Finished {
                start: first,
                end: first,
            },
            later: VecDeque::new(),
        }
    }

    /// Returns the latest finished operations before the oldest one that is under way.
    #[must_use]
    pub fn finished(&self) -> Finished {
        self.finished
    }

    /// Handles the end of an operation. Each sequence number must end once.
    pub fn handle_end(&mut self, sequence: u64, ending: OperationEnding) {
        // An operation that never ends must not hold back the reports about all others.
        while sequence.saturating_sub(self.finished.end) >= MOST_UNDER_WAY {
            self.advance();
        }
        let Some(Ok(index)) = sequence.checked_sub(self.finished.end).map(usize::try_from) else {
            return;
        };
        if self.later.len() <= index {
            self.later.resize(index.saturating_add(1), None);
        }
        if let Some(state) = self.later.get_mut(index) {
            *state = Some(ending.is_finished());
        }
        while self.later.front().is_some_and(Option::is_some) {
            self.advance();
        }
    }

    /// Passes the oldest operation. The report begins again after one that is not finished.
    fn advance(&mut self) {
        self.finished.end = self.finished.end.saturating_add(1);
        if self.later.pop_front() != Some(Some(true)) {
            self.finished.start = self.finished.end;
        }
    }
}

/// An operation counts as not finished once so many later ones have begun.
const MOST_UNDER_WAY: u64 = 1 << 16;

#[cfg(test)]
mod tests {
    use super::OperationEnding::{Failed, Succeeded};
    use super::{FinishedTracker, MOST_UNDER_WAY, Outcome};

    fn report(tracker: &FinishedTracker) -> (u64, u64) {
        (tracker.finished().start, tracker.finished().end)
    }

    #[test]
    fn a_report_ends_before_the_oldest_operation_under_way() {
        let mut tracker = FinishedTracker::new(1);
        tracker.handle_end(2, Succeeded(1));
        tracker.handle_end(4, Succeeded(1));
        assert_eq!(report(&tracker), (1, 1));
        tracker.handle_end(1, Failed(Outcome::NotApplied));
        assert_eq!(report(&tracker), (1, 3));
    }

    #[test]
    fn no_report_has_an_operation_that_may_arrive_again() {
        for ending in [Succeeded(2), Failed(Outcome::MaybeApplied)] {
            let mut tracker = FinishedTracker::new(1);
            tracker.handle_end(1, Succeeded(1));
            tracker.handle_end(3, Succeeded(1));
            tracker.handle_end(2, ending);
            assert_eq!(report(&tracker), (3, 4));
        }
    }

    #[test]
    fn an_operation_that_does_not_end_is_left_behind() {
        let mut tracker = FinishedTracker::new(1);
        let last = MOST_UNDER_WAY + 1;
        (2..=last).for_each(|sequence| tracker.handle_end(sequence, Succeeded(1)));
        assert_eq!(report(&tracker), (2, last + 1));
        tracker.handle_end(1, Succeeded(1));
        assert_eq!(report(&tracker), (2, last + 1));
        assert!(tracker.later.is_empty());
    }
}
