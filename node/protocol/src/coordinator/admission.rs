//! Admission control: limits how many operations a node coordinates at a time.
//!
//! The number of operations in flight is the throughput times the latency (Little, *A Proof for the
//! Queuing Formula L = λW*, 1961). Limiting that number to the operations recently finished in a
//! quarter of a second therefore keeps latency near a quarter of a second, whatever the load.
//! Excess operations are refused before any work is done, and clients retry after a pause. Without
//! the limit, every operation would finish after its client had given up and retried, so the node
//! would do only useless work, even after the load has fallen.
//!
//! While compaction lags, the node admits fewer and fewer writes, and stops admitting writes before
//! the store would stall.

use std::time::Duration;

use crate::coordinator::OperationResult;
use common::time::Time;

/// The operations that recently succeeded, and the writes in flight.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    /// The number of the current window, counted from the node's start.
    window: u64,
    /// The operations that succeeded in each of the last windows. Window w lies at w modulo
    /// [`WINDOWS`].
    succeeded: [usize; WINDOWS],
    /// The writes in flight.
    writes: usize,
    /// The share of the writes that the node must refuse, in thousandths.
    pressure: u16,
}

impl Admission {
    /// Returns whether one more operation may begin. `most` is the configured limit.
    pub(crate) fn admits(
        &mut self,
        now: Time,
        is_write: bool,
        in_flight: usize,
        most: usize,
    ) -> bool {
        let limit = self.limit(now).min(most);
        let refused_writes = limit.saturating_mul(self.pressure.into()) / 1_000;
        in_flight < limit && (!is_write || self.writes < limit.saturating_sub(refused_writes))
    }

    /// Sets the share of the writes that the node must refuse because its store lags, in
    /// thousandths.
    pub(crate) fn set_pressure(&mut self, thousandths: u16) {
        self.pressure = thousandths;
    }

    /// Counts a write that begins.
    pub(crate) fn handle_write_begun(&mut self) {
        self.writes += 1;
    }

    /// Counts an operation that has ended.
    pub(crate) fn handle_end(&mut self, now: Time, result: &OperationResult) {
        if let OperationResult::Written(_) = result {
            debug_assert!(self.writes > 0, "a write was counted when it began");
            self.writes = self.writes.saturating_sub(1);
        }
        if result.is_success() {
            self.handle_success(now);
        }
    }

    fn handle_success(&mut self, now: Time) {
        self.advance_to(now);
        *self.count_of(self.window) += 1;
    }

    /// Returns the limit on operations in flight: the highest count of a recent window, but at
    /// least [`ALWAYS`].
    fn limit(&mut self, now: Time) -> usize {
        self.advance_to(now);
        self.succeeded.into_iter().fold(ALWAYS, usize::max)
    }

    /// Begins the window of `now`, and clears the counts that are too old.
    fn advance_to(&mut self, now: Time) {
        let window = now.since_start().as_nanos() / WINDOW.as_nanos();
        let window = u64::try_from(window).unwrap_or(u64::MAX);
        let begun = window.saturating_sub(self.window);
        for back in 0..begun.min(WINDOWS as u64) {
            *self.count_of(window - back) = 0;
        }
        self.window = self.window.max(window);
    }

    fn count_of(&mut self, window: u64) -> &mut usize {
        let [first, others @ ..] = &mut self.succeeded;
        let at = usize::try_from(window % WINDOWS as u64).unwrap_or(0);
        at.checked_sub(1)
            .and_then(|at| others.get_mut(at))
            .unwrap_or(first)
    }
}

/// About how long an accepted operation may have to wait.
const WINDOW: Duration = Duration::from_millis(250);
/// The number of windows remembered. The limit follows the best window of the last second, so a
/// short stall has no effect.
const WINDOWS: usize = 4;
/// The lowest limit, which applies after an idle period and when every operation is slow.
const ALWAYS: usize = 1_024;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{ALWAYS, Admission, OperationResult, Time};
    use crate::coordinator::OperationError;

    fn at(ms: u64) -> Time {
        Time::default().after(Duration::from_millis(ms))
    }

    #[test]
    fn the_limit_is_the_throughput_of_a_quarter_of_a_second() {
        let mut admission = Admission::default();
        for ms in 1_000..1_250 {
            (0..20).for_each(|_| admission.handle_success(at(ms)));
        }
        assert_eq!(admission.limit(at(1_250)), 5_000);
        // A stall of less than a second does not lower the limit. A longer one does.
        assert_eq!(admission.limit(at(1_999)), 5_000);
        assert_eq!(admission.limit(at(2_000)), ALWAYS);
    }

    #[test]
    fn some_operations_are_always_accepted() {
        let mut admission = Admission::default();
        assert_eq!(admission.limit(at(0)), ALWAYS);
        admission.handle_success(at(60_000));
        assert_eq!(admission.limit(at(60_001)), ALWAYS);
    }

    #[test]
    fn a_lagging_store_limits_writes_and_not_reads() {
        let mut admission = Admission::default();
        let writes = |admission: &mut Admission| {
            let begun = (0..2_000).take_while(|&n| {
                let is_admitted = admission.admits(at(0), true, n, usize::MAX);
                is_admitted
                    .then(|| admission.handle_write_begun())
                    .is_some()
            });
            let begun = begun.count();
            let ended = OperationResult::Written(Err(OperationError::Overloaded));
            (0..begun).for_each(|_| admission.handle_end(at(0), &ended));
            begun
        };
        let at_pressure = |pressure| {
            let mut admission = Admission::default();
            admission.set_pressure(pressure);
            writes(&mut admission)
        };
        assert_eq!([0, 500, 1_000].map(at_pressure), [ALWAYS, ALWAYS / 2, 0]);
        admission.set_pressure(1_000);
        assert!(admission.admits(at(0), false, ALWAYS - 1, usize::MAX));
        admission.set_pressure(0);
        assert_eq!(
            writes(&mut admission),
            ALWAYS,
            "the store has caught up, and all writes have ended"
        );
    }

    #[test]
    fn the_best_window_of_the_last_second_counts() {
        let mut admission = Admission::default();
        for (ms, operations) in [(0, 2_000), (300, 3_000), (600, 1_500)] {
            (0..operations).for_each(|_| admission.handle_success(at(ms)));
        }
        assert_eq!(admission.limit(at(700)), 3_000);
        assert_eq!(admission.limit(at(1_300)), 1_500);
    }
}
