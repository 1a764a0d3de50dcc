//! Tracks which operations a client will never retry, so that nodes can discard their retry records
//! (Lee et al., *Implementing Linearizability at Large Scale and Low Latency*, SOSP'15).
//!
//! Only operations whose id is private to this client qualify, since a program or another client
//! could resend a known id. Each such write carries the client's latest report.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::Outcome;
use crate::mutants::{Mutant, is_active};

/// A range of a client's operations that will never arrive at a node again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finished {
    /// The first sequence number, inclusive.
    pub start: u64,
    /// The end of the sequence numbers, exclusive.
    pub end: u64,
}

/// How an operation has ended for its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperationEnding {
    /// The operation succeeded after the given number of attempts.
    Succeeded(u32),
    /// The operation failed or was cancelled.
    Failed(Outcome),
}

/// Computes the [`Finished`] range from operations that complete in any order.
#[derive(Debug)]
pub struct FinishedTracker {
    finished: Finished,
    /// For each sequence number from `finished.end` on, whether the operation counts as finished.
    /// `None` while the operation is in flight.
    later: VecDeque<Option<bool>>,
}

impl Finished {
    /// Returns whether the range contains `sequence`.
    #[must_use]
    pub fn contains(self, sequence: u64) -> bool {
        (self.start..self.end).contains(&sequence)
    }
}

impl OperationEnding {
    /// Returns whether nodes may forget the operation.
    ///
    /// After a retry, the first attempt may still be in the network. After a failure, the program
    /// may resend the operation, which needs the record unless nothing was applied.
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

    /// Returns the range of finished operations just before the oldest operation in flight.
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
        debug_assert!(
            self.later.len() as u64 <= MOST_UNDER_WAY,
            "too many operations are tracked"
        );
        if let Some(state) = self.later.get_mut(index) {
            *state = Some(ending.is_finished());
        }
        while self.later.front().is_some_and(Option::is_some) {
            self.advance();
        }
    }

    /// Moves the end of the range past the oldest tracked operation. The range cannot have holes,
    /// so an unfinished operation restarts the range.
    fn advance(&mut self) {
        self.finished.end = self.finished.end.saturating_add(1);
        if self.later.pop_front() != Some(Some(true)) {
            self.finished.start = self.finished.end;
        }
    }
}

/// The tracker stops waiting for an operation once it is this many sequence numbers behind, and
/// treats the operation as unfinished.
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
    fn a_stuck_operation_does_not_block_later_reports() {
        let mut tracker = FinishedTracker::new(1);
        let last = MOST_UNDER_WAY + 1;
        (2..=last).for_each(|sequence| tracker.handle_end(sequence, Succeeded(1)));
        assert_eq!(report(&tracker), (2, last + 1));
        tracker.handle_end(1, Succeeded(1));
        assert_eq!(report(&tracker), (2, last + 1));
        assert!(tracker.later.is_empty());
    }
}
